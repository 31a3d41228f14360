//! In a region: home's keys replace the site's own, one by one. Home may be lost after any of them, so each step leaves a copy with which
//! this site can take over (docs/adr/0095).

use super::State;
use crate::entry::Entry;
use crate::erasure::Cause;
use crate::ids::Revision;
use crate::keys::{Key, KeyCopy};
use crate::level::Feature;
use crate::names::KeyringName;
use crate::refusal::Refusal;
use crate::regions::{Home, Pass, Position};

impl State {
    /// For a site that has returned to its pair. Home has all its material.
    pub(super) fn mark_copies_outdated(&mut self, entry: Entry, home: &mut Home) {
        for keyring in home.keyrings.keys() {
            (self.clouds).forget_keyring(&mut self.shared, keyring.as_str());
        }
        home.mark_outdated(entry.revision);
    }

    pub(super) fn receive_key(
        &mut self,
        entry: Entry,
        home: &mut Home,
        copy: &KeyCopy,
    ) -> Result<(), Refusal> {
        let (keyring, merging) = (copy.info.name.keyring(), home.merging_mut());
        let pass = merging.passes.get(&keyring).copied().unwrap_or_default();
        let may_spare = self.has(Feature::Merges) && copy.info.revision > pass.complete_through;
        let spared = may_spare
            .then(|| self.keys.with_needed_versions(copy))
            .flatten();
        let is_outdated = merging.outdated.contains_key(&keyring);
        if spared.is_some() {
            merging.passes.entry(keyring).or_default().has_spared = true;
        }
        let (subjects, copy) = (
            (&self.custodians, &self.access),
            spared.as_ref().unwrap_or(copy),
        );
        (self.keys).receive(&mut self.shared, subjects, entry, (copy, is_outdated))
    }

    /// A copy with spared versions lacks changes. So it does not become whole, and gets no lease, before its next pass.
    pub(super) fn receive_position(
        &mut self,
        entry: Entry,
        home: &mut Home,
        (keyring, ours): (&KeyringName, &Position),
        mut position: Position,
    ) -> Result<(), Refusal> {
        if position.whole > ours.whole {
            let merging = home.merging_mut();
            if let Some(since) = merging.outdated.get(keyring) {
                self.delete_outdated(entry, keyring, *since)?;
                merging.outdated.remove(keyring);
            }
            if merging
                .passes
                .remove(keyring)
                .is_some_and(|pass| pass.has_spared)
            {
                let next = Pass {
                    complete_through: position.whole,
                    has_spared: false,
                };
                merging.passes.insert(keyring.clone(), next);
                position = ours.rewound();
            }
        }
        home.keyrings.insert(keyring.clone(), position);
        home.forget_own_changes_if_replaced();
        Ok(())
    }

    /// Deletes what home has not sent again since this entry.
    fn delete_outdated(
        &mut self,
        entry: Entry,
        keyring: &KeyringName,
        since: Revision,
    ) -> Result<(), Refusal> {
        let prefix = format!("{keyring}/");
        let keys = self.keys.list(&prefix, None);
        let data_keys = keys.flat_map(|key| self.keys.data_keys_of(key.info.id, None));
        let left = data_keys.filter(|(_, data_key)| data_key.revision <= since);
        for id in left.map(|(id, _)| id).collect::<Vec<_>>() {
            (self.keys).receive_data_key(&mut self.shared, &self.access, entry, id, None)?;
        }
        let is_left = |key: &Key| key.info.revision <= since;
        (self.keys).erase_keys(&mut self.shared, (entry, Cause::Unshare), keyring, is_left);
        Ok(())
    }
}
