//! The leader hands its role to another node.

use crate::faults::Fault;
use crate::faults::injector::Injector;
use crate::world::machine::leader;
use crate::world::orders::Order;

#[derive(Default)]
pub(super) struct TransferLeader;

impl Fault for TransferLeader {
    fn begin(&mut self, injector: &mut Injector<'_>) {
        if let Some(node) = leader(injector.machines())
            && injector.machine(node).order(Order::Transfer)
        {
            injector.took_effect(&format!("from node {node}"));
        }
    }
}
