//! In a site that has returned to its pair: home's keys replace the outdated copy one by one. So home never has the only copy, and this
//! site can take over at any moment (docs/adr/0095).

use super::State;
use crate::entry::Entry;
use crate::erasure::Cause;
use crate::keys::Key;
use crate::names::KeyringName;
use crate::refusal::Refusal;
use crate::regions::{Home, Position};

impl State {
    /// Home has all material of this site. So it will send each key again, except perhaps those without material.
    pub(super) fn mark_copies_outdated(&mut self, entry: Entry, home: &mut Home) {
        let is_empty = |key: &Key| key.versions.iter().all(|(_, it)| it.wrapped.is_none());
        for keyring in home.keyrings.keys() {
            let (shared, cause) = (&mut self.shared, (entry, Cause::Unshare));
            self.clouds.forget_keyring(shared, keyring.as_str());
            self.keys.erase_keys(shared, cause, keyring, is_empty);
        }
        home.mark_outdated(entry.revision);
    }

    /// When the new copy is complete, deletes the data keys that home has not sent again.
    pub(super) fn finish_replacing(
        &mut self,
        entry: Entry,
        home: &mut Home,
        (keyring, position): (&KeyringName, &Position),
    ) -> Result<(), Refusal> {
        let outdated = &mut home.merging_mut().outdated;
        let Some(&since) = outdated.get(keyring).filter(|_| position.is_complete()) else {
            return Ok(());
        };
        let prefix = format!("{keyring}/");
        let keys = self.keys.list(&prefix, None);
        let data_keys = keys.flat_map(|key| self.keys.data_keys_of(key.info.id, None));
        let left = data_keys.filter(|(_, it)| it.revision <= since);
        for id in left.map(|(id, _)| id).collect::<Vec<_>>() {
            (self.keys).receive_data_key(&mut self.shared, &self.access, entry, id, None)?;
        }
        outdated.remove(keyring);
        Ok(())
    }
}
