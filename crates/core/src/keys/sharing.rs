//! Keys in a keyring that home shares with regions. A new version waits until the regions can open what it protects.

use super::Keys;
use super::aliases::Alias;
use super::key::{Key, KeyInfo, KeyVersion};
use super::origin::Origin;
use crate::access::Access;
use crate::algorithm::Protection;
use crate::entry::Entry;
use crate::ids::{KeyId, TimeMs, VersionNumber};
use crate::level::{Feature, Level};
use crate::lifecycle::KeyState;
use crate::limits::SHARED_KEY_BYTES_MAX;
use crate::names::KeyName;
use crate::refusal::RegionRefusal;
use crate::shared::Shared;
use conclave_record::AuditOperation as Op;
use serde::{Deserialize, Serialize};

/// A key on its way to a region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyCopy {
    pub info: KeyInfo,
    pub versions: Vec<(VersionNumber, KeyVersion)>,
    pub(super) aliases: Vec<(KeyName, Alias)>,
}

impl Keys {
    pub(crate) fn copy_of(&self, id: KeyId) -> Option<KeyCopy> {
        let key = self.by_id(id)?;
        let alias = |name: &KeyName| Some((name.clone(), self.aliases.by_name.get(name)?.clone()));
        let versions = key.versions.iter().map(|(number, it)| (number, it.clone()));
        Some(KeyCopy {
            info: key.info.clone(),
            versions: versions.collect(),
            aliases: self.aliases_of(id).filter_map(alias).collect(),
        })
    }

    /// The keys with a version that waits for the regions.
    pub(crate) fn with_next_primary(&self) -> impl Iterator<Item = &Key> {
        self.schedule.promotions().filter_map(|name| self.get(name))
    }

    pub(crate) fn promote(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        access: &Access,
        name: &KeyName,
    ) {
        let number = self.get(name).and_then(|it| it.info.next_primary());
        let note = self.key_note(access, name, number);
        self.update(shared, entry, name, |key, _| key.info.promote());
        shared.record_event(entry, Op::PromoteVersion, note);
    }

    /// A region has used the version. So a destruction needs `--force`, as after a use here.
    pub(crate) fn note_use_elsewhere(
        &mut self,
        shared: &mut Shared,
        (id, number): (KeyId, VersionNumber),
        at: TimeMs,
    ) {
        let key = self.names.get(&id).and_then(|it| self.by_name.get_mut(it));
        let usage = key
            .and_then(|it| it.versions.get_mut(number))
            .map(|it| &mut it.usage);
        if let Some(usage) = usage.filter(|it| it.last < at) {
            (usage.count, usage.last) = (usage.count.max(1), at);
            shared.rows.save_usage(id, number, *usage);
        }
    }
}

impl Key {
    /// Whether the primary version protects data while the next one is held back.
    pub(crate) fn has_usable_primary(&self) -> bool {
        let primary = self.versions.get(self.info.primary);
        !self.info.is_held_back(self.info.primary) && primary.is_some_and(|it| it.state.protects())
    }
}

impl KeyInfo {
    /// Whether this cluster is a region, and has the key from its home.
    pub fn is_of_home(&self) -> bool {
        self.fields().is_of_home
    }

    /// The version that becomes primary when all regions have it. For a new key that waits for a second site, it is primary already.
    pub fn next_primary(&self) -> Option<VersionNumber> {
        self.fields().next_primary
    }

    /// Whether the version waits for the regions.
    pub(crate) fn is_held_back(&self, number: VersionNumber) -> bool {
        self.next_primary()
            .is_some_and(|next| number > self.primary || next == self.primary)
    }

    /// Makes all versions of a new key wait for a second site.
    pub(super) fn hold_back_all(&mut self) {
        self.fields_mut().next_primary = Some(self.primary);
    }

    pub fn promote(&mut self) {
        let next = self.fields_mut().next_primary.take();
        self.primary = self.primary.max(next.unwrap_or_default());
    }

    /// Takes back a new primary version that the regions lack.
    pub(super) fn hold_back(&mut self, primary: VersionNumber, next: Option<VersionNumber>) {
        let waits = self.next_primary().is_some();
        if waits && next == Some(primary) {
            self.hold_back_all();
        } else if waits || self.primary > primary.max(next.unwrap_or_default()) {
            self.fields_mut().next_primary = next.max(Some(self.primary));
            self.primary = primary;
        }
    }
}

/// `more_bytes` is room for another version. From level 4, a key of protection HSM depends on the sites (`State::check_hsm_keks`).
pub(crate) fn check_shareable(
    key: &Key,
    more_bytes: usize,
    level: Level,
) -> Result<(), RegionRefusal> {
    let (info, name) = (&key.info, || key.info.name.clone());
    if key.bytes().saturating_add(more_bytes) > SHARED_KEY_BYTES_MAX {
        Err(RegionRefusal::TooLarge(name()))
    } else if info.state == KeyState::Destroyed {
        Ok(())
    } else if info.protection == Protection::Hsm && !level.has(Feature::HsmKeysInRegions) {
        Err(RegionRefusal::InHsm(name()))
    } else if info.fields().origin == Origin::Lent {
        Err(RegionRefusal::Lent(name()))
    } else {
        Ok(())
    }
}
