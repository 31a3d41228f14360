//! Requests that the door refuses by itself.

use crate::limits::PLAINTEXT_BYTES_MAX;
use thiserror::Error;
use tonic::Status;

#[derive(Debug, Error)]
pub(crate) enum DoorError {
    #[error(
        "the plaintext has {bytes} bytes, and Kubernetes can store only {PLAINTEXT_BYTES_MAX}; \
         what to do: send the seed of an API server, which has 32 bytes"
    )]
    PlaintextLength { bytes: usize },
    #[error(
        "the ciphertext is not from Conclave; what to do: another plugin used this provider name \
         before: give it the name back, and choose a new name for this plugin"
    )]
    NotACiphertext,
    #[error(
        "the ciphertext belongs to the key id {actual}, and not to the key id of the request; \
         what to do: restore the object from a backup of etcd: somebody changed it there"
    )]
    OtherKeyId { actual: String },
}

impl From<DoorError> for Status {
    fn from(error: DoorError) -> Self {
        Self::invalid_argument(error.to_string())
    }
}
