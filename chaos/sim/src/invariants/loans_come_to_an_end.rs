//! A lent key loses its material soon after the date of its loan, whichever nodes fail meanwhile (P6).

use super::broken;
use conclave_checker::invariants::Violation;
use conclave_core::{Key, State, TimeMs};

/// The leader looks for ended loans once a second.
const LATE_MS: u64 = 5_000;

/// Checks the state that the committed log makes, long after the last fault.
pub(crate) fn check(committed: &State, now: TimeMs) -> Result<(), Violation> {
    let is_late = |key: &&Key| {
        let until = key.info.fields().loan.as_ref().and_then(|it| it.until);
        until.is_some_and(|it| it.0 + LATE_MS < now.0)
            && key.versions.iter().any(|(_, it)| it.wrapped.is_some())
    };
    committed
        .keys()
        .list("", None)
        .find(is_late)
        .map_or(Ok(()), |key| {
            let problem = format!("key {} has its material long after the date", key.info.name);
            Err(broken("loans_come_to_an_end", "P6", problem))
        })
}
