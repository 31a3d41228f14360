//! [`Export`]: the rows of a backup.
//!
//! The state is copied from memory in one step. The other tables only grow, so they can be read later, up to the size that the
//! audit log had. No checkpoint is needed, and a slow reader delays no erasure.

use super::StateMachine;
use super::proof::root_of;
use super::runs::Run;
use crate::error::RaftError;
use crate::limits::{EXPORT_PIECE_BYTES, SCAN_ROWS};
use conclave_core::audit::{SEGMENT_LEVEL, Subtree, TILE_LEVEL};
use conclave_core::{AuditSequence, LogIndex, State, Table};
use conclave_env::store::Row;
use conclave_env::{Rows as _, StoreError};
use std::collections::VecDeque;
use std::ops::Bound::{Excluded, Unbounded};

/// Yields some rows of one table at a time. Each call reads the disk.
pub struct Export {
    pub index: LogIndex,
    /// Only for a surviving node: the last leaves, which the cluster may never have committed.
    pub unsure: Vec<Vec<u8>>,
    machine: StateMachine,
    state: VecDeque<Piece>,
    /// Records in the audit log on the disk.
    size: u64,
    /// The reader or the archive has these segments.
    segments_held: u64,
    /// The personal data of so many records has expired.
    expired: u64,
    next: Next,
    /// Comes last.
    pub(super) unwritten: VecDeque<Piece>,
}

type Piece = (Table, Vec<Row>);

enum Next {
    HistoryAfter(Vec<u8>),
    PersonalData(u64),
    Leaves(u64),
}

impl StateMachine {
    /// Nothing is applied meanwhile. `look` sees the state that is exported.
    pub(crate) fn export<R>(
        &self,
        segments_held: u64,
        look: impl FnOnce(&State) -> R,
    ) -> (Export, R) {
        let state = self.0.state.read();
        let (index, size) = (*self.0.applied.borrow(), state.audit().size());
        let segments_held = segments_held.max(state.archived().agreed().archived);
        (
            Export::new(self.clone(), &state, (index, size), segments_held),
            look(&state),
        )
    }

    /// The lowest segment from which this node can read all leaves up to `end`. That may be `end` itself.
    pub(super) fn first_kept_segment(&self, end: u64) -> u64 {
        let whole = 1 << SEGMENT_LEVEL;
        let is_kept = |segment: &u64| {
            let found = self.leaves(AuditSequence(segment << SEGMENT_LEVEL), whole);
            found.is_ok_and(|it| it.len() == whole)
        };
        (0..end).rev().take_while(is_kept).last().unwrap_or(end)
    }
}

impl Export {
    pub(super) fn new(
        machine: StateMachine,
        state: &State,
        (index, size): (LogIndex, u64),
        segments_held: u64,
    ) -> Self {
        let (next, reach) = (Next::HistoryAfter(Vec::new()), state.archived().agreed());
        Self {
            index,
            machine,
            state: pieces_of(state),
            size,
            segments_held: segments_held.min(size >> SEGMENT_LEVEL),
            expired: reach.expired_records(),
            next,
            unwritten: VecDeque::new(),
            unsure: Vec::new(),
        }
    }

    fn read(&mut self) -> Result<Option<Piece>, StoreError> {
        let (machine, size) = (&self.machine, self.size);
        let rows = |run: Run| {
            run.into_iter()
                .filter(|(it, _)| it.0 < size)
                .map(|(it, value)| (it.0.to_be_bytes().to_vec(), value))
        };
        let (piece, next) = match self.next {
            Next::HistoryAfter(ref last) => {
                let mut found = machine.slot().scan(
                    Table::History.name(),
                    Excluded(last),
                    Unbounded,
                    SCAN_ROWS,
                )?;
                let next = found
                    .last()
                    .map_or(Next::PersonalData(self.expired), |(name, _)| {
                        Next::HistoryAfter(name.clone())
                    });
                // The names of these rows end with their record.
                found.retain(|(name, _)| {
                    name.last_chunk()
                        .is_some_and(|it| u64::from_be_bytes(*it) < size)
                });
                ((Table::History, found), next)
            }
            Next::PersonalData(start) => {
                let found = machine.personal_data(AuditSequence(start), 1 << TILE_LEVEL)?;
                let next = found
                    .last()
                    .map(|(it, _)| it.0 + 1)
                    .filter(|next| *next < size);
                (
                    (Table::PersonalData, rows(found).collect()),
                    next.map_or(Next::Leaves(0), Next::PersonalData),
                )
            }
            Next::Leaves(start) if start >> SEGMENT_LEVEL < self.segments_held => {
                let segment = Subtree {
                    level: SEGMENT_LEVEL,
                    index: start >> SEGMENT_LEVEL,
                };
                let root = root_of(&machine.0, &**machine.slot(), segment)?;
                (
                    (Table::AuditTree, vec![(segment.row(), root.to_vec())]),
                    Next::Leaves(start + (1 << SEGMENT_LEVEL)),
                )
            }
            Next::Leaves(start) if start < size => {
                let found = machine.leaves(AuditSequence(start), 1 << TILE_LEVEL)?;
                (
                    (Table::Audit, rows(found).collect()),
                    Next::Leaves(start + (1 << TILE_LEVEL)),
                )
            }
            Next::Leaves(_) => return Ok(self.unwritten.pop_front()),
        };
        self.next = next;
        Ok(Some(piece))
    }
}

impl Iterator for Export {
    type Item = Result<Piece, RaftError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.state
            .pop_front()
            .map(Ok)
            .or_else(|| self.read().map_err(Into::into).transpose())
    }
}

pub(super) fn pieces_of(state: &State) -> VecDeque<Piece> {
    let (mut pieces, mut bytes) = (VecDeque::<Piece>::new(), 0);
    state.each_row(&mut |table, name, value| {
        let row = (name.to_vec(), value.to_vec());
        if let Some((_, rows)) = pieces
            .back_mut()
            .filter(|(last, _)| *last == table && bytes < EXPORT_PIECE_BYTES)
        {
            rows.push(row);
        } else {
            pieces.push_back((table, vec![row]));
            bytes = 0;
        }
        bytes += name.len() + value.len();
    });
    pieces
}
