//! A clock jumps forwards or backwards, and later back.

use crate::faults::injector::Injector;
use crate::faults::{CLOCK_JUMP, Fault};

#[derive(Default)]
pub(super) struct ClockJump;

impl Fault for ClockJump {
    fn begin(&mut self, injector: &mut Injector<'_>) {
        injector.skew_a_clock(CLOCK_JUMP, 20_000);
    }
}
