//! Recorded time follows the clocks of most nodes, however wrong one clock is. Otherwise dates would come too early, or
//! years too late (P5, P6).

use super::broken;
use conclave_checker::invariants::Violation;
use conclave_core::TimeMs;
use std::time::Duration;

/// The difference up to which most nodes accept each other's clocks, plus the error of comparing clocks over the
/// network.
const TOLERANCE: Duration = Duration::from_secs(6);

/// Checks the time of the newest command. `most` is how far the clocks of a majority can be ahead.
pub(crate) fn check(recorded: TimeMs, right: TimeMs, most: Duration) -> Result<(), Violation> {
    let ahead = Duration::from_millis(recorded.0.saturating_sub(right.0));
    if ahead <= most + TOLERANCE {
        return Ok(());
    }
    let detail = format!("recorded time is {} s ahead", ahead.as_secs());
    Err(broken("time_is_of_most_clocks", "P5, P6", detail))
}
