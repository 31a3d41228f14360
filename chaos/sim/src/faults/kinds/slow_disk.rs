//! Each sync of one disk takes up to 800 ms.

use crate::faults::Fault;
use crate::faults::injector::Injector;

#[derive(Default)]
pub(super) struct SlowDisk;

impl Fault for SlowDisk {
    fn begin(&mut self, injector: &mut Injector<'_>) {
        let node = injector.any_node();
        let delay = injector.millis(30, 800);
        injector.machine(node).disk.set_sync_delay(delay);
        let length = injector.millis(200, 12_000);
        injector.undo_after(length, move |injector| injector.restore_disk_speed(node));
        injector.took_effect(&format!("node {node}"));
    }
}
