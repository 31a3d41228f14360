//! No key is made before every custodian of the last ceremony has proved that their share opens. After that there is no
//! other ceremony. Otherwise nobody might be able to recover the root key, which wraps all keys (P2, P3).

use super::Invariant;
use crate::evidence::Evidence;
use std::collections::BTreeSet;

pub(super) const INVARIANT: Invariant = Invariant {
    name: "keys_wait_for_custodians",
    promise: "P2, P3",
    check,
};

fn check(evidence: &Evidence) -> Vec<String> {
    let mut broken = Vec::new();
    let mut custodians = None;
    let mut confirmed = BTreeSet::new();
    for leaf in evidence.leaves.iter().filter(|leaf| leaf.is_allowed()) {
        let record = &leaf.record;
        let is_settled = custodians.is_some_and(|count| confirmed.len() >= count);
        match record.operation.as_str() {
            "InitCustody" if !is_settled => {
                custodians = count(&record.detail);
                confirmed.clear();
            }
            "ConfirmShare" => {
                confirmed.insert(record.principal.as_str());
            }
            "CreateKey" | "ImportKey" | "CreateImportJob" if is_settled => {}
            "InitCustody" | "CreateKey" | "ImportKey" | "CreateImportJob" => broken.push(format!(
                "record {}: {} when {} of {custodians:?} custodians had confirmed",
                record.sequence,
                record.operation,
                confirmed.len(),
            )),
            _ => {}
        }
    }
    broken
}

/// Reads the 3 in `2 of 3, set …`.
fn count(detail: &str) -> Option<usize> {
    let (_, rest) = detail.split_once(" of ")?;
    rest.split(',').next()?.parse().ok()
}
