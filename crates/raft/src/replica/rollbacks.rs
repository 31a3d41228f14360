//! Stores and reports the node's [`Rollbacks`](crate::rollbacks::Rollbacks).

use super::Replica;
use crate::error::RaftError;
use crate::rollbacks::{NOTE, Witnesses};
use std::sync::Arc;

impl Replica {
    /// Says what to do, if a leader has ever noticed that this node went back in time.
    pub fn rollback_fault(&self) -> Option<String> {
        let core = self.core();
        let witness = core.roster.rollbacks.witness_of(core.config.node)?;
        Some(format!(
            "it went back in time, as with an older copy of its disk: it has denied entries that it had confirmed to node {witness}. \
             It may have forgotten its vote too, so stop it, and run `conclave cluster replace`"
        ))
    }
}

/// Loads the note. Returns the task that writes it after each change.
pub(super) fn load(replica: &Replica) -> Result<impl Future<Output = ()> + use<>, RaftError> {
    let rollbacks = &replica.core().roster.rollbacks;
    let mut noted: Witnesses = replica.read_note(NOTE)?.unwrap_or_default();
    for (node, witness) in &noted {
        rollbacks.insert(*node, *witness);
    }
    let (mut known, core) = (rollbacks.subscribe(), Arc::downgrade(replica.core()));
    Ok(async move {
        loop {
            let changed = known.wait_for(|known| *known != noted);
            let Ok(changed) = changed.await.map(|known| known.clone()) else {
                return;
            };
            let Some(replica) = core.upgrade().map(Replica) else {
                return;
            };
            // After an error the replica stops, and its status says why.
            if replica.write_note(NOTE, Some(&changed)).await.is_err() {
                return;
            }
            noted = changed;
        }
    })
}
