//! [`Deposit`]: verifies and stores a backup while a node sends it.

mod shared;

use crate::check::{Check, Verified, record_of};
use crate::error::BackupError;
use crate::file::Writer;
use crate::limits::SERIAL_MAX;
use crate::listing::Listing;
use crate::names::{BackupName, DRAFT, KEY, draft_prefix};
use crate::repository::{Repository, Stored};
use crate::storage::Put;
use crate::trust::{Trust, tag};
use conclave_core::Table;
use conclave_core::audit::{SEGMENT_LEVEL, Subtree};
use conclave_proto::v1::{BackupPiece, BackupRow};
use shared::{Shared, pieces_of};

pub struct Deposit<'a> {
    check: Check<'a>,
    repository: Repository,
    writer: Writer,
    target: Target,
    /// The first piece gets them.
    readers: Vec<String>,
    references: Vec<String>,
}

enum Target {
    File {
        name: String,
        /// Gets the same pieces, except the manifest.
        second: Box<Writer>,
    },
    Repository(Box<Sharing>),
}

struct Sharing {
    files: Shared,
    writes_parts: bool,
    /// The leaves or the personal data of a segment that is not complete yet.
    table: Table,
    rows: Vec<BackupRow>,
}

pub struct Deposited {
    pub name: String,
    pub place: String,
    /// The size of all new files.
    pub bytes: u64,
    /// The backup's own file.
    pub stored: Stored,
    pub verified: Verified,
    /// Each names a shared file that could not be read. The backup does not need it.
    pub problems: Vec<String>,
    /// Only for a single file.
    pub sequel: Option<Sequel>,
}

/// The same single file again, not finished yet. An encrypted file cannot be continued, and nobody here can open it.
pub struct Sequel {
    repository: Repository,
    name: String,
    etag: String,
    manifest: BackupPiece,
    writer: Writer,
}

impl Sequel {
    /// Replaces the file by one that also has these later records. The last piece must be their checkpoint.
    pub fn finish(mut self, later: &[BackupPiece]) -> Result<(), BackupError> {
        self.manifest.later = later.iter().map(prost::Message::encode_to_vec).collect();
        self.writer.push(&self.manifest)?;
        let mode = Put::Replace(&self.etag);
        self.repository
            .put(|_| self.name, self.writer, mode)
            .map(drop)
    }
}

impl<'a> Deposit<'a> {
    pub fn as_file(
        path: &str,
        recipients: &[String],
        trust: &'a Trust,
    ) -> Result<Self, BackupError> {
        let (repository, name) = Repository::around(path)?;
        let repository = repository.encrypting(recipients);
        let second = Box::new(repository.writer_in(DRAFT)?);
        Ok(Self {
            check: Check::new(trust),
            writer: repository.writer_in(DRAFT)?,
            repository,
            target: Target::File { name, second },
            readers: Vec::new(),
            references: Vec::new(),
        })
    }

    /// `records_min` is a size that the audit log has reached. Jobs of 0.3.0 do not know parts, so `writes_parts` needs level 5.
    pub fn in_repository(
        (repository, listing): (&Repository, Listing),
        trust: &'a Trust,
        records_min: u64,
        writes_parts: bool,
    ) -> Result<Self, BackupError> {
        if listing.next_serial() > SERIAL_MAX {
            return Err(BackupError::at(repository.place(""))(format!(
                "a backup has the number {SERIAL_MAX} in its name, so no restore would find a newer one. Find out who wrote \
                 this file, and delete it or use another repository"
            )));
        }
        let mut files = Shared::new(repository.clone(), listing);
        files.check_segments();
        Ok(Self {
            check: Check::new(trust),
            writer: repository.writer_in(&draft_prefix(&trust.tag, records_min))?,
            repository: repository.clone(),
            target: Target::Repository(Box::new(Sharing {
                files,
                writes_parts,
                table: Table::Audit,
                rows: Vec::new(),
            })),
            readers: repository.recipients.clone(),
            references: Vec::new(),
        })
    }

    /// Reads these segments again, beside those whose turn it is. The backup writes those again that are bad.
    pub fn check_segments(&mut self, names: &[String]) {
        if let Target::Repository(sharing) = &mut self.target {
            for name in names {
                if sharing.files.listing.file(name).is_some() {
                    sharing.files.check(name);
                }
            }
        }
    }

    /// After a restore that lost records, a stored segment may have other records than the node's. [`Deposit::push`] then fails
    /// with [`BackupError::SegmentMissing`].
    pub fn segments_held(&self) -> u64 {
        match &self.target {
            Target::File { .. } => 0,
            Target::Repository(sharing) => sharing.files.segments_held(),
        }
    }

    pub fn push(&mut self, piece: BackupPiece) -> Result<(), BackupError> {
        // Only this side names files and readers.
        let piece = BackupPiece {
            segment_file: String::new(),
            later: Vec::new(),
            readers: Vec::new(),
            ..piece
        };
        let pieces = match &mut self.target {
            Target::Repository(sharing) => sharing.push(&mut self.check, piece)?,
            Target::File { second, .. } => {
                self.check.push(piece.clone())?;
                if !piece.table.is_empty() {
                    second.push(&piece)?;
                }
                vec![piece]
            }
        };
        for mut piece in pieces {
            piece.readers = std::mem::take(&mut self.readers);
            self.writer.push(&piece)?;
            (self.references).extend(Some(piece.segment_file).filter(|name| !name.is_empty()));
        }
        Ok(())
    }

    /// Only now does the backup get its name.
    pub fn finish(self) -> Result<Deposited, BackupError> {
        let (repository, mut verified) = (self.repository, self.check.finish()?);
        verified.references = self.references;
        let (state, mut problems, mut bytes) = (&verified.state, Vec::new(), 0);
        let (name, second) = match self.target {
            Target::File { name, second } => (name, Some(*second)),
            Target::Repository(sharing) => {
                let listing = &sharing.files.listing;
                let own = state
                    .custody()
                    .map(|custody| tag(&custody.audit_verifier_key));
                let pointer = own.filter(|own| *own != listing.tag);
                let pointer = pointer.map(|own| format!("{}-{own}{KEY}", listing.tag));
                if let Some(pointer) = pointer.filter(|name| listing.file(name).is_none()) {
                    repository.put_once(&pointer, &[])?;
                }
                let (serial, records) = (listing.next_serial(), state.audit().size());
                let name = BackupName::format(&listing.tag, serial, state.time(), records);
                (problems, bytes) = (sharing.files.problems, sharing.files.bytes);
                (name, None)
            }
        };
        let stored = repository.put(|_| name.clone(), self.writer, Put::New)?;
        Ok(Deposited {
            place: repository.place(&name),
            sequel: second.map(|writer| Sequel {
                repository,
                name: name.clone(),
                etag: stored.etag.clone(),
                manifest: BackupPiece {
                    checkpoint: verified.manifest.clone(),
                    succession: verified.succession.clone(),
                    ..BackupPiece::default()
                },
                writer,
            }),
            name,
            bytes: bytes + stored.bytes,
            stored,
            verified,
            problems,
        })
    }
}

impl Sharing {
    /// Checks a piece, and returns what the backup's own file gets now.
    fn push(
        &mut self,
        check: &mut Check<'_>,
        piece: BackupPiece,
    ) -> Result<Vec<BackupPiece>, BackupError> {
        let mut pieces = Vec::new();
        if piece.table != self.table.name() {
            pieces = self.end_table()?;
        }
        let is = |table: Table| piece.table == table.name();
        let index = check.log.size() >> SEGMENT_LEVEL;
        if let (true, [root]) = (
            is(Table::AuditTree) && !check.is_at_archived(),
            &piece.rows[..],
        ) {
            check.skip_segment(&root.value)?;
            pieces.push(self.files.segment((index, &root.value), None)?);
            return Ok(pieces);
        }
        let logged = check.push(piece.clone())?;
        if is(Table::Audit) {
            self.table = Table::Audit;
            self.rows.extend(piece.rows);
            let level = SEGMENT_LEVEL;
            let row = Subtree { level, index }.row();
            let mut roots = logged
                .into_iter()
                .filter(|change| change.table == Table::AuditTree);
            if let Some(root) = roots
                .find(|change| change.key == row)
                .and_then(|change| change.value)
            {
                if self.rows.len() != 1 << SEGMENT_LEVEL {
                    return Err(BackupError::Damaged("a piece has leaves of two segments"));
                }
                let leaves = std::mem::take(&mut self.rows);
                pieces.push(self.files.segment((index, &root), Some(&leaves))?);
            }
        } else if is(Table::PersonalData) && self.writes_parts {
            self.table = Table::PersonalData;
            let segment_of =
                |row: &BackupRow| record_of(row).map(|record| record >> SEGMENT_LEVEL).ok();
            for row in piece.rows {
                let is_full = self.rows.len() == 1 << SEGMENT_LEVEL;
                if is_full
                    || (self.rows.last()).is_some_and(|last| segment_of(last) != segment_of(&row))
                {
                    pieces.extend(
                        self.files
                            .part(self.table, &std::mem::take(&mut self.rows))?,
                    );
                }
                self.rows.push(row);
            }
        } else {
            pieces.push(piece);
        }
        Ok(pieces)
    }

    fn end_table(&mut self) -> Result<Vec<BackupPiece>, BackupError> {
        let rows = std::mem::take(&mut self.rows);
        if self.writes_parts {
            return self.files.tail(self.table, &rows);
        }
        Ok(pieces_of(self.table, &rows).collect())
    }
}
