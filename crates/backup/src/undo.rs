//! Finds the record before which a restore must stop, so that a key can be used again.

use crate::Pieces;
use crate::error::BackupError;
use crate::names::numbers_in;
use crate::source::Source;
use conclave_core::{AuditOperation as Op, AuditOutcome, AuditRecord, Table, released_name};
use prost::Message as _;
use std::collections::BTreeMap;

/// The changes that only a restore can take back.
const ENDS: [Op; 4] = [
    Op::DeactivateKey,
    Op::MarkKeyCompromised,
    Op::RemoveKeyMaterial,
    Op::DestroyKey,
];

/// The last change that has ended the key or one of its versions, among the records after the `oldest` backup and in `more`. If that is
/// the destruction of something deactivated, takes the deactivation. Nothing is verified here: the restore does that.
pub(crate) fn find_mistake(
    key: &str,
    oldest: &Source,
    more: &[Source],
) -> Result<u64, BackupError> {
    let first = numbers_in(oldest.name()).map_or(0, |(_, size)| size);
    let (mut next, mut ends) = (first, BTreeMap::new());
    let mut read = |pieces: Pieces| {
        let pieces = pieces.map_while(Result::ok);
        let leaves = pieces.filter(|it| it.table == Table::Audit.name());
        let mut end = 0;
        for leaf in leaves.flat_map(|it| it.rows) {
            let record = AuditRecord::decode(leaf.value.as_slice()).unwrap_or_default();
            end = record.sequence.saturating_add(1);
            let operation = ENDS.into_iter().find(|it| it.as_str() == record.operation);
            // The key may have released its name only after the mistake.
            let is_named =
                || record.key == key || released_name(&record.key, &record.key_id) == key;
            let is_meant =
                operation.is_some() && is_named() && record.outcome() == AuditOutcome::Allowed;
            if let Some(operation) = operation.filter(|_| is_meant && record.sequence >= first) {
                ends.insert(record.sequence, (operation, record.key_id, record.version));
            }
        }
        end
    };
    for (name, size) in oldest.later_files() {
        if size > next {
            next = next.max(read(oldest.read(name)));
        }
    }
    for source in more {
        read(source.pieces());
    }
    let Some((last, (operation, id, version))) = ends.pop_last() else {
        return Err(BackupError::NoMistake(key.to_owned()));
    };
    let deactivation = (Op::DeactivateKey, id, version);
    let mut earlier = ends.into_iter().filter(|_| operation == Op::DestroyKey);
    let earlier = earlier.rfind(|(_, it)| *it == deactivation);
    Ok(earlier.map_or(last, |(record, _)| record))
}
