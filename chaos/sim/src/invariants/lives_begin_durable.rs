//! The log entries that a node finds when it starts are durable before the node takes part. The process may have ended
//! between a write and its sync. Then the next power failure would take entries that other nodes count on (P2; Raft's
//! persistent state, Ongaro 2014, figure 3.1).

use super::broken;
use conclave_checker::invariants::Violation;

/// Checks a row of the log that existed before the node started.
pub(crate) fn check(
    node: u64,
    what: &str,
    found: &[u8],
    durable: Option<&[u8]>,
) -> Result<(), Violation> {
    if durable == Some(found) {
        return Ok(());
    }
    Err(broken(
        "lives_begin_durable",
        "P2",
        format!("node {node} takes part with {what}, which it found and which is not durable"),
    ))
}
