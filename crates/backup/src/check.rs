//! Verifies a backup while its pieces pass: the signature, the digest, the whole audit tree, and that every row loads.

mod proof;

use crate::error::BackupError::{self, Damaged};
use crate::limits::{ROW_BYTES, WAITING_BYTES_MAX};
use crate::manifest::{Manifest, Packer};
use crate::trust::Trust;
use crate::{Pieces, Sink};
use conclave_core::audit::{Archived, Hash, SEGMENT_LEVEL, Subtree};
use conclave_core::custody::Backup;
use conclave_core::keys::ErasedRows;
use conclave_core::{AuditTree, LogIndex, RowChange, State, Table};
use conclave_crypto::succession::AuditKeys;
use conclave_proto::v1::{BackupPiece, BackupRow};
use proof::Proof;
use prost::Message as _;
use std::ops::Range;

/// A row of [`Table::Meta`] that only backups have: the settings of the node that took the backup, as TOML.
pub const SETTINGS_ROW: &[u8] = b"settings";
/// The pieces with this name in place of a table prove that the missing material was destroyed.
pub(crate) const DESTROYED: &str = "destroyed";

/// A state whose audit log was read from the end of its archive to its last record.
pub struct Verified {
    pub state: State,
    pub index: LogIndex,
    /// `None` for a surviving node.
    pub backup: Option<Backup>,
    /// The later records that a single file has beside its manifest. They are not verified yet.
    pub(crate) later: Vec<BackupPiece>,
    /// What came beside the manifest, for [`Trust::follow`].
    pub succession: String,
    /// Empty for a surviving node.
    pub manifest: String,
    /// See [`SETTINGS_ROW`]. Empty if the backup has none.
    pub settings: String,
    pub(crate) erased: ErasedRows,
    /// How the names of the shared files begin that the backup needs. Only a deposit and [`crate::Repository::verify`] list them.
    pub references: Vec<String>,
}

impl Verified {
    pub fn backup(pieces: Pieces, trust: &Trust, sink: Sink<'_>) -> Result<Self, BackupError> {
        Check::all(pieces, trust, sink)?.finish()
    }

    /// Nobody has signed the data directory of a node. The operator vouches for it.
    pub fn survivor(
        pieces: Pieces,
        index: LogIndex,
        trust: &Trust,
        sink: Sink<'_>,
    ) -> Result<Self, BackupError> {
        let is_known = |state: &State| {
            let own = state.custodians().audit_keys().unwrap_or_default();
            let (own, known) = (AuditKeys::parse(&own), trust.keys());
            own.is_ok_and(|it| known.has(it.newest()) || known.leads_to(&it))
        };
        Check::all(pieces, trust, sink)?.load(index, is_known)
    }
}

pub(crate) struct Check<'a> {
    trust: &'a Trust,
    rows: Vec<(Table, Vec<u8>, Vec<u8>)>,
    packer: Packer,
    waiting: Waiting,
    /// The segments at the beginning of the log for which the backup may still have only a root, because they are in the archive.
    archived: Range<u64>,
    pub(crate) log: AuditTree,
    manifest: String,
    succession: String,
    later: Vec<BackupPiece>,
    proof: Proof,
}

impl<'a> Check<'a> {
    pub(crate) fn new(trust: &'a Trust) -> Self {
        Self {
            trust,
            rows: Vec::new(),
            packer: Packer::default(),
            waiting: Waiting::default(),
            archived: 0..0,
            log: AuditTree::default(),
            manifest: String::new(),
            succession: String::new(),
            later: Vec::new(),
            proof: Proof::default(),
        }
    }

    /// Verifies a file of a repository. `open` returns the pieces of a part, and `None` for a segment, whose root is in its name.
    pub(crate) fn without_segments(
        pieces: impl Iterator<Item = Result<BackupPiece, BackupError>>,
        trust: &'a Trust,
        open: impl Fn(&str) -> Result<Option<Pieces>, BackupError>,
    ) -> Result<Verified, BackupError> {
        let (mut check, mut references) = (Self::new(trust), Vec::new());
        for piece in pieces {
            let piece = piece?;
            let Some((_, root)) = piece.segment_file.rsplit_once('-') else {
                check.push(piece)?;
                continue;
            };
            match open(&piece.segment_file)? {
                Some(mut part) => part.try_for_each(|piece| check.push(piece?).map(drop))?,
                None => drop(check.skip_segment(&hex::decode(root).unwrap_or_default())?),
            }
            references.push(piece.segment_file);
        }
        let verified = check.finish()?;
        Ok(Verified {
            references,
            ..verified
        })
    }

    fn all(pieces: Pieces, trust: &'a Trust, sink: Sink<'_>) -> Result<Self, BackupError> {
        let mut check = Self::new(trust);
        for piece in pieces {
            sink(check.push(piece?)?)?;
        }
        Ok(check)
    }

    /// Returns the rows of the audit log and of its indexes.
    pub(crate) fn push(&mut self, piece: BackupPiece) -> Result<Vec<RowChange>, BackupError> {
        if !self.manifest.is_empty() {
            return Err(Damaged("something follows its manifest"));
        }
        if piece.table.is_empty() {
            self.later = later_pieces(&piece)?;
            (self.manifest, self.succession) = (piece.checkpoint, piece.succession);
            return Ok(Vec::new());
        }
        if piece.table == DESTROYED {
            return self
                .proof
                .add(piece, &mut self.waiting)
                .map(|()| Vec::new());
        }
        let is_named = |it: &Table| it.name() == piece.table && *it != Table::Tiles;
        let table = Table::ALL
            .into_iter()
            .find(is_named)
            .ok_or(Damaged("it has an unknown table"))?;
        self.packer.hash(table, &piece.rows);
        self.proof.note(table, &piece.rows)?;
        let mut logged = Vec::new();
        for row in piece.rows {
            if table == Table::Meta && row.name == Archived::ROW {
                self.archived.end =
                    Archived::from_row(&row.value).map_or(0, |it| it.agreed().archived);
            }
            if table == Table::AuditTree {
                if !self.is_at_archived() {
                    return Err(Damaged("it lacks records that are not in the archive"));
                }
                self.archived.start += 1;
                let (start, roots) = (self.log.size(), self.skip_segment(&row.value)?);
                if let Some((size, _)) = self.trust.roots.range(start + 1..self.log.size()).next() {
                    return Err(BackupError::CheckpointArchived(*size));
                }
                self.trust.signs(&self.log)?;
                logged.extend(roots);
                continue;
            }
            if !Table::ON_DISK_ONLY.contains(&table) {
                self.waiting.add(&row)?;
                self.rows.push((table, row.name, row.value));
                continue;
            }
            if table == Table::PersonalData {
                record_of(&row)?;
            } else if table == Table::Audit {
                logged.extend(self.append(&row)?);
            }
            logged.push(RowChange {
                table,
                key: row.name,
                value: Some(row.value),
            });
        }
        Ok(logged)
    }

    fn append(
        &mut self,
        leaf: &BackupRow,
    ) -> Result<impl Iterator<Item = RowChange> + use<>, BackupError> {
        if record_of(leaf)? != self.log.size() {
            return Err(Damaged("its audit log has a gap"));
        }
        let roots = self.log.append(&leaf.value);
        self.trust.signs(&self.log)?;
        Ok(roots.into_iter().map(row_of))
    }

    /// Whether the next segment is in the archive, like all segments before it.
    pub(crate) fn is_at_archived(&self) -> bool {
        !self.archived.is_empty() && self.archived.start << SEGMENT_LEVEL == self.log.size()
    }

    /// Only for a segment that is in the archive, or that was verified when it was stored.
    pub(crate) fn skip_segment(&mut self, root: &[u8]) -> Result<Vec<RowChange>, BackupError> {
        let root = root
            .try_into()
            .ok()
            .filter(|_| self.log.size().is_multiple_of(1 << SEGMENT_LEVEL))
            .ok_or(Damaged("its audit log has a gap"))?;
        let segment = Subtree {
            level: SEGMENT_LEVEL,
            index: self.log.size() >> SEGMENT_LEVEL,
        };
        let above = self.log.append_subtree(SEGMENT_LEVEL, root);
        Ok([(segment, root)]
            .into_iter()
            .chain(above)
            .map(row_of)
            .collect())
    }

    pub(crate) fn finish(mut self) -> Result<Verified, BackupError> {
        if self.manifest.is_empty() {
            return Err(Damaged("it ends before its manifest"));
        }
        let mut trust = self.trust.clone();
        trust.follow(&self.succession);
        let checked = trust.verify(&self.manifest);
        let signer = checked.map_err(BackupError::foreign("the backup"))?.key;
        let manifest = Manifest::verify(signer, &self.manifest)?;
        if manifest.log != (self.log.size(), self.log.root()) {
            return Err(Damaged("its audit log does not match its manifest"));
        }
        let digests = std::mem::take(&mut self.packer).digests();
        let erased = std::mem::take(&mut self.proof).verify(&manifest, digests, &trust)?;
        let is_signer = |state: &State| {
            state
                .custody()
                .is_some_and(|it| it.audit_verifier_key == signer)
        };
        Ok(Verified {
            backup: Some(manifest.backup),
            erased,
            ..self.load(manifest.backup.index, is_signer)?
        })
    }

    fn load(
        self,
        index: LogIndex,
        has_right_key: impl Fn(&State) -> bool,
    ) -> Result<Verified, BackupError> {
        let mut rows = self.rows.iter();
        let settings =
            rows.find(|(table, name, _)| (*table, &**name) == (Table::Meta, SETTINGS_ROW));
        let settings = settings.map(|(.., it)| String::from_utf8_lossy(it).into_owned());
        let state = State::load(self.rows)?;
        if state.level() > self.trust.level {
            return Err(BackupError::TooNew(state.level()));
        }
        if !has_right_key(&state) {
            return Err(BackupError::foreign("the state")("it names another key"));
        }
        if *state.audit() != self.log {
            return Err(Damaged("its audit log does not match its state"));
        }
        Ok(Verified {
            state,
            index,
            backup: None,
            later: self.later,
            succession: self.succession,
            manifest: self.manifest,
            settings: settings.unwrap_or_default(),
            erased: ErasedRows::new(),
            references: Vec::new(),
        })
    }
}

pub(crate) fn later_pieces(manifest: &BackupPiece) -> Result<Vec<BackupPiece>, BackupError> {
    let read = |bytes: &Vec<u8>| {
        BackupPiece::decode(bytes.as_slice())
            .ok()
            .filter(|it| it.later.is_empty())
    };
    let pieces: Option<_> = manifest.later.iter().map(read).collect();
    pieces.ok_or(Damaged("its later records cannot be read"))
}

fn row_of((subtree, root): (Subtree, Hash)) -> RowChange {
    RowChange {
        table: Table::AuditTree,
        key: subtree.row(),
        value: Some(root.to_vec()),
    }
}

/// Counts the memory of rows that nothing has verified yet.
#[derive(Default)]
pub(crate) struct Waiting(u64);

impl Waiting {
    pub(crate) fn add(&mut self, row: &BackupRow) -> Result<(), BackupError> {
        self.0 += ROW_BYTES + (row.name.len() + row.value.len()) as u64;
        if self.0 > WAITING_BYTES_MAX {
            return Err(Damaged("it has too many rows"));
        }
        Ok(())
    }
}

pub(crate) fn record_of(row: &BackupRow) -> Result<u64, BackupError> {
    row.name
        .as_slice()
        .try_into()
        .map(u64::from_be_bytes)
        .map_err(|_| Damaged("a record has no number"))
}
