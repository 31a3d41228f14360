//! What the invitations and the ledger say about a planned restore (docs/adr/0073).

use crate::certificate::Certificate;
use crate::cluster_in_hex;
use crate::invitation::Node;
use crate::ledger::Plan;
use conclave_types::{ClusterId, NodeId, TimeMs};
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

/// In the ledger, from the plan until the restored cluster is whole.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restoring {
    pub old_nodes: Vec<NodeId>,
    /// When the restored backup was taken.
    pub backup_at: TimeMs,
    /// Whether the new nodes have the old cluster's repository, and may not take it over.
    #[serde(default)]
    pub leaves_repository: bool,
    /// `None` if a release before 0.4.0 has planned the restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub details: Option<Box<RestoreDetails>>,
}

/// What is needed to show a restore, to compare it with a later request, and to give it up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreDetails {
    pub planned_at: TimeMs,
    /// The options that shape the plan, each with its value, as in `--undo payments/cards`.
    pub options: Vec<String>,
    pub file: String,
    pub verifier_key: String,
    /// The size of the audit log by the names in the repository. `None` for a single file.
    pub repository_end: Option<u64>,
    /// The set of shares that unseals the new nodes, in hexadecimal.
    pub set: String,
    /// What this restore loses, for people.
    pub loss: String,
    pub new_nodes: Vec<Node>,
    /// The old nodes whose addresses are known.
    pub old_nodes: Vec<Node>,
    pub undone: Option<UndoneKey>,
    pub before: BeforeRestore,
}

/// The key that an undo brings back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UndoneKey {
    pub name: String,
    /// 0 for the key as a whole.
    pub version: u32,
    /// Whether its destruction is still scheduled in the restored state.
    pub is_scheduled: bool,
}

/// What giving the restore up brings back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BeforeRestore {
    /// False if the restore has made this authority.
    pub had_authority: bool,
    pub nodes: Vec<Node>,
    pub plan: Option<Plan>,
    pub profile: Option<PlannerProfile>,
}

/// The public files of the planner's profile.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannerProfile {
    pub endpoints: Vec<String>,
    /// In PEM.
    pub authorities: String,
    pub certificate: Certificate,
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
