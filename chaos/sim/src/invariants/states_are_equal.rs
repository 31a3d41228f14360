//! Nodes that have applied the same entries have the same state and the same audit root. Both are what the committed
//! log makes of an empty state, so the audit log never goes back (P5).

use super::broken;
use conclave_checker::invariants::Violation;
use conclave_core::{AuditTree, State};

/// Compares a node's audit log with the ledger's at the same entry. This runs after every step, so it hashes nothing.
pub(crate) fn check_root(
    node: u64,
    index: u64,
    state: &State,
    expected: &AuditTree,
) -> Result<(), Violation> {
    let audit = state.audit();
    if *audit == *expected {
        return Ok(());
    }
    Err(broken(
        "states_are_equal",
        "P5",
        format!(
            "node {node} has {} audit records at entry {index}, with root {}; the log makes {}, with root {}",
            audit.size(),
            hex::encode(audit.root()),
            expected.size(),
            hex::encode(expected.root())
        ),
    ))
}

/// Compares a node's whole state with the state that the committed log makes.
pub(crate) fn check(
    node: u64,
    index: u64,
    state: &State,
    expected: &State,
) -> Result<(), Violation> {
    if state == expected {
        return Ok(());
    }
    Err(broken(
        "states_are_equal",
        "P2, P5",
        format!("the state of node {node} at entry {index} is not what the log makes"),
    ))
}
