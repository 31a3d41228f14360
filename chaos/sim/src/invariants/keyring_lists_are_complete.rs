//! The index of keyrings hides no record from the auditor of a keyring (P5).

use super::broken;
use conclave_checker::invariants::Violation;
use conclave_core::AuditSequence;
use conclave_proto::store::v1::AuditRecord;
use conclave_raft::Replica;
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};

/// Says nothing about a log that the node cannot read at the moment.
pub(crate) fn check(node: u64, replica: &Replica) -> Result<(), Violation> {
    let mut expected = BTreeMap::<String, BTreeSet<AuditSequence>>::new();
    for (number, leaf) in replica
        .audit_records(AuditSequence(0), usize::MAX)
        .unwrap_or_default()
    {
        let record = AuditRecord::decode(leaf.as_slice()).unwrap_or_default();
        let names = [
            record.key,
            record.destination_key,
            record.alias,
            record.keyring,
        ];
        for name in names.iter().filter(|name| !name.is_empty()) {
            let keyring = name.split('/').next().unwrap_or_default();
            expected
                .entry(keyring.to_owned())
                .or_default()
                .insert(number);
        }
    }
    for (keyring, records) in expected {
        if listed(replica, &keyring).is_some_and(|listed| listed != records) {
            return Err(broken(
                "keyring_lists_are_complete",
                "P5",
                format!("node {node} lists other records about {keyring} than its log has"),
            ));
        }
    }
    Ok(())
}

fn listed(replica: &Replica, keyring: &str) -> Option<BTreeSet<AuditSequence>> {
    let (mut records, mut next) = (BTreeSet::new(), AuditSequence(0));
    loop {
        let found = replica.audit_records_about(keyring, next).ok()?;
        if found.examined == 0 {
            return Some(records);
        }
        records.extend(found.leaves.into_iter().map(|(record, _)| record));
        next = found.next;
    }
}
