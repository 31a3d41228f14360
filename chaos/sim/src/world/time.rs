//! Simulated time, and the time of day that goes with it.

use conclave_core::TimeMs;
use std::time::Duration;

/// Begin of the simulated wall clock, in milliseconds since 1970 (2001-09-09). This is long past, so that a library
/// that waits by the real clock until a simulated time does not wait at all.
pub const EPOCH_MS: u64 = 1_000_000_000_000;

/// Simulated time since the run began.
pub(crate) fn elapsed() -> Duration {
    turmoil::sim_elapsed().unwrap_or_default()
}

/// The time that a right clock shows after `elapsed`.
pub(crate) fn right_time(elapsed: Duration) -> TimeMs {
    let elapsed_ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
    TimeMs(EPOCH_MS.saturating_add(elapsed_ms))
}
