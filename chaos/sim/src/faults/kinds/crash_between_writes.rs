//! The power of a node fails between two changes of its disk.

use crate::faults::Fault;
use crate::faults::injector::Injector;
use conclave_mem::Cut;
use rand::RngExt as _;

#[derive(Default)]
pub(super) struct CrashBetweenWrites;

impl Fault for CrashBetweenWrites {
    fn begin(&mut self, injector: &mut Injector<'_>) {
        let node = injector.any_node();
        if injector.is_armed(node) {
            return;
        }
        let cut = Cut::Change(injector.rng.random_range(1..=20));
        injector.arm(node, cut);
    }
}
