//! What the rest of the simulator knows about the custodians.

use conclave_client::v1;
use parking_lot::{Mutex, MutexGuard};
use std::sync::Arc;
use std::time::Duration;

/// Connects the custodians with the rest of the simulator: requests of faults, and the secrets to search for on disks.
#[derive(Clone, Default)]
pub(crate) struct Custody(Arc<Mutex<Notes>>);

#[derive(Default)]
pub(crate) struct Notes {
    pub(crate) seals: Vec<u64>,
    pub(crate) busy: Vec<u64>,
    pub(crate) to_deafen: Option<(u64, Duration)>,
    pub(crate) secrets: Vec<(&'static str, Vec<u8>)>,
    pub(crate) is_hurried: bool,
    pub(crate) switched_off: Vec<u64>,
    pub(crate) shares: Vec<v1::SubmitShareRequest>,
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

    /// The node that should stop hearing the other nodes now, and for how long.
    pub(crate) fn take_node_to_deafen(&self) -> Option<(u64, Duration)> {
        self.0.lock().to_deafen.take()
    }

    /// All shares that were ever given out, and their root keys.
    pub(crate) fn secrets(&self) -> Vec<(&'static str, Vec<u8>)> {
        self.0.lock().secrets.clone()
    }

    /// From now on custodians make only short pauses. They do not wait for the machines that the operator has switched off.
    pub(crate) fn hurry(&self, switched_off: Vec<u64>) {
        let mut notes = self.0.lock();
        (notes.is_hurried, notes.switched_off) = (true, switched_off);
    }

    pub(crate) fn shares_of(&self, set: &[u8]) -> Vec<v1::SubmitShareRequest> {
        self.0
            .lock()
            .shares
            .iter()
            .filter(|it| it.set_id == set)
            .cloned()
            .collect()
    }
}
