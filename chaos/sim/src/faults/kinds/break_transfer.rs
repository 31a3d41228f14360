//! While the next snapshot arrives, connections are reset or one of the two nodes loses its power.

use crate::faults::Fault;
use crate::faults::injector::Injector;
use crate::world::machine::leader;
use rand::RngExt as _;

#[derive(Default)]
pub(super) struct BreakTransfer {
    /// While the fault waits: how many bytes of snapshots each machine had received when the wait began.
    received: Vec<u64>,
}

impl Fault for BreakTransfer {
    fn begin(&mut self, injector: &mut Injector<'_>) {
        let machines = injector.machines().iter();
        self.received = machines
            .map(|machine| machine.disk.received_bytes())
            .collect();
    }

    fn step(&mut self, injector: &mut Injector<'_>) {
        let mut all = injector.machines().iter().zip(&self.received);
        let Some((receiver, _)) =
            all.find(|(machine, before)| machine.disk.received_bytes() > **before)
        else {
            return;
        };
        self.received.clear();
        let victim = match injector.rng.random_range(0..3) {
            0 => Some(receiver.id),
            1 => leader(injector.machines()),
            _ => None,
        };
        if let Some(victim) = victim {
            let down = injector.millis(50, 4_000);
            injector.crash(victim, down);
        } else {
            let count = injector.shared.wires.reset(|| true);
            injector.took_effect(&format!("{count} ends of connections"));
        }
    }
}
