//! The disks of all nodes are slow at once, as on shared storage.

use crate::faults::Fault;
use crate::faults::injector::Injector;

#[derive(Default)]
pub(super) struct SlowStorage;

impl Fault for SlowStorage {
    fn begin(&mut self, injector: &mut Injector<'_>) {
        let delay = injector.millis(30, 300);
        for machine in injector.machines() {
            machine.disk.set_sync_delay(delay);
        }
        let length = injector.millis(500, 5_000);
        injector.undo_after(length, |injector| {
            for machine in injector.machines() {
                machine.disk.set_sync_delay(injector.plan().sync_delay);
            }
        });
        injector.took_effect(&format!("{} ms for each sync", delay.as_millis()));
    }
}
