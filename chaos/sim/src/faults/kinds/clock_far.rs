//! One clock is wrong by years for a long time.

use crate::faults::Fault;
use crate::faults::injector::Injector;
use std::time::Duration;

/// The simulation begins in 2001, so the clock never shows a time before 1970.
const ERROR_MAX: Duration = Duration::from_hours(30 * 365 * 24);

#[derive(Default)]
pub(super) struct ClockFar;

impl Fault for ClockFar {
    fn begin(&mut self, injector: &mut Injector<'_>) {
        // Only one clock is far off at a time, so that most clocks are about right.
        if !injector.is_active() {
            injector.skew_a_clock(ERROR_MAX, 60_000);
        }
    }
}
