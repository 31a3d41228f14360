//! An entry that a node applies is durable on a majority of nodes, so that it survives a power failure of all nodes
//! (P2; Ongaro 2014, section 3.6; openraft's storage contract).

use super::broken;
use conclave_checker::invariants::Violation;
use conclave_core::NodeId;

/// Checks a newly applied entry. `holders` are the nodes that hold it durably.
pub(crate) fn check(
    node: u64,
    index: u64,
    holders: &[NodeId],
    is_quorum: bool,
) -> Result<(), Violation> {
    if is_quorum {
        return Ok(());
    }
    Err(broken(
        "commits_are_on_a_quorum",
        "P2",
        format!("node {node} applied entry {index}, which is durable on nodes {holders:?} only"),
    ))
}
