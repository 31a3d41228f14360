//! What a node has sent on its open connections arrives seconds later. Often, its next process runs by then.

use crate::faults::Fault;
use crate::faults::injector::Injector;
use rand::RngExt as _;
use std::time::Duration;

#[derive(Default)]
pub(super) struct LateConnections {
    /// The connections of this node become late as soon as it is unsealed.
    waits_for_unseal: Option<u64>,
    /// A node whose connections are late, and when its process ends.
    doomed: Option<(u64, Duration)>,
}

impl Fault for LateConnections {
    fn begin(&mut self, injector: &mut Injector<'_>) {
        let node = injector.any_node();
        if injector.rng.random() {
            return self.delay(injector, node);
        }
        // The fault hits a process that has committed no batch yet.
        injector
            .counted_as("CrashShort")
            .crash(node, Duration::ZERO);
        self.waits_for_unseal = Some(node);
    }

    fn step(&mut self, injector: &mut Injector<'_>) {
        if let Some(node) = self.waits_for_unseal
            && injector.machine(node).is_unsealed()
        {
            self.waits_for_unseal = None;
            self.delay(injector, node);
        }
        if let Some((node, _)) = self.doomed.take_if(|(_, end)| *end <= injector.at) {
            let down = injector.millis(50, 500);
            injector.counted_as("CrashShort").crash(node, down);
        }
    }
}

impl LateConnections {
    fn delay(&mut self, injector: &mut Injector<'_>, node: u64) {
        let until =
            (injector.at + injector.millis(2_000, 9_000)).min(injector.plan().healing_from());
        let count = injector
            .shared
            .wires
            .delay(injector.machine(node).node_id(), until);
        let end = injector.at + injector.millis(100, 1_500);
        self.doomed = injector.rng.random_ratio(2, 3).then_some((node, end));
        injector.took_effect(&format!(
            "{count} of node {node}, until {} ms",
            until.as_millis()
        ));
    }
}
