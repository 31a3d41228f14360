//! [`Erasure`]: takes destroyed material out of older backups, which still verify afterwards (docs/adr/0074).

use crate::Pieces;
use crate::check::{DESTROYED, Verified};
use crate::clocks::Clocks;
use crate::error::BackupError;
use crate::limits::{DESTROYED_ROWS_PER_PIECE, SITES_APART_MS_MAX};
use crate::listing::Listing;
use crate::names::BackupName;
use conclave_core::keys::{DestroyedMaterial, Destructions, without_material};
use conclave_core::regions::Regions;
use conclave_core::{Revision, Table, TimeMs};
use conclave_proto::v1::{BackupPiece, BackupRow};
use std::iter::once;
use std::ops::RangeInclusive;

/// The destructions that a verified backup knows of, with its signature of them.
pub struct Destroyed {
    destructions: Destructions,
    /// By revision.
    all: Vec<DestroyedMaterial>,
    time: TimeMs,
    records: u64,
    index: Revision,
    /// How far the clock that has dated a version can have been ahead of this cluster's.
    skew_ms: u64,
    manifest: String,
    succession: String,
}

/// The destructions whose grace period is over.
#[derive(Clone, Copy)]
pub struct Erasure<'a> {
    proof: &'a Destroyed,
    /// By revision, and not empty.
    due: &'a [DestroyedMaterial],
    through: Revision,
    /// A backup with more records came after all due destructions.
    last_record: u64,
}

impl Destroyed {
    pub fn of(backup: &Verified) -> Self {
        let destructions = backup.state.keys().destructions();
        let mut all: Vec<_> = destructions.all().copied().collect();
        all.sort_by_key(|material| material.done.revision);
        let has_had_sites = *backup.state.regions() != Regions::default();
        Self {
            destructions,
            all,
            time: backup.state.time(),
            records: backup.state.audit().size(),
            index: Revision(backup.index.0),
            skew_ms: if has_had_sites { SITES_APART_MS_MAX } else { 0 },
            manifest: backup.manifest.clone(),
            succession: backup.succession.clone(),
        }
    }

    /// Returns the destructions whose grace period is over, and those up to the revision that is `erased` already. `None` if there are none.
    ///
    /// A destruction keeps its date if the clocks were ahead. Then the first backup after it tells when it had happened.
    pub fn due(
        &self,
        (now, grace_ms): (Clocks, u64),
        erased: Revision,
        listing: &Listing,
    ) -> Option<Erasure<'_>> {
        let old = listing.backups().filter(|backup| {
            backup
                .before
                .is_some_and(|time| now.have_passed(time, grace_ms))
        });
        let sizes = old
            .map(|backup| backup.records)
            .filter(|size| *size <= self.records);
        let happened = sizes.max().unwrap_or(0);
        let is_due = |material: &DestroyedMaterial| {
            now.have_passed(material.destroyed_at, grace_ms)
                || material.done.revision <= erased
                || (material.destroyed_at > self.time && material.done.record.0 < happened)
        };
        let waiting = self.all.iter().find(|material| !is_due(material));
        let end = waiting.map_or(Revision(u64::MAX), |material| material.done.revision);
        let due = &self.all[..self
            .all
            .partition_point(|material| material.done.revision < end)];
        Some(Erasure {
            proof: self,
            due,
            through: due.last()?.done.revision.min(self.index),
            last_record: due.iter().map(|material| material.done.record.0).max()?,
        })
    }

    /// Whether the backup knows of a destruction after this revision.
    pub fn has_any_after(&self, revision: Revision) -> bool {
        (self.all.last()).is_some_and(|material| material.done.revision > revision)
    }
}

impl<'a> Erasure<'a> {
    /// All destructions up to this revision are due.
    pub fn through(self) -> Revision {
        self.through
    }

    /// Whether a backup of this many records came after all due destructions.
    pub fn is_before(self, records: u64) -> bool {
        self.last_record < records
    }

    /// Returns the due destructions after the revision `clean` whose material this backup can have, by its name alone.
    pub(crate) fn may_be_in(
        self,
        backup: BackupName<'_>,
        clean: Revision,
    ) -> Option<RangeInclusive<Revision>> {
        if self.is_before(backup.records) {
            return None;
        }
        let until = backup.before.map(|time| time.plus(self.proof.skew_ms));
        let is_in = |material: &&DestroyedMaterial| {
            // The key of an import job is older than the material that it opens.
            let is_made =
                material.is_imported || until.is_none_or(|until| material.made_at < until);
            is_made && material.done.record.0 >= backup.records
        };
        let start = self
            .due
            .partition_point(|material| material.done.revision <= clean);
        let mut held = self.due[start..].iter().filter(is_in);
        let first = held.next()?;
        Some(first.done.revision..=held.next_back().unwrap_or(first).done.revision)
    }

    /// Returns the first and the last due destruction whose material is in this backup of `records` records. Reads only its state.
    pub fn held_by(
        self,
        backup: Pieces,
        records: u64,
    ) -> Result<Option<RangeInclusive<Revision>>, BackupError> {
        let mut held = None::<RangeInclusive<Revision>>;
        let mut add = |revision: Revision| {
            let (first, last) =
                (held.take()).map_or((revision, revision), RangeInclusive::into_inner);
            held = Some(first.min(revision)..=last.max(revision));
        };
        for piece in backup {
            let piece = piece?;
            let is = |table: Table| piece.table == table.name();
            if Table::ON_DISK_ONLY.into_iter().any(is) || !piece.checkpoint.is_empty() {
                return Ok(held);
            } else if is(Table::Versions) {
                let rows = piece.rows.iter();
                rows.filter_map(|row| self.due_of(row)).for_each(&mut add);
            } else if is(Table::Imports) {
                // The key of an import job opens the material that somebody has recorded on its way in.
                let imported = self.due.iter().filter(|material| material.is_imported);
                let later = imported.filter(|material| material.done.record.0 >= records);
                later.for_each(|material| add(material.done.revision));
            }
        }
        // A file that was cut has no more than we have read.
        Ok(held)
    }

    /// Returns the same backup without the due material and without import jobs, which no restore keeps. It has the proof for this.
    pub fn apply(
        self,
        backup: Pieces,
    ) -> impl Iterator<Item = Result<BackupPiece, BackupError>> + use<'a> {
        let is_kept =
            |piece: &BackupPiece| ![DESTROYED, Table::Imports.name()].contains(&&*piece.table);
        let kept = backup.filter(move |piece| piece.as_ref().map_or(true, is_kept));
        let erased = kept.map(move |piece| {
            let mut piece = piece?;
            if piece.table == Table::Versions.name() {
                piece.rows.iter_mut().for_each(|row| self.erase(row));
            }
            Ok(piece)
        });
        self.signed_list().map(Ok).chain(erased)
    }

    fn erase(self, row: &mut BackupRow) {
        if let Some(value) = self.due_of(row).and_then(|_| without_material(&row.value)) {
            (row.value, row.erased) = (value, true);
        }
    }

    fn due_of(self, row: &BackupRow) -> Option<Revision> {
        let material = self.proof.destructions.of_row(&row.name, &row.value)?;
        let (revision, last) = (material.done.revision, self.due.last()?.done.revision);
        (!row.erased && revision <= last).then_some(revision)
    }

    /// Returns the list of all that is destroyed, and the manifest that signs it.
    fn signed_list(self) -> impl Iterator<Item = BackupPiece> + use<'a> {
        let piece = |names: &[Vec<u8>]| BackupPiece {
            table: DESTROYED.to_owned(),
            rows: names
                .iter()
                .map(|name| BackupRow {
                    name: name.clone(),
                    ..BackupRow::default()
                })
                .collect::<Vec<_>>(),
            ..BackupPiece::default()
        };
        let signed = BackupPiece {
            later_manifest: self.proof.manifest.clone(),
            succession: self.proof.succession.clone(),
            ..piece(&[])
        };
        let parts = self
            .proof
            .destructions
            .rows()
            .chunks(DESTROYED_ROWS_PER_PIECE);
        parts.map(piece).chain(once(signed))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use conclave_core::AuditSequence;

    /// Takes the revision and the audit record of each destruction, and when its material was made. It was destroyed at once.
    pub(crate) fn destroyed(all: &[(u64, u64, TimeMs)]) -> Destroyed {
        let material = |&(revision, record, made_at)| DestroyedMaterial {
            done: conclave_core::Destroyed {
                record: AuditSequence(record),
                revision: Revision(revision),
            },
            destroyed_at: made_at,
            made_at,
            is_imported: false,
        };
        Destroyed {
            destructions: Destructions::default(),
            all: all.iter().map(material).collect(),
            time: TimeMs(u64::MAX),
            records: u64::MAX,
            index: Revision(u64::MAX),
            skew_ms: 0,
            manifest: String::new(),
            succession: String::new(),
        }
    }
}
