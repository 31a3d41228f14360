//! Compares the personal data beside the audit log with the records, and with what was forgotten.

use crate::model::reference::Model;
use crate::model::replica::Rows;
use conclave_core::audit::forgotten_by;
use conclave_core::{AuditRecord, AuditSequence, Table, sha256};
use prost::Message as _;

/// Checks that each record has its personal data until this is forgotten, and that the leaf has its hash.
pub(crate) fn check(leaves: &[&[u8]], rows: &Rows, model: &Model) {
    for leaf in leaves {
        let record = AuditRecord::decode(*leaf).expect("a record");
        let row = (Table::PersonalData, record.sequence.to_be_bytes().to_vec());
        let is_marked = rows.get(&row).and_then(|it| forgotten_by(it)).is_some();
        let hash = rows
            .get(&row)
            .filter(|_| !is_marked)
            .map(|message| sha256(message).to_vec());
        let is_forgotten = model.forgotten.contains(&AuditSequence(record.sequence));
        assert_eq!(is_marked, is_forgotten, "record {}", record.sequence);
        let expected = Some(record.personal_data_hash).filter(|it| !it.is_empty() && !is_forgotten);
        assert_eq!(hash, expected, "record {}", record.sequence);
    }
}
