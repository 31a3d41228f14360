//! [`Replay`]: brings a verified backup up to date with the audit records that came after it.

use crate::archive::Archive;
use crate::check::{Verified, Waiting, later_pieces, record_of};
use crate::error::BackupError;
use crate::report::Report;
use crate::source::Source;
use crate::trust::Trust;
use crate::{Pieces, Sink};
use conclave_core::audit::details::Restore;
use conclave_core::audit::{Replayed, SEGMENT_LEVEL};
use conclave_core::custody::Backup;
use conclave_core::limits::INDEX_GAP;
use conclave_core::members::Member;
use conclave_core::{
    AuditOperation, AuditRecord, AuditSequence, LogIndex, NodeId, Restoration, Revision, State,
    Table, TimeMs, sha256,
};
use conclave_proto::v1::BackupPiece;
use prost::Message as _;
use std::collections::BTreeMap;

pub struct Replay {
    state: State,
    trust: Trust,
    report: Report,
    backup: Option<Backup>,
    restoration: Restoration,
    /// See [`Replay::read_own`].
    later: Vec<BackupPiece>,
    waiting: Waiting,
    highest: u64,
    /// Personal data comes before its record.
    personal: BTreeMap<u64, Vec<u8>>,
    /// Has the segments that a newer backup leaves out.
    pub archive: Option<Archive>,
}

impl Replay {
    /// `now` is the time of the restore.
    pub fn new(
        Verified {
            state,
            index,
            backup,
            later,
            succession,
            erased,
            ..
        }: Verified,
        mut trust: Trust,
        now: TimeMs,
    ) -> Self {
        trust.follow(&succession);
        // For a surviving node, any checkpoint will do, because the node is usually ahead of all of them. For a backup, the checkpoint
        // must be newer: the backup's own checkpoint says nothing about later records.
        let has_checkpoint = trust
            .newest()
            .is_some_and(|(size, _)| backup.is_none() || size > state.audit().size());
        let report = Report::new(&state, index, has_checkpoint, now);
        let highest = state
            .members()
            .seats()
            .keys()
            .fold(index.0, |highest, id| highest.max(id.0));
        let mut restoration = Restoration::default();
        restoration.erased = erased;
        Self {
            state,
            trust,
            report,
            highest,
            personal: BTreeMap::new(),
            archive: None,
            backup,
            restoration,
            later,
            waiting: Waiting::default(),
        }
    }

    /// The records from this one on continue the log, but their changes are not made. Call this before anything is read.
    pub fn stop_changes_at(&mut self, record: u64) -> Result<(), BackupError> {
        if record < self.size() {
            return Err(BackupError::TooLate(record));
        }
        (self.restoration.until, self.report.until) = (Some(AuditSequence(record)), Some(record));
        Ok(())
    }

    /// Reads all records after the backup: its own, the `given` ones, those in the repositories of `sources`, and the archive's.
    /// The stored records come first, because they are signed. And again later, because each file may close a gap.
    pub fn read_later(
        &mut self,
        given: Vec<Pieces>,
        sources: &[Source],
        sink: Sink<'_>,
    ) -> Result<(), BackupError> {
        self.read_own(sink)?;
        let mut read = |replay: &mut Self, records| {
            replay.read(records, sink)?;
            let mut sources = sources.iter();
            sources.try_for_each(|source| replay.read_stored(source, sink))
        };
        read(self, Box::new(std::iter::empty()))?;
        for records in given {
            read(self, records)?;
        }
        let archived = (self.archive.as_ref()).map(|archive| archive.pieces(self.size()));
        archived.map_or(Ok(()), |records| read(self, records))
    }

    /// Reads the later records that a single file has beside its manifest.
    pub fn read_own(&mut self, sink: Sink<'_>) -> Result<(), BackupError> {
        let later = std::mem::take(&mut self.later);
        let pieces = || Box::new(later.clone().into_iter().map(Ok));
        if self.is_continued_by(pieces())? {
            self.read(pieces(), sink)?;
        }
        Ok(())
    }

    /// Takes the records that continue the log, and skips all other rows. So a newer backup will do, too.
    pub fn read(&mut self, pieces: Pieces, sink: Sink<'_>) -> Result<(), BackupError> {
        for piece in pieces {
            let piece = piece?;
            if let Some(first) = piece
                .rows
                .first()
                .filter(|_| piece.table == Table::Audit.name())
            {
                self.read_archived(record_of(first)?, sink)?;
            }
            self.push(piece)?;
            sink(self.state.take_changes())?;
        }
        self.personal.clear();
        Ok(())
    }

    /// Closes the gap before a backup's first leaf. The backup has already given the personal data of these records.
    fn read_archived(&mut self, end: u64, sink: Sink<'_>) -> Result<(), BackupError> {
        let is_gap = self.size() < end && end.is_multiple_of(1 << SEGMENT_LEVEL);
        let Some(archive) = self.archive.as_ref().filter(|_| is_gap) else {
            return Ok(());
        };
        let mut pieces = archive.pieces(self.size());
        while self.size() < end
            && let Some(piece) = pieces.next()
        {
            self.push(piece?)?;
            sink(self.state.take_changes())?;
        }
        Ok(())
    }

    /// Reads what the repository has after the backup. Others can write there, so a file counts only if it ends with a signature.
    pub fn read_stored(&mut self, source: &Source, sink: Sink<'_>) -> Result<(), BackupError> {
        for (name, size) in source.later_files() {
            self.report.known = self.report.known.max(size);
            if size <= self.size() {
                continue;
            }
            match self.is_continued_by(source.read(name)) {
                Ok(false) => {}
                Ok(true) => {
                    self.read(source.read(name), sink)?;
                    if self.report.signed != self.size() {
                        return Err(BackupError::at(name)("the file changed while it was read"));
                    }
                }
                Err(why) => drop(self.report.skipped.insert(name.to_owned(), why.to_string())),
            }
        }
        Ok(())
    }

    /// False if there is a gap before these records.
    fn is_continued_by(&self, pieces: Pieces) -> Result<bool, BackupError> {
        let (mut log, mut trust) = (self.state.audit().clone(), self.trust.clone());
        for piece in pieces {
            let piece = piece?;
            for leaf in piece
                .rows
                .iter()
                .filter(|_| piece.table == Table::Audit.name())
            {
                if record_of(leaf)? == log.size() {
                    log.append(&leaf.value);
                    trust.signs(&log)?;
                }
            }
            if !piece.checkpoint.is_empty() {
                trust.add_signed(&piece.checkpoint, &piece.succession)?;
            }
        }
        let has_grown = log.size() > self.size();
        if has_grown && !trust.signs(&log)? {
            return Err(BackupError::Damaged("its last records are not signed"));
        }
        Ok(has_grown)
    }

    /// The last leaves of a surviving node may never have been committed. They count as unsigned, unless a checkpoint covers them.
    pub fn doubt(&mut self, leaves: &[Vec<u8>]) {
        let covered = self
            .trust
            .roots
            .range(..=self.size())
            .next_back()
            .map_or(0, |(size, _)| *size);
        let records = leaves
            .iter()
            .filter_map(|it| AuditRecord::decode(it.as_slice()).ok());
        for record in records.filter(|it| it.sequence >= covered) {
            self.report.signed = self.report.signed.min(record.sequence);
            self.report.note(&record, Replayed::Done);
        }
    }

    fn push(&mut self, piece: BackupPiece) -> Result<(), BackupError> {
        if !piece.checkpoint.is_empty() {
            self.trust
                .add_signed(&piece.checkpoint, &piece.succession)?;
            self.note_signed()?;
            return later_pieces(&piece)?
                .into_iter()
                .try_for_each(|it| self.push(it));
        }
        let [are_leaves, is_personal] =
            [Table::Audit, Table::PersonalData].map(|it| it.name() == piece.table);
        for row in piece.rows.into_iter().filter(|_| are_leaves || is_personal) {
            let (sequence, size) = (record_of(&row)?, self.size());
            self.report.known = self.report.known.max(sequence.saturating_add(1));
            if is_personal && sequence >= size {
                self.waiting.add(&row)?;
                self.personal.insert(sequence, row.value);
            } else if sequence == size {
                self.append(&row.value)?;
            }
        }
        Ok(())
    }

    fn append(&mut self, leaf: &[u8]) -> Result<(), BackupError> {
        let record = AuditRecord::decode(leaf)
            .ok()
            .filter(|it| it.sequence == self.size());
        let record = record.ok_or_else(|| {
            BackupError::at(format!("record {}", self.size()))("it was changed: use another copy")
        })?;
        let personal = self
            .personal
            .remove(&record.sequence)
            .filter(|it| record.personal_data_hash == sha256(it));
        self.waiting = Waiting::default();
        self.report.without_personal_data +=
            u64::from(personal.is_none() && !record.personal_data_hash.is_empty());
        self.follow_earlier_restore(&record)?;
        self.restoration.through = Revision(self.highest);
        let replayed =
            self.state
                .replay(&mut self.restoration, &record, leaf, personal.as_deref())?;
        self.report.note(&record, replayed);
        self.highest = self
            .highest
            .max(record.node_id)
            .max(record.newest_revision());
        self.note_signed()
    }

    /// The later records are of a cluster that an earlier restore has made. So this state must not contradict that restore.
    fn follow_earlier_restore(&mut self, record: &AuditRecord) -> Result<(), BackupError> {
        let own = self.restoration.until.map(|it| it.0);
        if record.operation == AuditOperation::RestoreCluster
            && let Some(until) = record.read::<Restore>()?.until_record
        {
            if own.is_none_or(|own| own > until) {
                return Err(BackupError::WentBack(until));
            }
            // The changes of the restored cluster count again.
            self.restoration.until.take_if(|own| own.0 == until);
        }
        let is_late = own.is_some_and(|own| record.sequence >= own);
        if record.operation == AuditOperation::ReinstateKey
            && !is_late
            && self.state.keys().has_ended_again(record)
        {
            return Err(BackupError::Reinstated {
                record: record.sequence,
                key: record.key.clone(),
            });
        }
        Ok(())
    }

    fn note_signed(&mut self) -> Result<(), BackupError> {
        if self.trust.signs(self.state.audit())? {
            self.report.signed = self.size();
        }
        Ok(())
    }

    /// The number of records so far.
    pub fn size(&self) -> u64 {
        self.state.audit().size()
    }

    pub fn root(&self) -> [u8; 32] {
        self.state.audit().root()
    }

    /// Later reports list only the changes from this record on.
    pub fn forget_changes_before(&mut self, record: u64) {
        self.report.forget_before(record);
    }

    /// Later reports list only the changes from here on.
    pub fn forget_changes(&mut self) {
        self.report.changes.clear();
    }

    pub fn report(&self) -> Report {
        let (keys, mut report) = (self.trust.keys(), self.report.clone());
        let own = self
            .state
            .custody()
            .map(|it| it.audit_verifier_key.as_str());
        report.has_retired_key = own.is_some_and(|it| it != keys.newest() && keys.has(it));
        report.ending_with(
            &self.state,
            &self.restoration,
            self.trust.roots.keys().next_back().copied(),
        )
    }

    /// The state so far. Its members are still the old ones.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// See [`first_id_above`]. It is also above `known`.
    pub fn first_id(&self, known: NodeId) -> Result<NodeId, BackupError> {
        first_id_above(self.highest.max(known.0))
    }

    /// The highest index or id that the old incarnation is known to have given.
    pub fn highest(&self) -> u64 {
        self.highest
    }

    /// Returns the state of the new incarnation, and the id of its first node.
    pub fn finish(self, first: Member) -> Result<(State, NodeId), BackupError> {
        let id = self.first_id(NodeId(0))?;
        Ok((self.finish_as(id, first)?, id))
    }

    /// Like [`Self::finish`], with an id that [`Self::first_id`] has given earlier.
    pub fn finish_as(mut self, id: NodeId, first: Member) -> Result<State, BackupError> {
        if id.0 < self.highest.saturating_add(INDEX_GAP / 2) {
            let why = "they are from a later restore than this one: plan the restore again";
            return Err(BackupError::at("the records")(why));
        }
        let report = self.report();
        self.state
            .postpone_destructions(&self.restoration, report.now);
        self.state.leave_forgotten_blocks(report.now);
        self.restoration.through = Revision(self.highest);
        self.state.reincarnate(
            &self.restoration,
            (LogIndex(id.0), first),
            self.backup,
            report.for_audit_log(),
        );
        Ok(self.state)
    }
}

/// Returns an id for the first node of a new incarnation, whose log also begins there. It is far above the `highest` old id or index.
pub fn first_id_above(highest: u64) -> Result<NodeId, BackupError> {
    // It is rounded because people type it, and limited so that it fits in a join file.
    let index = highest.saturating_add(INDEX_GAP) / (INDEX_GAP / 10) * (INDEX_GAP / 10);
    if index > u64::MAX / 4 {
        return Err(BackupError::at("the records")(
            "they name an impossible entry of the log: use another copy",
        ));
    }
    Ok(NodeId(index))
}
