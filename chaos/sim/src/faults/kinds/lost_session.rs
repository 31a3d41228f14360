//! An HSM's session ends, and its keys are lost.

use crate::faults::Fault;
use crate::faults::injector::Injector;

#[derive(Default)]
pub(super) struct LostSession;

impl Fault for LostSession {
    fn begin(&mut self, injector: &mut Injector<'_>) {
        let node = injector.any_node();
        // This fault has no length, but the known seeds depend on the draw.
        injector.millis(100, 6_000);
        injector.machine(node).hsm.lose();
        injector.took_effect(&format!("node {node}"));
    }
}
