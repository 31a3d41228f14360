//! Bytes at rest change.

use crate::faults::Fault;
use crate::faults::injector::Injector;
use crate::world::machine::Machine;
use rand::Rng as _;

#[derive(Default)]
pub(super) struct Damage;

impl Fault for Damage {
    fn begin(&mut self, injector: &mut Injector<'_>) {
        let node = injector.any_node();
        let (plan, machines, machine) =
            (injector.plan(), injector.machines(), injector.machine(node));
        // If the first member loses its data before there is a cluster, an operator formats all nodes again.
        let is_formed = |it: &Machine| it.applied().is_some_and(|applied| applied.0 > 0);
        // Raft survives the loss of durable data on a minority of nodes only.
        let damaged = machines.iter().filter(|it| it.is_damaged()).count();
        let voters_min = if plan.acts.is_empty() {
            plan.founders
        } else {
            3
        };
        let most = usize::try_from((voters_min - 1) / 2).unwrap_or(0);
        if damaged < most
            && machines.iter().any(is_formed)
            && let Some(row) = machine.disk.damage(injector.disk_rng.next_u64())
        {
            machine.set_damaged();
            injector.took_effect(&format!("node {node}, {row}"));
        }
    }
}
