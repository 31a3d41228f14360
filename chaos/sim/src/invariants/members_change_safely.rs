//! Members come and go without harm (P8). A node gets its vote only when it has the log, a tiebreaker is never unsealed, and in
//! the end every change is complete.

use super::broken;
use conclave_checker::invariants::Violation;
use conclave_core::NodeId;
use conclave_core::members::{Goal, Members};

fn problem(detail: String) -> Result<(), Violation> {
    Err(broken("members_change_safely", "P8", detail))
}

/// Checks a new voter that has stored the log up to `reached`. A node's id is the entry that added it.
pub(crate) fn check_promoted(node: NodeId, reached: u64) -> Result<(), Violation> {
    if reached >= node.0 {
        return Ok(());
    }
    problem(format!(
        "node {node} got its vote when it had the log only up to entry {reached}"
    ))
}

pub(crate) fn check_unsealed(members: &Members, node: NodeId) -> Result<(), Violation> {
    if members
        .seats()
        .get(&node)
        .is_some_and(|seat| seat.member.is_tiebreaker)
    {
        return problem(format!("node {node} is a tiebreaker, and was unsealed"));
    }
    Ok(())
}

/// Checks the members long after the last fault. A damaged node never catches up, and other new voters may wait for it.
pub(crate) fn check_settled(
    members: &Members,
    leader: Option<NodeId>,
    damaged: &[NodeId],
) -> Result<(), Violation> {
    let open = members.those(|seat| !seat.has_reached_goal());
    let is_blocked = |id: &NodeId| open.contains(id) && members.seats()[id].goal != Goal::Leave;
    if !open.is_empty() && !damaged.iter().any(is_blocked) {
        return problem(format!(
            "nodes {open:?} have not reached their goals: {members:?}"
        ));
    }
    match leader.filter(|id| {
        members
            .seats()
            .get(id)
            .is_none_or(|seat| seat.member.is_tiebreaker)
    }) {
        Some(id) => problem(format!(
            "node {id} still leads, and is a tiebreaker or no member"
        )),
        None => Ok(()),
    }
}
