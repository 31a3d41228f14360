//! A node shuts down in order, and starts again.

use crate::faults::Fault;
use crate::faults::injector::Injector;

#[derive(Default)]
pub(super) struct Stop;

impl Fault for Stop {
    fn begin(&mut self, injector: &mut Injector<'_>) {
        let node = injector.any_node();
        if injector.stop(node) {
            injector.took_effect(&format!("node {node}"));
        }
    }
}
