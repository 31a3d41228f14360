//! What the material of a new version is bound to (docs/internals/format/wrap.md).

use super::Unsealed;
use crate::error::KeystoreError;
use conclave_core::{
    Algorithm, Feature, Fingerprint, Key, KeyId, KeySpec, Level, Protection, State, VersionNumber,
};
use conclave_crypto::Binding;

#[derive(Clone, Copy)]
pub struct VersionPlace {
    pub id: KeyId,
    pub version: VersionNumber,
    pub algorithm: Algorithm,
    pub protection: Protection,
    /// Whether the binding forbids an export. Nodes before level 2 cannot unwrap such material.
    pub is_locked_in: bool,
    /// For protection HSM. `None` is the cluster's own.
    pub hsm_kek: Option<Fingerprint>,
    /// Says which material all nodes can load.
    pub level: Level,
}

impl VersionPlace {
    pub fn first(id: KeyId, spec: &KeySpec, state: &State) -> Self {
        let level = state.level();
        Self {
            id,
            version: VersionNumber(1),
            algorithm: spec.algorithm,
            protection: spec.protection,
            is_locked_in: !spec.exportable && level.has(Feature::LockedInKeys),
            hsm_kek: state.hsm_kek_for(spec),
            level,
        }
    }

    pub fn next(key: &Key, state: &State) -> Self {
        let level = state.level();
        Self {
            id: key.info.id,
            version: key.next_version(),
            algorithm: key.info.algorithm,
            protection: key.info.protection,
            is_locked_in: !key.info.exportable && level.has(Feature::LockedInKeys),
            hsm_kek: state.next_hsm_kek(key),
            level,
        }
    }
}

/// The binding of material that no node exports, whatever a disk says about its key. An HSM locks its keys in itself.
pub fn locked_in<'a>(binding: &Binding<'a>) -> Option<Binding<'a>> {
    (binding.protection == Protection::Software.as_str()).then_some(Binding {
        protection: "SOFTWARE-NOT-EXPORTABLE",
        ..*binding
    })
}

impl Unsealed {
    /// Like [`VersionPlace::next`], but does not believe a row that calls the key exportable: the material of the key says so, too, and
    /// nobody can change that without the KEK.
    pub fn next_place(&self, key: &Key, state: &State) -> Result<VersionPlace, KeystoreError> {
        let mut place = VersionPlace::next(key, state);
        let stored = key
            .versions
            .iter()
            .filter_map(|(number, version)| Some((number, version.wrapped.as_ref()?)));
        if let Some((number, wrapped)) = stored.last().filter(|_| key.info.exportable) {
            let binding = self.binding(place.id, number, place.algorithm, place.protection);
            let opened = self.unwrap_either(&binding, wrapped)?;
            place.is_locked_in =
                opened.is_some_and(|(actual, _)| actual.protection != binding.protection);
        }
        Ok(place)
    }

    pub(super) fn new_binding(&self, place: VersionPlace) -> Binding<'static> {
        let binding = self.binding(place.id, place.version, place.algorithm, place.protection);
        locked_in(&binding)
            .filter(|_| place.is_locked_in)
            .unwrap_or(binding)
    }
}
