//! Takes endings back after the custodians have decided so, and again in a restore (docs/adr/0091).

use super::State;
use crate::audit::{Note, Replay, Replayed};
use crate::entry::Entry;
use crate::erasure::Spent;
use crate::ids::{AuditSequence, DataKeyId, KeyId, VersionNumber};
use crate::keys::{Key, Keys, Restoration, RewrapPolicy};
use crate::lifecycle::KeyState;
use crate::limits::TICK_WORK_MAX;
use crate::names::KeyName;
use crate::protection::{Ending, EndingId, EndingKind as Kind, Kept, Selection, earlier_holders};
use conclave_record::details::StateChange;
use conclave_record::{AuditOperation as Op, AuditRecord};

impl State {
    /// The endings that a recovery would take back, or would reach after a newer ending of the same thing. `before` is the size of the
    /// audit log at its first signature.
    pub fn recoverable<'a>(
        &'a self,
        selection: &'a Selection,
        before: Option<AuditSequence>,
    ) -> impl Iterator<Item = &'a Ending> {
        let is_own = |(id, _): &(KeyId, KeyName)| self.keys.own_life(*id, None).is_some();
        self.endings().iter().filter(move |ending| {
            self.is_chosen(ending, selection, before.unwrap_or(AuditSequence(u64::MAX)))
                && ending.key.as_ref().is_none_or(is_own)
                && (ending.id.kind != Kind::Policy || self.can_undo(ending))
        })
    }

    /// A later destruction is chosen, too, if it lies on top of a chosen ending. Otherwise its author could outlast each recovery.
    fn is_chosen(&self, ending: &Ending, selection: &Selection, before: AuditSequence) -> bool {
        let is_signed = |ending: &Ending| ending.record < before && selection.covers(ending);
        let below =
            [Kind::Compromise, Kind::Deactivation].map(|kind| EndingId { kind, ..ending.id });
        is_signed(ending)
            || (ending.id.kind == Kind::Destruction
                && selection.covers(ending)
                && below
                    .iter()
                    .any(|id| self.endings().get(*id).is_some_and(is_signed)))
    }

    pub(super) fn begin_recovery(
        &mut self,
        entry: Entry,
        selection: &Selection,
        before: AuditSequence,
    ) {
        self.protection
            .decided
            .recoveries
            .push((selection.clone(), before));
        self.go_on_recovering(entry);
    }

    fn is_in_recovery(&self, ending: &Ending) -> bool {
        let mut recoveries = self.protection.decided.recoveries.iter();
        recoveries.any(|(selection, before)| self.is_chosen(ending, selection, *before))
    }

    /// Does the work of one entry. Returns whether all recoveries are complete.
    pub(super) fn go_on_recovering(&mut self, entry: Entry) -> bool {
        if self.protection.decided.recoveries.is_empty() {
            return true;
        }
        let (mut last, mut left) = (None, TICK_WORK_MAX);
        let chosen = self
            .endings()
            .iter()
            .filter(|ending| self.is_in_recovery(ending));
        let nameless = earlier_holders(chosen);
        while left > 0 {
            let is_next = |ending: &&Ending| self.is_in_recovery(ending) && self.can_undo(ending);
            last = self
                .endings()
                .after(last)
                .find(is_next)
                .map(|ending| ending.id);
            let Some(id) = last else {
                self.protection.decided.recoveries.clear();
                break;
            };
            let key = self.keys.by_id(KeyId(id.subject));
            left = left.saturating_sub(key.map_or(1, Key::work_of_change));
            self.undo(entry, id, !nameless.contains(&KeyId(id.subject)));
        }
        self.protection.save_settings(&mut self.shared);
        last.is_none()
    }

    /// Makes the change of a record `RecoverKey`, `RecoverDataKey` or `CancelForgetting` again.
    pub(super) fn recover_again(
        &mut self,
        restoration: &mut Restoration,
        entry: Entry,
        record: &AuditRecord,
        operation: Op,
    ) -> Replay {
        if operation == Op::CancelForgetting {
            let is_meant = |ending: &&Ending| {
                let records = ending.records().iter().map(|record| &record.0);
                ending.id.kind == Kind::Forgetting && records.eq(&record.forgotten_records)
            };
            let id = self.endings().iter().find(is_meant).map(|ending| ending.id);
            return Ok(Replayed::done_if(
                id.and_then(|id| self.forget_ending(id)).is_some(),
            ));
        }
        let change: StateChange = record.read()?;
        let state = |name| KeyState::parse(name).ok_or_else(|| record.unreadable("state"));
        let (from, to) = (state(&change.from)?, state(&change.to)?);
        let is_meant = |kind: &Kind| kind.state() == Some(from);
        if let Some(id) = DataKeyId::from_slice(&record.data_key_id) {
            let kind = Kind::OF_DATA_KEYS.into_iter().find(is_meant);
            let kind = kind.ok_or_else(|| record.unreadable("state"))?;
            return Ok(self.recover_data_key_again(entry, id, kind));
        }
        let (part @ (id, version), _) = Keys::note_logged_state(restoration, record)?;
        let name = KeyName::new(&record.key).map_err(|_| record.unreadable("key"))?;
        if let Some(kind) = Kind::OF_KEYS.into_iter().find(is_meant) {
            self.forget_ending(EndingId::of_key(id, version, kind));
        }
        // A restore may have disabled what the record shows as deactivated.
        let is_ended =
            |state| state == from || (state, from) == (KeyState::Disabled, KeyState::Deactivated);
        if !(self.keys.own_life(id, version)).is_some_and(|life| is_ended(life.state)) {
            return Ok(Replayed::Needless);
        }
        // A restore does not make the recovery's change of the policy again.
        restoration.stopped_policies.extend(version.map(|_| id));
        let to = self.keys.state_after_recovery(part, to);
        self.keys
            .recover(&mut self.shared, entry, part, (to, Some(&name)));
        self.shared
            .rows
            .save_history(id, AuditSequence(record.sequence));
        Ok(Replayed::Done)
    }

    fn recover_data_key_again(&mut self, entry: Entry, id: DataKeyId, kind: Kind) -> Replayed {
        let ending =
            (self.protection.endings).remove(&mut self.shared, EndingId::of_data_key(id, kind));
        let ending = ending.filter(|ending| self.can_undo(ending));
        let done = ending.and_then(|ending| self.undo_of_data_key(entry, ending));
        // Another site may bring it back, unless a later record deletes it again.
        if kind == Kind::DataKeyDeletion && self.keys.data_key(id).is_none() {
            let recoveries = self.shared.erasures.spent.recoveries(id);
            self.shared
                .spend(id, Spent::Lost, recoveries.saturating_add(1));
        }
        Replayed::done_if(done.is_some())
    }

    /// The custodians of a returning site have taken this deactivation back.
    pub(super) fn recover_merged(
        &mut self,
        entry: Entry,
        id: KeyId,
        version: Option<VersionNumber>,
    ) -> Option<()> {
        let to = KeyState::Disabled;
        self.forget_ending(EndingId::of_key(id, version, Kind::Deactivation));
        if version.is_some() {
            self.stop_policy(entry, id);
        }
        let name = (self.keys).recover(&mut self.shared, entry, (id, version), (to, None))?;
        let note = Note {
            detail: StateChange::new(KeyState::Deactivated, to).into(),
            ..self.keys.key_note(&self.access, &name, version)
        };
        self.shared.record_event(entry, Op::RecoverKey, note);
        Some(())
    }

    /// False while a newer ending lies on top of this one, and if its key is gone or belongs to another site.
    fn can_undo(&self, ending: &Ending) -> bool {
        let Some((key, _)) = &ending.key else {
            return true;
        };
        let state_of = |version| self.keys.own_life(*key, version).map(|life| life.state);
        let has_material = |number: VersionNumber| {
            state_of(Some(number)).is_some_and(|state| state != KeyState::Destroyed)
        };
        match (&ending.kept, ending.id.data_key()) {
            (Kept::DataKey(kept), Some(id)) => {
                self.keys.data_key(id).is_none() && has_material(kept.version)
            }
            (_, Some(id)) => {
                (self.keys.data_key(id)).is_some_and(|kept| has_material(kept.version))
            }
            (_, None) if ending.id.kind == Kind::Policy => {
                let key = self.keys.by_id(*key).filter(|_| state_of(None).is_some());
                key.is_some_and(|key| key.info.rewrap.deactivate_old)
            }
            (_, None) => state_of(ending.id.version()) == ending.id.kind.state(),
        }
    }

    fn undo(&mut self, entry: Entry, id: EndingId, gets_name: bool) -> Option<()> {
        let ending = self.protection.endings.remove(&mut self.shared, id)?;
        let asked_by_record = Some(ending.record.0);
        let detail = |to: KeyState| {
            let change = StateChange::new(id.kind.state()?, to);
            Some(
                StateChange {
                    asked_by_record,
                    ..change
                }
                .into(),
            )
        };
        if let Some(data_key) = id.data_key() {
            self.undo_of_data_key(entry, ending)?;
            let life = self.keys.data_key(data_key)?.life();
            let detail = detail(life.map_or(KeyState::Active, |life| life.state(entry.time)))?;
            let note = Note {
                detail,
                ..self.keys.data_key_note(&self.access, data_key)
            };
            self.shared.record_by_node(entry, Op::RecoverDataKey, note);
            return self.undo_idle_version(entry, data_key);
        }
        let Some((key, old_name)) = &ending.key else {
            let forgotten_records = ending.records().iter().map(|record| record.0).collect();
            let note = Note {
                forgotten_records,
                ..Note::of(format!("asked by record {}", ending.record))
            };
            self.shared
                .record_by_node(entry, Op::CancelForgetting, note);
            return Some(());
        };
        let is_old = |number| (self.keys.by_id(*key)).is_some_and(|it| it.info.primary != number);
        if id.kind == Kind::Policy || id.version().is_some_and(is_old) {
            self.stop_policy(entry, *key);
        }
        if let Kept::State(to) | Kept::StateBeforePolicy(to) = ending.kept {
            let part = (*key, id.version());
            let to = self.keys.state_after_recovery(part, to);
            let old_name = gets_name.then_some(old_name);
            let name = (self.keys).recover(&mut self.shared, entry, part, (to, old_name))?;
            let note = Note {
                detail: detail(to)?,
                ..self.keys.key_note(&self.access, &name, id.version())
            };
            self.clouds
                .note_change_of(&mut self.shared, entry, name.as_str());
            self.shared.record_event(entry, Op::RecoverKey, note);
        }
        Some(())
    }

    /// A policy may have deactivated the version of a data key only because the data key was gone.
    fn undo_idle_version(&mut self, entry: Entry, id: DataKeyId) -> Option<()> {
        let data_key = self.keys.data_key(id)?;
        let id = EndingId::of_key(data_key.key, Some(data_key.version), Kind::Deactivation);
        let ending = self.endings().get(id)?;
        let is_by_policy = matches!(ending.kept, Kept::StateBeforePolicy(_));
        (is_by_policy && self.can_undo(ending)).then(|| self.undo(entry, id, false))?
    }

    fn undo_of_data_key(&mut self, entry: Entry, ending: Ending) -> Option<()> {
        let id = ending.id.data_key()?;
        if let Kept::DataKey(kept) = ending.kept {
            self.keys
                .recover_data_key(&mut self.shared, entry, id, *kept);
            return Some(());
        }
        let to = if let Kept::State(before) = ending.kept {
            before
        } else {
            KeyState::PreActive
        };
        (self.keys).recover_data_key_state(
            &mut self.shared,
            entry,
            id,
            (ending.id.kind.state()?, to),
        )
    }

    /// Otherwise the next tick would deactivate the versions again.
    pub(super) fn stop_policy(&mut self, entry: Entry, id: KeyId) -> Option<()> {
        let info = &self
            .keys
            .by_id(id)
            .filter(|key| key.info.rewrap.deactivate_old)?
            .info;
        let (name, policy) = (
            info.name.clone(),
            RewrapPolicy {
                deactivate_old: false,
                ..info.rewrap
            },
        );
        let note = Note {
            detail: policy.to_string().into(),
            ..self.keys.key_note(&self.access, &name, None)
        };
        self.keys.update(&mut self.shared, entry, &name, |key, _| {
            key.info.rewrap = policy;
        });
        self.shared.record_event(entry, Op::SetRewrapPolicy, note);
        Some(())
    }
}
