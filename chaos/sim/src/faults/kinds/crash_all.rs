//! The power of all nodes fails at once.

use crate::faults::Fault;
use crate::faults::injector::Injector;

#[derive(Default)]
pub(super) struct CrashAll;

impl Fault for CrashAll {
    fn begin(&mut self, injector: &mut Injector<'_>) {
        for machine in injector.machines() {
            let down = injector.millis(200, 6_000);
            injector.cut_power(machine.id, down);
        }
    }
}
