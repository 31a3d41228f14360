//! An HSM answers each call with an error.

use crate::faults::Fault;
use crate::faults::injector::Injector;
use conclave_env::HsmError;

#[derive(Default)]
pub(super) struct FailingHsm;

impl Fault for FailingHsm {
    fn begin(&mut self, injector: &mut Injector<'_>) {
        let node = injector.any_node();
        injector.machine(node).hsm.fail(Some(HsmError::Failed {
            operation: "answer",
            detail: "simulated".to_owned(),
        }));
        let length = injector.millis(100, 6_000);
        injector.undo_after(length, move |injector| {
            injector.machine(node).hsm.fail(None);
        });
        injector.took_effect(&format!("node {node}"));
    }
}
