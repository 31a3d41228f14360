//! What the erasure of backups needs to know of keys, and what a restore makes of an erased version (docs/adr/0074).

use super::Keys;
use super::destroyed::{Destroyed, Destruction};
use super::key::KeyVersion;
use super::rows::{version_of, version_row};
use crate::access::Access;
use crate::audit::Note;
use crate::codec;
use crate::entry::Entry;
use crate::erasure::Cause;
use crate::ids::{KeyId, VersionNumber};
use crate::lifecycle::{KeyState, Life};
use crate::material::Wrapped;
use crate::names::KeyName;
use crate::shared::Shared;
use conclave_record::AuditOperation;
use conclave_record::details::StateChange;
use conclave_types::sha256;
use std::collections::BTreeMap;

/// The rows of the versions whose material a backup lacks. True if the whole key was destroyed.
pub type ErasedRows = BTreeMap<Vec<u8>, bool>;

/// The row of a version, with a digest in place of its material. `None` if it has no material.
pub fn without_material(row: &[u8]) -> Option<Vec<u8>> {
    let mut version: KeyVersion = codec::decode(row).ok()?;
    let wrapped = version.wrapped.as_mut()?;
    *wrapped = Wrapped {
        kek: wrapped.kek,
        blob: sha256(&codec::encode(wrapped)).into(),
        tag: Vec::new(),
    };
    Some(codec::encode(&version))
}

impl Keys {
    /// The id of each destroyed key, and the row's name of each destroyed version of other keys.
    pub fn destroyed_rows(&self) -> impl Iterator<Item = Vec<u8>> {
        self.by_name.values().flat_map(|key| {
            let (id, is_whole) = (key.info.id, key.info.state == KeyState::Destroyed);
            let versions = key.versions.iter();
            let versions = versions.filter(move |(_, it)| !is_whole && is_destroyed(it));
            let whole = is_whole.then(|| id.as_bytes().to_vec());
            whole
                .into_iter()
                .chain(versions.map(move |(number, _)| version_row(id, number)))
        })
    }

    /// The erased versions that are not destroyed in this state.
    pub fn erased_too_early<'a>(
        &'a self,
        erased: &'a ErasedRows,
    ) -> impl Iterator<Item = (&'a KeyName, VersionNumber)> {
        erased.keys().filter_map(|row| {
            let (id, number) = version_of(row)?;
            let key = self.by_id(id)?;
            (!is_destroyed(key.versions.get(number)?)).then_some((&key.info.name, number))
        })
    }

    /// Destroys what the backup lacks, even if no replayed record has done so.
    pub(crate) fn destroy_erased(
        &mut self,
        shared: &mut Shared,
        (access, entry): (&Access, Entry),
        erased: &ErasedRows,
    ) {
        let mut keys = BTreeMap::<KeyId, (Vec<VersionNumber>, bool)>::new();
        for (row, is_whole) in erased {
            if let Some((id, number)) = version_of(row) {
                let all = keys.entry(id).or_insert((Vec::new(), *is_whole));
                all.0.push(number);
            }
        }
        for (id, (mut numbers, is_whole)) in keys {
            let Some(key) = self.by_id(id) else { continue };
            let left = key.versions.iter().filter(|(_, it)| !is_destroyed(it));
            let left: Vec<_> = left.map(|(number, _)| number).collect();
            let name = key.info.name.clone();
            numbers.retain(|it| left.contains(it));
            if is_whole && !left.is_empty() && numbers == left {
                self.destroy_now(shared, (access, entry), &name, None);
                continue;
            }
            for number in numbers {
                self.destroy_now(shared, (access, entry), &name, Some(number));
            }
        }
    }

    fn destroy_now(
        &mut self,
        shared: &mut Shared,
        (access, entry): (&Access, Entry),
        name: &KeyName,
        version: Option<VersionNumber>,
    ) {
        let (note, record) = (self.key_note(access, name, version), shared.audit.next());
        let destruction = Destruction {
            at: entry.time,
            asked: record,
            done: Some(Destroyed {
                record,
                revision: entry.revision,
            }),
        };
        let mut from = KeyState::DestroyScheduled;
        self.erase(
            shared,
            (entry, Cause::Replay),
            (name, version),
            |key, rows| {
                from = version
                    .and_then(|it| key.versions.get(it))
                    .map_or(key.info.state, |it| it.state);
                key.mark_destroyed(rows, version, Life::DESTROYED, &destruction);
            },
        );
        let done = Note {
            detail: StateChange::new(from, KeyState::Destroyed).into(),
            destruction_revision: entry.revision.0,
            ..note
        };
        shared.record_event(entry, AuditOperation::DestroyKey, done);
    }
}

fn is_destroyed(version: &KeyVersion) -> bool {
    version.state == KeyState::Destroyed
}
