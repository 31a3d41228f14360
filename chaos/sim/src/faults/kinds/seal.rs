//! A custodian seals a node.

use crate::faults::Fault;
use crate::faults::injector::Injector;

#[derive(Default)]
pub(super) struct Seal;

impl Fault for Seal {
    fn begin(&mut self, injector: &mut Injector<'_>) {
        let node = injector.any_node();
        injector.shared.custody.ask_to_seal(node);
        injector.took_effect(&format!("node {node}"));
    }
}
