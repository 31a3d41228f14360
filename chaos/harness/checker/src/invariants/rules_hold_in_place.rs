//! Every use that was recorded as allowed was allowed at its place in the log: key, version and caller obeyed the rules
//! (P1). The same holds for each change and each refusal. [`crate::model`] implements the rules a second time.

use super::Invariant;
use crate::evidence::Evidence;
use crate::model::Model;

pub(super) const INVARIANT: Invariant = Invariant {
    name: "rules_hold_in_place",
    promise: "P1",
    check,
};

fn check(evidence: &Evidence) -> Vec<String> {
    let mut model = Model::new(&evidence.admins);
    model.know_refused_batches(&evidence.leaves, &evidence.history);
    let follow = |leaf| model.follow(leaf, &evidence.history).err();
    evidence.leaves.iter().filter_map(follow).collect()
}
