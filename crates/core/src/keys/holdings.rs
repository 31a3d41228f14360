//! At a new or restored home: whether it has what another site holds.

use super::Keys;
use super::data_key::DataKey;
use super::sharing::KeyCopy;
use super::states::life_of;
use crate::codec;
use crate::ids::{DataKeyId, KeyId, TimeMs, VersionNumber};
use crate::level::Feature;
use crate::lifecycle::{KeyState, Life, Transition};
use crate::material::Wrapped;
use crate::shared::Shared;

/// Whether home has something that a region holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holding<'a> {
    /// Home has it, or has ended it on purpose.
    Settled,
    /// Home has material in this place. Only a node can tell whether it is the same.
    Material(&'a Wrapped),
    Lacks,
    /// Home has something else in its place.
    Conflict,
}

impl Keys {
    pub fn holding_of_version(&self, copy: &KeyCopy, number: VersionNumber) -> Holding<'_> {
        let Some(key) = self.by_id(copy.info.id) else {
            return Holding::Lacks;
        };
        let kind = |it: &super::KeyInfo| (it.name.keyring(), it.algorithm, it.protection);
        match key.versions.get(number) {
            _ if kind(&key.info) != kind(&copy.info) => Holding::Conflict,
            Some(version) => version
                .wrapped
                .as_ref()
                .map_or(Holding::Settled, Holding::Material),
            None if key.info.state == KeyState::Destroyed => Holding::Settled,
            None => Holding::Lacks,
        }
    }

    /// The versions, and the whole key (`None`), whose compromise only the region knows. Each comes with its state here. Other states of
    /// the region may be outdated, but only a recovery undoes a compromise.
    pub fn unknown_compromises(&self, copy: &KeyCopy) -> Vec<(Option<VersionNumber>, Life)> {
        let key = self.by_id(copy.info.id);
        let key = key.filter(|it| it.info.name.keyring() == copy.info.name.keyring());
        let versions = copy
            .versions
            .iter()
            .map(|(number, it)| (Some(*number), it.life(), it.later.later.past));
        versions
            .chain([(None, copy.info.life(), copy.info.fields().past)])
            .filter(|(version, theirs, past)| {
                unscheduled(*theirs) == Life::COMPROMISED
                    && key.is_some_and(|it| it.recoveries(*version) <= past.recoveries)
            })
            .filter_map(|(version, ..)| Some((version, life_of(key?, version).ok()?)))
            .filter(|(_, ours)| {
                let state = unscheduled(*ours).state;
                state == KeyState::PreActive || state.allows(Transition::MarkCompromised)
            })
            .collect()
    }

    /// The id under which home keeps a data key of another site. A request that was repeated there has given the same id to another one.
    pub(crate) fn place_of_data_key(
        &self,
        shared: &Shared,
        id: DataKeyId,
        theirs: (KeyId, TimeMs),
    ) -> DataKeyId {
        let ours = self.data_key(id).filter(|_| shared.has(Feature::Merges));
        if ours.is_some_and(|it| (it.key, it.created_at) != theirs) {
            DataKeyId(codec::digest(&("merged-data-key", id, theirs)))
        } else {
            id
        }
    }

    pub(crate) fn holding_of_data_key(
        &self,
        shared: &Shared,
        id: DataKeyId,
        theirs: &DataKey,
    ) -> Holding<'_> {
        let id = self.place_of_data_key(shared, id, (theirs.key, theirs.created_at));
        let key = self.by_id(theirs.key);
        let version = key.and_then(|it| it.versions.get(theirs.version));
        let is_ended = (shared.erasures.spent).is_deleted_after(id, theirs.later.recoveries())
            || key.is_some_and(|it| it.info.state == KeyState::Destroyed)
            || version.is_some_and(|it| it.state == KeyState::Destroyed);
        let has_taken_label = || {
            theirs.life().is_some()
                && !shared.has(Feature::Merges)
                && self
                    .check_unique_labels(theirs.key, &theirs.labels)
                    .is_err()
        };
        // A request that was repeated after a restore may have given the id other material, but not at the same time.
        let is_same = |it: &DataKey| (it.key, it.created_at) == (theirs.key, theirs.created_at);
        let is_compromised = |it: &DataKey| Some(it.life()?.reached == KeyState::Compromised);
        match self.data_key(id) {
            _ if is_ended => Holding::Settled,
            Some(ours) if !is_same(ours) => Holding::Conflict,
            Some(ours) if [ours, theirs].map(is_compromised) == [Some(false), Some(true)] => {
                Holding::Lacks
            }
            Some(ours) if self.opens_only_there(shared, ours, theirs) => Holding::Lacks,
            Some(_) => Holding::Settled,
            None if has_taken_label() => Holding::Conflict,
            None => Holding::Lacks,
        }
    }

    /// Whether the other site has re-wrapped a data key, and then stopped the version that still wraps it here.
    pub(super) fn opens_only_there(
        &self,
        shared: &Shared,
        ours: &DataKey,
        theirs: &DataKey,
    ) -> bool {
        let key = self.by_id(ours.key).filter(|_| shared.has(Feature::Merges));
        let state = |data_key: &DataKey| Some(key?.versions.get(data_key.version)?.state);
        match (state(ours), state(theirs)) {
            (Some(KeyState::Destroyed), there) => there != Some(KeyState::Destroyed),
            (Some(here), there) => !here.processes() && there.is_none_or(KeyState::processes),
            (None, _) => false,
        }
    }
}

/// The lost home may have cancelled a destruction unheard.
pub(super) fn unscheduled(life: Life) -> Life {
    life.after(Transition::CancelDestruction).unwrap_or(life)
}
