//! A request id takes effect once: a repeated write is done once, each attempt at a use is recorded once, and all attempts
//! register the same data key (P1, P2).
//! The product remembers requests in `core/src/state/requests.rs`, and batches in `batches.rs`.

use super::Invariant;
use crate::evidence::Evidence;
use std::collections::BTreeMap;

/// The log forgets the request id of a write after this time, by the log's own clock.
pub(super) const MEMORY_MS: u64 = 600_000;
const REGISTERING: [&str; 2] = ["GenerateDataKey", "RegisterDataKey"];

pub(super) const INVARIANT: Invariant = Invariant {
    name: "requests_take_effect_once",
    promise: "P1, P2",
    check,
};

fn check(evidence: &Evidence) -> Vec<String> {
    [recorded_twice(evidence), registered_twice(evidence)].concat()
}

fn registered_twice(evidence: &Evidence) -> Vec<String> {
    let mut broken = Vec::new();
    let mut seen = BTreeMap::new();
    for leaf in evidence.leaves.iter().filter(|it| it.is_allowed()) {
        let record = &leaf.record;
        if record.data_key_id.is_empty() || !REGISTERING.contains(&record.operation.as_str()) {
            continue;
        }
        let name = (&record.principal, &record.request_id, &record.operation);
        let first = seen.entry(name).or_insert(record);
        if first.data_key_id != record.data_key_id {
            broken.push(format!(
                "one request registered two data keys: records {} and {}",
                first.sequence, record.sequence
            ));
        }
    }
    broken
}

fn recorded_twice(evidence: &Evidence) -> Vec<String> {
    let mut broken = Vec::new();
    let mut seen = BTreeMap::new();
    for leaf in &evidence.leaves {
        let record = &leaf.record;
        if record.request_id.is_empty() || record.authentication == "node" || !leaf.is_allowed() {
            continue;
        }
        // A repeated share is recorded again, because it can count for another attempt to unseal. So is a repeated backup, and
        // each time that the identity of the backups leaves a node.
        if ["SubmitShare", "TakeBackup", "ReadBackupIdentity"].contains(&record.operation.as_str())
        {
            continue;
        }
        // A use can be attempted several times, and each attempt can be recorded before its answer is lost. A batch has
        // one record for each version that it touches.
        let attempt = if leaf.is_use() { record.attempt } else { 0 };
        let version = if leaf.is_use() { record.version } else { 0 };
        let key = if leaf.is_use() {
            record.key.as_str()
        } else {
            ""
        };
        // A repeated ceremony gives other shares, of another set. The record names the set, and each set is recorded
        // once.
        let set = match record.operation.as_str() {
            "InitCustody" => record.detail.as_str(),
            _ => "",
        };
        let name = (
            &record.principal,
            &record.request_id,
            &record.operation,
            attempt,
            key,
            version,
            set,
        );
        let Some((earlier, time_ms)) = seen.insert(name, (record.sequence, record.time_ms)) else {
            continue;
        };
        let is_forgotten = !leaf.is_use() && record.time_ms >= time_ms + MEMORY_MS;
        if !is_forgotten {
            broken.push(format!(
                "{} by {}, request {} attempt {attempt}, is recorded twice: {earlier} and {}",
                record.operation,
                record.principal,
                hex::encode(&record.request_id),
                record.sequence
            ));
        }
    }
    broken
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::evidence::Leaf;
    use conclave_core::{AuditOutcome, AuditRecord};

    /// Judges the allowed records of one request, each with its attempt and its data key.
    fn judge(operation: &str, records: [(u32, u8); 2]) -> String {
        let leaves = records.map(|(attempt, data_key)| Leaf {
            record: AuditRecord {
                operation: operation.to_owned(),
                outcome: AuditOutcome::Allowed.into(),
                request_id: vec![7; 16],
                attempt,
                data_key_id: vec![data_key; 16],
                ..AuditRecord::default()
            },
            bytes: Vec::new(),
            applied: None,
        });
        let evidence = Evidence {
            leaves: leaves.into(),
            ..Evidence::default()
        };
        check(&evidence).concat()
    }

    #[test]
    fn each_attempt_may_have_a_record_but_not_a_data_key_of_its_own() {
        for operation in REGISTERING {
            assert_eq!(judge(operation, [(1, 1), (4, 1)]), "");
            assert!(judge(operation, [(1, 1), (1, 1)]).contains("recorded twice"));
            assert!(judge(operation, [(1, 1), (4, 2)]).contains("two data keys"));
        }
    }

    #[test]
    fn a_write_has_one_record_for_all_attempts() {
        assert!(judge("DeleteDataKey", [(1, 1), (4, 1)]).contains("recorded twice"));
    }
}
