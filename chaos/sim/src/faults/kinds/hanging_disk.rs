//! No sync of one disk ends for many seconds.

use crate::faults::Fault;
use crate::faults::injector::Injector;
use std::time::Duration;

#[derive(Default)]
pub(super) struct HangingDisk {
    /// Each node, and when its fault ends.
    hanging: Vec<(u64, Duration)>,
}

impl Fault for HangingDisk {
    fn begin(&mut self, injector: &mut Injector<'_>) {
        let node = injector.any_node();
        let left = injector.plan().healing_from().saturating_sub(injector.at);
        let length = injector.millis(2_000, 20_000).min(left);
        self.hanging.push((node, injector.at + length));
        injector.undo_after(length, move |injector| injector.restore_disk_speed(node));
        injector.took_effect(&format!("node {node}"));
    }

    /// A sync that begins now ends with the fault.
    fn step(&mut self, injector: &mut Injector<'_>) {
        self.hanging.retain(|(_, until)| *until > injector.at);
        for (node, until) in &self.hanging {
            let left = until.saturating_sub(injector.at);
            injector.machine(*node).disk.set_sync_delay(left);
        }
    }
}
