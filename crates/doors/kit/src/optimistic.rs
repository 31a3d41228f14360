//! Saves a round of the quorum for a door that must know something about a key before it can ask for the use (docs/adr/0071).
//!
//! The node answers the door's first call from its own state, if that call reads a key or a data key. It then does nothing for the door
//! but a use of what was read, and the commit of this use proves that the read was current. Without this proof nothing was done, and the
//! door begins again with ordinary reads.

use conclave_proto::Presented;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Shared by the door and the node.
#[derive(Clone, Default)]
pub struct OptimisticRead(Arc<Mutex<Stage>>);

#[derive(Clone, Copy, Default)]
enum Stage {
    #[default]
    Unused,
    Unproved(Seen),
    Over,
}

/// What a read has seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seen {
    /// The id of the key or data key that the door has read.
    pub id: [u8; 16],
    pub revision: u64,
    pub access_revision: u64,
}

/// For the door.
impl OptimisticRead {
    pub fn begin(caller: &mut Presented) -> Self {
        let read = Self::default();
        caller.attach(read.clone());
        read
    }

    /// Returns whether the door may give its answer. All later reads are ordinary ones.
    pub fn end(&self) -> bool {
        !matches!(self.set(Stage::Over), Stage::Unproved(_))
    }
}

/// For the node.
impl OptimisticRead {
    /// Notes a call. Returns whether it is the first.
    pub fn enter(&self) -> bool {
        let mut stage = self.stage();
        let is_first = matches!(*stage, Stage::Unused);
        if is_first {
            *stage = Stage::Over;
        }
        is_first
    }

    pub fn note(&self, seen: Seen) {
        self.set(Stage::Unproved(seen));
    }

    pub fn unproved(&self) -> Option<Seen> {
        match *self.stage() {
            Stage::Unproved(seen) => Some(seen),
            Stage::Unused | Stage::Over => None,
        }
    }

    fn set(&self, stage: Stage) -> Stage {
        std::mem::replace(&mut self.stage(), stage)
    }

    fn stage(&self) -> MutexGuard<'_, Stage> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
