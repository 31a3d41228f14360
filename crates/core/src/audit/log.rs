//! Writes the audit log. Personal data is kept beside the leaves, and forgotten on request (docs/adr/0025). It also expires when
//! its records are archived and old enough (docs/adr/0035).

use super::archived::{Archived, Reach};
use super::note::Note;
use super::personal::{forgotten_mark, push_personal_data};
use crate::context::EncryptionContext;
use crate::entry::Entry;
use crate::ids::{AuditSequence, KeyId, NodeId, Revision};
use crate::limits::FORGOTTEN_RECORDS_MAX;
use crate::refusal::{Malformation, Refusal};
use crate::rows::{Rows, Table};
use conclave_record::AuditRecord;
use conclave_types::audit::{AuditTree, Hash};
use conclave_types::sha256;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct AuditLog {
    pub(crate) tree: AuditTree,
    pub(crate) archived: Archived,
}

impl AuditLog {
    /// The number of the next record.
    pub(crate) fn next(&self) -> AuditSequence {
        AuditSequence(self.tree.size())
    }

    /// Adds a record. Sets the record's sequence, time and node.
    pub(crate) fn append(
        &mut self,
        rows: &mut Rows,
        entry: Entry,
        record: AuditRecord,
    ) -> AuditSequence {
        let record = AuditRecord {
            sequence: self.next().0,
            time_ms: entry.time.0,
            node_id: entry.node.0,
            ..record
        };
        self.append_leaf(rows, &record.to_leaf())
    }

    /// Adds the leaf of a record. The record must have the next sequence.
    pub(crate) fn append_leaf(&mut self, rows: &mut Rows, leaf: &[u8]) -> AuditSequence {
        rows.add_leaf(&mut self.tree, |bytes| bytes.extend_from_slice(leaf))
    }

    /// The next record must be the one of this request.
    pub(crate) fn forget(
        &self,
        rows: &mut Rows,
        records: &BTreeSet<AuditSequence>,
    ) -> Result<(), Refusal> {
        self.check_forgetting(records)?;
        for record in records {
            let (row, mark) = (record.0.to_be_bytes(), forgotten_mark(self.next()));
            rows.save_bytes(Table::PersonalData, row, mark);
        }
        Ok(())
    }

    pub(crate) fn check_forgetting(
        &self,
        records: &BTreeSet<AuditSequence>,
    ) -> Result<(), Refusal> {
        if !(1..=FORGOTTEN_RECORDS_MAX).contains(&records.len()) {
            return Err(Refusal::Malformed(Malformation::ForgottenRecords));
        }
        let size = self.tree.size();
        if let Some(&record) = records.last().filter(|record| record.0 >= size) {
            return Err(Refusal::RecordNotFound { record, size });
        }
        Ok(())
    }

    /// `voters` says for each member whether it votes.
    pub(crate) fn note_archived(
        &mut self,
        rows: &mut Rows,
        (member, reach): (NodeId, Reach),
        voters: &BTreeMap<NodeId, bool>,
        note: &mut Note,
    ) -> Result<(), Refusal> {
        let (known, before) = (self.archived.known_of(member), self.archived.agreed());
        if !reach.fits(self.tree.size()) || known.join(reach) == known {
            return Err(Refusal::Conflict);
        }
        self.archived.report(member, reach, voters);
        rows.save(Table::Meta, Archived::ROW, &self.archived);
        if self.archived.agreed() != before {
            note.detail =
                format!("{reach}; a majority agrees on {}", self.archived.agreed()).into();
        }
        Ok(())
    }

    pub(crate) fn is_sound(&self) -> bool {
        self.tree.is_sound() && self.archived.fits(self.tree.size())
    }
}

impl Rows {
    /// Adds the next leaf to the tree. `write` adds the leaf's bytes to the end of a buffer.
    pub(crate) fn add_leaf(
        &mut self,
        tree: &mut AuditTree,
        write: impl FnOnce(&mut Vec<u8>),
    ) -> AuditSequence {
        let sequence = AuditSequence(tree.size());
        for (subtree, root) in tree.append(self.leaves.push_with(sequence, write)) {
            self.save_bytes(Table::AuditTree, subtree.row(), root.to_vec());
        }
        sequence
    }

    /// Saves the personal data of the tree's next record, if there is any. Returns the hash for its leaf.
    pub(crate) fn add_personal_data(
        &mut self,
        (tree, entry): (&AuditTree, Entry),
        source: &str,
        contexts: [&EncryptionContext; 2],
    ) -> Option<Hash> {
        let place = (&entry.seed, AuditSequence(tree.size()));
        push_personal_data(&mut self.personal_data, place, source, contexts).map(sha256)
    }

    pub(crate) fn save_history(&mut self, key: KeyId, record: AuditSequence) {
        self.save_bytes(
            Table::History,
            super::history::record_row(key, record),
            Vec::new(),
        );
    }

    pub(crate) fn save_erasure(&mut self, record: AuditSequence, node: NodeId, through: Revision) {
        let (key, value) = super::history::Erasure {
            record,
            node,
            through,
        }
        .to_row();
        self.save_bytes(Table::History, key, value);
    }
}
