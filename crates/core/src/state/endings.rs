//! The one rule of the protection period: each audit record that ends something becomes an [`Ending`], which is final only after the
//! period. A restore replays the same records, so it gets the same endings (docs/adr/0091).

use super::State;
use crate::audit::Note;
use crate::codec::Later;
use crate::entry::Entry;
use crate::ids::{AuditSequence, DataKeyId, KeyId, TimeMs, VersionNumber};
use crate::keys::DataKey;
use crate::lifecycle::{KeyState, Transition};
use crate::limits::{
    DESTRUCTION_WAIT_MS, FORGETTINGS_MAX, PROTECTED_TICKS_APART_MS, TICK_WORK_MAX,
};
use crate::names::{KeyName, PrincipalName};
use crate::protection::{Ending, EndingId, EndingKind as Kind, Endings, Kept, Periods};
use crate::refusal::{ProtectionRefusal, Refusal};
use conclave_record::details::StateChange;
use conclave_record::{AuditOperation as Op, AuditRecord};
use std::collections::BTreeSet;

impl State {
    pub fn periods(&self) -> &Periods {
        &self.shared.periods
    }

    pub fn endings(&self) -> &Endings {
        &self.protection.endings
    }

    /// Follows the records of the present entry.
    pub(super) fn note_endings(&mut self) {
        let mut deleted = self.deleted_data_key.take();
        for record in std::mem::take(&mut self.shared.ending_records) {
            self.note_ending(&record, &mut deleted);
        }
    }

    /// `deleted` is the data key that the record's change has deleted, if any.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "no other operation ends anything"
    )]
    pub(super) fn note_ending(
        &mut self,
        record: &AuditRecord,
        deleted: &mut Option<Box<DataKey>>,
    ) -> Option<()> {
        let (id, version) = (KeyId::from_slice(&record.key_id), record.version);
        let part = |kind| Some(EndingId::of_key(id?, Some(VersionNumber(version)), kind));
        let of_data_key = |kind| {
            Some(EndingId::of_data_key(
                DataKeyId::from_slice(&record.data_key_id)?,
                kind,
            ))
        };
        let before = || {
            let change: StateChange = record.read().ok()?;
            let from = KeyState::parse(&change.from)?;
            Some(if change.by_rewrap_policy {
                Kept::StateBeforePolicy(from)
            } else {
                Kept::State(from)
            })
        };
        // A data key can be registered in a state that none of its dates explains.
        let undated = || {
            let life = self
                .keys
                .data_key(DataKeyId::from_slice(&record.data_key_id)?)?
                .life()?;
            before().filter(|it| {
                *it != Kept::State(KeyState::Deactivated) || life.deactivate_at.is_none()
            })
        };
        let (ending, kept) = match record.known_operation().ok()? {
            Op::CancelKeyDestruction | Op::DestroyKey => {
                return self.forget_ending(part(Kind::Destruction)?);
            }
            Op::EnableKey => return self.forget_ending(part(Kind::Disabling)?),
            Op::ScheduleKeyDestruction => (part(Kind::Destruction)?, before()?),
            Op::MarkKeyCompromised => (part(Kind::Compromise)?, before()?),
            Op::DeactivateKey => (part(Kind::Deactivation)?, before()?),
            Op::DisableKey => (part(Kind::Disabling)?, before()?),
            Op::SetRewrapPolicy => (part(Kind::Policy)?, Kept::Nothing),
            // Whoever sets an older policy off answers for its deactivations.
            Op::RotateKey | Op::SetKeyRotation | Op::RequestRewrap => {
                let policy = EndingId::of_key(id?, None, Kind::Policy);
                let deactivates = self.keys.by_id(id?)?.info.rewrap.deactivate_old;
                let is_first = deactivates && self.endings().get(policy).is_none();
                is_first.then_some((policy, Kept::Nothing))?
            }
            Op::DeleteDataKey => (
                of_data_key(Kind::DataKeyDeletion)?,
                Kept::DataKey(deleted.take()?),
            ),
            Op::MarkDataKeyCompromised => (
                of_data_key(Kind::DataKeyCompromise)?,
                undated().unwrap_or(Kept::Nothing),
            ),
            Op::DeactivateDataKey => (
                of_data_key(Kind::DataKeyDeactivation)?,
                undated().unwrap_or(Kept::Nothing),
            ),
            Op::ScheduleForgetting => {
                let records = record.forgotten_records.iter().copied().map(AuditSequence);
                (
                    EndingId::of_forgetting(AuditSequence(record.sequence)),
                    Kept::Records(records.collect()),
                )
            }
            _ => return None,
        };
        self.put_ending(record, ending, kept)
    }

    /// In a protected cluster, the personal data stays until the period is over: it may be what shows who has ended keys.
    pub(super) fn forget_personal_data(
        &mut self,
        entry: Entry,
        records: &BTreeSet<AuditSequence>,
        note: &mut Note,
    ) -> Result<(), Refusal> {
        let period_ms = self.periods().cluster_ms;
        if period_ms == 0 {
            return self.shared.forget_records(entry, records, note);
        }
        self.shared.audit.check_forgetting(records)?;
        let waiting = self.endings().groups();
        let waiting = waiting.filter(|(group, ..)| group.kind == Kind::Forgetting);
        if waiting.map(|(_, count, _)| count).sum::<usize>() >= FORGETTINGS_MAX {
            return Err(ProtectionRefusal::TooManyForgettings.into());
        }
        note.operation = Some(Op::ScheduleForgetting);
        note.due_ms = entry.time.plus(period_ms).0;
        note.forgotten_records = records.iter().map(|record| record.0).collect();
        Ok(())
    }

    pub(super) fn delete_data_key(&mut self, entry: Entry, id: DataKeyId) -> Result<(), Refusal> {
        self.deleted_data_key = self.keys.data_key(id).cloned().map(Box::new);
        self.keys.delete_data_key(&mut self.shared, entry, id)
    }

    /// A tick also comes when nothing is due. Otherwise a leader could date an ending back to the last command of an idle cluster.
    pub(super) fn is_protection_due(&self, now: TimeMs) -> bool {
        self.endings().due(now).is_some()
            || !self.protection.decided.recoveries.is_empty()
            || (self.periods().is_on() && self.time.plus(PROTECTED_TICKS_APART_MS) <= now)
    }

    /// Makes endings final, by the command's own time. Returns false while a recovery is under way: then nothing may end.
    pub(super) fn tick_protection(&mut self, entry: Entry) -> bool {
        if !self.go_on_recovering(entry) {
            return false;
        }
        let rows = &mut self.shared.rows;
        (self.protection.requests).remove_if(rows, |_, request| !request.counts_at(entry.clock));
        let (mut left, mut finals) = (TICK_WORK_MAX, Vec::new());
        while let Some(id) = self.endings().due(entry.clock).filter(|_| left > 0) {
            let ending = self.protection.endings.remove(&mut self.shared, id);
            let records = ending.iter().flat_map(Ending::records).copied();
            let records: BTreeSet<_> = records.collect();
            // Its context may be personal data that was forgotten meanwhile, and that a round of erasure has missed.
            if let Some(Kept::DataKey(kept)) = ending.as_ref().map(|ending| &ending.kept)
                && kept.revision < self.shared.erasures.forgotten()
            {
                self.shared.erasures.forget(entry, &mut Note::default());
            }
            finals.extend(ending);
            left = left.saturating_sub(records.len().max(1));
            if let (Some(data_key), Kind::DataKeyDeletion) = (id.data_key(), id.kind) {
                for kind in Kind::OF_DATA_KEYS {
                    self.forget_ending(EndingId::of_data_key(data_key, kind));
                }
            }
            let mut note = Note::default();
            if id.kind == Kind::Forgetting
                && (self.shared.forget_records(entry, &records, &mut note)).is_ok()
            {
                self.shared
                    .record_by_node(entry, Op::ForgetPersonalData, note);
            }
        }
        (self.protection.requests).count_missed(&mut self.shared.rows, &finals);
        true
    }

    /// Gives each scheduled destruction of a protected keyring an ending with its date. This is for destructions that no record of a
    /// protected cluster has brought, and for dates that have moved.
    pub(super) fn adopt_destructions(&mut self) {
        if !self.periods().is_on() {
            return;
        }
        let mut adopted = Vec::new();
        for (key, version, destruction) in self.keys.scheduled_destructions() {
            let (info, final_at) = (&key.info, destruction.at);
            let id = EndingId::of_key(info.id, version, Kind::Destruction);
            let life = self.keys.own_life(info.id, version);
            let cancelled = life.and_then(|life| life.after(Transition::CancelDestruction));
            match (self.endings().get(id), cancelled) {
                (Some(known), _) if known.final_at == final_at => {}
                (Some(known), _) => adopted.push(Ending {
                    final_at,
                    ..known.clone()
                }),
                (None, Some(before)) if self.periods().of(&info.name.keyring()) > 0 => {
                    adopted.push(Ending {
                        id,
                        key: Some((info.id, info.name.clone())),
                        by: None,
                        record: destruction.asked,
                        at: self.time,
                        final_at,
                        kept: Kept::State(before.state),
                        later: Later::default(),
                    });
                }
                (None, _) => {}
            }
        }
        for ending in adopted {
            self.protection.endings.put(&mut self.shared, ending);
        }
    }

    /// After a correction of the time, an ending waits at most as long as a destruction can.
    pub(super) fn correct_endings(&mut self) {
        let (now, latest) = (self.time, self.time.plus(*DESTRUCTION_WAIT_MS.end()));
        let wrong = self.endings().iter().filter(|ending| ending.at > now);
        for mut ending in wrong.cloned().collect::<Vec<_>>() {
            (ending.at, ending.final_at) = (now, ending.final_at.min(latest));
            self.protection.endings.put(&mut self.shared, ending);
        }
    }

    pub(super) fn forget_ending(&mut self, id: EndingId) -> Option<()> {
        let ending = self.protection.endings.remove(&mut self.shared, id);
        ending.map(drop)
    }

    /// For an ending without a caller: whether a merge has brought it, and it would be final otherwise. A merged destruction is adopted.
    fn is_merged(&self, kind: Kind, key: KeyId, kept: &Kept) -> bool {
        (kind.is_told() || Kind::OF_DATA_KEYS.contains(&kind))
            && kind != Kind::Destruction
            && *kept != Kept::State(KeyState::DestroyScheduled)
            && self.keys.own_life(key, None).is_some()
    }

    /// Does nothing in a keyring without protection, and for what a region only hears from its home.
    fn put_ending(&mut self, record: &AuditRecord, id: EndingId, kept: Kept) -> Option<()> {
        let key = KeyId::from_slice(&record.key_id).zip(KeyName::new(&record.key).ok());
        let period_ms = match &key {
            Some((_, name)) => self.periods().of(&name.keyring()),
            None => self.periods().cluster_ms,
        };
        let by = if let (Kept::StateBeforePolicy(_), Some((key, _))) = (&kept, &key) {
            let policy = self
                .endings()
                .get(EndingId::of_key(*key, None, Kind::Policy));
            policy.and_then(|policy| policy.by.clone())
        } else if record.principal.is_empty() {
            self.is_merged(id.kind, key.as_ref()?.0, &kept)
                .then_some(None)?
        } else {
            Some(PrincipalName::new(&record.principal).ok()?)
        };
        let (at, due) = (TimeMs(record.time_ms), TimeMs(record.due_ms));
        let has_date = matches!(id.kind, Kind::Destruction | Kind::Forgetting);
        let ending = Ending {
            id,
            key,
            by,
            record: AuditSequence(record.sequence),
            at,
            final_at: if has_date {
                due
            } else {
                at.max(due).plus(period_ms)
            },
            kept,
            later: Later::default(),
        };
        (period_ms > 0).then(|| self.protection.endings.put(&mut self.shared, ending))
    }
}
