//! The rows on a node's disk load as the state that the node has (P2). So a node that restarts, or receives these rows
//! as a snapshot, has the same state.

use super::broken;
use conclave_checker::invariants::Violation;
use conclave_core::{State, Table};

pub(crate) fn check(
    node: u64,
    state: &State,
    rows: impl Iterator<Item = (Table, Vec<u8>, Vec<u8>)>,
) -> Result<(), Violation> {
    let problem = match State::load(rows) {
        Ok(loaded) if loaded == *state => return Ok(()),
        Ok(_) => "load as another state than it has".to_owned(),
        Err(error) => format!("do not load: {error}"),
    };
    let detail = format!("the rows of node {node} {problem}");
    Err(broken("states_load_as_saved", "P2", detail))
}
