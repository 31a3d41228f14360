//! Proofs that a record is in the audit log, from the rows of the Merkle tree.

use super::rows::reach;
use super::{Machine, StateMachine, corrupt};
use conclave_core::audit::{
    Hash, SEGMENT_LEVEL, Subtree, TILE_LEVEL, inclusion_path, leaf_hash, root_over,
};
use conclave_core::{AuditSequence, Table};
use conclave_env::{Rows, StoreError};
use std::ops::{Bound, Range};

impl StateMachine {
    /// Sibling hashes from the record up to the root over the first `size` records. Panics if the record is not among them.
    pub(crate) fn inclusion_path(
        &self,
        record: AuditSequence,
        size: u64,
    ) -> Result<Vec<Hash>, StoreError> {
        inclusion_path(record.0, size, |subtree| {
            root_of(&self.0, &**self.slot(), subtree)
        })
    }
}

pub(super) fn root_of(
    machine: &Machine,
    rows: &dyn Rows,
    subtree: Subtree,
) -> Result<Hash, StoreError> {
    let (level, range) = subtree.made_of();
    let (start, end) = (range.start, range.end);
    let mut hashes = match level {
        0 => leaf_hashes(machine, rows, range.clone())?,
        _ => kept_roots(rows, level, range.clone())?,
    };
    let (wanted, segment) = (end.saturating_sub(start), start / SEGMENT_TILES);
    if level == TILE_LEVEL && (hashes.len() as u64) < wanted && segment < reach(rows)?.archived {
        let all = machine.archived_roots(rows, segment)?;
        let numbered = (segment * SEGMENT_TILES..).zip(all.iter());
        hashes = numbered
            .filter(|(at, _)| range.contains(at))
            .map(|(_, it)| *it)
            .collect();
    }
    if u64::try_from(hashes.len()).ok() != Some(wanted) {
        let what = format!("the audit log's tree: {wanted} at {start} of level {level}");
        return Err(corrupt(&what));
    }
    Ok(root_over(hashes))
}

/// Ends at the first leaf that is missing.
fn leaf_hashes(
    machine: &Machine,
    rows: &dyn Rows,
    range: Range<u64>,
) -> Result<Vec<Hash>, StoreError> {
    let found = machine.leaves(rows, AuditSequence(range.start), range.clone().count())?;
    let in_order = found.into_iter().zip(range);
    let hashes =
        in_order.map_while(|((record, leaf), at)| (record.0 == at).then(|| leaf_hash(&leaf)));
    Ok(hashes.collect())
}

/// Ends at the first row that is missing or is not a hash.
fn kept_roots(rows: &dyn Rows, level: u32, range: Range<u64>) -> Result<Vec<Hash>, StoreError> {
    let row = |index| Subtree { level, index }.row();
    let (from, to) = (row(range.start), row(range.end));
    let (from, to) = (Bound::Included(&*from), Bound::Excluded(&*to));
    let found = rows.scan(Table::AuditTree.name(), from, to, range.clone().count())?;
    let in_order = found.into_iter().zip(range);
    let hashes = in_order
        .map_while(|((key, root), at)| Hash::try_from(root).ok().filter(|_| key == row(at)));
    Ok(hashes.collect())
}

pub(super) const SEGMENT_TILES: u64 = 1 << (SEGMENT_LEVEL - TILE_LEVEL);
