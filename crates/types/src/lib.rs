//! The values that the state machine shares with cryptography, TLS and the client: ids, names, algorithms and Merkle proofs.
//!
//! They are apart from `conclave-core`, so that an edit of the state machine does not compile those packages again. Commands and rows
//! contain these values, so their encodings must stay as they are (docs/adr/0024).

#![warn(clippy::indexing_slicing, clippy::arithmetic_side_effects)]
#![cfg_attr(
    test,
    allow(
        clippy::indexing_slicing,
        clippy::arithmetic_side_effects,
        reason = "tests"
    )
)]

mod addresses;
pub mod algorithm;
pub mod audit;
mod authentication;
pub mod context;
pub mod ids;
pub mod level;
pub mod limits;
pub mod names;

pub use addresses::{Addresses, is_address};
pub use algorithm::{Algorithm, Protection, Purpose};
pub use audit::AuditTree;
pub use authentication::{Authentication, Signed, Trust, Vouched};
pub use context::{EncryptionContext, Labels, Pairs, PairsError};
pub use ids::{
    AttemptId, AuditSequence, ClusterId, CredentialId, DataKeyId, DiskId, Fingerprint, Generation,
    ImportJobId, KekNumber, KeyId, LogIndex, NodeId, ProposalId, RequestId, Revision, SetId,
    TimeMs, UptimeMs, VersionNumber,
};
pub use level::{Feature, Level};
pub use names::{KeyName, KeyringName, NameError, PrincipalName, RegionName};

use sha2::{Digest as _, Sha256};

pub fn sha256(bytes: &[u8]) -> [u8; 32] {
    Sha256::digest(bytes).into()
}
