//! [`Shared`]: the parts of the state that every subject may read and change.

mod places;

use crate::audit::{AuditLog, Note};
use crate::capacity::Capacity;
use crate::entry::Entry;
use crate::erasure::{Erasures, Spent};
use crate::ids::{AuditSequence, DataKeyId, KeyId, TimeMs};
use crate::level::{Feature, Level};
use crate::merge::Base;
use crate::names::KeyringName;
use crate::periods::Periods;
use crate::places::Places;
use crate::refusal::Refusal;
use crate::rows::{Rows, Table};
use conclave_record::{AuditOperation, AuditOutcome, AuditRecord};
use std::collections::BTreeSet;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Shared {
    pub(crate) level: Level,
    pub(crate) audit: AuditLog,
    pub(crate) capacity: Capacity,
    pub(crate) erasures: Erasures,
    pub(crate) places: Places,
    pub(crate) periods: Periods,
    pub(crate) base: Base,
    pub(crate) rows: Rows,
    /// The keyrings that regions have.
    pub(crate) in_regions: BTreeSet<KeyringName>,
    /// Those of them whose new material needs a second site.
    pub(crate) with_second_site: BTreeSet<KeyringName>,
    /// The data keys of shared keyrings that the present entry has deleted. A removed row does not name its key.
    pub(crate) deleted_data_keys: Vec<(DataKeyId, KeyId)>,
    /// In a protected cluster: the records of the present entry that end something, or take an ending back.
    pub(crate) ending_records: Vec<AuditRecord>,
}

impl Shared {
    pub(crate) fn has(&self, feature: Feature) -> bool {
        self.level.has(feature)
    }

    /// Records something that `apply` has done without a request.
    pub(crate) fn record_event(&mut self, entry: Entry, operation: AuditOperation, note: Note) {
        self.record_by_node(
            entry,
            operation,
            Note {
                is_in_history: true,
                ..note
            },
        );
    }

    /// Like [`Self::record_event`], but the note says whether the record belongs to its key's history.
    pub(crate) fn record_by_node(&mut self, entry: Entry, operation: AuditOperation, note: Note) {
        let cause = AuditRecord {
            authentication: "node".to_owned(),
            outcome: AuditOutcome::Allowed.into(),
            count: 1,
            ..AuditRecord::default()
        };
        let operation = Some(operation);
        self.record(entry, Note { operation, ..note }, cause);
    }

    /// `cause` has the caller, the request and the outcome.
    pub(crate) fn record(&mut self, entry: Entry, note: Note, cause: AuditRecord) -> AuditSequence {
        let is_in_history = note.is_in_history && cause.outcome() == AuditOutcome::Allowed;
        let keys = [KeyId::from_slice(&note.key_id), note.also];
        let record = note.into_record(self.level, cause);
        if self.periods.is_on() && ends_something(&record) {
            self.ending_records.push(AuditRecord {
                sequence: self.audit.next().0,
                time_ms: entry.time.0,
                ..record.clone()
            });
        }
        let sequence = self.audit.append(&mut self.rows, entry, record);
        for key in keys.into_iter().flatten().filter(|_| is_in_history) {
            self.rows.save_history(key, sequence);
        }
        sequence
    }

    /// The nodes erase the personal data from their disks in the next round, or with the next destroyed key.
    pub(crate) fn forget_records(
        &mut self,
        entry: Entry,
        records: &BTreeSet<AuditSequence>,
        note: &mut Note,
    ) -> Result<(), Refusal> {
        self.audit.forget(&mut self.rows, records)?;
        self.erasures.forget(entry, note);
        note.forgotten_records = records.iter().map(|record| record.0).collect();
        Ok(())
    }

    /// How long a destruction in this keyring waits, if its caller has asked for `wait_ms`.
    pub(crate) fn destruction_wait_ms(&self, keyring: &KeyringName, wait_ms: u64) -> u64 {
        wait_ms.max(self.periods.of(keyring))
    }

    /// Remembers that a data key is gone. Earlier levels have no row for this.
    pub(crate) fn spend(&mut self, id: DataKeyId, why: Spent, recoveries: u32) {
        if self.has(Feature::SpentDataKeys) {
            self.erasures.spent.add(&mut self.rows, id, why, recoveries);
        }
    }

    pub(crate) fn raise_level(&mut self, to: Level, now: TimeMs) -> Result<(), Refusal> {
        let level = self.level;
        if to != level.next() {
            return Err(Refusal::NotNextLevel { asked: to, level });
        }
        self.set_level(to);
        if to == Feature::CopyTracking.level() {
            self.note_unlisted(now);
        }
        Ok(())
    }

    pub(crate) fn set_level(&mut self, level: Level) {
        self.level = level;
        self.rows
            .save_bytes(Table::Meta, Level::ROW, level.to_row());
    }
}

#[rustfmt::skip]
fn ends_something(record: &AuditRecord) -> bool {
    use AuditOperation as Op;
    record.outcome() == AuditOutcome::Allowed && matches!(
        record.known_operation(),
        Ok(Op::ScheduleKeyDestruction | Op::CancelKeyDestruction | Op::DestroyKey | Op::MarkKeyCompromised | Op::DeactivateKey
            | Op::DisableKey | Op::EnableKey | Op::SetRewrapPolicy | Op::RotateKey | Op::SetKeyRotation | Op::RequestRewrap | Op::ScheduleForgetting
            | Op::DeleteDataKey | Op::MarkDataKeyCompromised | Op::DeactivateDataKey)
    )
}
