//! What the rest of the simulator knows about the custodians.

use parking_lot::{Mutex, MutexGuard};
use std::sync::Arc;
use std::time::Duration;

/// Connects the custodians with the faults, and with the runner.
#[derive(Clone, Default)]
pub(crate) struct Custody(Arc<Mutex<Notes>>);

#[derive(Default)]
pub(crate) struct Notes {
    pub(crate) seals: Vec<u64>,
    busy: Vec<u64>,
    pub(crate) to_deafen: Option<(u64, Duration)>,
    pub(crate) is_hurried: bool,
    pub(crate) switched_off: Vec<u64>,
}

/// A node counts as busy until this is dropped.
pub(crate) struct Busy<'a>(&'a Custody, u64);

impl Drop for Busy<'_> {
    fn drop(&mut self) {
        let busy = &mut self.0.lock().busy;
        if let Some(index) = busy.iter().position(|node| *node == self.1) {
            busy.remove(index);
        }
    }
}

impl Custody {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Notes> {
        self.0.lock()
    }

    pub(crate) fn ask_to_seal(&self, node: u64) {
        self.0.lock().seals.push(node);
    }

    /// Nodes that are being unsealed or hold the ceremony now.
    pub(crate) fn busy(&self) -> Vec<u64> {
        self.0.lock().busy.clone()
    }

    pub(crate) fn work_on(&self, node: u64) -> Busy<'_> {
        self.0.lock().busy.push(node);
        Busy(self, node)
    }

    /// The node that should stop hearing the other nodes now, and for how long.
    pub(crate) fn take_node_to_deafen(&self) -> Option<(u64, Duration)> {
        self.0.lock().to_deafen.take()
    }

    /// From now on custodians make only short pauses. They do not wait for the machines that the operator has switched off.
    pub(crate) fn hurry(&self, switched_off: Vec<u64>) {
        let mut notes = self.0.lock();
        (notes.is_hurried, notes.switched_off) = (true, switched_off);
    }
}
