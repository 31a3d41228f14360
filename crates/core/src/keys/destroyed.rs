//! What a key or a version remembers of its destruction.

use crate::ids::{AuditSequence, Revision, TimeMs};
use serde::{Deserialize, Serialize};

/// The scheduled or completed destruction of a key or a version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Destruction {
    /// When the destruction is due, or when it was done.
    pub at: TimeMs,
    /// The audit record of the request.
    pub asked: AuditSequence,
    pub done: Option<Destroyed>,
}

/// A completed destruction: the material is gone from the state. Nodes then erase it from their disks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Destroyed {
    /// The audit record of the destruction.
    pub record: AuditSequence,
    /// The key's revision right after the destruction.
    pub revision: Revision,
}
