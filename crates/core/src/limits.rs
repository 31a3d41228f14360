//! All limits of the replicated state.

pub use conclave_types::limits::*;
use std::ops::RangeInclusive;

/// The memory that all keys, versions and registered data keys may take on every node (docs/operate/setup.md says how much
/// memory a node needs). The memory of each is not measured but computed from the constants below and the length of its
/// texts, because all nodes must get the same number. The real memory is never more.
pub const ENTRIES_BYTES_MAX: usize = 2 << 30;
/// Memory of a key without versions and labels.
pub const KEY_BYTES: usize = 1_280;
/// Memory of a version without its material.
pub const VERSION_BYTES: usize = 384;
/// Memory of a registered data key without context and labels.
pub const DATA_KEY_BYTES: usize = 1_024;
/// Memory of the life of a data key, and of each of its unique labels in their index.
pub const LIFE_BYTES: usize = 96;
/// A keyring needs this much free memory for one more key, version or registered data key. The largest take twice as much.
pub const ENTRY_BYTES_MAX: usize = 32 * 1024;
pub const VERSIONS_PER_KEY_MAX: u32 = 10_000;
/// The last number of the last block of version numbers. It is below 2^31, because many programs read it as a signed integer.
pub const VERSION_NUMBER_MAX: u32 = 2_147_470_000;
pub const VERSIONS_MAX: usize = 4_000_000;
pub const KEYS_MAX: usize = 1_000_000;
/// A destroyed key that takes more memory stays in the state, because a write must be able to carry its tombstone.
pub const TOMBSTONE_BYTES_MAX: usize = 16 * 1024;
pub const DATA_KEYS_MAX: usize = 1_000_000;
/// Wrapping adds 102 bytes to a data key.
pub const DATA_KEY_WRAPPED_BYTES_MAX: usize = 33 * 1024 + 102;
/// The same before level 3.
pub const SHORT_DATA_KEY_WRAPPED_BYTES_MAX: usize = 4_096 + 102;
/// [`DATA_KEY_BYTES`] includes this much of the wrapped data key.
pub const DATA_KEY_WRAPPED_BYTES_INCLUDED: usize = 512;
pub const REWRAPS_PER_COMMAND_MAX: usize = 256;
/// Audit records whose personal data one command can forget.
pub const FORGOTTEN_RECORDS_MAX: usize = 1_000;
pub const ALIASES_MAX: usize = 100_000;
pub const ALIASES_PER_KEY_MAX: usize = 100;
pub const IMPORT_JOBS_MAX: usize = 1_000;
/// The memory with which a reusable import job remembers one wrapped key. It counts for the job's keyring.
pub const WRAPPING_BYTES: usize = 128;
/// 10 minutes to 7 days.
pub const IMPORT_LIFE_MS: RangeInclusive<u64> = 600_000..=7 * 86_400_000;
/// Keyrings share this room. Rules on `*` are accepted even if it is full.
pub const RULES_MAX: usize = 100_000;
pub const RULES_PER_KEYRING_MAX: usize = 10_000;
/// For one principal, or for `*`, on one keyring and its keys. This bounds the time of a decision.
pub const RULES_PER_SUBJECT_MAX: usize = 100;
/// How many of these rules can be limits. `apply` counts a use under each of them.
pub const LIMITS_PER_SUBJECT_MAX: usize = 8;
pub const RULES_PER_CHANGE_MAX: usize = 100;
pub const RULE_BYTES_MAX: usize = 512;
pub const RULE_CONDITIONS_MAX: usize = 8;
/// Refusals wait for a second to share a record. So the log takes a refusal for this long after its quota has room again.
pub const QUOTA_REFUSAL_LATE_MS: u64 = 3_000;
/// An hour is unusual with this many times the items of the busiest earlier hour.
pub const UNUSUAL_FACTOR: u64 = 5;
/// An hour with fewer items is never unusual.
pub const UNUSUAL_ITEMS_MIN: u64 = 100;
/// Answers remembered for one principal; the oldest is forgotten first.
pub const REQUESTS_PER_PRINCIPAL_MAX: usize = 1_024;
/// Answers remembered in the cluster; the oldest is forgotten first.
pub const REQUESTS_MAX: usize = 200_000;
/// A remembered answer about a key groups consecutive versions with the same state. This is the maximum number of
/// groups.
pub const REMEMBERED_STATES_MAX: usize = 32;
/// How long an answer is remembered.
pub const REQUEST_MEMORY_MS: u64 = 10 * 60 * 1_000;
/// Recorded time can be set back only if it is ahead by at least this much. A smaller difference passes by itself.
pub const TIME_CORRECTED_MIN_MS: u64 = 60_000;
/// Use batches remembered for one node; the oldest is forgotten first.
pub const BATCHES_PER_NODE_MAX: usize = 64;
/// Earlier processes of one node that are remembered, so that their batches no longer count.
pub const RETIRED_INCARNATIONS_MAX: usize = 64;
pub const RECORDS_PER_BATCH_MAX: usize = 1_024;
/// A record shares its common fields only with this many of the newest different records in its batch.
pub const PATTERNS_COMPARED_MAX: usize = 16;
pub const WRAPPED_BYTES_MAX: usize = 4 * 1024;
/// A public key of ML-DSA-65 has 1,974 bytes.
pub const PUBLIC_KEY_BYTES_MAX: usize = 4 * 1024;
pub const CUSTODIANS_MAX: usize = 255;
/// Principals who have joined. A ceremony chooses its custodians from them.
pub const JOINED_MAX: usize = 1_024;
/// A refusal names at most this many missing principals. The others are only counted.
pub const MISSING_NAMED_MAX: usize = 8;
/// Post-quantum recipients have about 2,000 bytes.
pub const RECIPIENT_BYTES_MAX: usize = 4 * 1024;
/// A tick does at most this much work of each kind, so that no single `apply` takes long.
pub const TICK_WORK_MAX: usize = 1_000;
/// A change of a key with many versions counts as more work: once for each so many versions.
pub(crate) const VERSIONS_PER_WORK: usize = 200;
/// One hour to ten years.
pub const ROTATION_PERIOD_MS: RangeInclusive<u64> = 3_600_000..=10 * 366 * 24 * 3_600_000;
/// 1 to 90 days.
pub const DESTRUCTION_WAIT_MS: RangeInclusive<u64> = 86_400_000..=90 * 86_400_000;
/// Destructions happen in rounds, so that nodes have time to erase the destroyed material. With many keys, this takes a
/// node a minute. A round destroys everything that is due within this time after the beginning of the round.
pub const DESTRUCTION_ROUND_MS: u64 = 60_000;
/// The time from the beginning of one round of destructions to the beginning of the next.
pub const DESTRUCTION_ROUNDS_APART_MS: u64 = 600_000;
/// Nodes erase forgotten personal data in rounds, too. A round rewrites all personal data, and a node takes no snapshot
/// meanwhile.
pub const FORGETTING_ROUNDS_APART_MS: u64 = 3_600_000;
pub const MEMBERS_MAX: usize = 24;
pub const VOTERS_MAX: usize = 9;
/// The ids of removed members are kept for ever.
pub const REMOVED_MEMBERS_MAX: usize = 100_000;
/// With an X25519 recipient, an encrypted share has about 900 bytes.
pub const ENCRYPTED_SHARE_BYTES_MAX: usize = 4 * 1024;
/// Sets of shares that were replaced or abandoned. They are kept for ever.
pub const OLD_SETS_MAX: usize = 1_000;
/// No handover is proposed once the succession has this size. With three custodians, each adds about 1 KiB.
pub const SUCCESSION_BYTES_MAX: usize = 1 << 20;
/// How long the credentials of a replaced service key may go on working.
pub const OVERLAP_MAX_MS: u64 = 90 * 86_400_000;
pub const OVERLAP_DEFAULT_MS: u64 = 7 * 86_400_000;
/// The cluster counts on a custodian who has proved their share within this time.
pub const SHARE_PROVED_WITHIN_MS: u64 = 365 * 86_400_000;
/// How long the certificate of a login is valid.
pub const LOGIN_LIFE_MS: u64 = 3_600_000;
/// The row of a login lasts a little longer than its certificate, because clocks differ.
pub const LOGIN_KEPT_MS: u64 = LOGIN_LIFE_MS + 300_000;
/// A token is valid for at most this long after it was issued or renewed.
pub const TOKEN_TTL_MAX_MS: u64 = 3_600_000;
/// No renewal extends a token beyond this age.
pub const TOKEN_AGE_MAX_MS: u64 = 24 * 3_600_000;
/// Replaces both of these limits if a node's setting asks for longer tokens.
pub const LONG_TOKEN_MAX_MS: u64 = 365 * 86_400_000;
/// A token, its parent, and so on.
pub const TOKEN_GENERATIONS_MAX: usize = 4;
/// Bindings share this room.
pub const LOGINS_MAX: usize = 200_000;
/// Principals with a passkey or a one-time code for the console.
pub const ACCOUNTS_MAX: usize = 10_000;
/// A passkey works for this long after it was added or renewed.
pub const PASSKEY_LIFE_MS: u64 = 365 * 86_400_000;
/// How long a one-time code works.
pub const INVITATION_LIFE_MS: u64 = 600_000;
/// Passkeys of one principal.
pub const PASSKEYS_MAX: usize = 8;
/// For a passkey's id, and for its public key.
pub const PASSKEY_PART_BYTES_MAX: usize = 512;
pub const FINGERPRINT_BYTES_MAX: usize = 64;
/// Sessions of one principal. One more ends the oldest.
pub const SESSIONS_MAX: usize = 16;
pub const SESSION_LIFE_MS: u64 = 8 * 3_600_000;
/// How long a browser may take to sign a challenge.
pub const CHALLENGE_LIFE_MS: u64 = 300_000;
/// The clock of the node that made a challenge may be this far ahead of the leader's.
pub const CHALLENGE_AHEAD_MS: u64 = 15_000;
/// Issuers with keys.
pub const ISSUERS_MAX: usize = 256;
/// The keys of one issuer, without the members that Conclave does not read. An RSA key has about 420 bytes.
pub const KEY_SET_BYTES_MAX: usize = 32 * 1024;
pub const PROPOSALS_MAX: usize = 1_000;
pub const PROPOSALS_PER_KEYRING_MAX: usize = 100;
pub const PROPOSALS_PER_PRINCIPAL_MAX: usize = 16;
pub const PROPOSAL_LIFE_MS: u64 = 86_400_000;
/// How long an expired proposal is still listed.
pub const PROPOSAL_KEPT_MS: u64 = 3_600_000;
/// Approvers in one `require` rule.
pub const APPROVERS_MAX: usize = 16;
/// Signatures of one person for one proposal.
pub const APPROVALS_MAX: usize = 4;
pub const SIGNATURE_BYTES_MAX: usize = 2 * 1024;
/// A statement is part of an audit record, and a tile of 256 records must fit into one message between nodes.
pub const STATEMENT_BYTES_MAX: usize = 32 * 1024;
pub const WRITES_PER_COMMAND_MAX: usize = 1_024;
pub const CLOUD_TARGETS_MAX: usize = 1_000;
pub const CLOUD_TARGETS_PER_KEYRING_MAX: usize = 64;
/// Copies and other keys in all clouds together.
pub const CLOUD_KEYS_MAX: usize = 200_000;
/// Memory of a key in a cloud, without its texts and versions.
pub const CLOUD_KEY_BYTES: usize = 1_280;
/// Memory of a version in a cloud, without its id.
pub const CLOUD_VERSION_BYTES: usize = 128;
/// Google takes no longer name for a key.
pub const CLOUD_NAME_BYTES_MAX: usize = 63;
pub const CLOUD_ROOTS_MAX: usize = 4;
/// Differences that one audit record names.
pub const CLOUD_DRIFT_RECORDED_MAX: usize = 8;
/// The first material of a key, and 25 rotations.
pub const AWS_MATERIALS_MAX: usize = 26;
/// Keys of one target that are no copies.
pub const CLOUD_OTHERS_PER_TARGET_MAX: usize = 50_000;
/// The cluster keeps a custodian's certificates only if they have at most this many bytes together.
pub const CUSTODIAN_CHAIN_BYTES_MAX: usize = 8 << 10;
/// The log of a new incarnation begins about this far after the last known entry, and its ids come from there. So nothing gets
/// the id of something that was lost.
pub const INDEX_GAP: u64 = 10_000_000_000;
/// After a restore, a destruction whose replacement was lost waits at least this long.
pub const SPARED_DESTRUCTION_WAIT_MS: u64 = 30 * 86_400_000;
/// One entry changes the states of at most this many versions of a key.
pub const GOALS_PER_UPDATE_MAX: usize = 1_024;
/// Ids of deleted and lost data keys that the cluster remembers; the oldest is forgotten first.
pub const SPENT_IDS_MAX: usize = 100_000;
/// Status warns of a key that has less than one such part of its room for versions left.
pub const ROOM_WARNING_PARTS: usize = 5;
/// After a takeover at level 4, a key skips this many version numbers, and those of the automatic rotations that the region may have missed.
pub const TAKEOVER_SKIPPED_VERSIONS: u32 = 100;
pub const REGIONS_MAX: usize = 16;
/// The HSM KEKs that a cluster has from other clusters.
pub const HSM_KEKS_TAKEN_MAX: usize = 16;
/// What one site says about its HSMs, with all its wrapped KEKs.
pub const HSM_CARD_BYTES_MAX: usize = 8 * 1024;
/// A wrapped trial key.
pub const HSM_TRIAL_BYTES_MAX: usize = 96;
/// Keyrings that home shares with one region.
pub const SHARES_MAX: usize = 128;
/// One second to one day.
pub const LEASE_MS: RangeInclusive<u64> = 1_000..=86_400_000;
pub const LEASE_DEFAULT_MS: u64 = 60_000;
/// Home gives a switchover up if the standby has not caught up within this time.
pub const SWITCHOVER_MS: u64 = 4_000;
/// A region ends its lease one such part early. So its clock may be 5 % slower than home's.
pub const LEASE_MARGIN_PARTS: u64 = 16;
/// A lease must last for this many round trips between a region and its home.
pub const LEASE_ROUND_TRIPS_MIN: u64 = 8;
/// Home may wait one such part of a lease too long.
pub const TIMER_STEPS: u64 = 256;
/// A region's part of each quota. The parts of all regions together are in this range, too.
pub const QUOTA_PERCENT: RangeInclusive<u8> = 1..=90;
/// A region's part of each quota, unless an administrator names another.
pub const QUOTA_PERCENT_DEFAULT: u8 = 10;
/// A key of a shared keyring travels in one command. This is room for 2,200 versions of an AES key.
pub const SHARED_KEY_BYTES_MAX: usize = 1 << 20;
/// Keys and data keys of one keyring that have changed, and that some region lacks.
pub const FEED_ITEMS_MAX: usize = 1_000_000;
/// A reply takes no further item of a keyring after this much of it, and no further keyring after [`REPLY_BYTES`].
pub const FEED_PAGE_BYTES: usize = 512 << 10;
pub const REPLY_BYTES: usize = 4 << 20;
/// The ids of the last deleted data keys that come with a list of shares.
pub const LISTED_DELETIONS_MAX: usize = 4_096;
/// A deletion in a split adds this to a data key's count of recoveries, so that it outranks those of the other site.
pub const UNHEARD_RECOVERIES_MAX: u32 = 1_000;
/// The remembered answers that go to the new home at a switchover. The newest have priority.
pub const INHERITED_ANSWERS_BYTES_MAX: usize = 1 << 20;
/// Home's authorities and revocation lists together.
pub const TRUST_BYTES_MAX: usize = 1 << 20;
pub const CHECKPOINT_BYTES_MAX: usize = 1_024;
/// Versions whose last use one request reports.
pub const USES_REPORTED_MAX: usize = 512;
/// Home's audit log takes a region's root at most this often, and whenever a lease ends.
pub const REGION_ROOTS_APART_MS: u64 = 10_000;

/// Records about certificates that the state remembers, so that each is written once. Then it forgets the oldest.
pub const RECORDED_CERTIFICATES_MAX: usize = 100_000;
/// Authorities, revocation lists and entries of `web.certificates` that the audit log names for one node.
pub const TRUSTED_MAX: usize = 128;
/// For each name in a node's report.
pub const OBSERVED_TEXT_BYTES_MAX: usize = 256;
pub const RELOADED_SETTINGS_MAX: usize = 32;
/// Sources that a summary of failed logins names.
pub const FAILURE_SOURCES_MAX: usize = 5;
/// A region hands keys back in requests of about this size, and a larger key in pieces of [`HAND_BACK_PIECE_BYTES`] and its labels.
pub const HAND_BACK_BYTES: usize = 80 << 10;
pub const HAND_BACK_PIECE_BYTES: usize = 32 << 10;
/// A returning site sends its states in pages of about this size.
pub const STATES_PAGE_BYTES: usize = 48 << 10;
/// Custodians see this much of the difference between two sites. The audit log gets all of it.
pub const DIFFERENCE_BYTES_MAX: usize = 32 << 10;
/// A longer line of a difference is cut.
pub const DIFFERENCE_LINE_BYTES_MAX: usize = 1_000;
/// A region without a link shows the digests of this many keys, because home may have destroyed some of them.
pub const POSSESSION_PROOFS_MAX: usize = 16;
/// A write names at most two keys: the old and the new target of an alias.
pub const RESOLVED_IDS_MAX: usize = 2;

/// Half of the uses that a version may have with random nonces of 96 bits (NIST SP 800-38D, section 8.3). Status warns from here on.
pub const WORN_USES: u64 = 1 << 31;

/// An armored SSH signature of Ed25519 has about 320 bytes.
pub const CUSTODIAN_SIGNATURE_BYTES_MAX: usize = 512;

/// Repositories, single backup files, removed nodes and former regions that a certificate of destruction can name.
pub const PLACES_MAX: usize = 256;
pub const PLACE_NAME_BYTES_MAX: usize = 256;
/// For each key.
pub const EXPORT_RECIPIENTS_MAX: usize = 16;
/// For each repository. A job merges further ones.
pub const LEFTOVERS_MAX: usize = 64;
/// A signed checkpoint has at most 64 KiB.
pub const COPY_LINES_BYTES_MAX: usize = 48 << 10;
/// Backup schedules that run at the same time.
pub const BACKUP_JOBS_MAX: usize = 32;
pub const BACKUP_JOB_LEASE_MS: RangeInclusive<u64> = 1_000..=600_000;
pub const BACKUP_PROBLEM_BYTES_MAX: usize = 600;

/// Memory of an ending that is not final, without a deleted data key.
pub const ENDING_BYTES: usize = 768;
/// Keyrings with a protection period of their own.
pub const PROTECTED_KEYRINGS_MAX: usize = 1_000;
/// Requests to forget personal data that wait for the end of the protection period.
pub const FORGETTINGS_MAX: usize = 10_000;
/// Requests that wait for the custodians, or that they have just decided. Custodians may add their own to these.
pub const CUSTODIAN_REQUESTS_MAX: usize = 1_000;
/// Keys, keyrings and data keys that one recovery names.
pub const SELECTED_MAX: usize = 64;
/// In a protected cluster, recorded time moves on at least this often.
pub const PROTECTED_TICKS_APART_MS: u64 = 3_600_000;
/// In a protected cluster, a node takes no command whose time is further ahead of its own.
pub const TIME_AHEAD_MAX_MS: u64 = 600_000;
/// Clients end the name of a person's key with so many hexadecimal digits.
pub const PERSON_DIGITS: usize = 32;
