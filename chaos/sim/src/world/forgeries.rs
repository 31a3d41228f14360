//! The record of the messages that the workload `rogue_peer` has forged.

use parking_lot::Mutex;
use std::sync::Arc;
use tonic::{Code, Status};

/// What nodes answered to all forged messages.
#[derive(Clone, Default)]
pub(crate) struct Forgeries(Arc<Mutex<Answers>>);

#[derive(Default)]
struct Answers {
    refused: u64,
    accepted: Option<String>,
}

impl Forgeries {
    pub(crate) fn refused(&self) -> u64 {
        self.0.lock().refused
    }

    /// Describes the last message that a node has accepted.
    pub(crate) fn take_accepted(&self) -> Option<String> {
        self.0.lock().accepted.take()
    }

    pub(crate) fn note<T>(&self, forgery: &str, answer: &Result<T, Status>) {
        let mut answers = self.0.lock();
        match answer {
            Ok(_) => answers.accepted = Some(forgery.to_owned()),
            Err(status) => {
                // Any other error means that the node or the network was down.
                let is_refused = matches!(
                    status.code(),
                    Code::PermissionDenied | Code::InvalidArgument
                );
                answers.refused += u64::from(is_refused);
            }
        }
    }
}
