//! All data keys that must be rewrapped are rewrapped in the end, whichever nodes fail meanwhile. Long after the last
//! fault and the last call, no registered data key is left under a version that another one should replace (P2, P6).

use super::broken;
use conclave_checker::invariants::Violation;
use conclave_core::State;

/// Checks the state that the committed log makes.
pub(crate) fn check(committed: &State) -> Result<(), Violation> {
    match committed.keys().due_rewraps(1).next() {
        None => Ok(()),
        Some(due) => Err(broken(
            "rewraps_come_to_an_end",
            "P2, P6",
            format!(
                "{} data keys are left, some of them under version {} of {}",
                committed.keys().all_rewraps_left(),
                due.from,
                due.key.info.name
            ),
        )),
    }
}
