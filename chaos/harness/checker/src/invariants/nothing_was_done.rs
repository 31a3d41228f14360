//! If a caller was told that a use did not happen, the use is not in the log (P2).

use super::Invariant;
use crate::evidence::Evidence;
use crate::history::Answer;

pub(super) const INVARIANT: Invariant = Invariant {
    name: "nothing_was_done",
    promise: "P2",
    check,
};

fn check(evidence: &Evidence) -> Vec<String> {
    let by_request = evidence.by_request();
    let mut broken = Vec::new();
    for call in &evidence.history.calls {
        // A write is sent again under its request id, and can succeed then.
        let is_use = !call.request.is_empty() && !call.asked.is_write();
        if !is_use || call.answer() != Some(&Answer::Unknown("NO_QUORUM".to_owned())) {
            continue;
        }
        let name = (call.principal.as_str(), call.request.as_slice());
        let leaves = by_request.get(&name).into_iter().flatten();
        if let Some(leaf) = leaves.into_iter().find(|leaf| leaf.is_allowed()) {
            broken.push(format!(
                "{:?} by {}, begun at {} ms, was answered NO_QUORUM, and is record {}",
                call.asked,
                call.principal,
                call.begun.at.as_millis(),
                leaf.record.sequence
            ));
        }
    }
    broken
}
