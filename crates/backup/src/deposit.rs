//! [`Deposit`]: verifies and stores a backup while a node sends it.

use crate::check::{Check, Verified};
use crate::error::BackupError;
use crate::file::Writer;
use crate::limits::{SEGMENTS_READ_AGAIN, SERIAL_MAX};
use crate::report::moment;
use crate::repository::{
    BACKUP, KEY, Repository, backups, beginning_with, numbers_in, segment_suffix,
};
use crate::trust::{Trust, tag};
use conclave_core::Table;
use conclave_core::audit::{SEGMENT_LEVEL, Subtree};
use conclave_proto::v1::BackupPiece;
use std::collections::BTreeSet;

pub struct Deposit<'a> {
    trust: &'a Trust,
    check: Check<'a>,
    repository: Repository,
    /// `Some` for a single file, which shares no segments.
    name: Option<String>,
    present: BTreeSet<String>,
    writer: Writer,
    /// For a single file: gets the same pieces, except the manifest.
    second: Option<Writer>,
    /// The leaves of the segment that is not complete yet.
    leaves: Vec<BackupPiece>,
    bytes: u64,
}

pub struct Deposited {
    pub name: String,
    pub place: String,
    /// Of all new files.
    pub bytes: u64,
    /// The SHA-256 of the backup's own file.
    pub digest: [u8; 32],
    pub verified: Verified,
    /// Only for a single file.
    pub sequel: Option<Sequel>,
}

/// The same single file again, not finished yet. An encrypted file cannot be continued, and nobody here can open it.
pub struct Sequel {
    repository: Repository,
    name: String,
    manifest: String,
    succession: String,
    writer: Writer,
}

impl Sequel {
    /// Replaces the file by one that also has these later records. The last piece must be their checkpoint.
    pub fn finish(mut self, later: &[BackupPiece]) -> Result<(), BackupError> {
        let later = later.iter().map(prost::Message::encode_to_vec).collect();
        let (checkpoint, draft) = (self.manifest, format!(".unfinished-{}", self.name));
        self.writer.push(&BackupPiece {
            checkpoint,
            later,
            succession: self.succession,
            ..BackupPiece::default()
        })?;
        self.repository.put(|_| draft.clone(), self.writer)?;
        let [from, to] = [&draft, &self.name].map(|name| self.repository.place(name));
        std::fs::rename(from, &to).map_err(BackupError::at(&to))
    }
}

impl<'a> Deposit<'a> {
    pub fn as_file(
        path: &str,
        recipients: &[String],
        trust: &'a Trust,
    ) -> Result<Self, BackupError> {
        let (repository, name) = Repository::around(path, recipients)?;
        Self::new(repository, Some(name), BTreeSet::new(), trust)
    }

    pub fn in_repository(repository: &Repository, trust: &'a Trust) -> Result<Self, BackupError> {
        let mut deposit = Self::new(repository.clone(), None, repository.list()?, trust)?;
        if deposit.serial() > SERIAL_MAX {
            return Err(BackupError::at(repository.place(""))(format!(
                "a backup has the number {SERIAL_MAX} in its name, so no restore would find a newer one. Find out who wrote \
                 this file, and delete it or use another repository"
            )));
        }
        // The numbers need not begin at 0, because a repository gets no segment that is already in the archive.
        let prefix = repository.segments_prefix(trust);
        let segments: Vec<_> = deposit
            .present
            .iter()
            .filter(|it| it.starts_with(&prefix))
            .cloned()
            .collect();
        let first =
            (deposit.serial() * SEGMENTS_READ_AGAIN as u64).checked_rem(segments.len() as u64);
        let in_turn = segments
            .iter()
            .cycle()
            .skip(first.unwrap_or(0).try_into().unwrap_or(0));
        for name in in_turn.take(segments.len().min(SEGMENTS_READ_AGAIN)) {
            if repository.drop_if_damaged(name)? {
                deposit.present.remove(name);
            }
        }
        Ok(deposit)
    }

    fn serial(&self) -> u64 {
        backups(&self.present, self.trust)
            .next_back()
            .and_then(|it| numbers_in(it))
            .map_or(1, |(last, _)| last + 1)
    }

    fn new(
        repository: Repository,
        name: Option<String>,
        present: BTreeSet<String>,
        trust: &'a Trust,
    ) -> Result<Self, BackupError> {
        let writer = repository.writer()?;
        Ok(Self {
            second: name.as_ref().map(|_| repository.writer()).transpose()?,
            trust,
            check: Check::new(trust),
            repository,
            name,
            present,
            writer,
            leaves: Vec::new(),
            bytes: 0,
        })
    }

    /// After a restore that lost records, a stored segment may have other records than the node's. [`Deposit::push`] then fails
    /// with [`BackupError::SegmentMissing`].
    pub fn segments_held(&self) -> u64 {
        let is_held = |prefix: &String| beginning_with(&self.present, prefix).is_some();
        (0..u64::MAX)
            .map(|number| self.repository.segment_prefix(number, self.trust))
            .take_while(is_held)
            .count() as u64
    }

    pub fn push(&mut self, piece: BackupPiece) -> Result<(), BackupError> {
        let segment = Subtree {
            level: SEGMENT_LEVEL,
            index: self.check.log.size() >> SEGMENT_LEVEL,
        };
        if let (true, [root]) = (
            piece.table == Table::AuditTree.name() && !self.check.is_at_archived(),
            piece.rows.as_slice(),
        ) {
            self.check.skip_segment(&root.value)?;
            return self.share(segment.index, &root.value);
        }
        // Only this side names files.
        let piece = BackupPiece {
            segment_file: String::new(),
            later: Vec::new(),
            ..piece
        };
        let rows = self.check.push(piece.clone())?;
        if let Some(second) = self.second.as_mut().filter(|_| !piece.table.is_empty()) {
            second.push(&piece)?;
        }
        if self.name.is_some() || piece.table != Table::Audit.name() {
            return self
                .leaves
                .drain(..)
                .chain([piece])
                .try_for_each(|it| self.writer.push(&it));
        }
        self.leaves.push(piece);
        let root = rows
            .into_iter()
            .find(|it| it.table == Table::AuditTree && it.key == segment.row());
        root.and_then(|it| it.value)
            .map_or(Ok(()), |root| self.share(segment.index, &root))
    }

    fn share(&mut self, number: u64, root: &[u8]) -> Result<(), BackupError> {
        let segment_file = format!(
            "{}{}",
            self.repository.segment_prefix(number, self.trust),
            hex::encode(root)
        );
        let leaves = std::mem::take(&mut self.leaves);
        if !self.check.log.size().is_multiple_of(1 << SEGMENT_LEVEL) {
            return Err(BackupError::Damaged("a piece has leaves of two segments"));
        }
        if beginning_with(&self.present, &segment_file).is_none() {
            if leaves.iter().map(|it| it.rows.len()).sum::<usize>() != 1 << SEGMENT_LEVEL {
                return Err(BackupError::SegmentMissing(number));
            }
            let mut writer = self.repository.writer()?;
            leaves.iter().try_for_each(|it| writer.push(it))?;
            let name = |it: &[u8]| segment_file.clone() + &segment_suffix(it);
            self.bytes += self.repository.put(name, writer)?.0;
        }
        self.writer.push(&BackupPiece {
            segment_file,
            ..BackupPiece::default()
        })
    }

    /// Only now does the backup get its name.
    pub fn finish(self) -> Result<Deposited, BackupError> {
        let serial = self.serial();
        let verified = self.check.finish()?;
        let own = verified
            .state
            .custody()
            .map(|it| tag(&it.audit_verifier_key));
        if let Some(own) = own.filter(|it| self.name.is_none() && *it != self.trust.tag) {
            let name = format!("{}-{own}{KEY}", self.trust.tag);
            if !self.present.contains(&name) {
                self.repository.put(|_| name, self.repository.writer()?)?;
            }
        }
        let time = moment(verified.state.time()).replace(['-', ':'], "");
        let name = self.name.unwrap_or_else(|| {
            format!(
                "{}-{serial:09}-{time}-{}{BACKUP}",
                self.trust.tag,
                verified.state.audit().size()
            )
        });
        let (bytes, digest) = self.repository.put(|_| name.clone(), self.writer)?;
        Ok(Deposited {
            place: self.repository.place(&name),
            sequel: self.second.map(|writer| Sequel {
                repository: self.repository,
                name: name.clone(),
                manifest: verified.manifest.clone(),
                succession: verified.succession.clone(),
                writer,
            }),
            name,
            bytes: self.bytes + bytes,
            digest,
            verified,
        })
    }
}
