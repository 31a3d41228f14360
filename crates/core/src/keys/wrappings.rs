//! The wrapped keys that reusable import jobs have taken. Anyone with a wrapped key could otherwise import it again: as an exportable
//! key, under other rules, or after its destruction (docs/adr/0068).

use super::Keys;
use super::import_job::ImportTarget;
use super::key::Key;
use crate::codec::Later;
use crate::ids::{ImportJobId, KeyId, VersionNumber};
use crate::lifecycle::KeyState;
use crate::limits::WRAPPING_BYTES;
use crate::material::ImportMarks;
use crate::names::KeyringName;
use crate::refusal::Refusal;
use crate::rows::Table;
use crate::shared::Shared;
use serde::{Deserialize, Serialize};

/// A job, and [`ImportMarks::wrapping`]. Both together are the name of a row.
pub(super) type WrappingId = (ImportJobId, [u8; 16]);

/// Where a wrapped key went first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Wrapping {
    key: KeyId,
    version: VersionNumber,
    later: Later<()>,
}

impl Keys {
    /// Refuses a wrapped key that the job has taken before, unless the import only repeats the first one.
    pub(crate) fn check_wrapping(
        &self,
        shared: &Shared,
        (job, marks): (ImportJobId, &ImportMarks),
        target: &ImportTarget,
    ) -> Result<(), Refusal> {
        let name = target.name();
        let key = match target {
            ImportTarget::Key { .. } if self.get(name).is_some() => {
                return Err(Refusal::KeyExists(name.clone()));
            }
            ImportTarget::Key { .. } => None,
            ImportTarget::Version { .. } | ImportTarget::Loan { .. } => Some(self.find(name)?),
        };
        match self.wrappings.get(&(job, marks.wrapping)) {
            Some(first) if key.is_some_and(|key| first.is_repeated_by(key, target)) => Ok(()),
            Some(_) => Err(Refusal::WrappedKeyUsed(job)),
            None => shared.capacity.check_memory(&name.keyring()),
        }
    }

    pub(super) fn note_wrapping(
        &mut self,
        shared: &mut Shared,
        (id, keyring): (WrappingId, &KeyringName),
        (key, version): (KeyId, VersionNumber),
    ) {
        if !self.wrappings.contains_key(&id) {
            let wrapping = Wrapping {
                key,
                version,
                later: Later::default(),
            };
            shared
                .rows
                .save(Table::Imports, wrapping_row(id), &wrapping);
            self.put_wrapping(shared, (id, keyring), wrapping);
        }
    }

    pub(super) fn put_wrapping(
        &mut self,
        shared: &mut Shared,
        (id, keyring): (WrappingId, &KeyringName),
        wrapping: Wrapping,
    ) {
        shared.capacity.resize(keyring, 0, WRAPPING_BYTES);
        self.wrappings.insert(id, wrapping);
    }

    pub(super) fn wrappings_of(
        &self,
        job: ImportJobId,
    ) -> impl Iterator<Item = (WrappingId, &Wrapping)> {
        let all = self.wrappings.range((job, [0; 16])..=(job, [u8::MAX; 16]));
        all.map(|(id, it)| (*id, it))
    }

    /// Without the job's private key, nobody can open its wrapped keys.
    pub(super) fn forget_wrappings(
        &mut self,
        shared: &mut Shared,
        job: ImportJobId,
        keyring: &KeyringName,
    ) {
        for id in self.wrappings_of(job).map(|(id, _)| id).collect::<Vec<_>>() {
            self.wrappings.remove(&id);
            shared.capacity.resize(keyring, WRAPPING_BYTES, 0);
            shared.rows.remove(Table::Imports, wrapping_row(id));
        }
    }
}

impl Wrapping {
    /// Whether the material goes to the key that still has it in service, and stays there no longer than before.
    fn is_repeated_by(&self, key: &Key, target: &ImportTarget) -> bool {
        let version = key.versions.get(self.version);
        let has_it = version.is_some_and(|it| it.state == KeyState::Active && it.wrapped.is_some());
        let end = key.info.fields().loan.as_ref().and_then(|it| it.until);
        let stays_longer = matches!(target, ImportTarget::Loan { loan, .. } if end.is_some_and(|end| loan.until.is_none_or(|it| it > end)));
        key.info.id == self.key && has_it && !stays_longer
    }
}

pub(super) fn wrapping_row((job, wrapping): WrappingId) -> Vec<u8> {
    [job.as_bytes().as_slice(), &wrapping].concat()
}

/// The reverse of [`wrapping_row`].
pub(super) fn wrapping_of(row: &[u8]) -> Option<WrappingId> {
    let (job, wrapping) = row.split_at_checked(16)?;
    Some((ImportJobId::from_slice(job)?, wrapping.try_into().ok()?))
}
