//! The power of one node fails for longer than an election takes.

use crate::faults::Fault;
use crate::faults::injector::Injector;

#[derive(Default)]
pub(super) struct CrashLong;

impl Fault for CrashLong {
    fn begin(&mut self, injector: &mut Injector<'_>) {
        let node = injector.any_node();
        let down = injector.millis(4_000, 25_000);
        injector.crash(node, down);
    }
}
