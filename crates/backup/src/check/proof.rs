//! [`Proof`]: a backup may lack only the material that a later manifest calls destroyed.

use super::Waiting;
use crate::error::BackupError::{self, Damaged};
use crate::manifest::{Manifest, destroyed_digest};
use crate::trust::Trust;
use conclave_core::audit::Hash;
use conclave_core::keys::ErasedRows;
use conclave_core::{KeyId, Table};
use conclave_proto::v1::{BackupPiece, BackupRow};
use std::collections::BTreeSet;

const CHANGED: BackupError = Damaged("its rows do not match its manifest");
const UNPROVED: BackupError = Damaged("it lacks key material without a proof of its destruction");

#[derive(Default)]
pub(super) struct Proof {
    /// The versions that have no material here.
    erased: Vec<Vec<u8>>,
    has_imports: bool,
    destroyed: Vec<Vec<u8>>,
    later_manifest: String,
    succession: String,
}

impl Proof {
    pub(super) fn add(
        &mut self,
        piece: BackupPiece,
        waiting: &mut Waiting,
    ) -> Result<(), BackupError> {
        for row in piece.rows {
            waiting.add(&row)?;
            self.destroyed.push(row.name);
        }
        (self.later_manifest, self.succession) = (piece.later_manifest, piece.succession);
        Ok(())
    }

    pub(super) fn note(&mut self, table: Table, rows: &[BackupRow]) -> Result<(), BackupError> {
        self.has_imports |= table == Table::Imports;
        for row in rows.iter().filter(|it| it.erased) {
            if table != Table::Versions {
                return Err(CHANGED);
            }
            self.erased.push(row.name.clone());
        }
        Ok(())
    }

    /// `digests` are those of the rows that were read: with their material, and without it.
    pub(super) fn verify(
        self,
        own: &Manifest,
        (whole, erasable): (Hash, Hash),
        trust: &Trust,
    ) -> Result<ErasedRows, BackupError> {
        if own.erasable.is_some_and(|it| it != erasable) {
            return Err(CHANGED);
        }
        if self.later_manifest.is_empty() {
            return match (self.erased.is_empty(), own.digest == whole) {
                (true, true) if self.destroyed.is_empty() => Ok(ErasedRows::new()),
                (true, _) => Err(CHANGED),
                (false, _) => Err(UNPROVED),
            };
        }
        own.erasable.ok_or(BackupError::NotErasable)?;
        let mut trust = trust.clone();
        trust.follow(&self.succession);
        let signer = trust.verify(&self.later_manifest);
        let signer = signer.map_err(BackupError::foreign("the proof of a destruction"))?;
        let later = Manifest::verify(signer.key, &self.later_manifest)?;
        // A restore can undo a destruction. Then the old proof must not count for the new backups.
        let is_later = later.backup.index > own.backup.index && later.log.0 > own.log.0;
        let is_listed = later.destroyed == Some(destroyed_digest(self.destroyed.iter()));
        if self.has_imports || !is_later || !is_listed {
            return Err(UNPROVED);
        }
        let destroyed: BTreeSet<_> = self.destroyed.iter().map(Vec::as_slice).collect();
        let proved = self.erased.into_iter().map(|name| {
            let key = name.get(..size_of::<KeyId>());
            let is_whole = key.is_some_and(|it| destroyed.contains(it));
            (is_whole || destroyed.contains(&*name)).then_some((name, is_whole))
        });
        proved.collect::<Option<_>>().ok_or(UNPROVED)
    }
}
