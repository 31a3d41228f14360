//! Moves keys and versions from one lifecycle state to another.

use super::Keys;
use super::destroyed::Destruction;
use super::key::{Key, KeyVersion, KeyView};
use crate::audit::Note;
use crate::entry::Entry;
use crate::ids::VersionNumber;
use crate::lifecycle::{KeyState, Life, Transition};
use crate::names::KeyName;
use crate::refusal::{Malformation, Refusal};
use crate::rows::Rows;
use crate::shared::Shared;
use conclave_record::details::StateChange;

impl Keys {
    pub(crate) fn move_by_hand(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        (name, version): (&KeyName, Option<VersionNumber>),
        transition: Transition,
        note: &mut Note,
    ) -> Result<KeyView, Refusal> {
        if !transition.is_by_hand() {
            return Err(Refusal::Malformed(Malformation::Transition));
        }
        let (from, to) = self.step(shared, entry, name, version, transition, None)?;
        note.detail = StateChange::new(from, to).into();
        self.view_of(name)
    }

    /// Changes the state of a whole key or one version, and sets its `destruction`. Returns the old and the new state.
    pub(crate) fn step(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        name: &KeyName,
        version: Option<VersionNumber>,
        transition: Transition,
        destruction: Option<Box<Destruction>>,
    ) -> Result<(KeyState, KeyState), Refusal> {
        let (from, to) = self.check_step(name, version, transition)?;
        self.update(shared, entry, name, |key, rows| {
            key.set_life(rows, version, to, destruction);
            if let Some(number) = version.filter(|_| transition == Transition::Activate) {
                key.info.primary = key.info.primary.max(number);
            }
        });
        Ok((from, to.state))
    }

    /// The states before and after a transition.
    pub(crate) fn check_step(
        &self,
        name: &KeyName,
        version: Option<VersionNumber>,
        transition: Transition,
    ) -> Result<(KeyState, Life), Refusal> {
        let from = life_of(self.find(name)?, version)?;
        let to = from.after(transition).ok_or_else(|| Refusal::WrongState {
            what: describe_key(name, version),
            from: from.state,
            transition,
        })?;
        Ok((from.state, to))
    }

    /// Whether the key or the version can still be deactivated.
    pub(crate) fn is_in_service(&self, name: &KeyName, version: Option<VersionNumber>) -> bool {
        let life = self.get(name).and_then(|key| life_of(key, version).ok());
        life.is_some_and(|it| it.state.allows(Transition::Deactivate))
    }

    #[cfg(feature = "next-level")]
    pub(crate) fn set_note(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        it: &super::SetNote,
    ) -> Result<KeyView, Refusal> {
        self.find(&it.name)?;
        self.update(shared, entry, &it.name, |key, _| {
            key.info.fields_mut().note.clone_from(&it.note);
        });
        self.view_of(&it.name)
    }
}

impl Key {
    /// Sets the state of the whole key, or sets and saves that of one version.
    pub(super) fn set_life(
        &mut self,
        rows: &mut Rows,
        version: Option<VersionNumber>,
        life: Life,
        destruction: Option<Box<Destruction>>,
    ) {
        let Some(number) = version else {
            self.info.set_life(life);
            (self.info.activate_at, self.info.destruction) = (None, destruction);
            return;
        };
        let version = self
            .versions
            .get_mut(number)
            .expect("the caller has found the version");
        version.set_life(life);
        version.destruction = destruction;
        rows.save_version(self.info.id, number, version);
    }
}

pub(super) fn life_of(key: &Key, version: Option<VersionNumber>) -> Result<Life, Refusal> {
    let Some(number) = version else {
        return Ok(key.info.life());
    };
    let found = key.versions.get(number);
    let missing = || Refusal::VersionNotFound {
        name: key.info.name.clone(),
        version: number,
    };
    found.map(KeyVersion::life).ok_or_else(missing)
}

pub(super) fn describe_key(name: &KeyName, version: Option<VersionNumber>) -> String {
    match version {
        None => format!("key {name}"),
        Some(number) => format!("version {number} of key {name}"),
    }
}
