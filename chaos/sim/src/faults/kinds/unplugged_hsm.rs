//! An HSM is disconnected for some time.

use crate::faults::Fault;
use crate::faults::injector::Injector;

#[derive(Default)]
pub(super) struct UnpluggedHsm;

impl Fault for UnpluggedHsm {
    fn begin(&mut self, injector: &mut Injector<'_>) {
        let node = injector.any_node();
        injector.machine(node).hsm.set_connected(false);
        let length = injector.millis(100, 6_000);
        injector.undo_after(length, move |injector| {
            injector.machine(node).hsm.set_connected(true);
        });
        injector.took_effect(&format!("node {node}"));
    }
}
