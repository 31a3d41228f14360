//! Aliases of keys. Setting or deleting an alias changes the revision of its old key and of its new key. So a use that
//! was decided through the alias is decided again (docs/adr/0012).

use super::Keys;
use super::key::Key;
use crate::access::Access;
use crate::audit::Note;
use crate::codec::Later;
use crate::entry::Entry;
use crate::ids::{KeyId, Revision, TimeMs};
use crate::lifecycle::KeyState;
use crate::limits::ALIASES_PER_KEY_MAX;
use crate::names::KeyName;
use crate::refusal::{LimitedThing, Refusal, SharedThing};
use crate::rows::Table;
use crate::shared::Shared;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// An alias, stored as one row under its name. An alias and its key are on the same keyring.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alias {
    pub target: KeyId,
    pub created_at: TimeMs,
    pub changed_at: TimeMs,
    pub revision: Revision,
    pub later: Later<()>,
}

/// The condition for setting an alias.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExpectedAlias {
    Absent,
    /// The alias exists, for any key.
    Present,
    /// The alias exists, for this key.
    Of(KeyName),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AliasView {
    pub name: KeyName,
    pub key: KeyName,
    pub alias: Alias,
    /// The key that the alias belonged to before it was set or deleted.
    pub earlier: Option<KeyName>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Aliases {
    pub(super) by_name: BTreeMap<KeyName, Alias>,
    of_keys: BTreeMap<KeyId, BTreeSet<KeyName>>,
}

impl Aliases {
    fn insert(&mut self, name: KeyName, alias: Alias) {
        self.remove(&name);
        let of_key = self.of_keys.entry(alias.target).or_default();
        of_key.insert(name.clone());
        self.by_name.insert(name, alias);
    }

    fn remove(&mut self, name: &KeyName) -> Option<Alias> {
        let removed = self.by_name.remove(name)?;
        if let Some(of_key) = self.of_keys.get_mut(&removed.target) {
            of_key.remove(name);
            if of_key.is_empty() {
                self.of_keys.remove(&removed.target);
            }
        }
        Some(removed)
    }

    pub(crate) fn of(&self, key: KeyId) -> impl ExactSizeIterator<Item = &KeyName> {
        const NONE: &BTreeSet<KeyName> = &BTreeSet::new();
        self.of_keys.get(&key).unwrap_or(NONE).iter()
    }
}

impl Keys {
    /// Finds a key by its name or by an alias. If `name` is an alias, also returns the alias.
    pub fn named(&self, name: &KeyName) -> Option<(&Key, Option<&KeyName>)> {
        if let Some(key) = self.by_name.get(name) {
            return Some((key, None));
        }
        let (name, alias) = self.aliases.by_name.get_key_value(name)?;
        Some((self.by_id(alias.target)?, Some(name)))
    }

    /// Sorted by name.
    pub fn aliases_of(&self, key: KeyId) -> impl ExactSizeIterator<Item = &KeyName> {
        self.aliases.of(key)
    }

    pub fn alias(&self, name: &KeyName) -> Option<AliasView> {
        let alias = self.aliases.by_name.get(name)?;
        self.alias_view(name, alias, None)
    }

    fn alias_view(
        &self,
        name: &KeyName,
        alias: &Alias,
        earlier: Option<KeyName>,
    ) -> Option<AliasView> {
        Some(AliasView {
            name: name.clone(),
            key: self.names.get(&alias.target)?.clone(),
            alias: alias.clone(),
            earlier,
        })
    }

    /// The revision of the key with this name. If the name is now an alias, returns the alias's revision, so that an
    /// earlier decision that no such key exists is outdated.
    pub(crate) fn revision_of(&self, name: &KeyName) -> Revision {
        let key = self.by_name.get(name).map(|key| key.info.revision);
        let alias = || self.aliases.by_name.get(name).map(|it| it.revision);
        key.or_else(alias).unwrap_or_default()
    }

    /// Refuses an alias where a key's own name is needed.
    pub(crate) fn check_not_alias(&self, name: &KeyName) -> Result<(), Refusal> {
        match self.alias(name) {
            None => Ok(()),
            Some(AliasView { name, key, .. }) => Err(Refusal::NamedByAlias { alias: name, key }),
        }
    }

    /// No rule can name an alias, in any spelling.
    pub(crate) fn check_name_in_rule(&self, name: &KeyName) -> Result<(), Refusal> {
        let taken = self.spelling_of(name);
        taken.map_or(Ok(()), |name| self.check_not_alias(name))
    }

    pub(super) fn check_no_alias(&self, name: &KeyName) -> Result<(), Refusal> {
        match self.alias(name) {
            None => Ok(()),
            Some(AliasView { name, key, .. }) => Err(Refusal::AliasExists { alias: name, key }),
        }
    }

    /// `target` is the key that the alias gets. `None` if the alias is deleted.
    pub(crate) fn alias_note(
        &self,
        access: &Access,
        alias: &KeyName,
        target: Option<&KeyName>,
    ) -> Note {
        let earlier = || self.alias(alias).map(|view| view.key);
        let of = target.cloned().or_else(earlier);
        let note = self.key_note(access, of.as_ref().unwrap_or(alias), None);
        Note {
            key: of.as_ref().map_or_default(ToString::to_string),
            alias: alias.to_string(),
            ..note
        }
    }

    pub(crate) fn set_alias(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        name: &KeyName,
        target: &KeyName,
        expected: &ExpectedAlias,
        note: &mut Note,
    ) -> Result<AliasView, Refusal> {
        if name.keyring() != target.keyring() {
            let (alias, key) = (name.clone(), target.clone());
            return Err(Refusal::AliasKeyring { alias, key });
        }
        let key = self.find(target)?;
        if self.by_name.contains_key(name) {
            return Err(Refusal::KeyExists(name.clone()));
        }
        let earlier = self.alias(name);
        check_expected(name, expected, earlier.as_ref())?;
        self.check_spelling(name)?;
        if key.info.state == KeyState::Destroyed {
            return Err(Refusal::Destroyed(target.clone()));
        }
        let id = key.info.id;
        if let Some(earlier) = &earlier {
            self.check_purpose(earlier, key)?;
        }
        let stays = earlier.as_ref().is_some_and(|it| it.alias.target == id);
        if !stays {
            self.check_room(shared, name, id, earlier.is_some())?;
        }
        let alias = Alias {
            target: id,
            created_at: earlier
                .as_ref()
                .map_or(entry.time, |it| it.alias.created_at),
            changed_at: entry.time,
            revision: entry.revision,
            later: Later::default(),
        };
        self.note_base(shared, name);
        self.note_base(shared, target);
        shared.rows.save_alias(name, &alias);
        self.put_alias(shared, name.clone(), alias.clone());
        self.touch(shared, entry, id);
        if let Some(earlier) = &earlier {
            self.touch(shared, entry, earlier.alias.target);
            note.detail = format!("before: {}", earlier.key).into();
            note.also = (!stays).then_some(earlier.alias.target);
        }
        let earlier = earlier.map(|it| it.key);
        self.alias_answer(name, &alias, earlier)
    }

    pub(crate) fn delete_alias(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        name: &KeyName,
    ) -> Result<AliasView, Refusal> {
        self.note_base(shared, name);
        let missing = || Refusal::AliasNotFound(name.clone());
        let alias = self.aliases.remove(name).ok_or_else(missing)?;
        self.spellings.remove(name);
        shared
            .capacity
            .remove(SharedThing::Aliases, &name.keyring(), 0);
        shared.rows.remove(Table::Aliases, name.as_str());
        self.touch(shared, entry, alias.target);
        let earlier = self.names.get(&alias.target).cloned();
        self.alias_answer(name, &alias, earlier)
    }

    fn alias_answer(
        &self,
        name: &KeyName,
        alias: &Alias,
        earlier: Option<KeyName>,
    ) -> Result<AliasView, Refusal> {
        let view = self.alias_view(name, alias, earlier);
        view.ok_or_else(|| Refusal::AliasNotFound(name.clone()))
    }

    /// Changes the key's revision, so that uses that were decided before are decided again.
    fn touch(&mut self, shared: &mut Shared, entry: Entry, id: KeyId) {
        if let Some(name) = self.names.get(&id).cloned() {
            self.update(shared, entry, &name, |_, _| {});
        }
    }

    fn check_purpose(&self, earlier: &AliasView, key: &Key) -> Result<(), Refusal> {
        let of = self.by_id(earlier.alias.target);
        let from = of.map(|key| key.info.algorithm.purpose());
        let to = key.info.algorithm.purpose();
        match from {
            Some(from) if from != to => Err(Refusal::AliasPurpose {
                alias: earlier.name.clone(),
                earlier: earlier.key.clone(),
                from,
                key: key.info.name.clone(),
                to,
            }),
            Some(_) | None => Ok(()),
        }
    }

    pub(super) fn put_alias(&mut self, shared: &mut Shared, name: KeyName, alias: Alias) {
        if !self.aliases.by_name.contains_key(&name) {
            shared
                .capacity
                .add(SharedThing::Aliases, &name.keyring(), 0);
        }
        self.spellings.add(&name);
        self.aliases.insert(name, alias);
    }

    fn check_room(
        &self,
        shared: &Shared,
        name: &KeyName,
        target: KeyId,
        moves: bool,
    ) -> Result<(), Refusal> {
        if !moves {
            shared
                .capacity
                .check_share(SharedThing::Aliases, &name.keyring())?;
        }
        if self.aliases.of(target).len() >= ALIASES_PER_KEY_MAX {
            return Err(Refusal::limit(
                LimitedThing::AliasesOfKey,
                ALIASES_PER_KEY_MAX,
            ));
        }
        Ok(())
    }
}

fn check_expected(
    name: &KeyName,
    expected: &ExpectedAlias,
    found: Option<&AliasView>,
) -> Result<(), Refusal> {
    let alias = name.clone();
    match (expected, found) {
        (ExpectedAlias::Absent, Some(found)) => {
            let key = found.key.clone();
            Err(Refusal::AliasExists { alias, key })
        }
        (ExpectedAlias::Present | ExpectedAlias::Of(_), None) => Err(Refusal::AliasNotFound(alias)),
        (ExpectedAlias::Of(key), Some(found)) if *key != found.key => {
            let key = found.key.clone();
            Err(Refusal::AliasMoved { alias, key })
        }
        (ExpectedAlias::Absent, None)
        | (ExpectedAlias::Present | ExpectedAlias::Of(_), Some(_)) => Ok(()),
    }
}
