//! All limits of the procedures. Those of files are in [`conclave_input::Kind`].

use std::time::Duration;

/// The default deadline for custody calls. An HSM may need long to import a key.
pub const CUSTODY_DEADLINE: Duration = Duration::from_secs(30);
/// How long finding the members may take.
pub const DISCOVERY_MAX: Duration = Duration::from_secs(5);
/// How often a command that waits for other people looks at the cluster.
pub const WAITING_LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// A restore stops waiting for the first backup when the job has reported a problem for this long.
pub(crate) const FIRST_BACKUP_FAILING_MAX: Duration = Duration::from_secs(45);
/// As in Linux, a path leads through at most this many symbolic links.
pub const SYMLINKS_MAX: usize = 40;

// Custody.

/// If the endpoints name different members, they are asked once more after this time.
pub const AGREEMENT_PAUSE: Duration = Duration::from_secs(1);
/// How long a node may take to give its status.
pub const STATUS_MAX: Duration = Duration::from_secs(3);
/// `custody attend` proves a share again if its last proof is older.
pub const PROOF_AGE_MAX_MS: u64 = 30 * 86_400_000;
/// For the passphrase of a custodian's identity: scrypt with 256 MiB, as age itself uses.
pub const SCRYPT_WORK_FACTOR: u8 = 18;
/// 4 GiB.
pub const SCRYPT_WORK_FACTOR_MAX: u8 = 22;
/// How long `region hsm` waits for the other site. The sites exchange their cards every few seconds.
pub const HSM_CARD_WAIT: Duration = Duration::from_secs(15);

// The authority, profiles, members and restores.

/// How long a command waits for a change of the members, and how often it looks.
pub(crate) const MEMBERS_WAIT_MAX: Duration = Duration::from_secs(10);
pub(crate) const MEMBERS_LOOK_INTERVAL: Duration = Duration::from_millis(200);
/// `authority list` marks a certificate that ends within this time.
pub(crate) const RENEWAL_NOTICE_MS: u64 = 60 * 86_400_000;
/// A node takes requests of 256 KiB. The rest is for its own certificate.
pub(crate) const DELIVERY_BYTES_MAX: usize = 224 << 10;
/// How long the authority waits for a silent region: a little more than the default lease.
pub(crate) const REGIONS_WAIT: Duration = Duration::from_secs(70);
/// How often a command looks whether its profile is still current, and how long this may delay the command.
pub(crate) const PROFILE_LOOK_INTERVAL_MS: u64 = 5 * 60_000;
pub(crate) const PROFILE_LOOK_MAX: Duration = Duration::from_secs(1);
/// Each command warns so long before the certificate of its profile ends.
pub(crate) const PROFILE_NOTICE_MS: u64 = 30 * 86_400_000;
/// So many certificates fit into one request for a node's register.
pub(crate) const REGISTERED_AT_ONCE: usize = 100;
pub(crate) const INVITATION_LIFE_DEFAULT: Duration = Duration::from_hours(3 * 24);

// Backups, the audit log and evidence.

// Regions.

/// How long the last custodian of `region hand-back` or `region merge` waits for the keys to return, unless `--timeout` says otherwise.
pub const HAND_BACK_WAIT: Duration = Duration::from_secs(60);
/// How long `region pair` waits for the other site's answer, unless `--timeout` says otherwise.
pub const PAIR_ANSWER_WAIT: Duration = Duration::from_secs(5);
/// How long a site's last custodian waits for the pair, in case the other site has approved it already.
pub const PAIR_FORM_WAIT: Duration = Duration::from_secs(3);
/// How long `region merge` waits for home's proposal and the other site's answer, unless `--timeout` says otherwise.
pub const MERGE_PROPOSAL_WAIT: Duration = Duration::from_secs(15);
pub const PAIR_LOOK_INTERVAL: Duration = Duration::from_millis(100);
/// The default deadline of `region switch-over`.
pub const SWITCHOVER_DEADLINE: Duration = Duration::from_secs(30);
/// How often `region share` looks whether a region that was just linked has called, and the pause between two looks.
pub const FIRST_REQUEST_LOOKS: usize = 20;
pub const FIRST_REQUEST_PAUSE: Duration = Duration::from_millis(250);

/// How long `status` waits for the certificate of a node that has not answered.
pub const ENDED_LOOK_MAX: Duration = Duration::from_secs(1);
pub const WRITE_BYTES: usize = 256 * 1024;
/// Audit records that are asked for at once.
pub const RECORDS_PER_PAGE: u32 = 1_000;
/// `audit archive` reads this many pages while it writes earlier ones.
pub const PAGES_AHEAD: usize = 16;
/// The least that RSA of 2048 bits and AES key wrap make of a key.
pub const WRAPPED_KEY_BYTES_MIN: usize = 256 + 16;
/// A node that is this many entries behind is catching up.
pub const CATCHING_UP_LAG_MIN: u64 = 1_000;
/// How often a backup begins again, because a node failed or a segment was missing.
pub const BACKUP_ATTEMPTS_MAX: u32 = 4;
pub const ISSUER_ANSWER_BYTES_MAX: usize = 128 * 1024;
/// For one request to an issuer.
pub const ISSUER_DEADLINE: Duration = Duration::from_secs(20);
/// How long a person may take to confirm a login in the browser.
pub const DEVICE_WAIT_MAX: Duration = Duration::from_mins(30);
/// The pause between two questions whether the person has confirmed, unless the issuer names another (RFC 8628).
pub const DEVICE_POLL_PAUSE: Duration = Duration::from_secs(5);
/// How often an export that follows the log asks for new records.
pub const EXPORT_POLL_PAUSE: Duration = Duration::from_millis(500);
/// For one request to a witness.
pub const WITNESS_DEADLINE: Duration = Duration::from_secs(10);
/// Enough for a signature of Ed25519 and one of ML-DSA.
pub const WITNESS_ANSWER_BYTES_MAX: usize = 4 * 1024;
/// The signatures of this many witnesses fit into a checkpoint.
pub const WITNESSES_MAX: usize = 15;
pub const WITNESS_PROOF_HASHES_MAX: usize = 63;
/// A witness remembers this many refused checkpoints, so that it reports each of them only once.
pub const WITNESS_REPORTS_MAX: usize = 10_000;
pub const WITNESS_STATE_BYTES_MAX: usize = 128 * 1024;
/// Data keys that `migrate` moves at the same time.
pub const MIGRATIONS_AT_ONCE: usize = 16;
pub const MIGRATIONS_PER_NOTE: u64 = 10_000;
pub const MIGRATION_LINE_BYTES_MAX: usize = 64 * 1024;
/// For one request to AWS KMS.
pub const AWS_DEADLINE: Duration = Duration::from_secs(10);
/// The pause before each retry.
pub const AWS_PAUSES: [Duration; 5] = [
    Duration::from_millis(200),
    Duration::from_millis(500),
    Duration::from_secs(1),
    Duration::from_secs(2),
    Duration::from_secs(4),
];
/// A plaintext of AWS KMS has at most 4 KiB.
pub const AWS_ANSWER_BYTES_MAX: usize = 16 * 1024;
/// A record in a pack of evidence. Nodes write none of more than 64 KiB.
pub const LEAF_BYTES_MAX: usize = 1 << 20;
/// A line of an export has a record twice, in hex and as JSON.
pub const EXPORT_LINE_BYTES_MAX: u64 = 8 << 20;
/// How often a schedule asks whether a key version lacks a backup.
pub const BACKUP_LOOK_INTERVAL: Duration = Duration::from_secs(5);
/// The least time from the start of one early backup to the next.
pub const EARLY_BACKUPS_APART: Duration = Duration::from_secs(30);
/// How often a backup schedule asks whether the authority has renewed its certificate.
pub const RENEWAL_LOOK_INTERVAL: Duration = Duration::from_secs(10);
/// Keys of a mount that move at the same time.
pub const VAULT_KEYS_AHEAD: usize = 16;
pub const VAULT_DEADLINE: Duration = Duration::from_secs(60);
pub const VAULT_ANSWER_BYTES_MAX: usize = 64 << 20;
/// The most that a node proves at once.
pub const PROOFS_PER_CALL: usize = 100;
/// How often a backup job tells the cluster that it runs, unless it saves records more often.
pub const BACKUP_JOB_BEAT_MAX: Duration = Duration::from_secs(10);
/// The cluster counts a job as gone, and gives its turn to another, after so many missed reports.
pub const BACKUP_JOB_BEATS_PER_LEASE: u32 = 5;
/// How often a job lists its repository, unless it saves records more often.
pub const REPOSITORY_LOOK_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// After so many looks, a job reads its newest backup back, and lists the hidden versions.
pub const LOOKS_PER_READ_BACK: u32 = 5;
/// Each read-back reads so many segments of the audit log again, in turn.
pub const SEGMENTS_PER_READ_BACK: usize = 16;
/// How often one pass of the upkeep looks and acts. An erasure in a bucket with versioning needs five rounds.
pub const UPKEEP_ROUNDS_MAX: u32 = 8;
/// After this time, a job reads all backups again that can have destroyed material, and gives its report a new date.
pub const ERASURE_REPORTS_APART_MAX: Duration = Duration::from_hours(24);
/// A job remembers so many records that have ended a key. It keeps the early backups before older ones.
pub const BACKUP_ENDINGS_MAX: usize = 10_000;
/// A job that has waited this long for a list of its repository gives up its turn.
pub const REPOSITORY_SILENCE_MAX: Duration = Duration::from_secs(120);
/// A restore skips more log indexes than this, and no node lags so far.
pub const LATER_INCARNATION_INDEXES_MIN: u64 = 1_000_000_000;
/// A pack of evidence lists the copies of so many destructions.
pub const CERTIFICATES_IN_PACK_MAX: usize = 2_000;
/// The pause of a sender of notices between two looks at status. It adds up to 2 s at random, so that senders do not act in step.
pub const NOTICE_LOOK_PAUSE: Duration = Duration::from_secs(3);
/// A warning has begun or ended when it has been there, or away, for so long.
pub const NOTICE_SETTLE: Duration = Duration::from_secs(20);
/// A notice waits so long for other warnings that are about to begin or to end.
pub const NOTICE_GATHER_MAX: Duration = Duration::from_secs(20);
/// A sender leaves so much time to each sender before it.
pub const NOTICE_TURN: Duration = Duration::from_secs(45);
/// The same, if it cannot see what the others deliver.
pub const NOTICE_BLIND_TURN: Duration = Duration::from_secs(180);
/// A new sender or member is announced after this time, with all that have come meanwhile.
pub const NOTICE_NEWCOMER_PAUSE: Duration = Duration::from_secs(8);
pub const NOTICE_RETRY_PAUSE: Duration = Duration::from_secs(15);
/// For a webhook or a program.
pub const NOTICE_DEADLINE: Duration = Duration::from_secs(10);
/// How often a sender looks for a renewed certificate, and connects again.
pub const NOTICE_RECONNECT_INTERVAL: Duration = Duration::from_secs(60);
/// A sender no longer waits for another one that was missing from so many answers of the nodes.
pub const NOTICE_MISSED_REPORTS_MAX: u8 = 4;
/// The bytes of all warnings in a notice. ntfy makes an attachment of a message with more than 4,096.
pub const NOTICE_BYTES_MAX: usize = 3_000;
/// The bytes of one warning in a notice.
pub const NOTICE_LINE_BYTES_MAX: usize = 1_200;
/// A sender follows so many warnings. This is also the most that a node takes in a report.
pub const NOTICE_WARNINGS_MAX: usize = 2_000;
/// A sender remembers so many senders and members. It announces a forgotten one again.
pub const NOTICE_KNOWN_MAX: usize = 256;
/// A sender tells the others for so long that it has delivered the end of a warning.
pub const NOTICE_END_KEPT_MS: u64 = 3_600_000;
