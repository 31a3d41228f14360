//! Keeps the complete tiles of the audit log in segments, outside the database and its snapshots (docs/adr/0028).
//!
//! A segment is a row of tiles, and has the same bytes on all nodes. So writing a tile again does no harm. The database says
//! where each tile ends, and has its root.

use super::proof::SEGMENT_TILES;
use super::rows::reach;
use super::runs::{self, Run, decode_run, encode_run};
use super::{Machine, StateMachine, corrupt, proof};
use crate::limits::TILE_BYTES_MAX;
use crate::slot::StoreSlot;
use conclave_core::audit::{Hash, Subtree, TILE_LEVEL, leaf_hash, root_over};
use conclave_core::{AuditSequence, Table};
use conclave_env::blocking::block_in_place;
use conclave_env::{Batch, Rows, StoreError};
use std::ops::Bound::Included;
use std::sync::Arc;
use tokio::sync::watch;

pub(super) const TILE_LEAVES: usize = 1 << TILE_LEVEL;
/// The row of [`Table::Tiles`] with the number of tiles. The other rows are named by tile, or belong to [`super::keyrings`].
const COUNT_ROW: &[u8] = b"count";

/// The place of 256 leaves in their segment, and their root.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tile {
    pub(crate) index: u64,
    start: u64,
    pub(crate) bytes: usize,
    root: Hash,
}

impl Tile {
    fn find(rows: &dyn Rows, index: u64) -> Result<Self, StoreError> {
        let (start, end) = (start_of(rows, index)?, end_of(rows, index)?);
        let is_possible =
            |bytes: &u64| *bytes <= TILE_BYTES_MAX && start < TILE_BYTES_MAX * SEGMENT_TILES;
        let bytes = end
            .checked_sub(start)
            .filter(is_possible)
            .and_then(|it| usize::try_from(it).ok());
        Ok(Self {
            index,
            start,
            bytes: bytes.ok_or_else(|| lost(index))?,
            root: root_of(rows, index)?,
        })
    }

    pub(crate) fn segment(&self) -> u64 {
        self.index / SEGMENT_TILES
    }

    /// `None` if the segment does not have these leaves. A sector that cannot be read does not stop the replica: it is written again.
    pub(crate) fn read(&self, slot: &StoreSlot) -> Option<Run> {
        let bytes =
            slot.with_foreign(|store| store.read_segment(self.segment(), self.start, self.bytes));
        decode_run(&bytes.ok()?).filter(|leaves| self.has(leaves))
    }

    /// Writes nothing, and returns false, if the bytes are not those of this tile.
    pub(crate) fn write(&self, slot: &StoreSlot, bytes: &[u8]) -> Result<bool, StoreError> {
        let is_right =
            bytes.len() == self.bytes && decode_run(bytes).is_some_and(|leaves| self.has(&leaves));
        if is_right {
            slot.with(|store| store.write_segment(self.segment(), self.start, bytes))?;
        }
        Ok(is_right)
    }

    fn has(&self, leaves: &Run) -> bool {
        let records = (self.index << TILE_LEVEL..).take(TILE_LEAVES);
        leaves.iter().map(|(record, _)| record.0).eq(records)
            && root_over(leaves.iter().map(|(_, leaf)| leaf_hash(leaf)).collect()) == self.root
    }
}

/// For a new database whose leaves begin with this record, the first of a segment.
pub(super) fn begin_at(slot: &StoreSlot, record: u64) -> Result<(), StoreError> {
    let mut batch = Batch::new();
    batch.put(
        Table::Tiles.name(),
        COUNT_ROW,
        (record >> TILE_LEVEL).to_be_bytes(),
    );
    slot.with(|store| store.write(batch))
}

/// Notes that a tile is the last one in the segments, and where it ends there.
pub(super) fn note_end(batch: &mut Batch, index: u64, end: u64) {
    batch.put(Table::Tiles.name(), index.to_be_bytes(), end.to_be_bytes());
    batch.put(Table::Tiles.name(), COUNT_ROW, (index + 1).to_be_bytes());
}

/// Moves the complete tiles among the first `size` records out of the database.
pub(super) fn move_tiles(slot: &StoreSlot, size: u64) -> Result<(), StoreError> {
    let due: Vec<u64> = (count(slot)?..size >> TILE_LEVEL).collect();
    for tiles in due.chunk_by(|a, b| a / SEGMENT_TILES == b / SEGMENT_TILES) {
        let (mut batch, mut start) = (Batch::new(), start_of(slot, tiles[0])?);
        for &index in tiles {
            let bytes = encode_run(&runs::read(
                slot,
                Table::Audit,
                AuditSequence(index << TILE_LEVEL),
                TILE_LEAVES,
            )?);
            let tile = Tile {
                index,
                start,
                bytes: bytes.len(),
                root: root_of(slot, index)?,
            };
            if !tile.write(slot, &bytes)? {
                return Err(lost(index));
            }
            start += bytes.len() as u64;
            note_end(&mut batch, index, start);
        }
        slot.with(|store| store.sync_segment(tiles[0] / SEGMENT_TILES))?;

        let moved = tiles[0] + tiles.len() as u64;
        batch.delete_range(
            Table::Audit.name(),
            [0; 8],
            (moved << TILE_LEVEL).to_be_bytes(),
        );
        slot.with(|store| store.write(batch))?;
    }
    Ok(())
}

impl Machine {
    /// At most `limit` leaves from `start` on. `rows` are the database, or a checkpoint whose tiles this node has.
    pub(super) fn leaves(
        &self,
        rows: &dyn Rows,
        start: AuditSequence,
        limit: usize,
    ) -> Result<Run, StoreError> {
        let mut found = Run::new();
        while found.len() < limit {
            let (next, left) = (start.0 + found.len() as u64, limit - found.len());
            let is_moved = || Ok::<_, StoreError>(next >> TILE_LEVEL < count(rows)?);
            if is_moved()? {
                let tile = self.tile(rows, next >> TILE_LEVEL)?;
                found.extend(
                    tile.iter()
                        .filter(|(record, _)| record.0 >= next)
                        .take(left)
                        .cloned(),
                );
                continue;
            }
            let rest = runs::read(rows, Table::Audit, AuditSequence(next), left)?;
            // The leaves may have moved during the read.
            if !is_moved()? {
                found.extend(rest);
                break;
            }
        }
        Ok(found)
    }

    fn tile(&self, rows: &dyn Rows, index: u64) -> Result<Arc<Run>, StoreError> {
        let (level, segment) = (TILE_LEVEL, index / SEGMENT_TILES);
        let tile = Subtree { level, index };
        let root = proof::root_of(self, rows, tile)?;
        if let Some((_, leaves)) = self
            .last_tile
            .lock()
            .clone()
            .filter(|it| it.0 == (tile, root))
        {
            return Ok(leaves);
        }
        let leaves = Arc::new(
            match Tile::find(rows, index).map(|it| it.read(&self.slot)) {
                Ok(Some(leaves)) => leaves,
                _ if segment < reach(rows)?.archived => self.archived_leaves(index, root)?,
                Err(error) => return Err(error),
                Ok(None) => {
                    self.damaged_segment.send_replace(segment);
                    return Err(StoreError::Io {
                    path: format!("segment {segment} of the audit log"),
                    detail: "it is damaged, and the node is fetching it from the other nodes: try again".to_owned(),
                });
                }
            },
        );
        *self.last_tile.lock() = Some(((tile, root), Arc::clone(&leaves)));
        Ok(leaves)
    }
}

impl StateMachine {
    pub(crate) fn leaves(&self, start: AuditSequence, limit: usize) -> Result<Run, StoreError> {
        self.0.leaves(&*self.0.slot, start, limit)
    }

    /// The bytes of a tile for another node, wherever its leaves are. `None` if the log is too short.
    pub(crate) fn tile_bytes(&self, index: u64) -> Result<Option<Vec<u8>>, StoreError> {
        let leaves = self.leaves(AuditSequence(index << TILE_LEVEL), TILE_LEAVES)?;
        Ok((leaves.len() == TILE_LEAVES).then(|| encode_run(&leaves)))
    }

    /// The tiles of a segment that is not archived. Any other `number` wraps around to such a segment.
    pub(crate) fn tiles_of_segment(&self, number: u64) -> Result<Vec<Tile>, StoreError> {
        let (archived, count) = (reach(&*self.0.slot)?.archived, count(&*self.0.slot)?);
        let kept = count.div_ceil(SEGMENT_TILES).saturating_sub(archived);
        let first = (archived + number.wrapping_sub(archived).checked_rem(kept).unwrap_or(0))
            * SEGMENT_TILES;
        (first..count.min(first + SEGMENT_TILES))
            .map(|index| Tile::find(&*self.0.slot, index))
            .collect()
    }

    /// The tiles that a received checkpoint expects in the segments, after those that this node has moved there, and
    /// after those in the archive.
    pub(crate) fn tiles_of_checkpoint(&self, name: &str) -> Result<Vec<Tile>, StoreError> {
        let (ours, theirs) = (
            &*self.0.slot,
            self.0
                .slot
                .with_foreign(|store| store.open_checkpoint(name))?,
        );
        let archived = reach(&*theirs)?.archived.saturating_mul(SEGMENT_TILES);
        let new = count(ours)?.max(archived)..count(&*theirs)?;
        if !new.is_empty() && start_of(ours, new.start)? != start_of(&*theirs, new.start)? {
            return Err(corrupt(&format!(
                "the audit log of checkpoint {name} does not begin with that of this node"
            )));
        }
        new.map(|index| Tile::find(&*theirs, index)).collect()
    }

    /// Waits for the snapshot that this node is taking, and the entry that it is applying. If the caller holds `arriving`, no leaves move afterwards.
    pub(crate) async fn leaves_rest(&self) {
        drop(self.0.taking.lock().await);
        block_in_place(|| drop(self.0.open_tile.lock()));
    }

    /// Changes when a reader finds a damaged segment.
    pub(crate) fn damaged_segment(&self) -> watch::Receiver<u64> {
        self.0.damaged_segment.subscribe()
    }
}

pub(super) fn count(rows: &dyn Rows) -> Result<u64, StoreError> {
    Ok(row(rows, Table::Tiles, COUNT_ROW)?.map_or(0, u64::from_be_bytes))
}

pub(super) fn start_of(rows: &dyn Rows, index: u64) -> Result<u64, StoreError> {
    if index.is_multiple_of(SEGMENT_TILES) {
        Ok(0)
    } else {
        end_of(rows, index - 1)
    }
}

fn end_of(rows: &dyn Rows, index: u64) -> Result<u64, StoreError> {
    row(rows, Table::Tiles, &index.to_be_bytes())?
        .map(u64::from_be_bytes)
        .ok_or_else(|| lost(index))
}

fn root_of(rows: &dyn Rows, index: u64) -> Result<Hash, StoreError> {
    let subtree = Subtree {
        level: TILE_LEVEL,
        index,
    };
    row(rows, Table::AuditTree, &subtree.row())?.ok_or_else(|| lost(index))
}

pub(super) fn row<const N: usize>(
    rows: &dyn Rows,
    table: Table,
    name: &[u8],
) -> Result<Option<[u8; N]>, StoreError> {
    let found = rows
        .scan(table.name(), Included(name), Included(name), 1)?
        .pop();
    Ok(found.and_then(|(_, value)| value.try_into().ok()))
}

pub(super) fn lost(index: u64) -> StoreError {
    corrupt(&format!("tile {index} of the audit log"))
}
