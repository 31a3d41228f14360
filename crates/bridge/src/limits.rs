//! All limits of the bridge.

use std::time::Duration;

/// How often the bridge asks the cluster whether something has changed.
pub(crate) const POLL: Duration = Duration::from_secs(2);
/// The pause after a round that has failed.
pub(crate) const RETRY: Duration = Duration::from_secs(60);
/// A round begins no work on a key after this time. If work is left, the next round begins at once.
pub(crate) const WORK_MAX: Duration = Duration::from_secs(30);
/// Keys without any sign of a change whose versions a round reads. Those that have waited longest come first.
pub(crate) const INSPECTED_MAX: usize = 50;
/// Copies come first. But a round also reads this many other keys.
pub(crate) const OTHERS_INSPECTED_MIN: usize = 10;
/// A node takes 48 KiB in this call, and one key can have 13 KiB.
pub(crate) const REPORT_BYTES_MAX: usize = 32 * 1024;
/// Retirements that have failed, and still come first. More could use up every round.
pub(crate) const URGENT_RETRIES_MAX: usize = 2;
pub(crate) const KEYS_AT_ONCE: usize = 4;
/// AWS needs one call for each key of a list.
pub(crate) const DESCRIPTIONS_AT_ONCE: usize = 64;
/// Pages of one list. Azure has 25 keys on a page.
pub(crate) const PAGES_MAX: usize = 10_000;
/// Calls that change one key in one round.
pub(crate) const STEPS_MAX: usize = 512;
/// How often the bridge looks whether a step has taken effect. The pause doubles each time.
pub(crate) const LOOKS_MAX: u32 = 7;
pub(crate) const LOOK_PAUSE: Duration = Duration::from_millis(100);
pub(crate) const CALL_MAX: Duration = Duration::from_secs(30);
/// Tries of one call. The pause doubles each time.
pub(crate) const TRIES_MAX: u32 = 4;
pub(crate) const TRY_PAUSE: Duration = Duration::from_millis(500);
pub(crate) const STATEMENT_BYTES_MAX: u64 = 8 * 1024;
/// The longest waiting period that AWS offers.
pub(crate) const AWS_DELETION_DAYS: i32 = 30;
