//! Reads audit records, with their personal data until it is forgotten or expires.

use crate::error::ServiceError;
use conclave_core::audit::forgotten_by;
use conclave_core::{AuditSequence, sha256};
use conclave_proto::store::v1::{AuditRecord, PersonalData};
use conclave_proto::v1 as wire;
use conclave_raft::Replica;
use conclave_raft::inspect::Run;
use prost::Message as _;
use std::collections::BTreeMap;

/// At most `count` records from `start` on.
pub(super) fn read(
    replica: &Replica,
    start: AuditSequence,
    count: usize,
) -> Result<Vec<wire::AuditEntry>, ServiceError> {
    of_leaves(replica, replica.audit_records(start, count)?)
}

/// The records must be sorted, and near each other.
pub(super) fn of_leaves(
    replica: &Replica,
    records: Run,
) -> Result<Vec<wire::AuditEntry>, ServiceError> {
    let (Some(&(start, _)), Some((last, _))) = (records.first(), records.last()) else {
        return Ok(Vec::new());
    };
    let count = usize::try_from(last.0 - start.0 + 1).unwrap_or(usize::MAX);
    let personal = replica.personal_data(start, count)?;
    let mut personal: BTreeMap<_, _> = personal.into_iter().collect();
    // After the read, so that data that has just expired does not look missing.
    let expired = replica.with_state(|state| state.archived().agreed().expired_records());
    let entries = records.into_iter().map(|(sequence, leaf)| {
        let has_expired = sequence.0 < expired;
        let personal = personal
            .remove(&sequence)
            .filter(|_| !has_expired)
            .unwrap_or_default();
        let (personal, forgotten_by) = match forgotten_by(&personal) {
            None => (personal, 0),
            Some(request) if asks_to_forget(replica, request, sequence)? => (Vec::new(), request.0),
            Some(_) => (Vec::new(), 0),
        };
        let entry = entry(sequence, leaf, personal).ok_or_else(|| damaged(sequence))?;
        Ok(wire::AuditEntry {
            forgotten_by,
            expired: has_expired,
            ..entry
        })
    });
    entries.collect()
}

/// Like [`read`], but each entry has only its number and its leaf.
pub(super) fn read_leaves(
    replica: &Replica,
    start: AuditSequence,
    count: usize,
) -> Result<Vec<wire::AuditEntry>, ServiceError> {
    let entry = |(AuditSequence(sequence), leaf)| wire::AuditEntry {
        sequence,
        leaf,
        ..wire::AuditEntry::default()
    };
    Ok(replica
        .audit_records(start, count)?
        .into_iter()
        .map(entry)
        .collect())
}

/// No hash covers the mark of forgotten data. So the mark counts only if the log says the same.
fn asks_to_forget(
    replica: &Replica,
    request: AuditSequence,
    record: AuditSequence,
) -> Result<bool, ServiceError> {
    let found = replica.audit_records(request, 1)?.pop();
    let found =
        found.and_then(|(_, leaf)| conclave_core::AuditRecord::decode(leaf.as_slice()).ok());
    Ok(found.is_some_and(|it| it.has_forgotten(record.0)))
}

/// `None` if the personal data does not belong to the record: somebody may have changed it.
fn entry(sequence: AuditSequence, leaf: Vec<u8>, personal: Vec<u8>) -> Option<wire::AuditEntry> {
    let mut record = AuditRecord::decode(leaf.as_slice()).ok();
    let personal_data = if personal.is_empty() {
        // The first release has stored them in the record itself.
        let old = record
            .as_ref()
            .filter(|it| !it.source_address.is_empty() || !it.context.is_empty());
        old.map(|it| PersonalData {
            source_address: it.source_address.clone(),
            context: it.context.clone(),
            ..PersonalData::default()
        })
    } else {
        let hash = &record.as_ref()?.personal_data_hash;
        if *hash != sha256(&personal) {
            return None;
        }
        Some(PersonalData::decode(personal.as_slice()).ok()?)
    };
    // Programs of the first release look for them there.
    if let (Some(record), Some(personal)) = (&mut record, &personal_data) {
        record.source_address.clone_from(&personal.source_address);
        record.context.clone_from(&personal.context);
    }
    Some(wire::AuditEntry {
        sequence: sequence.0,
        leaf,
        record,
        personal,
        personal_data,
        ..wire::AuditEntry::default()
    })
}

pub(super) fn damaged(record: AuditSequence) -> ServiceError {
    ServiceError::Storage {
        fault: format!(
            "record {record} of the audit log, or the tree over it, is missing or damaged"
        ),
    }
}
