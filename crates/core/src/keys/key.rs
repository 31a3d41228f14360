//! Keys and their versions. Their states are in [`crate::lifecycle`].

use super::destroyed::Destruction;
use super::fields::{KeyFields, VersionFields};
use super::origin::ViewFields;
use super::rewrap_policy::RewrapPolicy;
use crate::algorithm::{Algorithm, Protection};
use crate::codec::Later;
use crate::context::Labels;
use crate::ids::{KeyId, Revision, TimeMs, VersionNumber};
use crate::lifecycle::{KeyState, Life};
use crate::limits::{KEY_BYTES, VERSION_BYTES, VERSIONS_PER_WORK};
use crate::material::Wrapped;
use crate::names::KeyName;
use crate::period::RotationPeriod;
use serde::{Deserialize, Serialize};

/// What a version has only while it is DISABLED or `DESTROY_SCHEDULED`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WayBack {
    /// See [`Life::earlier`].
    pub earlier: Option<KeyState>,
    pub later: Later<VersionFields>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyVersion {
    /// Separate from the key's state.
    pub state: KeyState,
    pub created_at: TimeMs,
    /// `None` once the material is destroyed, and while a lent key lacks it.
    pub wrapped: Option<Wrapped>,
    /// `None` if the key has no public half. The public half stays when the material is destroyed, so that others can
    /// still verify signatures.
    pub public: Option<Box<[u8]>>,
    /// Set while the version is `DESTROY_SCHEDULED` or DESTROYED.
    pub destruction: Option<Box<Destruction>>,
    pub imported: bool,
    /// Has its own row, so that a use does not write the material again.
    #[serde(skip)]
    pub usage: Usage,
    pub later: Later<WayBack>,
}

impl KeyVersion {
    pub fn life(&self) -> Life {
        let (state, earlier) = (self.state, self.later.earlier);
        Life { state, earlier }
    }

    pub(crate) fn set_life(&mut self, life: Life) {
        (self.state, self.later.earlier) = (life.state, life.earlier);
        if !has_destruction(life.state) {
            self.later.later.destruction_asked_by = None;
        }
    }

    /// The memory that the version takes, as counted for [`crate::limits::ENTRIES_BYTES_MAX`]. It is less once the
    /// material is destroyed.
    pub(crate) fn bytes(&self) -> usize {
        let wrapped = self.wrapped.iter().flat_map(|it| [&it.blob, &it.tag]);
        let wrapped = wrapped.map(Vec::len);
        let parts = wrapped.chain(self.public.iter().map(|it| it.len()));
        parts.fold(VERSION_BYTES, usize::saturating_add)
    }
}

/// How a version was used, by the records of the audit log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// Items that the version protected or processed.
    pub count: u64,
    /// Meaningless if `count` is 0.
    pub last: TimeMs,
    pub later: Later<()>,
}

impl Usage {
    pub fn last_use(self) -> Option<TimeMs> {
        (self.count > 0).then_some(self.last)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Key {
    pub info: KeyInfo,
    /// Never empty.
    pub versions: Versions,
}

/// Versions, sorted by number. Nearly all of a million keys have one or two versions. For so few versions, a map would
/// take ten times the memory of a vector.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Versions(Vec<(VersionNumber, KeyVersion)>);

impl Versions {
    pub(super) fn place(&self, number: VersionNumber) -> Result<usize, usize> {
        self.0.binary_search_by_key(&number, |(number, _)| *number)
    }

    pub fn get(&self, number: VersionNumber) -> Option<&KeyVersion> {
        let (_, version) = self.0.get(self.place(number).ok()?)?;
        Some(version)
    }

    pub(crate) fn get_mut(&mut self, number: VersionNumber) -> Option<&mut KeyVersion> {
        let place = self.place(number).ok()?;
        self.0.get_mut(place).map(|(_, version)| version)
    }

    pub(crate) fn insert(&mut self, number: VersionNumber, version: KeyVersion) {
        if let Some(earlier) = self.get_mut(number) {
            *earlier = version;
            return;
        }
        if self.0.len() == self.0.capacity() {
            // Without this, a vector begins with room for four versions.
            self.0.reserve_exact((self.0.len() / 2).max(1));
        }
        let place = self.place(number).unwrap_or_else(|place| place);
        self.0.insert(place, (number, version));
    }

    pub(super) fn count(&self) -> usize {
        self.0.len()
    }

    pub fn last(&self) -> Option<VersionNumber> {
        self.0.last().map(|(number, _)| *number)
    }

    /// The memory that the versions take, as counted for [`crate::limits::ENTRIES_BYTES_MAX`].
    pub(crate) fn bytes(&self) -> usize {
        let bytes = self.iter().map(|(_, it)| it.bytes());
        bytes.fold(0, usize::saturating_add)
    }

    pub fn last_use(&self) -> Option<TimeMs> {
        self.iter().filter_map(|(_, it)| it.usage.last_use()).max()
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (VersionNumber, &mut KeyVersion)> {
        self.0
            .iter_mut()
            .map(|(number, version)| (*number, version))
    }

    /// Sorted by number.
    pub fn iter(&self) -> impl Iterator<Item = (VersionNumber, &KeyVersion)> {
        self.0.iter().map(|(number, version)| (*number, version))
    }
}

impl FromIterator<(VersionNumber, KeyVersion)> for Versions {
    fn from_iter<I: IntoIterator<Item = (VersionNumber, KeyVersion)>>(all: I) -> Self {
        let mut versions = Self::default();
        for (number, version) in all {
            versions.insert(number, version);
        }
        versions
    }
}

/// A key without its versions, stored as one row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyInfo {
    /// Never given to another key.
    pub id: KeyId,
    /// Unique in the cluster.
    pub name: KeyName,
    /// Fixed at creation.
    pub algorithm: Algorithm,
    /// Fixed at creation.
    pub protection: Protection,
    /// The state of the key as a whole. A use must be allowed by this state and by the version's state.
    pub state: KeyState,
    /// The version that protects new data.
    pub primary: VersionNumber,
    pub labels: Labels,
    pub created_at: TimeMs,
    /// When a `PRE_ACTIVE` key becomes ACTIVE by itself.
    pub activate_at: Option<TimeMs>,
    /// How old the primary version may become while the key is ACTIVE. After this time, a node makes the next version.
    pub rotate_every: Option<RotationPeriod>,
    /// Whether the material may leave the cluster, wrapped. Fixed at creation.
    pub exportable: bool,
    pub rewrap: RewrapPolicy,
    /// Somebody has requested to re-wrap all data keys under versions below this one.
    pub rewrap_below: VersionNumber,
    /// No number up to this one is given again: a restore has lost that version, or the key has moved to the block that follows it.
    pub last_lost: VersionNumber,
    /// Set while the key as a whole is `DESTROY_SCHEDULED` or DESTROYED.
    pub destruction: Option<Box<Destruction>>,
    /// Changes with every change of the key, its versions or its aliases.
    pub revision: Revision,
    pub later: Later<KeyFields>,
}

impl Key {
    /// What one change counts towards the work of an entry. Each change passes over all versions.
    pub(crate) fn work_of_change(&self) -> usize {
        (self.versions.count() / VERSIONS_PER_WORK).max(1)
    }

    /// When the next version is due. `None` unless the key is ACTIVE and has a rotation period, and while the next version waits for
    /// a backup or for regions.
    pub fn next_rotation(&self) -> Option<TimeMs> {
        let primary = self.versions.get(self.info.primary)?;
        let newest = self.versions.get(self.versions.last()?)?;
        let due = self.info.next_rotation(primary.created_at);
        due.filter(|_| newest.state != KeyState::PreActive)
    }

    /// When the material of a lent key is removed. `None` while the key has no material.
    pub fn loan_ends(&self) -> Option<TimeMs> {
        let until = self.info.fields().loan.as_ref()?.until?;
        let version = self.versions.get(self.info.primary)?;
        version.wrapped.is_some().then_some(until)
    }

    pub fn next_version(&self) -> VersionNumber {
        let last = self.versions.last().map_or(0, |number| number.0);
        VersionNumber(last.max(self.info.last_lost.0).saturating_add(1))
    }

    /// The memory that the key takes, as counted for [`crate::limits::ENTRIES_BYTES_MAX`].
    pub(crate) fn bytes(&self) -> usize {
        self.info.bytes().saturating_add(self.versions.bytes())
    }

    /// The key without its material. The counts of data keys are 0 here; [`crate::Keys::view`] sets them.
    pub(crate) fn view(&self) -> KeyView {
        let version = |(number, version): (VersionNumber, &KeyVersion)| VersionView {
            number,
            state: version.state,
            created_at: version.created_at,
            destruction: version.destruction.clone(),
            usage: version.usage,
            data_keys: 0,
            imported: version.imported,
            later: Later(ViewFields {
                lacks_material: version.wrapped.is_none() && version.state != KeyState::Destroyed,
                later: Later::default(),
            }),
        };
        KeyView {
            info: self.info.clone(),
            versions: self.versions.iter().map(version).collect(),
            rewraps_left: 0,
        }
    }
}

impl KeyInfo {
    pub fn fields(&self) -> &KeyFields {
        &self.later
    }

    pub(crate) fn fields_mut(&mut self) -> &mut KeyFields {
        &mut self.later
    }

    pub fn life(&self) -> Life {
        let (state, earlier) = (self.state, self.later.earlier);
        Life { state, earlier }
    }

    pub(crate) fn set_life(&mut self, life: Life) {
        (self.state, self.later.earlier) = (life.state, life.earlier);
        if !has_destruction(life.state) {
            self.later.destruction_asked_by = None;
        }
    }

    /// The memory that the key takes without its versions, as counted for [`crate::limits::ENTRIES_BYTES_MAX`].
    pub(crate) fn bytes(&self) -> usize {
        let pairs = [&self.labels, &self.fields().properties].map(Labels::bytes);
        pairs.into_iter().fold(KEY_BYTES, usize::saturating_add)
    }

    fn next_rotation(&self, primary_created_at: TimeMs) -> Option<TimeMs> {
        let period = self
            .rotate_every
            .filter(|_| self.state == KeyState::Active && self.next_primary().is_none())?;
        Some(period.after(self.period_start(primary_created_at)))
    }

    pub(super) fn period_start(&self, primary_created_at: TimeMs) -> TimeMs {
        match self.fields().period_start {
            // A correction of time may have moved the version back.
            Some((number, start)) if number == self.primary => start.min(primary_created_at),
            Some(_) | None => primary_created_at,
        }
    }
}

fn has_destruction(state: KeyState) -> bool {
    matches!(state, KeyState::DestroyScheduled | KeyState::Destroyed)
}

/// A key without its material, for users.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyView {
    pub info: KeyInfo,
    /// Sorted by number.
    pub versions: Vec<VersionView>,
    /// Registered data keys that still wait to be re-wrapped.
    pub rewraps_left: u64,
}

impl KeyView {
    /// See [`Key::next_rotation`].
    pub fn next_rotation(&self) -> Option<TimeMs> {
        let is_primary = |version: &&VersionView| version.number == self.info.primary;
        let primary = self.versions.iter().find(is_primary)?;
        let due = self.info.next_rotation(primary.created_at);
        due.filter(|_| {
            self.versions
                .last()
                .is_some_and(|it| it.state != KeyState::PreActive)
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionView {
    pub number: VersionNumber,
    /// Separate from the key's state.
    pub state: KeyState,
    pub created_at: TimeMs,
    /// Set while the version is `DESTROY_SCHEDULED` or DESTROYED.
    pub destruction: Option<Box<Destruction>>,
    pub usage: Usage,
    /// How many registered data keys the version wraps.
    pub data_keys: u64,
    pub imported: bool,
    pub later: Later<ViewFields>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::KekNumber;
    use crate::Material;
    use crate::Purpose;
    use crate::limits::PUBLIC_KEY_BYTES_MAX;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    fn version(created_at: u64) -> KeyVersion {
        KeyVersion {
            state: KeyState::Active,
            created_at: TimeMs(created_at),
            wrapped: None,
            public: None,
            destruction: None,
            imported: false,
            usage: Usage::default(),
            later: Later::default(),
        }
    }

    proptest! {
        /// Rows may be loaded in any order.
        #[test]
        fn versions_are_a_map_by_number(added in prop::collection::vec((0_u32..12, any::<u64>()), 0..40)) {
            let (mut versions, mut map) = (Versions::default(), BTreeMap::new());
            for (number, created_at) in added {
                versions.insert(VersionNumber(number), version(created_at));
                map.insert(VersionNumber(number), version(created_at));
            }
            prop_assert!(versions.iter().eq(map.iter().map(|(number, it)| (*number, it))));
            prop_assert_eq!(versions.last(), map.keys().next_back().copied());
            for number in (0..13).map(VersionNumber) {
                prop_assert_eq!(versions.get(number), map.get(&number));
                prop_assert_eq!(versions.get_mut(number), map.get_mut(&number));
            }
        }
    }

    #[test]
    fn material_has_a_public_half_where_its_purpose_has() {
        let wrapped = Wrapped {
            kek: KekNumber(1),
            blob: vec![7; 40],
            tag: Vec::new(),
        };
        let with = |bytes: usize| Material {
            public: Some(vec![7; bytes].into_boxed_slice()),
            wrapped: wrapped.clone(),
            later: Later::default(),
        };
        let without = Material::from(wrapped.clone());
        for purpose in [Purpose::Encrypt, Purpose::Mac] {
            assert!(without.fits(purpose) && !with(44).fits(purpose));
        }
        for purpose in [Purpose::Sign, Purpose::AsymmetricDecrypt, Purpose::Agree] {
            assert!(with(44).fits(purpose) && !without.fits(purpose));
        }
        assert!(with(PUBLIC_KEY_BYTES_MAX).fits(Purpose::Sign));
        assert!(
            !with(PUBLIC_KEY_BYTES_MAX + 1).fits(Purpose::Sign) && !with(0).fits(Purpose::Sign)
        );
        let empty = Wrapped {
            blob: Vec::new(),
            ..wrapped
        };
        assert!(!Material::from(empty).fits(Purpose::Encrypt));
    }

    #[test]
    fn one_version_takes_room_for_one() {
        let mut versions = Versions::default();
        versions.insert(VersionNumber(1), version(0));
        assert_eq!(versions.0.capacity(), 1);
    }
}
