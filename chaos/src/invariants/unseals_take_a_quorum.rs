//! An attempt unseals a node only after the node has recorded shares of enough different custodians, as the threshold
//! says. The attempt was not cancelled, and had not unsealed the node before (P3, P4).

use super::Invariant;
use crate::evidence::Evidence;
use std::collections::{BTreeMap, BTreeSet};

pub(super) const INVARIANT: Invariant = Invariant {
    name: "unseals_take_a_quorum",
    promise: "P3, P4",
    check,
};

#[derive(Default)]
struct Attempt<'a> {
    owners: BTreeSet<&'a str>,
    /// The attempt was cancelled, or has unsealed the node.
    is_over: bool,
}

fn check(evidence: &Evidence) -> Vec<String> {
    let mut broken = Vec::new();
    let mut attempts: BTreeMap<(u64, &str), Attempt<'_>> = BTreeMap::new();
    let mut threshold = evidence.threshold;
    for leaf in evidence.leaves.iter().filter(|leaf| leaf.is_allowed()) {
        let record = &leaf.record;
        let id = part(&record.detail, "attempt ").unwrap_or_default();
        let attempt = attempts.entry((record.node_id, id)).or_default();
        match record.operation.as_str() {
            "SubmitShare" => {
                attempt.owners.insert(&record.principal);
            }
            "CompleteHandover" => {
                let (new, _) = record.detail.split_once(" of ").unwrap_or_default();
                threshold = new.parse().unwrap_or(usize::MAX);
            }
            "CancelUnseal" => attempt.is_over = true,
            "Unseal" => {
                let is_enough = attempt.owners.len() >= threshold;
                let was_over = std::mem::replace(&mut attempt.is_over, true);
                if is_enough && !was_over {
                    continue;
                }
                broken.push(format!(
                    "record {}: node {} was unsealed by {:?}{}, and it takes {}",
                    record.sequence,
                    record.node_id,
                    attempt.owners,
                    if was_over {
                        " in an attempt that was over"
                    } else {
                        ""
                    },
                    threshold
                ));
            }
            _ => {}
        }
    }
    broken
}

/// Finds the part of `set …, attempt …` that begins with `begin`, and returns the rest of that part.
fn part<'a>(detail: &'a str, begin: &str) -> Option<&'a str> {
    detail.split(", ").find_map(|it| it.strip_prefix(begin))
}
