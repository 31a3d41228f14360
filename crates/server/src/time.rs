//! Times as callers see them.

use conclave_core::TimeMs;
use prost_types::Timestamp;

/// Its `Display` is RFC 3339.
pub(crate) fn timestamp(time: TimeMs) -> Timestamp {
    let seconds = i64::try_from(time.0 / 1_000).unwrap_or(i64::MAX);
    let nanos = i32::try_from(time.0 % 1_000 * 1_000_000).unwrap_or(0);
    Timestamp { seconds, nanos }
}

/// `None` for a time before 1970, and for one that does not fit.
pub(crate) fn time_ms(time: Timestamp) -> Option<TimeMs> {
    let whole = u64::try_from(time.seconds).ok()?.checked_mul(1_000)?;
    let rest = u64::try_from(time.nanos).ok()? / 1_000_000;
    whole.checked_add(rest).map(TimeMs)
}

pub(crate) fn system_time(time: TimeMs) -> std::time::SystemTime {
    std::time::UNIX_EPOCH + std::time::Duration::from_millis(time.0)
}
