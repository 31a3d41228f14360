//! The only place where key material leaves the state. Each function demands the [`Cause`] that allows this (docs/adr/0065).

use super::Keys;
use super::key::{Key, KeyVersion};
use crate::entry::Entry;
use crate::erasure::Cause;
use crate::ids::VersionNumber;
use crate::names::{KeyName, KeyringName};
use crate::rows::Rows;
use crate::shared::Shared;

impl Keys {
    /// Like [`Self::update`], but first takes the material of one version, or of all if `version` is `None`. `change` must save these
    /// versions.
    pub(super) fn erase(
        &mut self,
        shared: &mut Shared,
        (entry, cause): (Entry, Cause),
        (name, version): (&KeyName, Option<VersionNumber>),
        change: impl FnOnce(&mut Key, &mut Rows),
    ) {
        self.rewrite(shared, entry, name, |key, rows| {
            let is_chosen = |(number, _): &(_, _)| version.is_none_or(|it| it == *number);
            for (_, it) in key.versions.iter_mut().filter(is_chosen) {
                it.wrapped = None;
            }
            change(key, rows);
        });
        shared.erasures.begin(entry, cause);
    }

    /// In a region: removes the chosen keys of a keyring of home, with their data keys.
    pub(crate) fn erase_keys(
        &mut self,
        shared: &mut Shared,
        (entry, cause): (Entry, Cause),
        keyring: &KeyringName,
        is_chosen: impl Fn(&Key) -> bool,
    ) {
        let prefix = format!("{keyring}/");
        let keys = self.list(&prefix, None);
        let chosen = keys.filter(|it| is_chosen(it)).map(|it| it.info.id);
        for id in chosen.collect::<Vec<_>>() {
            let data_keys = self.data_keys_of(id, None).map(|(it, _)| it);
            for data_key in data_keys.collect::<Vec<_>>() {
                self.remove_data_key(shared, data_key);
            }
            if let Some(key) = self.take_out(shared, entry, id) {
                shared.rows.remove_key(&key);
                shared.erasures.begin(entry, cause);
            }
        }
    }

    /// In a region: `new` replaces `old`. [`Key::check`] has made sure that only its destroyed versions lack material.
    pub(super) fn erase_replaced(shared: &mut Shared, entry: Entry, old: &Key, new: &Key) {
        let has_material = |it: &KeyVersion| it.wrapped.is_some();
        let mut held = old.versions.iter().filter(|(_, it)| has_material(it));
        if held.any(|(number, _)| !new.versions.get(number).is_some_and(has_material)) {
            shared.erasures.begin(entry, Cause::DestructionAtHome);
        }
    }
}
