//! What several faults of clocks and disks share.

use super::Injector;
use conclave_env::StoreError;
use rand::RngExt as _;
use std::time::Duration;

impl Injector<'_> {
    /// Makes the clock of some node wrong by up to `most`, in either direction.
    pub(in crate::faults) fn skew_a_clock(&mut self, most: Duration, longest_ms: u64) {
        let node = self.any_node();
        let most = i64::try_from(most.as_millis()).unwrap_or(0);
        let skew = self.rng.random_range(-most..=most);
        self.machine(node).set_skew_ms(skew);
        let length = self.millis(500, longest_ms);
        self.undo_after(length, move |injector| {
            injector.machine(node).set_skew_ms(0);
        });
        self.took_effect(&format!("node {node} by {skew} ms"));
    }

    /// Makes all writes of some disk fail. `error` gets the disk's name.
    pub(in crate::faults) fn fail_a_disk(&mut self, error: fn(String) -> StoreError) {
        let node = self.any_node();
        let error = error(format!("disk of node {node}"));
        self.machine(node).disk.fail_writes(Some(error));
        let length = self.millis(200, 6_000);
        self.undo_after(length, move |injector| {
            injector.machine(node).disk.fail_writes(None);
        });
        self.took_effect(&format!("node {node}"));
    }

    pub(in crate::faults) fn restore_disk_speed(&self, node: u64) {
        self.machine(node)
            .disk
            .set_sync_delay(self.plan().sync_delay);
    }
}
