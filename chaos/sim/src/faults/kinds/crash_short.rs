//! The power of one node fails for a moment.

use crate::faults::Fault;
use crate::faults::injector::Injector;

#[derive(Default)]
pub(super) struct CrashShort;

impl Fault for CrashShort {
    fn begin(&mut self, injector: &mut Injector<'_>) {
        let node = injector.any_node();
        let down = injector.millis(50, 1_500);
        injector.crash(node, down);
    }
}
