//! [`Destructions`]: all that the erasure of backups needs to know of a state. It is small, so a job need not keep the state.

use super::Keys;
use super::destroyed::{Destroyed, Destruction};
use super::key::KeyVersion;
use super::rows::version_of;
use crate::codec;
use crate::ids::{KeyId, Revision, TimeMs, VersionNumber};
use std::collections::BTreeMap;

/// The completed destruction of a key or of a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DestroyedMaterial {
    pub done: Destroyed,
    pub destroyed_at: TimeMs,
    /// When the material was made. For a key, this is its oldest version.
    pub made_at: TimeMs,
    pub is_imported: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Destructions {
    /// `None` stands for the whole key.
    all: BTreeMap<(KeyId, Option<VersionNumber>), DestroyedMaterial>,
    rows: Vec<Vec<u8>>,
}

impl Keys {
    pub fn destructions(&self) -> Destructions {
        let mut all = BTreeMap::new();
        for key in self.by_name.values() {
            let mut add = |version, destruction: Option<&Destruction>, made_at, is_imported| {
                let destruction = destruction?;
                let material = DestroyedMaterial {
                    done: destruction.done?,
                    destroyed_at: destruction.at,
                    made_at,
                    is_imported,
                };
                all.insert((key.info.id, version), material)
            };
            let (mut made_at, mut is_imported) = (key.info.created_at, false);
            for (number, version) in key.versions.iter() {
                let destruction = version.destruction.as_deref();
                add(
                    Some(number),
                    destruction,
                    version.created_at,
                    version.imported,
                );
                made_at = made_at.min(version.created_at);
                is_imported |= version.imported;
            }
            add(None, key.info.destruction.as_deref(), made_at, is_imported);
        }
        let rows = self.destroyed_rows().collect();
        Destructions { all, rows }
    }

    /// Returns the time of the first destruction after this revision.
    pub fn next_destruction(&self, after: Revision) -> Option<TimeMs> {
        self.schedule.next_destruction(after)
    }
}

impl Destructions {
    pub fn all(&self) -> impl Iterator<Item = &DestroyedMaterial> {
        self.all.values()
    }

    /// See [`Keys::destroyed_rows`].
    pub fn rows(&self) -> &[Vec<u8>] {
        &self.rows
    }

    /// Returns the destruction of the material in this row of an older backup. `None` if the row has none, or if it is not destroyed.
    pub fn of_row(&self, name: &[u8], row: &[u8]) -> Option<&DestroyedMaterial> {
        let (id, number) = version_of(name)?;
        let (own, whole) = (self.all.get(&(id, Some(number))), self.all.get(&(id, None)));
        own.or(whole)?;
        let then: KeyVersion = codec::decode(row).ok()?;
        then.wrapped?;
        // After a restore with missing records, a newer version can have the number of a lost one.
        own.filter(|own| own.made_at <= then.created_at).or(whole)
    }
}
