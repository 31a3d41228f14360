//! Reads from the disk the destroyed keys that have left the state (docs/adr/0078).

use super::StateMachine;
use conclave_core::keys::tombstones;
use conclave_core::{Key, KeyId, KeyName};
use conclave_env::StoreError;

impl StateMachine {
    /// The tombstone whose name differs from `name` at most in case.
    pub(crate) fn tombstone_like(&self, name: &KeyName) -> Result<Option<Key>, StoreError> {
        if !self.with_state(|state| state.keys().has_tombstones()) {
            return Ok(None);
        }
        let id = self.holder_of(name)?.or_else(|| tombstones::id_in(name));
        let found = id.map(|id| self.tombstone(id)).transpose()?.flatten();
        Ok(found.filter(|it| it.info.name.is_like(name)))
    }

    /// It has the name of a released key if its own name is free, or belongs to a key in memory.
    pub(crate) fn tombstone(&self, id: KeyId) -> Result<Option<Key>, StoreError> {
        if !self.with_state(|state| state.keys().has_tombstones()) {
            return Ok(None);
        }
        let Some(row) = self.history_row(tombstones::row(id))? else {
            return Ok(None);
        };
        let key = tombstones::decode(&row).ok_or_else(|| self.corrupt())?;
        let name = &key.info.name;
        let has_name = self.holder_of(name)? == Some(id)
            && self.with_state(|state| state.keys().named(name).is_none());
        Ok(Some(if has_name {
            key
        } else {
            tombstones::released(key)
        }))
    }

    fn holder_of(&self, name: &KeyName) -> Result<Option<KeyId>, StoreError> {
        let found = self.history_row(tombstones::name_row(name))?;
        let id = |id: Vec<u8>| KeyId::from_slice(&id).ok_or_else(|| self.corrupt());
        found.map(id).transpose()
    }

    fn history_row(&self, name: Vec<u8>) -> Result<Option<Vec<u8>>, StoreError> {
        let mut rows = self.history_rows(&(name.clone()..=name), 1)?;
        Ok(rows.pop().map(|(_, value)| value))
    }
}
