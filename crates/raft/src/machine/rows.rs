//! Converts between the state and the rows of the database.

use super::corrupt;
use super::runs::{Run, put_personal_data, put_runs};
use crate::codec;
use crate::error::RaftError;
use crate::level::TooOld;
use crate::limits::SCAN_ROWS;
use crate::types::{LogId, StoredMembership};
use conclave_core::audit::{Archived, Reach, forgotten_by};
use conclave_core::{AuditSequence, Changes, Later, Level, Revision, RowChange, State, Table};
use conclave_env::{Batch, Rows, StoreError};
use serde::{Deserialize, Serialize};
use std::ops::Bound::{Excluded, Included, Unbounded};

/// This crate's row in [`Table::Meta`]. The other rows belong to the state.
const PLACE_ROW: &[u8] = b"raft";

/// The last applied log id, and the membership. Written in one batch with the rows.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Position {
    pub(super) applied: Option<LogId>,
    pub(super) membership: StoredMembership,
    /// The files of this database contain no personal data that was forgotten up to here. So a node does not rewrite all personal
    /// data again after a start. Nodes differ in this.
    pub(super) forgotten: Revision,
    pub(super) later: Later<()>,
}

pub(super) fn batch(
    stored: &dyn Rows,
    changes: Changes,
    place: &Position,
) -> Result<Batch, StoreError> {
    let (mut batch, mut marks) = (Batch::new(), Run::new());
    for RowChange { table, key, value } in changes.others {
        match value {
            Some(mark) if table == Table::PersonalData => marks.push((record_of(&key), mark)),
            Some(value) => batch.put(table.name(), key, value),
            None => batch.delete(table.name(), key),
        }
    }
    put_runs(&mut batch, Table::Audit, &changes.leaves.into_bytes());
    put_personal_data((&mut batch, stored), changes.personal_data, marks)?;
    batch.put(Table::Meta.name(), PLACE_ROW, codec::encode(place));
    Ok(batch)
}

/// The reverse of [`State::take_changes`]. The records of the audit log must be new, and in order.
pub(super) fn in_runs(changes: Vec<RowChange>) -> Changes {
    let mut all = Changes::default();
    for change in changes {
        match (change.table, &change.value) {
            (Table::Audit, Some(leaf)) => all.leaves.push(record_of(&change.key), leaf),
            (Table::PersonalData, Some(data)) if forgotten_by(data).is_none() => {
                all.personal_data.push(record_of(&change.key), data);
            }
            _ => all.others.push(change),
        }
    }
    all
}

fn record_of(row: &[u8]) -> AuditSequence {
    let number = row
        .try_into()
        .expect("the state names these rows by record");
    AuditSequence(u64::from_be_bytes(number))
}

pub(super) fn load_place(rows: &dyn Rows) -> Result<Position, StoreError> {
    let row = Included(PLACE_ROW);
    let found = rows.scan(Table::Meta.name(), row, row, 1)?;
    let place = found.first().map(|(_, bytes)| codec::decode(bytes));
    place
        .transpose()
        .map(Option::unwrap_or_default)
        .map_err(|e| corrupt(&format!("place: {e}")))
}

/// This comes first, because a version that is too old may not be able to read the other rows.
pub(crate) fn check_level(rows: &dyn Rows, newest: Level) -> Result<(), RaftError> {
    let row = Included(Level::ROW);
    let found = rows.scan(Table::Meta.name(), row, row, 1)?;
    let Some((_, value)) = found.first() else {
        return Ok(());
    };
    let level = Level::from_row(value).ok_or_else(|| corrupt(&"the level cannot be read"))?;
    Ok(TooOld::check(level, newest)?)
}

/// Fails with [`RaftError::TooOld`] if the state has a higher level than `newest`.
pub(super) fn load_state(from: &dyn Rows, newest: Level) -> Result<State, RaftError> {
    check_level(from, newest)?;
    let mut rows = Vec::new();
    for table in Table::ALL
        .into_iter()
        .filter(|table| !Table::ON_DISK_ONLY.contains(table))
    {
        let mut read_to: Option<Vec<u8>> = None;
        loop {
            let bound = read_to.as_deref().map_or(Unbounded, Excluded);
            let page = from.scan(table.name(), bound, Unbounded, SCAN_ROWS)?;
            let Some((last, _)) = page.last() else { break };
            let (next, is_last) = (last.clone(), page.len() < SCAN_ROWS);
            rows.extend(page.into_iter().map(|(key, value)| (table, key, value)));
            if is_last {
                break;
            }
            read_to = Some(next);
        }
    }
    Ok(State::load(rows)?)
}

/// What a majority has reported, according to the database or a checkpoint.
pub(super) fn reach(rows: &dyn Rows) -> Result<Reach, StoreError> {
    let row = Included(Archived::ROW);
    let Some((_, value)) = rows.scan(Table::Meta.name(), row, row, 1)?.pop() else {
        return Ok(Reach::default());
    };
    let archived = Archived::from_row(&value).map_err(|why| corrupt(&format!("archived: {why}")));
    Ok(archived?.agreed())
}
