//! What the invitations say about a planned restore (docs/adr/0073).

use crate::cluster_in_hex;
use conclave_types::ClusterId;
use serde::{Deserialize, Serialize};
use std::fmt;
use zeroize::Zeroize as _;

/// In the invitation of each new node. The first of the invitation's nodes restores, and the others join it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreTerms {
    #[serde(with = "cluster_in_hex")]
    pub incarnation: ClusterId,
    /// Only for the first node.
    pub source: Option<RestoreSource>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreSource {
    pub place: String,
    pub verifier_key: String,
    /// The age identities that open the backups. Empty if these are in clear.
    pub identities: String,
    pub checkpoints: Vec<String>,
    pub until: Option<u64>,
    /// The planner has agreed to an audit log of at least so many records, with at most so many lost changes and missing records.
    pub records: u64,
    pub losses: u64,
}

impl fmt::Debug for RestoreSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = f.debug_struct("RestoreSource");
        shown.field("place", &self.place).finish_non_exhaustive()
    }
}

impl Drop for RestoreSource {
    fn drop(&mut self) {
        self.identities.zeroize();
    }
}
