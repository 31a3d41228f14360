//! Registered data keys, by id, by key and by version.

use super::writes::Answer;
use super::{Place, State};
use crate::codec;
use crate::context::Labels;
use crate::data_key::{DataKey, DataKeyRefusal, DataKeyUse, NewDataKey, is_bounded};
use crate::ids::{DataKeyId, KeyId, Revision, VersionNumber};
use crate::lifecycle::KeyState;
use crate::names::KeyName;
use crate::outcome::{Refusal, SharedThing, Written};
use crate::uses::{UseRecord, UsedKey};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Included};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct DataKeys {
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
    pub(super) fn by_id(&self) -> &BTreeMap<DataKeyId, DataKey> {
        &self.by_id
    }

    pub(super) fn get(&self, id: DataKeyId) -> Option<&DataKey> {
        self.by_id.get(&id)
    }

    pub(super) fn insert(&mut self, id: DataKeyId, data_key: DataKey) {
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

    pub(super) fn remove(&mut self, id: DataKeyId) -> Option<DataKey> {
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

    pub(super) fn count(&self, key: KeyId, version: VersionNumber) -> u64 {
        self.counts.get(&(key, version)).copied().unwrap_or(0)
    }

    /// The versions of a key that wrap data keys, with the number of these data keys, sorted by version.
    pub(super) fn counts_of(&self, key: KeyId) -> impl Iterator<Item = (VersionNumber, u64)> {
        let all = (key, VersionNumber(0))..=(key, VersionNumber(u32::MAX));
        let counts = self.counts.range(all);
        counts.map(|((_, version), count)| (*version, *count))
    }

    /// The data keys under a version, sorted by id.
    pub(super) fn under(
        &self,
        key: KeyId,
        version: VersionNumber,
    ) -> impl Iterator<Item = (DataKeyId, &DataKey)> {
        let first = (key, version, DataKeyId([0; 16]));
        let last = (key, version, DataKeyId([u8::MAX; 16]));
        let ids = self.of_versions.range(first..=last);
        ids.filter_map(|(_, _, id)| Some((*id, self.by_id.get(id)?)))
    }

    pub(super) fn keys(&self) -> BTreeSet<KeyId> {
        self.counts.keys().map(|(key, _)| *key).collect()
    }
}

impl State {
    pub fn data_key(&self, id: DataKeyId) -> Option<&DataKey> {
        self.data_keys.get(id)
    }

    /// The data key of `key` that has this unique label.
    pub fn data_key_labelled(&self, key: KeyId, label: &str) -> Option<DataKeyId> {
        self.data_keys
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
        let ids = self.data_keys.of_keys.range((first, last));
        ids.filter_map(|(_, id)| Some((*id, self.data_keys.get(*id)?)))
    }

    /// Identifies a list of data keys, so that a page token works only for this list.
    pub fn data_key_list_digest(
        key: KeyId,
        version: Option<VersionNumber>,
        labels: &Labels,
    ) -> [u8; 16] {
        codec::digest(&("data-keys", key, version, labels))
    }

    pub fn data_key_count(&self, key: KeyId, version: VersionNumber) -> u64 {
        self.data_keys.count(key, version)
    }

    /// Whether the decision about the record's data key is still right.
    pub(super) fn is_data_key_current(&self, record: &UseRecord) -> bool {
        match record.data_key.as_deref() {
            None => true,
            Some(DataKeyUse::Register(new)) => {
                let has_room = |key: &UsedKey| {
                    let is_free = |id| self.check_unique_labels(id, &new.labels).is_ok();
                    self.check_room_for_data_key(&key.name).is_ok()
                        && (new.later.0.life.is_none() || key.id.is_some_and(is_free))
                };
                record.refusal.is_some()
                    || (self.data_keys.get(new.id).is_none()
                        && record.key.as_ref().is_some_and(has_room))
            }
            Some(DataKeyUse::Of { id, revision }) => {
                let found = self.data_keys.get(*id);
                // A successful use stays right if the data key was re-wrapped meanwhile. A refusal does not.
                let refused_for = record.refusal.and(record.key.as_ref());
                let same_version =
                    |it: &DataKey| refused_for.is_none_or(|key| key.version == Some(it.version));
                found.map_or(Revision(0), |it| it.revision) == *revision
                    && found.is_none_or(same_version)
            }
        }
    }

    /// Whether the record may register its data key. Also true if the record registers none.
    pub(super) fn is_registrable(record: &UseRecord) -> bool {
        let Some(DataKeyUse::Register(new)) = record.data_key.as_deref() else {
            return true;
        };
        let key = record.key.as_ref();
        let named = key.is_some_and(|key| key.id.is_some() && key.version.is_some());
        is_bounded(&new.wrapped) && (named || record.refusal.is_some())
    }

    pub(super) fn register(&mut self, place: Place, record: &UseRecord, new: &NewDataKey) {
        let key = record.key.as_ref();
        let (Some(key), Some(version)) =
            (key.and_then(|key| key.id), key.and_then(|key| key.version))
        else {
            return;
        };
        let data_key = DataKey {
            key,
            version,
            wrapped: new.wrapped.clone(),
            context: record.context.clone(),
            labels: new.labels.clone(),
            created_at: place.time,
            revision: place.revision,
            later: new.later.clone(),
        };
        self.put_data_key(new.id, data_key);
    }

    pub(super) fn put_data_key(&mut self, id: DataKeyId, data_key: DataKey) {
        let (key, version) = (data_key.key, data_key.version);
        self.save_data_key(id, &data_key);
        let earlier = self.data_keys.get(id).map(|it| it.version);
        self.restore_data_key(id, data_key);
        let emptied = earlier.is_some_and(|earlier| self.data_keys.count(key, earlier) == 0);
        if emptied || self.data_keys.count(key, version) == 1 {
            self.refresh_rewraps(key);
        }
    }

    /// Adds or replaces a data key, without saving its row.
    pub(super) fn restore_data_key(&mut self, id: DataKeyId, data_key: DataKey) {
        let keyring = self.names.get(&data_key.key).map(KeyName::keyring);
        if let Some(keyring) = keyring.filter(|_| self.data_keys.get(id).is_none()) {
            self.shares
                .add(SharedThing::DataKeys, &keyring, data_key.bytes());
        }
        self.data_keys.insert(id, data_key);
    }

    pub(super) fn delete_data_key(&mut self, place: Place, id: DataKeyId) -> Answer {
        let data_key = self.data_key(id).ok_or(Refusal::DataKeyNotFound(id))?;
        if data_key
            .life()
            .is_some_and(|it| it.state(place.time) == KeyState::Active)
        {
            return Err(DataKeyRefusal::Active(id).into());
        }
        self.remove_data_key(id);
        Ok(Written::Done)
    }

    pub(super) fn remove_data_key(&mut self, id: DataKeyId) -> Option<DataKey> {
        let removed = self.data_keys.remove(id)?;
        if let Some(name) = self.names.get(&removed.key) {
            self.shares
                .remove(SharedThing::DataKeys, &name.keyring(), removed.bytes());
        }
        self.save_data_key_removed(id);
        if self.data_keys.count(removed.key, removed.version) == 0 {
            self.refresh_rewraps(removed.key);
        }
        Some(removed)
    }
}
