//! [`Shared`]: writes the rows that many backups have in common into files of their own. Complete segments of the audit log stay for
//! ever. Parts have personal data, or the leaves after the last segment, and go with the last backup that needs them.

use crate::error::BackupError;
use crate::limits::{PART_BYTES_MIN, PART_LEVEL, ROWS_PER_PIECE, SEGMENTS_READ_AGAIN};
use crate::listing::Listing;
use crate::names::{PART, SEGMENT, digest_suffix};
use crate::repository::Repository;
use crate::storage::Put;
use crate::trust::tag;
use conclave_core::{RowsDigest, Table};
use conclave_proto::v1::{BackupPiece, BackupRow};

pub(super) struct Shared {
    repository: Repository,
    /// Without the files that have turned out bad.
    pub(super) listing: Listing,
    /// Only backups for the same recipients can share a file.
    readers: String,
    /// The size of all new files.
    pub(super) bytes: u64,
    /// Each names a file that could not be read.
    pub(super) problems: Vec<String>,
}

impl Shared {
    pub(super) fn new(repository: Repository, listing: Listing) -> Self {
        Self {
            readers: tag(&repository.recipients.concat()),
            repository,
            listing,
            bytes: 0,
            problems: Vec::new(),
        }
    }

    /// Reads some of the segments again, in turn. The backup then writes those again that are bad.
    pub(super) fn check_segments(&mut self) {
        // The numbers need not begin at 0, because a repository gets no segment that is already in the archive.
        let prefix = format!("{}-audit-{}-", self.listing.tag, self.readers);
        let all: Vec<_> = self
            .listing
            .beginning_with(&prefix)
            .map(str::to_owned)
            .collect();
        let first = self.listing.next_serial() * SEGMENTS_READ_AGAIN as u64;
        let first = first.checked_rem(all.len() as u64).unwrap_or(0);
        let in_turn = all.iter().cycle().skip(first.try_into().unwrap_or(0));
        for name in in_turn.take(all.len().min(SEGMENTS_READ_AGAIN)) {
            self.check(name);
        }
    }

    pub(super) fn segments_held(&self) -> u64 {
        let held = (0..u64::MAX)
            .take_while(|number| self.listing.has_shared(&self.segment_prefix(*number)));
        held.count() as u64
    }

    /// Stores a segment unless the repository has it, and returns the piece that refers to it. `None` stands for leaves that the node
    /// has left out.
    pub(super) fn segment(
        &mut self,
        (number, root): (u64, &[u8]),
        leaves: Option<&[BackupRow]>,
    ) -> Result<BackupPiece, BackupError> {
        let reference = format!("{}{}", self.segment_prefix(number), hex::encode(root));
        if !self.listing.has_shared(&reference) {
            let leaves = leaves.ok_or(BackupError::SegmentMissing(number))?;
            self.write((&reference, SEGMENT), Table::Audit, leaves)?;
        }
        Ok(referring_to(reference))
    }

    /// Returns the pieces that stand for the last rows of a table. Their newest rows stay in the backup, because they still grow.
    pub(super) fn tail(
        &mut self,
        table: Table,
        rows: &[BackupRow],
    ) -> Result<Vec<BackupPiece>, BackupError> {
        let part_of =
            |row: &BackupRow| crate::check::record_of(row).map_or(0, |record| record >> PART_LEVEL);
        let mut runs = rows.chunk_by(|one, next| part_of(one) == part_of(next));
        let (last, mut pieces) = (runs.next_back(), Vec::new());
        for run in runs {
            pieces.extend(self.part(table, run)?);
        }
        pieces.extend(pieces_of(table, last.unwrap_or_default()));
        Ok(pieces)
    }

    /// Stores the rows as a part unless the repository has it, and returns the pieces that stand for them.
    pub(super) fn part(
        &mut self,
        table: Table,
        rows: &[BackupRow],
    ) -> Result<Vec<BackupPiece>, BackupError> {
        if rows.iter().map(|row| row.value.len()).sum::<usize>() < PART_BYTES_MIN {
            return Ok(pieces_of(table, rows).collect());
        }
        let mut digest = RowsDigest::default();
        for row in rows {
            digest.add(table, &row.name, &row.value);
        }
        let digest = hex::encode(&digest.finish()[..16]);
        let reference = format!("{}-part-{}-{digest}", self.listing.tag, self.readers);
        let all: Vec<_> = self
            .listing
            .beginning_with(&reference)
            .map(str::to_owned)
            .collect();
        if !all.iter().any(|name| self.check(name)) {
            self.write((&reference, PART), table, rows)?;
        }
        Ok(vec![referring_to(reference)])
    }

    /// Returns whether a file is good. Deletes a damaged one. One that cannot be read may come back, and older backups may need it.
    pub(super) fn check(&mut self, name: &str) -> bool {
        match self.repository.check_shared(name) {
            Ok(true) => return true,
            Ok(false) => drop(self.repository.storage.delete(name)),
            Err(error) => self.problems.push(format!(
                "{error}. The new backup has another copy of it. Let the job read this file again (its owner, its mode, its storage \
                 class), or delete it"
            )),
        }
        self.listing.files.remove(name);
        false
    }

    /// The serial keeps the name apart from that of a bad file with the same bytes.
    fn write(
        &mut self,
        (reference, extension): (&str, &str),
        table: Table,
        rows: &[BackupRow],
    ) -> Result<(), BackupError> {
        let mut writer = self.repository.writer()?;
        pieces_of(table, rows).try_for_each(|piece| writer.push(&piece))?;
        let serial = self.listing.next_serial();
        let name = |digest: &[u8]| {
            format!(
                "{reference}-{serial:09}{}",
                digest_suffix(digest, extension)
            )
        };
        self.bytes += self.repository.put(name, writer, Put::New)?.bytes;
        Ok(())
    }

    fn segment_prefix(&self, number: u64) -> String {
        format!("{}-audit-{}-{number:010}-", self.listing.tag, self.readers)
    }
}

pub(super) fn pieces_of(table: Table, rows: &[BackupRow]) -> impl Iterator<Item = BackupPiece> {
    rows.chunks(ROWS_PER_PIECE).map(move |rows| BackupPiece {
        table: table.name().to_owned(),
        rows: rows.to_vec(),
        ..BackupPiece::default()
    })
}

fn referring_to(segment_file: String) -> BackupPiece {
    BackupPiece {
        segment_file,
        ..BackupPiece::default()
    }
}
