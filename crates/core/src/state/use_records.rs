//! Builds the audit records of a batch of uses. Their hashes take most of the time of `apply`. So the records are built beforehand, while
//! others can still read the state, as if each use would count (docs/adr/0099).

use super::State;
use crate::access::Alerts;
use crate::audit::AuditTree;
use crate::entry::Entry;
use crate::ids::{AuditSequence, TimeMs};
use crate::rows::Rows;
use crate::uses::{UseBatch, UseRecord, Verdict, write_use_leaf};
use std::mem::take;

/// Room for the leaf of a usual use, and for its personal data.
const LEAF_BYTES: usize = 256;
const PERSONAL_BYTES: usize = 160;

pub(super) struct UseRecords {
    pub(super) digest: [u8; 16],
    /// The size of the audit log, and the recorded time, for which the records were built.
    place: (u64, TimeMs),
    tree: AuditTree,
    rows: Rows,
}

impl State {
    pub(super) fn build_use_records(&self, entry: Entry, batch: &mut UseBatch) -> UseRecords {
        let (mut tree, mut rows) = (self.audit().clone(), Rows::default());
        rows.leaves.reserve(batch.len().saturating_mul(LEAF_BYTES));
        (rows.personal_data).reserve(batch.len().saturating_mul(PERSONAL_BYTES));
        batch.visit(0..batch.len(), |record, _| {
            self.add_use_record((&mut tree, &mut rows), entry, record);
        });
        UseRecords {
            digest: batch.digest(&entry.seed),
            place: (self.audit().size(), entry.time),
            tree,
            rows,
        }
    }

    /// Adds the uses that count to the audit log, each after its alerts. If these are not just the records that were built, it builds
    /// them again.
    pub(super) fn add_use_records(
        &mut self,
        entry: Entry,
        batch: &mut UseBatch,
        judged: Vec<Option<Alerts>>,
        built: UseRecords,
    ) -> Vec<Verdict> {
        let first = self.audit().size();
        let is_plain = |alerts: &Option<Alerts>| alerts.as_ref().is_some_and(Vec::is_empty);
        if built.place == (first, entry.time) && judged.iter().all(is_plain) {
            let records = (first..built.tree.size()).map(AuditSequence);
            self.shared.audit.tree = built.tree;
            self.shared.rows.append(built.rows);
            return records.map(Verdict::Recorded).collect();
        }
        let (mut verdicts, mut judged) = (Vec::with_capacity(judged.len()), judged.into_iter());
        batch.visit(0..batch.len(), |record, _| {
            let Some(alerts) = judged.next().flatten() else {
                return verdicts.push(Verdict::Retry);
            };
            for (alert, note) in alerts {
                self.shared.record_event(entry, alert, note);
            }
            let (mut tree, mut rows) = (
                take(&mut self.shared.audit.tree),
                take(&mut self.shared.rows),
            );
            let sequence = self.add_use_record((&mut tree, &mut rows), entry, record);
            (self.shared.audit.tree, self.shared.rows) = (tree, rows);
            verdicts.push(Verdict::Recorded(sequence));
        });
        verdicts
    }

    fn add_use_record(
        &self,
        (tree, rows): (&mut AuditTree, &mut Rows),
        entry: Entry,
        record: &UseRecord,
    ) -> AuditSequence {
        let contexts = [&record.context, &record.destination_context];
        let hash = rows.add_personal_data((tree, entry), &record.source, contexts);
        let (sequence, authentication) = (tree.size(), self.words_for(&record.authentication));
        rows.add_leaf(tree, |bytes| {
            write_use_leaf(
                bytes,
                sequence,
                entry.time,
                entry.node,
                (record, &authentication),
                hash.as_ref().map_or(&[], |it| it),
                self.shared.level,
            );
        })
    }
}
