//! A clock is wrong by up to `Plan::skew_max`.

use crate::faults::Fault;
use crate::faults::injector::Injector;

#[derive(Default)]
pub(super) struct ClockSkew;

impl Fault for ClockSkew {
    fn begin(&mut self, injector: &mut Injector<'_>) {
        injector.skew_a_clock(injector.plan().skew_max, 20_000);
    }
}
