//! Keys with their versions, aliases, imports and registered data keys.

mod aliases;
mod copies;
mod create;
mod data_key;
mod data_key_changes;
mod data_key_life;
mod data_keys;
mod destroyed;
mod destruction;
mod destructions;
mod erase;
mod erased_backups;
mod fields;
mod hand_back;
mod holdings;
mod import_job;
mod imports;
mod kek;
mod key;
mod labels;
mod list;
mod loans;
mod merging;
#[cfg(feature = "next-level")]
mod next_level;
mod origin;
mod past;
mod properties;
mod received_destructions;
mod recovery;
mod release;
mod restore;
mod restore_states;
mod rewrap;
mod rewrap_policy;
mod room;
mod rows;
mod schedule;
mod sharing;
mod skipped_versions;
mod spellings;
mod states;
mod tick;
pub mod tombstones;
mod update;
mod version_blocks;
mod wrappings;

pub(crate) use aliases::Aliases;
pub use aliases::{Alias, AliasView, ExpectedAlias};
pub use create::KeySpec;
pub(crate) use create::created_key;
pub use data_key::{DataKey, DataKeyUse, NewDataKey, Rewrapped};
pub(crate) use data_key::{is_wrapped_data_key, level_of_data_key};
pub use data_key_life::{DataKeyChange, DataKeyFields, DataKeyLife, LifeStep, UNIQUE_PREFIX};
pub(crate) use data_keys::DataKeys;
pub use destroyed::{Destroyed, Destruction};
pub use destructions::{DestroyedMaterial, Destructions};
pub use erased_backups::{ErasedRows, without_material};
pub(crate) use fields::level_of_properties;
pub use fields::{KeyFields, SpecFields, UpdateFields, VersionFields};
pub use holdings::Holding;
pub use import_job::{ImportJob, ImportMethod, ImportTarget, JobFields, NewImportJob};
pub use key::{Key, KeyInfo, KeyVersion, KeyView, Usage, VersionView, Versions, WayBack};
pub(crate) use labels::{check_label_change, describe_labels};
pub use list::{AliasPage, KeyFilter, KeyListing, KeyPage, LabelFilter};
#[cfg(feature = "next-level")]
pub use next_level::SetNote;
pub use origin::{Loan, Origin, ViewFields};
pub(crate) use release::name_after_merge;
pub use release::{ResolvedIds, is_person_key};
pub use restore::Restoration;
pub use rewrap::DueRewrap;
pub use rewrap_policy::RewrapPolicy;
pub(crate) use rows::{KeyRows, KeysLoader, SHORT_WAIT_ROW, TOMBSTONES_ROW};
pub use sharing::KeyCopy;
pub(crate) use sharing::check_shareable;
pub(crate) use update::Move;
pub use update::{ExpectedKey, Goal, KeyUpdate, NewRotation};
pub(crate) use version_blocks::BlockOwner;
pub(crate) use wrappings::Wrapping;

use crate::access::Access;
use crate::audit::Note;
use crate::custody::Backup;
use crate::entry::Entry;
use crate::ids::{ImportJobId, KeyId, TimeMs, VersionNumber};
use crate::level::Feature;
use crate::lifecycle::KeyState;
use crate::limits::WORN_USES;
use crate::names::KeyName;
use crate::refusal::{Refusal, SharedThing};
use crate::rows::Rows;
use crate::rules::Target;
use crate::shared::Shared;
use rewrap::Rewraps;
use schedule::Schedule;
use spellings::Spellings;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Keys {
    by_name: BTreeMap<KeyName, Key>,
    names: BTreeMap<KeyId, KeyName>,
    aliases: Aliases,
    spellings: Spellings,
    schedule: Schedule,
    registered: DataKeys,
    rewraps: Rewraps,
    imports: BTreeMap<ImportJobId, ImportJob>,
    wrappings: BTreeMap<wrappings::WrappingId, Wrapping>,
    /// When the last round of destructions began.
    pub(crate) destroying: TimeMs,
    /// Only in a cluster for development: every destruction waits for this long, and for no round.
    short_wait_ms: Option<u64>,
    /// How many destroyed keys have left the state.
    tombstones: u64,
    /// Computed from the keys, so it has no row.
    versions_without_backup: u64,
    data_keys_without_backup: u64,
    /// The backup for which these were counted.
    backup: Backup,
}

impl Keys {
    pub fn get(&self, name: &KeyName) -> Option<&Key> {
        self.by_name.get(name)
    }

    pub fn by_id(&self, id: KeyId) -> Option<&Key> {
        self.names.get(&id).and_then(|name| self.by_name.get(name))
    }

    /// Keys after `after` whose names begin with `prefix`, sorted by name.
    pub fn list<'s>(
        &'s self,
        prefix: &str,
        after: Option<&KeyName>,
    ) -> impl Iterator<Item = &'s Key> {
        let from = match after {
            Some(name) if name.as_str() >= prefix => Excluded(name.as_str()),
            Some(_) | None => Included(prefix),
        };
        self.by_name
            .range::<str, _>((from, Unbounded))
            .take_while(move |(name, _)| name.as_str().starts_with(prefix))
            .map(|(_, key)| key)
    }

    /// The keys of a keyring that sign or verify, or are about to.
    pub fn signing<'s>(&'s self, keyring: &'s str) -> impl Iterator<Item = &'s Key> {
        self.schedule
            .signing(keyring)
            .filter_map(|name| self.get(name))
    }

    pub fn count(&self) -> usize {
        self.by_name.len()
    }

    /// The key with this name or alias. A key that does not exist has no labels.
    pub fn target<'a>(&'a self, name: &'a KeyName) -> Target<'a> {
        self.named(name)
            .map_or(Target::key(name, None), |(key, _)| key.into())
    }

    pub(crate) fn find(&self, name: &KeyName) -> Result<&Key, Refusal> {
        self.get(name)
            .ok_or_else(|| Refusal::KeyNotFound(name.clone()))
    }

    fn find_live(&self, name: &KeyName) -> Result<&Key, Refusal> {
        let key = self.find(name)?;
        if key.info.state == KeyState::Destroyed {
            return Err(Refusal::Destroyed(name.clone()));
        }
        Ok(key)
    }

    fn view_of(&self, name: &KeyName) -> Result<KeyView, Refusal> {
        Ok(self.view(self.find(name)?))
    }

    pub(crate) fn key_note(
        &self,
        access: &Access,
        name: &KeyName,
        version: Option<VersionNumber>,
    ) -> Note {
        let info = self.by_name.get(name).map(|key| &key.info);
        Note {
            key: name.to_string(),
            key_id: info.map_or_default(|info| info.id.as_bytes().to_vec()),
            version: version.map_or(0, |number| number.0),
            key_revision: info.map_or(0, |info| info.revision.0),
            access_revision: access.revision_on(name.keyring_str()).0,
            ..Note::default()
        }
    }

    /// Counts items that a version has protected or processed. `None` if there is no such version. The caller saves the row.
    pub(crate) fn count_use(
        &mut self,
        name: &str,
        number: VersionNumber,
        count: u32,
        time: TimeMs,
    ) -> Option<(KeyId, Usage)> {
        let key = self.by_name.get_mut(name)?;
        let usage = &mut key.versions.get_mut(number)?.usage;
        let before = usage.count;
        (usage.count, usage.last) = (before.saturating_add(count.into()), time);
        let usage = *usage;
        if before < WORN_USES && usage.count >= WORN_USES {
            self.schedule.add(key);
        }
        Some((key.info.id, usage))
    }

    /// Adds a key to the maps and to the capacity, without saving its rows.
    pub(crate) fn insert(&mut self, shared: &mut Shared, key: Key) {
        let (name, keyring) = (key.info.name.clone(), key.info.name.keyring());
        shared
            .capacity
            .add(SharedThing::Keys, &keyring, key.info.bytes());
        for (_, version) in key.versions.iter() {
            shared
                .capacity
                .add(SharedThing::Versions, &keyring, version.bytes());
        }
        self.schedule.add(&key);
        self.names.insert(key.info.id, name.clone());
        self.spellings.add(&name);
        self.by_name.insert(name, key);
    }

    /// Changes a key that exists, gives it a new revision, and saves it. Its dates, its re-wraps and its memory follow. `change`
    /// saves the versions that it changes. It must take no material away: only [`Self::erase`] may.
    pub(crate) fn update(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        name: &KeyName,
        change: impl FnOnce(&mut Key, &mut Rows),
    ) {
        let held = |key: &Key| {
            key.versions
                .iter()
                .filter(|(_, it)| it.wrapped.is_some())
                .count()
        };
        self.rewrite(shared, entry, name, |key, rows| {
            let before = held(key);
            change(key, rows);
            assert!(held(key) >= before, "material was erased without a cause");
        });
    }

    fn rewrite(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        name: &KeyName,
        change: impl FnOnce(&mut Key, &mut Rows),
    ) {
        self.note_restored(shared, name);
        let facts = self.facts_in_split(shared, name);
        let key = self
            .by_name
            .get_mut(name)
            .expect("the caller has found the key");
        let (id, before) = (key.info.id, key.bytes());
        self.schedule.remove(key);
        let mut versions = Rows::default();
        let (primary, next) = (key.info.primary, key.info.next_primary());
        let scheduled = key.scheduled_parts();
        change(key, &mut versions);
        if shared.has(Feature::Merges) && !key.info.is_of_home() {
            key.count_cancellations(&mut versions, scheduled);
        }
        if shared.in_regions.contains(&name.keyring()) {
            key.info.hold_back(primary, next);
        }
        key.info.revision = entry.revision;
        self.schedule.add(key);
        shared.capacity.resize(&name.keyring(), before, key.bytes());
        shared.rows.save_key(&key.info);
        shared.rows.append(versions);
        self.refresh_rewraps(id);
        if let Some(before) = facts
            && self.facts_in_split(shared, name).as_ref() != Some(&before)
        {
            shared.base.note_key(&mut shared.rows, before);
        }
    }

    fn update_version(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        (name, number): (&KeyName, VersionNumber),
        change: impl FnOnce(&mut KeyInfo, &mut KeyVersion),
    ) {
        self.update(shared, entry, name, |key, rows| {
            let version = key
                .versions
                .get_mut(number)
                .expect("the caller has found the version");
            change(&mut key.info, version);
            rows.save_version(key.info.id, number, version);
        });
    }
}

impl<'a> From<&'a Key> for Target<'a> {
    fn from(key: &'a Key) -> Self {
        Self::key(&key.info.name, Some(&key.info.labels))
    }
}
