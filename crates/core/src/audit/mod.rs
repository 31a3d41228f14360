//! The audit log: its records, the Merkle tree over them, proofs, the histories of keys, and the archive.

mod archived;
mod fields;
pub mod history;
mod log;
mod note;
mod personal;
mod replay;

pub use crate::run::{EncodedRun, RunItem};
pub use archived::{Archived, Reach};
pub use conclave_types::audit::*;
pub(crate) use fields::Fields;
pub(crate) use log::AuditLog;
pub(crate) use note::{Note, words_for};
pub use personal::forgotten_by;
pub(crate) use replay::Replay;
pub use replay::{Handling, Replayed};

pub use conclave_record::{
    AuditOperation, AuditOutcome, AuditRecord, CreatedKey, Details, UnreadableRecord, details,
};
