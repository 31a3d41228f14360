//! [`Entry`]: what all subjects may know of the log entry that is being applied.

use crate::ids::{NodeId, Revision, TimeMs};
use conclave_record::Signature;
use conclave_types::Signed;

/// Where and when a command is applied.
#[derive(Clone, Copy)]
pub(crate) struct Entry {
    pub(crate) revision: Revision,
    pub(crate) node: NodeId,
    /// Recorded time.
    pub(crate) time: TimeMs,
    /// The command's own time. Recorded time may be ahead of it.
    pub(crate) clock: TimeMs,
    /// The command's random bytes.
    pub(crate) seed: [u8; 32],
    pub(crate) verify: Verify,
}

/// Checks a signature of a statement. It must give the same answer on every node. This crate links no cryptography, so the caller
/// of `apply` brings this function.
pub type Verify = fn(&Signature, &str) -> Option<Signed>;

/// A [`Verify`] that accepts nothing.
pub fn no_signatures(_: &Signature, _: &str) -> Option<Signed> {
    None
}
