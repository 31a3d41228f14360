//! Frees the name of a key that is destroyed, or waits for its destruction. The key gets a name that is made from its id, and keeps all
//! else (docs/adr/0057).

use super::Keys;
use super::key::KeyView;
use super::rows::tombstone_name_row;
use crate::audit::Replayed;
use crate::entry::Entry;
use crate::ids::{AuditSequence, KeyId};
use crate::lifecycle::KeyState;
use crate::limits::PERSON_DIGITS;
use crate::names::KeyName;
use crate::refusal::{NameRefusal, Refusal};
use crate::rows::Table;
use crate::shared::Shared;
use conclave_record::{AuditRecord, released_name};
use conclave_types::sha256;
use std::collections::BTreeMap;

/// The keys that a caller has named by their ids, with the names that a node has found for them.
pub type ResolvedIds = BTreeMap<KeyId, KeyName>;

impl Keys {
    /// Whether each key still has its name. A released name may belong to another key by now.
    pub fn still_resolve(&self, resolved: &ResolvedIds) -> bool {
        resolved.iter().all(|(id, name)| match self.names.get(id) {
            Some(own) => own == name,
            None => self.tombstones > 0 && self.named(name).is_none(),
        })
    }

    pub(crate) fn release_name(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        name: &KeyName,
    ) -> Result<KeyView, Refusal> {
        let new = self.name_after_release(name, None)?;
        self.rename(shared, entry, name, &new);
        self.view_of(&new)
    }

    /// Refuses a key that must keep its name. `state` is the state that the key is about to get.
    pub(crate) fn name_after_release(
        &self,
        name: &KeyName,
        state: Option<KeyState>,
    ) -> Result<KeyName, Refusal> {
        let info = &self.find(name)?.info;
        let state = state.unwrap_or(info.state);
        if !matches!(state, KeyState::DestroyScheduled | KeyState::Destroyed) {
            return Err(NameRefusal::NotDestroyed(name.clone(), state).into());
        }
        let new = name_after_release(name, info.id);
        match self.spelling_of(&new) {
            Some(taken) => Err(Refusal::KeyExists(taken.clone())),
            None => Ok(new),
        }
    }

    pub(super) fn rename(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        name: &KeyName,
        new: &KeyName,
    ) {
        self.note_base(shared, name);
        let mut key = self
            .by_name
            .remove(name)
            .expect("the caller has found the key");
        self.schedule.remove(&key);
        self.spellings.remove(name);
        key.info.name = new.clone();
        self.names.insert(key.info.id, new.clone());
        self.by_name.insert(new.clone(), key);
        self.update(shared, entry, new, |_, _| {});
    }

    pub(super) fn release_name_again(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        record: &AuditRecord,
    ) -> Replayed {
        let Some((id, name)) = self
            .key_in(record)
            .map(|it| (it.info.id, it.info.name.clone()))
        else {
            if let Some(name) = KeyName::new(&record.key)
                .ok()
                .filter(|_| self.tombstones > 0)
            {
                shared
                    .rows
                    .remove(Table::History, tombstone_name_row(&name));
            }
            return Replayed::Needless;
        };
        shared.rows.save_history(id, AuditSequence(record.sequence));
        Replayed::done_if(self.release_name(shared, entry, &name).is_ok())
    }
}

/// Whether the name has the form that clients give to a person's key.
pub fn is_person_key(name: &KeyName) -> bool {
    let last = name.as_str().rsplit('/').next().unwrap_or_default();
    let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    // Any key can get a name of this form by the release of its own.
    last.len() == PERSON_DIGITS
        && last.bytes().all(is_digit)
        && !name.as_str().contains("/released/")
}

/// For a key of another site whose name is taken here. An erasure finds a person's second key by the hash of their key's name.
pub(crate) fn name_after_merge(name: &KeyName, id: KeyId) -> KeyName {
    if !is_person_key(name) {
        return name_after_release(name, id);
    }
    let below = released_name(name.as_str(), &sha256(name.as_str().as_bytes())[..16]);
    KeyName::new(&format!("{below}/{}", hex::encode(id.as_bytes())))
        .expect("a keyring, a hash and an id fit into a name")
}

pub(crate) fn name_after_release(name: &KeyName, id: KeyId) -> KeyName {
    KeyName::new(&released_name(name.as_str(), id.as_bytes()))
        .expect("a keyring and an id fit into a name")
}
