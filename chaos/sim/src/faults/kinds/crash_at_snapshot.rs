//! The power of a node fails while it takes a snapshot.

use crate::faults::Fault;
use crate::faults::injector::Injector;
use crate::world::orders::Order;
use conclave_mem::Cut;
use rand::RngExt as _;

#[derive(Default)]
pub(super) struct CrashAtSnapshot;

impl Fault for CrashAtSnapshot {
    fn begin(&mut self, injector: &mut Injector<'_>) {
        let node = injector.any_node();
        if injector.is_armed(node) {
            return;
        }
        let cut = if injector.rng.random() {
            Cut::BeforeCheckpoint
        } else {
            Cut::AfterCheckpoint
        };
        injector.arm(node, cut);
        injector.machine(node).order(Order::Snapshot);
    }
}
