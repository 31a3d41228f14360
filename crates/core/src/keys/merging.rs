//! What a merge reads of keys, and how it changes them (docs/adr/0095).

use super::Keys;
use super::aliases::ExpectedAlias;
use super::data_key::DataKey;
use super::data_key_life::{DataKeyChange, LifeStep};
use super::destroyed::Destruction;
use super::key::Key;
use super::states::life_of;
use crate::access::Access;
use crate::audit::Note;
use crate::codec;
use crate::context::Labels;
use crate::entry::Entry;
use crate::ids::{DataKeyId, KeyId, TimeMs, VersionNumber};
use crate::lifecycle::{KeyState, Life};
use crate::limits::SPARED_DESTRUCTION_WAIT_MS;
use crate::merge::{DataKeyFacts, DataKeyStep, Erasure, KeyFacts};
use crate::names::KeyName;
use crate::shared::Shared;
use conclave_record::AuditOperation as Op;
use conclave_record::details::StateChange;

impl Keys {
    pub(crate) fn facts_of(&self, key: &Key) -> KeyFacts {
        let info = &key.info;
        let rotation = info.rotate_every;
        let rotation = rotation.map_or("no rotation".into(), |it| format!("rotation every {it}"));
        let properties = hex::encode(codec::digest(&info.fields().properties));
        KeyFacts {
            id: info.id,
            name: info.name.clone(),
            lives: key.lives().collect(),
            pasts: key.pasts().collect(),
            labels: info.labels.clone(),
            aliases: self.aliases_of(info.id).cloned().collect(),
            settings: format!("{rotation}, {}, properties {properties:.8}", info.rewrap),
        }
    }

    /// `None` outside a split.
    pub(super) fn facts_in_split(&self, shared: &Shared, name: &KeyName) -> Option<KeyFacts> {
        shared.base.kept_for(name.keyring_str())?;
        self.named(name).map(|(key, _)| self.facts_of(key))
    }

    /// Call this before the name of a key, or one of its aliases, changes. `name` may be either.
    pub(super) fn note_base(&self, shared: &mut Shared, name: &KeyName) {
        self.note_restored(shared, name);
        if let Some(facts) = self.facts_in_split(shared, name) {
            shared.base.note_key(&mut shared.rows, facts);
        }
    }

    /// Call this before each change of a key.
    pub(super) fn note_restored(&self, shared: &mut Shared, name: &KeyName) {
        if let Some((key, _)) = self.named(name) {
            let made = (key.info.id, key.info.created_at);
            (shared.base.losses).note_key(&mut shared.rows, made, || self.facts_of(key));
        }
    }

    /// Whether the key, or the version, has been used since this time.
    pub(crate) fn is_used_since(key: &Key, part: Option<VersionNumber>, time: TimeMs) -> bool {
        let versions = key.versions.iter();
        let mut chosen = versions.filter(|(number, _)| part.is_none_or(|it| it == *number));
        chosen.any(|(_, it)| it.usage.last_use().is_some_and(|at| at >= time))
    }

    pub(crate) fn wraps_data_keys(&self, id: KeyId, part: Option<VersionNumber>) -> bool {
        let mut wrapping = self.registered.counts_of(id);
        wrapping.any(|(number, _)| part.is_none_or(|it| it == number))
    }

    /// A destruction that begins here waits long, because nobody at home has asked for it.
    pub(crate) fn merge_life(
        &mut self,
        shared: &mut Shared,
        (entry, access): (Entry, &Access),
        (id, part): (KeyId, Option<VersionNumber>),
        to: Life,
    ) -> Option<()> {
        let key = self.by_id(id)?;
        let (name, from) = (key.info.name.clone(), life_of(key, part).ok()?);
        if from == to {
            return None;
        }
        let wait_ms = shared.destruction_wait_ms(&name.keyring(), SPARED_DESTRUCTION_WAIT_MS);
        let new = Destruction {
            at: entry.time.plus(wait_ms),
            asked: shared.audit.next(),
            done: None,
        };
        let operation = operation_of(from, to);
        let is_scheduled = operation == Op::ScheduleKeyDestruction;
        let note = Note {
            detail: StateChange::new(from.state, to.state).into(),
            due_ms: if is_scheduled { new.at.0 } else { 0 },
            ..self.key_note(access, &name, part)
        };
        self.update(shared, entry, &name, |key, rows| {
            let version = part.and_then(|it| key.versions.get(it));
            let known = version.map_or(&key.info.destruction, |it| &it.destruction);
            let destruction = known.clone().or(Some(new.into()));
            let destruction = destruction.filter(|_| to.state == KeyState::DestroyScheduled);
            key.set_life(rows, part, to, destruction);
        });
        shared.record_event(entry, operation, note);
        Some(())
    }

    /// Spares what is no longer scheduled, what is used although the custodians have seen no use, and a version with data keys.
    pub(crate) fn erase_merged(
        &mut self,
        shared: &mut Shared,
        (entry, access): (Entry, &Access),
        erasure: Erasure,
        since: TimeMs,
    ) {
        let is_due = |key: &&Key| {
            let life = life_of(key, erasure.version);
            life.is_ok_and(|it| it.state == KeyState::DestroyScheduled)
                && (erasure.is_used || !Self::is_used_since(key, erasure.version, since))
                && (erasure.version.is_none()
                    || !self.wraps_data_keys(key.info.id, erasure.version))
        };
        if let Some(key) = self.by_id(erasure.key).filter(is_due) {
            let name = key.info.name.clone();
            self.destroy(shared, access, entry, &name, erasure.version);
        }
    }

    /// `None` removes the label.
    pub(crate) fn merge_label(
        &mut self,
        shared: &mut Shared,
        (entry, access): (Entry, &Access),
        id: KeyId,
        (label, value): (String, Option<String>),
    ) -> Option<()> {
        let name = self.names.get(&id)?.clone();
        let (set, removed) = match value {
            Some(value) => (Labels::of_key([(label, value)].into()).ok()?, [].into()),
            None => (Labels::default(), [label].into()),
        };
        let mut note = self.key_note(access, &name, None);
        (self.set_labels(shared, entry, &name, &set, &removed, &mut note)).ok()?;
        shared.record_event(entry, Op::UpdateKeyLabels, note);
        Some(())
    }

    /// Does nothing if the name is taken.
    pub(crate) fn merge_alias(
        &mut self,
        shared: &mut Shared,
        (entry, access): (Entry, &Access),
        id: KeyId,
        alias: &KeyName,
    ) -> Option<()> {
        let name = self.names.get(&id)?.clone();
        let mut note = self.alias_note(access, alias, Some(&name));
        let absent = &ExpectedAlias::Absent;
        (self.set_alias(shared, entry, alias, &name, absent, &mut note)).ok()?;
        shared.record_event(entry, Op::CreateAlias, note);
        Some(())
    }

    /// Takes another site's count of recoveries, for a data key that is here, or for a deleted one.
    pub(crate) fn take_count(&mut self, shared: &mut Shared, id: DataKeyId, recoveries: u32) {
        if let Some(mut data_key) = self.data_key(id).cloned() {
            data_key.later.later.recoveries = recoveries;
            self.put_data_key(shared, id, data_key);
        } else {
            self.end_data_key(shared, id, recoveries);
        }
    }

    pub(crate) fn merge_data_key(
        &mut self,
        shared: &mut Shared,
        (entry, access): (Entry, &Access),
        id: DataKeyId,
        step: DataKeyStep,
    ) -> Option<()> {
        let mut note = self.data_key_note(access, id);
        let step = match step {
            DataKeyStep::Activate => LifeStep::Activate(None),
            DataKeyStep::Deactivate(at) => LifeStep::Deactivate(Some(at)),
            DataKeyStep::MarkCompromised => LifeStep::MarkCompromised,
            DataKeyStep::Delete(recoveries) => {
                self.data_key(id)?;
                self.end_data_key(shared, id, recoveries);
                shared.record_by_node(entry, Op::DeleteDataKey, note);
                return Some(());
            }
        };
        let change = DataKeyChange::of_step(id, step);
        (self.change_data_key(shared, entry, &change, &mut note)).ok()?;
        shared.record_by_node(entry, LifeStep::operation(Some(step)), note);
        Some(())
    }
}

impl DataKey {
    /// `key` wraps this data key.
    pub(crate) fn facts(&self, (id, key): (DataKeyId, &Key), now: TimeMs) -> DataKeyFacts {
        let (life, version) = (self.life(), key.versions.get(self.version));
        DataKeyFacts {
            id,
            key: self.key,
            version: self.version,
            is_destroyed: version.is_some_and(|version| version.state == KeyState::Destroyed),
            created_at: self.created_at,
            state: life.map(|it| it.state(now)),
            deactivate_at: life.and_then(|it| it.deactivate_at),
            changed_at: life.and_then(|it| it.changed_at),
            labels: codec::digest(&self.labels),
            recoveries: self.later.recoveries(),
        }
    }
}

/// The step that a restore makes again, and that an auditor looks for.
fn operation_of(from: Life, to: Life) -> Op {
    let is_scheduled = |it: Life| it.state == KeyState::DestroyScheduled;
    match (is_scheduled(from), is_scheduled(to), to.state) {
        (false, true, _) => Op::ScheduleKeyDestruction,
        (true, false, _) => Op::CancelKeyDestruction,
        (.., KeyState::Disabled) if from.state != KeyState::Disabled => Op::DisableKey,
        _ => match to.earlier.unwrap_or(to.state) {
            KeyState::Compromised => Op::MarkKeyCompromised,
            KeyState::PreActive | KeyState::Active | KeyState::Suspended | KeyState::Disabled => {
                Op::SuspendKey
            }
            KeyState::Deactivated | KeyState::DestroyScheduled | KeyState::Destroyed => {
                Op::DeactivateKey
            }
        },
    }
}
