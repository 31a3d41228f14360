//! No node fails by itself, and a node with an undamaged disk starts (P2).

use super::broken;
use crate::world::machine::Machine;
use conclave_checker::invariants::Violation;
use std::fmt::Display;
use std::time::Duration;

/// Checks that every node with an undamaged disk starts.
pub(crate) fn check(machines: &[Machine], at: Duration) -> Result<(), Violation> {
    for machine in machines.iter().filter(|it| !it.is_damaged()) {
        // A node may refuse to start because its disk takes no writes or has lost its power.
        let fatal =
            |refusal: &String| refusal.contains("damaged") || refusal.contains("belongs to");
        if let Some(refusal) = machine.refused().filter(fatal) {
            let problem = format!(
                "node {} refuses to start at {} ms: {refusal}",
                machine.id,
                at.as_millis()
            );
            return Err(broken("nodes_go_on", "P2", problem));
        }
    }
    Ok(())
}

/// For the error of a step of turmoil.
pub(crate) fn host_failed(error: impl Display) -> Violation {
    broken("nodes_go_on", "P2", format!("a host failed: {error}"))
}
