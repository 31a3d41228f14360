//! Takes back the ending of a key, a version or a data key. Only the custodians' decision leads here (docs/adr/0091).

use super::Keys;
use super::data_key::DataKey;
use super::destroyed::Destruction;
use super::key::Key;
use super::release::name_after_release;
use super::restore::Part;
use super::states::life_of;
use crate::context::Labels;
use crate::entry::Entry;
use crate::ids::{DataKeyId, KeyId, TimeMs, VersionNumber};
use crate::lifecycle::{KeyState, Life};
use crate::names::KeyName;
use crate::shared::Shared;

impl Keys {
    /// The keys and versions of this cluster that wait for their destruction, the earliest first.
    pub fn scheduled_destructions(
        &self,
    ) -> impl Iterator<Item = (&Key, Option<VersionNumber>, &Destruction)> {
        let all = self.schedule.destructions(TimeMs(u64::MAX));
        all.filter_map(|(name, version)| {
            let key = self.get(name)?;
            let destruction = match version {
                None => &key.info.destruction,
                Some(number) => &key.versions.get(number)?.destruction,
            };
            Some((key, version, destruction.as_deref()?))
        })
    }

    pub fn scheduled_destruction_count(&self) -> usize {
        self.schedule.destruction_count()
    }

    /// `None` if there is no such key or version, if the key is destroyed, or if another cluster changes it.
    pub(crate) fn own_life(&self, id: KeyId, version: Option<VersionNumber>) -> Option<Life> {
        let is_own = |key: &&Key| !key.info.is_of_home() && key.info.state != KeyState::Destroyed;
        life_of(self.by_id(id).filter(is_own)?, version).ok()
    }

    /// `logged` is the state before an ending, by its record. A restore may have withheld a deactivation that this record shows.
    pub(crate) fn state_after_recovery(&self, (id, version): Part, logged: KeyState) -> KeyState {
        let earlier = self.own_life(id, version).and_then(|life| life.earlier);
        if logged == KeyState::Deactivated && earlier.is_some_and(KeyState::processes) {
            KeyState::Disabled
        } else {
            logged
        }
    }

    /// Gives a key or a version the state `to`. A key also gets back its `old_name`, if it has released that, and it is still free. Returns its name.
    pub(crate) fn recover(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        (id, version): (KeyId, Option<VersionNumber>),
        (to, old_name): (KeyState, Option<&KeyName>),
    ) -> Option<KeyName> {
        let (life, mut name) = (self.own_life(id, version)?, self.names.get(&id)?.clone());
        if let Some(old_name) = old_name.filter(|old| version.is_none() && **old != name)
            && name == name_after_release(old_name, id)
            && self.spelling_of(old_name).is_none()
        {
            self.rename(shared, entry, &name, old_name);
            self.spellings.add(old_name);
            name = old_name.clone();
        }
        // A deactivation has lost the state before DISABLED. SUSPENDED allows less than ACTIVE.
        let earlier = life.earlier.filter(|state| state.processes());
        let earlier = (to == KeyState::Disabled).then(|| earlier.unwrap_or(KeyState::Suspended));
        let was_final = matches!(life.state, KeyState::Deactivated | KeyState::Compromised);
        let life = Life { state: to, earlier };
        self.update(shared, entry, &name, |key, rows| {
            if was_final {
                key.count_recovery(version);
            }
            key.set_life(rows, version, life, None);
        });
        Some(name)
    }

    pub(crate) fn recover_data_key(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        id: DataKeyId,
        mut data_key: DataKey,
    ) {
        data_key.later.later.recoveries = shared
            .erasures
            .spent
            .recoveries(id)
            .max(data_key.later.recoveries())
            .saturating_add(1);
        self.withdraw_rewrap_request(shared, entry, (data_key.key, data_key.version));
        self.put_back_data_key(shared, entry, id, data_key);
    }

    /// Puts a data key back, without the unique labels that others have taken since.
    pub(super) fn put_back_data_key(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        id: DataKeyId,
        mut data_key: DataKey,
    ) {
        let is_taken = |label: &&str| self.data_key_labelled(data_key.key, label).is_some();
        let taken = data_key.unique_labels().filter(is_taken);
        let taken = taken.map(str::to_owned).collect();
        let left = (data_key.labels).changed(&Labels::default(), &taken, shared.level);
        data_key.labels = left.unwrap_or_default();
        data_key.revision = entry.revision;
        self.put_data_key(shared, id, data_key);
    }

    /// Takes back the step that has made a data key COMPROMISED or DEACTIVATED, or will do so. Its other dates may then take it beyond `to`.
    pub(crate) fn recover_data_key_state(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        id: DataKeyId,
        (from, to): (KeyState, KeyState),
    ) -> Option<()> {
        let mut data_key = self.data_key(id)?.clone();
        let mut life = *data_key.life()?;
        if from == KeyState::Compromised {
            life.compromised_at = None;
        } else {
            life.deactivate_at = None;
        }
        if life.compromised_at.is_none() {
            life.reached = to;
        }
        (life.reached, life.changed_at) = (life.state(entry.time), Some(entry.time));
        (data_key.later.life, data_key.revision) = (Some(life.into()), entry.revision);
        self.put_data_key(shared, id, data_key);
        Some(())
    }
}
