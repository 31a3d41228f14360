//! All limits of this crate.

use std::time::Duration;

pub const DAY: Duration = Duration::from_hours(24);
pub const AUTHORITY_LIFE: Duration = Duration::from_hours(3_653 * 24);
/// A custodian may connect only once a year, to rehearse.
pub const CERTIFICATE_DAYS_DEFAULT: u16 = 730;
pub const INVITATION_LIFE_MAX: Duration = Duration::from_hours(30 * 24);
/// For clocks that are a little behind.
pub const BACKDATED: Duration = Duration::from_hours(1);
/// For PBKDF2 with SHA-256, as OWASP advises.
pub const PASSPHRASE_ROUNDS: u32 = 600_000;
pub const PASSPHRASE_CHARS_MIN: usize = 12;
pub const LEDGER_BYTES_MAX: usize = 64 << 20;
/// Certificates that wait on the nodes for their principals. With the lists, they must fit into one request of 256 KiB.
pub const WAITING_MAX: usize = 200;
pub const REQUEST_BYTES_MAX: usize = 2 << 10;
/// Certificates in a node's register. Each has about 500 bytes.
pub const REGISTERED_MAX: usize = 5_000;
/// How long after its end the last certificate of a key can still be renewed by an old copy of the authority.
pub const ENDED_KEPT_MS: u64 = 365 * 86_400_000;
