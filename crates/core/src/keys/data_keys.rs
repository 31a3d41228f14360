//! Registered data keys, by id, by key and by version.

use super::Keys;
use super::data_key::DataKey;
use crate::access::Access;
use crate::audit::Note;
use crate::codec;
use crate::custody::Backup;
use crate::entry::Entry;
use crate::erasure::Spent;
use crate::ids::{DataKeyId, KeyId, VersionNumber};
use crate::lifecycle::KeyState;
use crate::limits::UNHEARD_RECOVERIES_MAX;
use crate::names::KeyName;
use crate::refusal::{DataKeyRefusal, Refusal, SharedThing};
use crate::rows::Table;
use crate::rules::Scope;
use crate::shared::Shared;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Included};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DataKeys {
    by_id: BTreeMap<DataKeyId, DataKey>,
    of_keys: BTreeSet<(KeyId, DataKeyId)>,
    of_versions: BTreeSet<(KeyId, VersionNumber, DataKeyId)>,
    /// How many data keys each version wraps. Versions without data keys have no entry.
    counts: BTreeMap<(KeyId, VersionNumber), u64>,
    /// By the digest of the key and of the label's name.
    by_unique_label: BTreeMap<[u8; 16], DataKeyId>,
}

fn label_digest(key: KeyId, label: &str) -> [u8; 16] {
    codec::digest(&(key, label))
}

impl DataKeys {
    pub(crate) fn by_id(&self) -> &BTreeMap<DataKeyId, DataKey> {
        &self.by_id
    }

    pub(crate) fn get(&self, id: DataKeyId) -> Option<&DataKey> {
        self.by_id.get(&id)
    }

    pub(crate) fn insert(&mut self, id: DataKeyId, data_key: DataKey) {
        self.remove(id);
        let (key, version) = (data_key.key, data_key.version);
        self.of_keys.insert((key, id));
        self.of_versions.insert((key, version, id));
        let count = self.counts.entry((key, version)).or_default();
        *count = count.saturating_add(1);
        let labels = data_key.unique_labels();
        self.by_unique_label
            .extend(labels.map(|it| (label_digest(key, it), id)));
        self.by_id.insert(id, data_key);
    }

    pub(crate) fn remove(&mut self, id: DataKeyId) -> Option<DataKey> {
        let removed = self.by_id.remove(&id)?;
        let (key, version) = (removed.key, removed.version);
        for label in removed.unique_labels() {
            self.by_unique_label.remove(&label_digest(key, label));
        }
        self.of_keys.remove(&(key, id));
        self.of_versions.remove(&(key, version, id));
        if let Some(count) = self.counts.get_mut(&(key, version)) {
            *count = count.saturating_sub(1);
            if *count == 0 {
                self.counts.remove(&(key, version));
            }
        }
        Some(removed)
    }

    pub(crate) fn count(&self, key: KeyId, version: VersionNumber) -> u64 {
        self.counts.get(&(key, version)).copied().unwrap_or(0)
    }

    /// The versions of a key that wrap data keys, with the number of these data keys, sorted by version.
    pub(super) fn counts_of(&self, key: KeyId) -> impl Iterator<Item = (VersionNumber, u64)> {
        let all = (key, VersionNumber(0))..=(key, VersionNumber(u32::MAX));
        let counts = self.counts.range(all);
        counts.map(|((_, version), count)| (*version, *count))
    }

    /// The data keys under a version, sorted by id.
    pub(crate) fn under(
        &self,
        key: KeyId,
        version: VersionNumber,
    ) -> impl Iterator<Item = (DataKeyId, &DataKey)> {
        let first = (key, version, DataKeyId([0; 16]));
        let last = (key, version, DataKeyId([u8::MAX; 16]));
        let ids = self.of_versions.range(first..=last);
        ids.filter_map(|(_, _, id)| Some((*id, self.by_id.get(id)?)))
    }

    pub(crate) fn keys(&self) -> BTreeSet<KeyId> {
        self.counts.keys().map(|(key, _)| *key).collect()
    }
}

impl Keys {
    pub fn data_key(&self, id: DataKeyId) -> Option<&DataKey> {
        self.registered.get(id)
    }

    /// The data key of `key` that has this unique label.
    pub fn data_key_labelled(&self, key: KeyId, label: &str) -> Option<DataKeyId> {
        self.registered
            .by_unique_label
            .get(&label_digest(key, label))
            .copied()
    }

    /// The registered data keys of a key after `after`, sorted by id.
    pub fn data_keys_of(
        &self,
        key: KeyId,
        after: Option<DataKeyId>,
    ) -> impl Iterator<Item = (DataKeyId, &DataKey)> {
        let first = match after {
            None => Included((key, DataKeyId([0; 16]))),
            Some(id) => Excluded((key, id)),
        };
        let last = Included((key, DataKeyId([u8::MAX; 16])));
        let ids = self.registered.of_keys.range((first, last));
        ids.filter_map(|(_, id)| Some((*id, self.registered.get(*id)?)))
    }

    pub fn data_key_count(&self, key: KeyId, version: VersionNumber) -> u64 {
        self.registered.count(key, version)
    }

    pub(crate) fn data_key_note(&self, access: &Access, id: DataKeyId) -> Note {
        let data_key = self.data_key(id);
        let key = data_key.and_then(|it| self.names.get(&it.key));
        let note = match (data_key, key) {
            (Some(it), Some(name)) => self.key_note(access, name, Some(it.version)),
            (None, _) | (_, None) => Note {
                access_revision: access.revision(&Scope::All).0,
                ..Note::default()
            },
        };
        Note {
            data_key_id: id.as_bytes().to_vec(),
            ..note
        }
    }

    pub(crate) fn put_data_key(&mut self, shared: &mut Shared, id: DataKeyId, data_key: DataKey) {
        let (key, version) = (data_key.key, data_key.version);
        shared.rows.save_data_key(id, &data_key);
        let earlier = self.registered.get(id).map(|it| it.version);
        self.restore_data_key(shared, id, data_key);
        let emptied = earlier.is_some_and(|earlier| self.registered.count(key, earlier) == 0);
        if emptied || self.registered.count(key, version) == 1 {
            self.refresh_rewraps(key);
        }
    }

    /// Adds or replaces a data key, without saving its row.
    pub(super) fn restore_data_key(
        &mut self,
        shared: &mut Shared,
        id: DataKeyId,
        data_key: DataKey,
    ) {
        let keyring = self.names.get(&data_key.key).map(KeyName::keyring);
        if let Some(keyring) = keyring.filter(|_| self.registered.get(id).is_none()) {
            shared
                .capacity
                .add(SharedThing::DataKeys, &keyring, data_key.bytes());
        }
        let earlier = self.registered.get(id).map(|it| self.lacks_backup(it));
        self.data_keys_without_backup = self
            .data_keys_without_backup
            .saturating_add(self.lacks_backup(&data_key))
            .saturating_sub(earlier.unwrap_or(0));
        self.registered.insert(id, data_key);
    }

    /// Registered data keys that the newest confirmed backup lacks. Home saves those of its own keys.
    pub fn data_keys_without_backup(&self) -> u64 {
        self.data_keys_without_backup
    }

    /// 1 or 0.
    pub(super) fn lacks_backup(&self, data_key: &DataKey) -> u64 {
        self.is_after(data_key, self.backup).into()
    }

    /// The time alone would be wrong after a correction, and the revision alone after a change of labels.
    pub(super) fn is_after(&self, data_key: &DataKey, backup: Backup) -> bool {
        let is_new = data_key.created_at >= backup.time && data_key.revision.0 > backup.index.0;
        is_new && (self.by_id(data_key.key)).is_some_and(|key| !key.info.is_of_home())
    }

    pub(crate) fn delete_data_key(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        id: DataKeyId,
    ) -> Result<(), Refusal> {
        let data_key = self.data_key(id).ok_or(Refusal::DataKeyNotFound(id))?;
        if data_key
            .life()
            .is_some_and(|it| it.state(entry.time) == KeyState::Active)
        {
            return Err(DataKeyRefusal::Active(id).into());
        }
        let unheard = shared.base.split().map_or(0, |_| UNHEARD_RECOVERIES_MAX);
        let recoveries = data_key.later.recoveries().saturating_add(unheard);
        self.end_data_key(shared, id, recoveries);
        Ok(())
    }

    /// Removes a data key, and remembers its deletion. Another site may know of more `recoveries`. Returns whether it was here.
    pub(super) fn end_data_key(
        &mut self,
        shared: &mut Shared,
        id: DataKeyId,
        recoveries: u32,
    ) -> bool {
        let removed = self.remove_data_key(shared, id);
        let own = removed.as_ref().map_or(0, |it| it.later.recoveries());
        shared.spend(id, Spent::Deleted, own.max(recoveries));
        removed.is_some()
    }

    pub(super) fn remove_data_key(
        &mut self,
        shared: &mut Shared,
        id: DataKeyId,
    ) -> Option<DataKey> {
        let removed = self.registered.remove(id)?;
        self.data_keys_without_backup = self
            .data_keys_without_backup
            .saturating_sub(self.lacks_backup(&removed));
        if let Some(name) = self.names.get(&removed.key) {
            shared
                .capacity
                .remove(SharedThing::DataKeys, &name.keyring(), removed.bytes());
            if shared.in_regions.contains(&name.keyring()) {
                shared.deleted_data_keys.push((id, removed.key));
            }
        }
        shared.rows.remove(Table::DataKeys, *id.as_bytes());
        if self.registered.count(removed.key, removed.version) == 0 {
            self.refresh_rewraps(removed.key);
        }
        Some(removed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capacity::Capacity;
    use crate::{Labels, Later, Pairs, Revision, TimeMs};

    #[test]
    fn a_data_key_counts_with_its_texts() {
        let (mut keys, mut shared) = (Keys::default(), Shared::default());
        let (key, id) = (KeyId([1; 16]), DataKeyId([2; 16]));
        let named = KeyName::new("tenant-0/k").unwrap();
        let keyring = named.keyring();
        keys.names.insert(key, named);
        let text = Pairs::new([("a".to_owned(), "b".repeat(8_000))].into()).unwrap();
        let data_key = DataKey {
            key,
            version: VersionNumber(1),
            wrapped: vec![1; 166].into(),
            context: text.clone(),
            labels: text,
            created_at: TimeMs(1),
            revision: Revision(1),
            later: Later::default(),
        };
        keys.restore_data_key(&mut shared, id, data_key.clone());
        assert!(shared.capacity.memory_of(&keyring) > 16_000);
        let labels = Labels::default();
        assert!(DataKey { labels, ..data_key }.bytes() < 10_000);
        keys.remove_data_key(&mut shared, id);
        assert_eq!(shared.capacity, Capacity::default());
    }
}
