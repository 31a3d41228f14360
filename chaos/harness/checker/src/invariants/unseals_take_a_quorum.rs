//! An attempt unseals a node only after the node has recorded shares of enough different custodians, as the threshold
//! says. The attempt was not cancelled, and had not unsealed the node before (P3, P4).

use super::Invariant;
use super::requests_take_effect_once::MEMORY_MS;
use crate::evidence::Evidence;
use conclave_core::AuditRecord;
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
    unsealed: Option<&'a AuditRecord>,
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
            "Unseal" if attempt.unsealed.is_some_and(|it| is_repeated(it, record)) => {}
            "Unseal" => {
                attempt.unsealed = Some(record);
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

/// A node proposes a record again if the answer is lost. If all clocks leap meanwhile, the log has forgotten the request id (I4).
fn is_repeated(first: &AuditRecord, second: &AuditRecord) -> bool {
    first.request_id == second.request_id && second.time_ms >= first.time_ms + MEMORY_MS
}

/// Finds the part of `set …, attempt …` that begins with `begin`, and returns the rest of that part.
fn part<'a>(detail: &'a str, begin: &str) -> Option<&'a str> {
    detail.split(", ").find_map(|it| it.strip_prefix(begin))
}
