//! The model's rules for registered data keys and aliases.

use super::{Model, Reason};
use conclave_core::{AuditRecord, KeyState, Purpose};

#[derive(Clone, Debug)]
pub(super) struct DataKey {
    pub(super) key: String,
    pub(super) is_deleted: bool,
    state: KeyState,
}

/// Its data keys have a life, begin `PRE_ACTIVE`, and are opened only to protect. All other data keys are always active.
pub const KEY_OF_LIVES: &str = "desk/objects2";

impl Model {
    /// Checks that the alias in a record leads to the key in the record.
    pub(super) fn check_alias(&self, alias: &str, key: &str) -> Result<(), Reason> {
        if alias.is_empty() || self.aliases.get(alias).is_some_and(|it| it == key) {
            Ok(())
        } else {
            Err("THE_ALIAS_LEADS_ELSEWHERE")
        }
    }

    pub(super) fn set_alias(&mut self, record: &AuditRecord, moves: bool) -> Result<(), Reason> {
        let alias = record.alias.as_str();
        self.may(record, "alias", alias)?;
        let key = self.keys.get(&record.key).ok_or("KEY_NOT_FOUND")?;
        match (moves, self.aliases.contains_key(alias)) {
            (false, true) => return Err("ALIAS_EXISTS"),
            (true, false) => return Err("ALIAS_NOT_FOUND"),
            (false, false) | (true, true) => {}
        }
        if key.state == KeyState::Destroyed {
            return Err("KEY_STATE");
        }
        self.aliases.insert(alias.to_owned(), record.key.clone());
        Ok(())
    }

    pub(super) fn delete_alias(&mut self, record: &AuditRecord) -> Result<(), Reason> {
        let alias = record.alias.as_str();
        self.may(record, "alias", alias)?;
        self.aliases
            .remove(alias)
            .map(drop)
            .ok_or("ALIAS_NOT_FOUND")
    }

    /// A data key is registered once. A repeated call with the same request id opens it.
    pub(super) fn judge_registration(&mut self, record: &AuditRecord) -> Result<(), Reason> {
        if let Some(it) = self.data_keys.get(&record.data_key_id) {
            return if it.key == record.key {
                self.judge_processing(record)
            } else {
                Err("REGISTERED_UNDER_ANOTHER_KEY")
            };
        }
        let what = (Purpose::Encrypt, true);
        let chosen = self.decide(record, &record.key, None, what)?;
        if record.version != chosen {
            return Err("NOT_THE_PRIMARY_VERSION");
        }
        let data_key = DataKey {
            key: record.key.clone(),
            is_deleted: false,
            state: if record.key == KEY_OF_LIVES {
                KeyState::PreActive
            } else {
                KeyState::Active
            },
        };
        self.data_keys.insert(record.data_key_id.clone(), data_key);
        Ok(())
    }

    pub(super) fn judge_opening(&self, record: &AuditRecord) -> Result<(), Reason> {
        let found = self.data_keys.get(&record.data_key_id);
        match found {
            Some(it) if !it.is_deleted && it.key == record.key => {
                self.judge_processing(record)?;
                (it.state == KeyState::Active)
                    .then_some(())
                    .ok_or("KEY_STATE")
            }
            _ => Err("DATA_KEY_NOT_FOUND"),
        }
    }

    /// A life only goes forwards.
    pub(super) fn step_data_key(
        &mut self,
        record: &AuditRecord,
        to: KeyState,
    ) -> Result<(), Reason> {
        use KeyState::{Active, Compromised, Deactivated, PreActive};
        let place = |state| {
            [PreActive, Active, Deactivated, Compromised]
                .iter()
                .position(|it| *it == state)
        };
        let found = self.data_keys.get_mut(&record.data_key_id);
        let found = found
            .filter(|it| !it.is_deleted)
            .ok_or("DATA_KEY_NOT_FOUND")?;
        if place(to) <= place(found.state) {
            return Err("KEY_STATE");
        }
        found.state = to;
        Ok(())
    }

    pub(super) fn delete_data_key(&mut self, record: &AuditRecord) -> Result<(), Reason> {
        let found = self.data_keys.get_mut(&record.data_key_id);
        let found = found.filter(|it| !it.is_deleted);
        // Nobody knows the keyring of a missing data key, so only a role on all keyrings allows the deletion.
        let key = found.map(|it| it.key.clone());
        self.may(record, "delete-data-key", &key.unwrap_or_default())?;
        let found = self.data_keys.get_mut(&record.data_key_id);
        let found = found.filter(|it| !it.is_deleted);
        found.ok_or("DATA_KEY_NOT_FOUND")?.is_deleted = true;
        Ok(())
    }

    /// Only the cluster rewraps data keys. The new version is the primary one, and key and version are active.
    pub(super) fn judge_rewrap(&self, record: &AuditRecord) -> Result<(), Reason> {
        if record.authentication != "node" {
            return Err("PERMISSION_DENIED");
        }
        let key = self.keys.get(&record.key).ok_or("KEY_NOT_FOUND")?;
        let to = key.versions.get(&record.version);
        if record.version != key.primary {
            Err("NOT_THE_PRIMARY_VERSION")
        } else if key.state != KeyState::Active || to != Some(&KeyState::Active) {
            Err("KEY_STATE")
        } else {
            Ok(())
        }
    }

    pub(super) fn wraps_data_keys(&self, key: &str) -> bool {
        let mut all = self.data_keys.values();
        all.any(|it| it.key == key && !it.is_deleted)
    }
}
