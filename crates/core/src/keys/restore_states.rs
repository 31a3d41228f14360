//! Replays the changes of state of keys. No record may end for good what the backup can open, if its replacement is lost.

use super::Keys;
use super::destroyed::Destruction;
use super::key::Key;
use super::restore::{Part, Restoration};
use super::states::life_of;
use crate::access::Access;
use crate::audit::{Note, Replay, Replayed};
use crate::entry::Entry;
use crate::ids::{AuditSequence, KeyId, TimeMs, VersionNumber};
use crate::lifecycle::{KeyState, Life, Transition};
use crate::limits::{DESTRUCTION_WAIT_MS, SPARED_DESTRUCTION_WAIT_MS};
use crate::names::PrincipalName;
use crate::shared::Shared;
use conclave_record::details::StateChange;
use conclave_record::{AuditOperation, AuditRecord, UnreadableRecord};

impl Keys {
    /// Notes the state that the audit log shows, also if the change is not made. Returns the details of the record.
    pub(crate) fn note_logged_state(
        restoration: &mut Restoration,
        record: &AuditRecord,
    ) -> Result<(Part, StateChange), UnreadableRecord> {
        let change: StateChange = record.read()?;
        let to = KeyState::parse(&change.to).ok_or_else(|| record.unreadable("state"))?;
        let id = KeyId::from_slice(&record.key_id).ok_or_else(|| record.unreadable("key"))?;
        let part = (
            id,
            (record.version > 0).then_some(VersionNumber(record.version)),
        );
        restoration.logged.insert(part, to);
        Ok((part, change))
    }

    pub(crate) fn step_again(
        &mut self,
        shared: &mut Shared,
        restoration: &mut Restoration,
        entry: Entry,
        record: &AuditRecord,
        logged: Transition,
    ) -> Replay {
        let (part @ (id, version), change) = Self::note_logged_state(restoration, record)?;
        let found = self
            .by_id(id)
            .and_then(|key| Some((key, life_of(key, version).ok()?.state)));
        let Some((key, state)) = found else {
            let life = restoration.lost_lives.entry(part).or_insert(Life::ACTIVE);
            *life = life.after(logged).unwrap_or(*life);
            return Ok(Replayed::Needless);
        };
        let (name, asked) = (key.info.name.clone(), AuditSequence(record.sequence));
        // Going back has left out the activation, but the material is known all the same.
        if (state, logged) == (KeyState::PreActive, Transition::MarkCompromised) {
            self.update(shared, entry, &name, |key, rows| {
                key.set_life(rows, version, Life::COMPROMISED, None);
            });
            shared.rows.save_history(id, asked);
            return Ok(Replayed::Done);
        }
        if !state.allows(logged) {
            return Ok(Replayed::Lost);
        }
        let is_needed = restoration.is_replacement_lost(self, part);
        // The policy's reason no longer holds. The policy will deactivate the version when it holds again.
        let is_premature = change.by_rewrap_policy && self.is_in_use(key, version);
        let transition = if logged == Transition::Deactivate && (is_premature || is_needed) {
            (!is_premature && state.processes()).then_some(Transition::Disable)
        } else {
            Some(logged)
                .filter(|it| *it != Transition::Destroy || !restoration.spared.contains(&part))
        };
        let mut destruction = None;
        if logged == Transition::ScheduleDestruction {
            let at = TimeMs(record.due_ms);
            destruction = Some(Box::new(Destruction {
                at,
                asked,
                done: None,
            }));
            if is_needed && state != KeyState::Deactivated {
                restoration.spared.insert(part);
            }
        }
        // In early builds, every cancellation led to DEACTIVATED. Such a key must not come back.
        if logged == Transition::CancelDestruction
            && !restoration.spared.remove(&part)
            && restoration.logged.get(&part) == Some(&KeyState::Deactivated)
        {
            self.forget_earlier_state(part);
        }
        match transition {
            None => {}
            Some(Transition::Destroy) => drop(self.remove_material(shared, entry, &name, version)),
            Some(transition) => {
                let done = self.step(shared, entry, &name, version, transition, destruction);
                done.expect("the state allows the step");
            }
        }
        if logged == Transition::ScheduleDestruction {
            let principal = PrincipalName::new(&record.principal).ok();
            let request = (principal.as_ref(), change.forced);
            self.note_asker(shared, entry, (&name, version), request);
        }
        shared.rows.save_history(id, asked);
        Ok(if transition == Some(logged) {
            Replayed::Done
        } else {
            Replayed::Withheld
        })
    }

    /// Whether this state has ended for good what the record `ReinstateKey` of an earlier restore has brought back.
    pub fn has_ended_again(&self, record: &AuditRecord) -> bool {
        let version = (record.version > 0).then_some(VersionNumber(record.version));
        let life = self
            .key_in(record)
            .and_then(|key| life_of(key, version).ok());
        let after_cancelling =
            life.map(|it| it.after(Transition::CancelDestruction).unwrap_or(it).state);
        let is_back = |it: StateChange| it.to != KeyState::Deactivated.as_str();
        matches!(
            after_cancelling,
            Some(KeyState::Deactivated | KeyState::Destroyed)
        ) && record.read().is_ok_and(is_back)
    }

    fn is_in_use(&self, key: &Key, version: Option<VersionNumber>) -> bool {
        version.is_some_and(|it| it == key.info.primary || self.data_key_count(key.info.id, it) > 0)
    }

    fn forget_earlier_state(&mut self, (id, version): Part) -> Option<()> {
        let key = self.by_name.get_mut(self.names.get(&id)?)?;
        match version {
            None => key.info.later.earlier = None,
            Some(number) => key.versions.get_mut(number)?.later.earlier = None,
        }
        Some(())
    }

    /// No restore knows that it has the last record, so a cancellation may be missing. So the operator gets the shortest waiting
    /// period to cancel, and a longer one if the replacement is lost. Nobody can use these keys meanwhile.
    pub(crate) fn postpone_destructions(&mut self, restoration: &Restoration, now: TimeMs) {
        for key in self.by_name.values_mut() {
            self.schedule.remove(key);
            let versions = key
                .versions
                .iter_mut()
                .map(|(number, it)| (Some(number), &mut it.destruction));
            for (version, destruction) in versions.chain([(None, &mut key.info.destruction)]) {
                let wait_ms = if restoration.is_spared(key.info.id, version) {
                    SPARED_DESTRUCTION_WAIT_MS
                } else {
                    *DESTRUCTION_WAIT_MS.start()
                };
                if let Some(it) = destruction.as_mut().filter(|it| it.done.is_none()) {
                    it.at = it.at.max(now.plus(wait_ms));
                }
            }
            self.schedule.add(key);
        }
    }

    /// Writes a record for each key and version whose state is not the one that the audit log shows.
    pub(crate) fn record_reinstated(
        &mut self,
        shared: &mut Shared,
        access: &Access,
        restoration: &Restoration,
        entry: Entry,
    ) {
        for (&(id, version), logged) in &restoration.logged {
            let found = self
                .by_id(id)
                .and_then(|key| Some((key, life_of(key, version).ok()?.state)));
            // The destruction of a key has no record for each version.
            if let Some((key, state)) =
                found.filter(|(_, it)| ![*logged, KeyState::Destroyed].contains(it))
            {
                let detail = StateChange::new(logged, state).into();
                let note = Note {
                    detail,
                    ..self.key_note(access, &key.info.name, version)
                };
                shared.record_event(entry, AuditOperation::ReinstateKey, note);
            }
        }
    }
}
