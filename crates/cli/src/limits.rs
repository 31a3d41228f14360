//! All limits of the command line. Those of files are in [`conclave_input::Kind`].

pub(crate) use conclave_admin::limits::*;
use std::time::Duration;

/// If the endpoints name different members, they are asked once more after this time.
pub(crate) const AGREEMENT_PAUSE: Duration = Duration::from_secs(1);
/// How long a node may take to give its status.
pub(crate) const STATUS_MAX: Duration = Duration::from_secs(3);

/// How long `status` waits for the certificate of a node that has not answered.
pub(crate) const ENDED_LOOK_MAX: Duration = Duration::from_secs(1);

pub(crate) const READ_BYTES: usize = 1024 * 1024;
pub(crate) const WRITE_BYTES: usize = 256 * 1024;
/// Smaller input is finished before anybody could read a progress bar.
pub(crate) const WORTH_A_BAR_BYTES: u64 = 16 * 1024 * 1024;
/// Most plaintext that is shown on a terminal: a few screens.
pub(crate) const TERMINAL_TEXT_BYTES_MAX: usize = 32 * 1024;

/// Keys that are asked for at once.
pub(crate) const KEYS_PER_PAGE: u32 = 500;
/// Events of a key's history that are asked for at once.
pub(crate) const EVENTS_PER_PAGE: u32 = 500;
/// Registered data keys that are asked for at once.
pub(crate) const DATA_KEYS_PER_PAGE: u32 = 1_000;
/// How often a command that waits for re-wrapping checks how many data keys are left.
pub(crate) const REWRAP_LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// Audit records that are asked for at once.
pub(crate) const RECORDS_PER_PAGE: u32 = 1_000;
/// `audit archive` reads this many pages while it writes earlier ones.
pub(crate) const PAGES_AHEAD: usize = 16;
/// The least that RSA of 2048 bits and AES key wrap make of a key.
pub(crate) const WRAPPED_KEY_BYTES_MIN: usize = 256 + 16;
/// Bytes of a message whose authentication code is made.
pub(crate) const MAC_MESSAGE_BYTES_MAX: usize = 64 * 1024;
/// How long a command waits for a change of the members, and how often it looks.
pub(crate) const MEMBERS_WAIT_MAX: Duration = Duration::from_secs(10);
pub(crate) const MEMBERS_LOOK_INTERVAL: Duration = Duration::from_millis(200);
/// A node that is this many entries behind is catching up.
pub(crate) const CATCHING_UP_LAG_MIN: u64 = 1_000;
/// Rates are given for one such pause.
pub(crate) const CATCHING_UP_PAUSE: Duration = Duration::from_secs(1);
/// How often a backup begins again, because a node failed or a segment was missing.
pub(crate) const BACKUP_ATTEMPTS_MAX: u32 = 4;
/// The longest time between two backups of a schedule.
pub(crate) const SCHEDULE_SECONDS_MAX: u64 = 366 * 86_400;
pub(crate) const RULES_PER_PAGE: u32 = 1_000;
pub(crate) const ISSUER_ANSWER_BYTES_MAX: usize = 128 * 1024;
/// For one request to an issuer.
pub(crate) const ISSUER_DEADLINE: Duration = Duration::from_secs(20);
/// How long a person may take to confirm a login in the browser.
pub(crate) const DEVICE_WAIT_MAX: Duration = Duration::from_secs(1_800);
/// The pause between two questions whether the person has confirmed, unless the issuer names another (RFC 8628).
pub(crate) const DEVICE_POLL_PAUSE: Duration = Duration::from_secs(5);
/// How often an export that follows the log asks for new records.
pub(crate) const EXPORT_POLL_PAUSE: Duration = Duration::from_millis(500);
/// For one request to a witness.
pub(crate) const WITNESS_DEADLINE: Duration = Duration::from_secs(10);
/// Enough for a signature of Ed25519 and one of ML-DSA.
pub(crate) const WITNESS_ANSWER_BYTES_MAX: usize = 4 * 1024;
/// The signatures of this many witnesses fit into a checkpoint.
pub(crate) const WITNESSES_MAX: usize = 15;
pub(crate) const WITNESS_PROOF_HASHES_MAX: usize = 63;
/// A witness remembers this many refused checkpoints, so that it reports each of them only once.
pub(crate) const WITNESS_REPORTS_MAX: usize = 10_000;
pub(crate) const WITNESS_STATE_BYTES_MAX: usize = 128 * 1024;
/// Data keys that `migrate` moves at the same time.
pub(crate) const MIGRATIONS_AT_ONCE: usize = 16;
pub(crate) const MIGRATIONS_PER_NOTE: u64 = 10_000;
pub(crate) const MIGRATION_LINE_BYTES_MAX: usize = 64 * 1024;
/// For one request to AWS KMS.
pub(crate) const AWS_DEADLINE: Duration = Duration::from_secs(10);
/// The pause before each retry.
pub(crate) const AWS_PAUSES: [Duration; 5] = [
    Duration::from_millis(200),
    Duration::from_millis(500),
    Duration::from_secs(1),
    Duration::from_secs(2),
    Duration::from_secs(4),
];
/// A plaintext of AWS KMS has at most 4 KiB.
pub(crate) const AWS_ANSWER_BYTES_MAX: usize = 16 * 1024;
/// A record in a pack of evidence. Nodes write none of more than 64 KiB.
pub(crate) const LEAF_BYTES_MAX: usize = 1 << 20;
/// How often a schedule asks whether a key version lacks a backup.
pub(crate) const BACKUP_LOOK_INTERVAL: Duration = Duration::from_secs(5);
/// The least time from the start of one early backup to the next.
pub(crate) const EARLY_BACKUPS_APART: Duration = Duration::from_secs(30);
/// `authority list` marks a certificate that ends within this time.
pub(crate) const RENEWAL_NOTICE_MS: u64 = 60 * 86_400_000;
/// How often a backup schedule asks whether the authority has renewed its certificate.
pub(crate) const RENEWAL_LOOK_INTERVAL: Duration = Duration::from_secs(10);

/// Keys of a mount that move at the same time.
pub(crate) const VAULT_KEYS_AHEAD: usize = 16;
pub(crate) const VAULT_DEADLINE: Duration = Duration::from_secs(60);
pub(crate) const VAULT_ANSWER_BYTES_MAX: usize = 64 << 20;

/// The most that a node proves at once.
pub(crate) const PROOFS_PER_CALL: usize = 100;
/// How long the last custodian of `region hand-back` waits for home, unless `--timeout` says otherwise.
pub(crate) const HAND_BACK_WAIT: Duration = Duration::from_secs(60);
/// How long `region pair` waits for the other site's answer, unless `--timeout` says otherwise.
pub(crate) const PAIR_ANSWER_WAIT: Duration = Duration::from_secs(5);
/// How long a site's last custodian waits for the pair, in case the other site has approved it already.
pub(crate) const PAIR_FORM_WAIT: Duration = Duration::from_secs(3);
pub(crate) const PAIR_LOOK_INTERVAL: Duration = Duration::from_millis(100);
/// The default deadline of `region switch-over`.
pub(crate) const SWITCHOVER_DEADLINE: Duration = Duration::from_secs(30);

/// A node takes requests of 256 KiB. The rest is for its own certificate.
pub(crate) const DELIVERY_BYTES_MAX: usize = 224 << 10;
/// How long the authority waits for a silent region: a little more than the default lease.
pub(crate) const REGIONS_WAIT: Duration = Duration::from_secs(70);

/// After a signal, a command has this long to remove its temporary files.
pub(crate) const SIGNAL_GRACE: Duration = Duration::from_secs(3);

/// For the passphrase of a custodian's identity: scrypt with 256 MiB, as age itself uses.
pub(crate) const SCRYPT_WORK_FACTOR: u8 = 18;
/// 4 GiB.
pub(crate) const SCRYPT_WORK_FACTOR_MAX: u8 = 22;
/// How often a backup job tells the cluster that it runs, unless it saves records more often.
pub(crate) const BACKUP_JOB_BEAT_MAX: Duration = Duration::from_secs(10);
/// The cluster counts a job as gone, and gives its turn to another, after so many missed reports.
pub(crate) const BACKUP_JOB_BEATS_PER_LEASE: u32 = 5;
/// A job reads its newest backup back after it has saved the records so many times.
pub(crate) const RECORD_SAVES_PER_READ_BACK: u32 = 5;
/// A job that has waited this long for a list of its repository gives up its turn.
pub(crate) const REPOSITORY_SILENCE_MAX: Duration = Duration::from_secs(120);
/// A restore skips more log indexes than this, and no node lags so far.
pub(crate) const LATER_INCARNATION_INDEXES_MIN: u64 = 1_000_000_000;
/// A pack of evidence lists the copies of so many destructions.
pub(crate) const CERTIFICATES_IN_PACK_MAX: usize = 2_000;
/// How often a command looks whether its profile is still current, and how long this may delay the command.
pub(crate) const PROFILE_LOOK_INTERVAL_MS: u64 = 5 * 60_000;
pub(crate) const PROFILE_LOOK_MAX: Duration = Duration::from_secs(1);
/// Each command warns so long before the certificate of its profile ends.
pub(crate) const PROFILE_NOTICE_MS: u64 = 30 * 86_400_000;
/// `custody attend` proves a share again if its last proof is older.
pub(crate) const PROOF_AGE_MAX_MS: u64 = 30 * 86_400_000;
/// So many certificates fit into one request for a node's register.
pub(crate) const REGISTERED_AT_ONCE: usize = 100;
pub(crate) const HELP_WIDTH: usize = 100;
