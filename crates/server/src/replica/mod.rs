//! The node's current replica. A new replica takes its place when failed storage works again.

mod reads;

use crate::error::ServiceError;
use arc_swap::ArcSwap;
use conclave_env::Entropy;
use conclave_raft::Replica;
pub(crate) use reads::Reads;
use std::sync::Arc;

/// A replica, or why there is none.
#[derive(Clone)]
pub enum Slot {
    Running(Replica),
    /// The text says what failed, and what to do.
    Failed(String),
}

/// Where services find the replica. Cheap to clone.
#[derive(Clone)]
pub struct ReplicaSlot {
    current: Arc<ArcSwap<Slot>>,
    entropy: Arc<dyn Entropy>,
}

impl ReplicaSlot {
    /// `entropy` is for the seeds of commands.
    pub fn new(replica: Replica, entropy: Arc<dyn Entropy>) -> Self {
        let current = Arc::new(ArcSwap::from_pointee(Slot::Running(replica)));
        Self { current, entropy }
    }

    /// A new [`Command::seed`](conclave_core::Command::seed).
    pub(crate) fn seed(&self) -> [u8; 32] {
        self.entropy.draw()
    }

    pub fn get(&self) -> Result<Replica, ServiceError> {
        match &**self.current.load() {
            Slot::Running(replica) => match replica.fault() {
                None => Ok(replica.clone()),
                Some(fault) => Err(ServiceError::Storage { fault }),
            },
            Slot::Failed(fault) => Err(ServiceError::Storage {
                fault: fault.clone(),
            }),
        }
    }

    /// Returns the replica even if its storage has a fault, for callers that only look at its state. `None` while no replica runs.
    pub fn any(&self) -> Option<Replica> {
        match &**self.current.load() {
            Slot::Running(replica) => Some(replica.clone()),
            Slot::Failed(_) => None,
        }
    }

    /// The current content, even if the replica has a fault.
    pub fn peek(&self) -> Slot {
        (**self.current.load()).clone()
    }

    pub(crate) fn put(&self, slot: Slot) {
        self.current.store(Arc::new(slot));
    }
}
