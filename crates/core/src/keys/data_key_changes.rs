//! Changes the labels and the lifecycle states of registered data keys.

use super::Keys;
use super::data_key::DataKey;
use super::data_key_life::{DataKeyChange, DataKeyFields, DataKeyLife, LifeStep, unique_labels};
use super::labels::{changed_labels, check_label_change};
use crate::audit::{Note, Replayed};
use crate::codec::Later;
use crate::context::Labels;
use crate::entry::Entry;
use crate::ids::{DataKeyId, KeyId};
use crate::level::Feature;
use crate::lifecycle::KeyState;
use crate::refusal::{DataKeyRefusal, Refusal};
use crate::shared::Shared;
use conclave_record::{AuditRecord, UnreadableRecord};
use std::collections::BTreeSet;

impl Keys {
    /// Checks that a new data key of `key` may have these labels.
    pub fn check_unique_labels(&self, key: KeyId, labels: &Labels) -> Result<(), Refusal> {
        match unique_labels(labels).find(|it| self.data_key_labelled(key, it).is_some()) {
            Some(label) => Err(DataKeyRefusal::LabelTaken(label.to_owned()).into()),
            None => Ok(()),
        }
    }

    pub(crate) fn change_data_key(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        change: &DataKeyChange,
        note: &mut Note,
    ) -> Result<(), Refusal> {
        let DataKeyChange {
            id,
            set,
            remove,
            step,
            ..
        } = change;
        let (old, mut new) = self.changed_by(entry, change)?;
        // A recovery goes by the dates, and a data key can be registered as ACTIVE without one.
        if let (Some(_), Some(before), Some(after)) = (step, old.life(), new.life())
            && shared.periods.is_on()
            && before.reached == KeyState::Active
            && before.activate_at.is_none()
        {
            let activate_at = Some(old.created_at);
            new.later.life = Some(Box::new(DataKeyLife {
                activate_at,
                ..*after
            }));
        }
        let taken = self.labels_taken(old.key, change)?;
        if let Some(name) = self
            .names
            .get(&old.key)
            .filter(|_| new.bytes() > old.bytes())
        {
            shared.capacity.check_memory(&name.keyring())?;
        }
        if let (Some(step), Some(from), Some(to)) = (step, old.life(), new.life()) {
            note.detail = format!("{} -> {}", from.state(entry.time), to.reached).into();
            note.due_ms = match step {
                LifeStep::Activate(at) | LifeStep::Deactivate(at) => at.unwrap_or(entry.time).0,
                LifeStep::MarkCompromised => 0,
            };
        }
        if let Some(other) = change.take_from.filter(|_| !taken.is_empty()) {
            self.take_labels(shared, entry, other, &taken)?;
            note.detail = format!("{}, from data key {other}", note.detail).into();
        }
        self.replace_data_key(shared, *id, new);
        (note.set_labels, note.removed_labels) = (set.clone(), remove.iter().cloned().collect());
        Ok(())
    }

    /// The data key before the change, and after it.
    pub(crate) fn changed_by(
        &self,
        entry: Entry,
        change: &DataKeyChange,
    ) -> Result<(&DataKey, DataKey), Refusal> {
        let (id, labels) = (change.id, (&change.set, &change.remove));
        check_label_change(&change.set, &change.remove)?;
        let old = self.data_key(id).ok_or(Refusal::DataKeyNotFound(id))?;
        if change.expected.is_some_and(|it| it != old.revision) {
            return Err(DataKeyRefusal::Changed(id).into());
        }
        Ok((
            old,
            changed_data_key(entry, (id, old), labels, change.step)?,
        ))
    }

    /// The unique labels that the change takes from another data key.
    fn labels_taken(
        &self,
        key: KeyId,
        change: &DataKeyChange,
    ) -> Result<BTreeSet<String>, Refusal> {
        let mut taken = BTreeSet::new();
        for label in unique_labels(&change.set) {
            match (self.data_key_labelled(key, label), change.take_from) {
                (Some(holder), _) if holder == change.id => {}
                (None, _) => {}
                (Some(holder), Some(other)) if holder == other => {
                    taken.insert(label.to_owned());
                }
                (Some(_), _) => return Err(DataKeyRefusal::LabelTaken(label.to_owned()).into()),
            }
        }
        Ok(taken)
    }

    fn take_labels(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        id: DataKeyId,
        labels: &BTreeSet<String>,
    ) -> Result<(), Refusal> {
        let old = self.data_key(id).ok_or(Refusal::DataKeyNotFound(id))?;
        let new = changed_data_key(entry, (id, old), (&Labels::default(), labels), None)?;
        self.replace_data_key(shared, id, new);
        Ok(())
    }

    fn replace_data_key(&mut self, shared: &mut Shared, id: DataKeyId, new: DataKey) {
        if let (Some(old), Some(name)) = (self.registered.get(id), self.names.get(&new.key)) {
            shared
                .capacity
                .resize(&name.keyring(), old.bytes(), new.bytes());
        }
        self.put_data_key(shared, id, new);
    }

    /// In a restore. Also returns the data keys that this one replaces: it has taken a unique label from them, or such a label
    /// ends with their id, as after a rekey in KMIP.
    pub(super) fn change_data_key_again(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        record: &AuditRecord,
        step: Option<LifeStep>,
    ) -> Result<(Replayed, Vec<DataKeyId>), UnreadableRecord> {
        let unreadable = || record.unreadable("data key");
        let id = DataKeyId::from_slice(&record.data_key_id).ok_or_else(unreadable)?;
        let set = Labels::new(record.set_labels.clone()).map_err(|_| unreadable())?;
        // The data key that has lost these labels must lose them again, even if the restore has lost the one that took them.
        let key = KeyId::from_slice(&record.key_id).ok_or_else(unreadable)?;
        let mut replaced = Vec::new();
        for label in unique_labels(&set) {
            let named = label
                .rsplit(':')
                .next()
                .and_then(|it| hex::decode(it.replace('-', "")).ok());
            replaced.extend(named.and_then(|it| DataKeyId::from_slice(&it)));
            if let Some(holder) = self.data_key_labelled(key, label).filter(|it| *it != id) {
                self.take_labels(shared, entry, holder, &[label.to_owned()].into())
                    .map_err(|_| unreadable())?;
                replaced.push(holder);
            }
        }
        let change = DataKeyChange {
            id,
            expected: None,
            set,
            remove: record.removed_labels.iter().cloned().collect(),
            take_from: None,
            step,
            later: Later(()),
        };
        let done = self.change_data_key(shared, entry, &change, &mut Note::default());
        Ok((done.map_or(Replayed::Lost, |()| Replayed::Done), replaced))
    }
}

fn changed_data_key(
    entry: Entry,
    (id, old): (DataKeyId, &DataKey),
    (set, remove): (&Labels, &BTreeSet<String>),
    step: Option<LifeStep>,
) -> Result<DataKey, Refusal> {
    let life = old.life().ok_or(DataKeyRefusal::Lifeless(id))?;
    let life = life
        .after(step, entry.time)
        .map_err(|state| DataKeyRefusal::WrongState(id, state))?;
    Ok(DataKey {
        labels: changed_labels(&old.labels, set, remove, Feature::DataKeyLifecycle.level())?,
        revision: entry.revision,
        later: Later(DataKeyFields {
            life: Some(life.into()),
            later: old.later.later,
        }),
        ..old.clone()
    })
}
