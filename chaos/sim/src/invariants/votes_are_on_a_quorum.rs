//! A leader has the votes of a majority, and each vote is durable: a node that forgets its vote could vote twice
//! (Ongaro, "Consensus: Bridging Theory and Practice" (2014), section 3.8; openraft's storage contract).

use super::broken;
use conclave_checker::invariants::Violation;
use conclave_core::NodeId;

/// Checks a new leader of `term`. `voters` are the nodes that durably hold a vote for it, or a later vote.
pub(crate) fn check(
    node: u64,
    term: u64,
    voters: &[NodeId],
    is_quorum: bool,
) -> Result<(), Violation> {
    if is_quorum {
        return Ok(());
    }
    Err(broken(
        "votes_are_on_a_quorum",
        "P2",
        format!(
            "node {node} leads term {term}, and only nodes {voters:?} hold a vote for it durably"
        ),
    ))
}
