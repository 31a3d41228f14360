//! In a site that has returned to its pair: home's keys replace the outdated copy one by one. So home never has the only copy, and this
//! site can take over at any moment (docs/adr/0095).

use super::State;
use crate::entry::Entry;
use crate::erasure::Cause;
use crate::keys::{Key, KeyCopy};
use crate::names::KeyringName;
use crate::refusal::Refusal;
use crate::regions::{Home, Position};

impl State {
    /// Home has all material of this site.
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
        let subjects = (&self.custodians, &self.access);
        let keyring = copy.info.name.keyring();
        let Some(outdated) = home.merging_mut().outdated.get_mut(&keyring) else {
            return (self.keys).receive(&mut self.shared, subjects, entry, (copy, false));
        };
        let spared = self.keys.with_needed_versions(copy);
        outdated.has_spared_versions |= spared != *copy;
        (self.keys).receive(&mut self.shared, subjects, entry, (&spared, true))
    }

    /// When the new copy is complete, deletes what home has not sent again. If versions were spared, the copy then begins once more.
    pub(super) fn receive_position(
        &mut self,
        entry: Entry,
        home: &mut Home,
        keyring: &KeyringName,
        mut position: Position,
    ) -> Result<(), Refusal> {
        let outdated = home.merging().outdated.get(keyring).copied();
        if let Some(outdated) = outdated.filter(|_| position.is_complete()) {
            let prefix = format!("{keyring}/");
            let keys = self.keys.list(&prefix, None);
            let data_keys = keys.flat_map(|key| self.keys.data_keys_of(key.info.id, None));
            let left = data_keys.filter(|(_, it)| it.revision <= outdated.since);
            for id in left.map(|(id, _)| id).collect::<Vec<_>>() {
                (self.keys).receive_data_key(&mut self.shared, &self.access, entry, id, None)?;
            }
            let is_left = |key: &Key| key.info.revision <= outdated.since;
            (self.keys).erase_keys(&mut self.shared, (entry, Cause::Unshare), keyring, is_left);
            home.merging_mut().outdated.remove(keyring);
            if outdated.has_spared_versions {
                position = Position {
                    share: position.share,
                    ..Position::default()
                };
            }
        }
        home.keyrings.insert(keyring.clone(), position);
        home.forget_own_changes_if_replaced();
        Ok(())
    }
}
