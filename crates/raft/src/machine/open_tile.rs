//! [`OpenTile`]: the last leaves of the audit log, which do not fill a tile yet (docs/adr/0099).
//!
//! They are rows, and a copy is in memory. The batch that completes the tile writes it to its segment, and removes these rows. On a busy
//! node most of them still wait for RocksDB then, and never reach it.

use super::Machine;
use super::proof::SEGMENT_TILES;
use super::runs::{self, put_runs};
use super::segments::{TILE_LEAVES, count, lost, move_tiles, note_end, start_of};
use crate::slot::StoreSlot;
use conclave_core::audit::{RunItem, TILE_LEVEL};
use conclave_core::{AuditSequence, Table};
use conclave_env::blocking::block_in_place;
use conclave_env::store::SegmentWrite;
use conclave_env::{Batch, StoreError};
use parking_lot::MutexGuard;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// A complete tile, by its index.
pub(super) type TileBytes = (u64, Arc<[u8]>);

pub(super) struct OpenTile {
    index: u64,
    /// Where it will begin in its segment.
    start: u64,
    bytes: Vec<u8>,
    /// The last record of each row.
    rows: Vec<AuditSequence>,
}

impl OpenTile {
    /// Of a log with `size` records. First moves the complete tiles that are still rows.
    pub(super) fn load(slot: &StoreSlot, size: u64) -> Result<Self, StoreError> {
        let index = size >> TILE_LEVEL;
        if count(slot)? < index {
            block_in_place(|| move_tiles(slot, size))?;
        }
        let first = AuditSequence(index << TILE_LEVEL);
        let stored = runs::scan(slot, Table::Audit, first, TILE_LEAVES)?;
        let (rows, runs): (_, Vec<_>) = stored.into_iter().unzip();
        let mut leaves = runs.concat();
        leaves.retain(|(record, _)| *record >= first);
        if !leaves.iter().map(|(record, _)| record.0).eq(first.0..size) {
            return Err(lost(index));
        }
        Ok(Self {
            index,
            start: start_of(slot, index)?,
            bytes: runs::encode_run(&leaves),
            rows,
        })
    }

    /// `leaves` are a run of the next records. Returns the tiles that they complete.
    pub(super) fn add(&mut self, mut leaves: &[u8], batch: &mut Batch) -> Vec<TileBytes> {
        let mut complete = Vec::new();
        while let Some(length) = self.bytes_to_complete(leaves) {
            let (own, rest) = leaves.split_at(length);
            self.bytes.extend_from_slice(own);
            complete.push(self.close(batch));
            leaves = rest;
        }
        self.bytes.extend_from_slice(leaves);
        self.rows.extend(put_runs(batch, Table::Audit, leaves));
        complete
    }

    fn bytes_to_complete(&self, leaves: &[u8]) -> Option<usize> {
        let (next_tile, mut bytes) = ((self.index + 1) << TILE_LEVEL, 0);
        RunItem::all(leaves).find_map(|item| {
            bytes += item.encoded.len();
            (item.record.0 + 1 == next_tile).then_some(bytes)
        })
    }

    fn close(&mut self, batch: &mut Batch) -> TileBytes {
        let (index, data) = (self.index, Arc::<[u8]>::from(self.bytes.as_slice()));
        let end = self.start + data.len() as u64;
        batch.segment_writes.push(SegmentWrite {
            number: index / SEGMENT_TILES,
            offset: self.start,
            data: Arc::clone(&data),
        });
        note_end(batch, index, end);
        for row in self.rows.drain(..) {
            batch.delete(Table::Audit.name(), row.0.to_be_bytes());
        }
        self.bytes.clear();
        self.index += 1;
        self.start = if self.index.is_multiple_of(SEGMENT_TILES) {
            0
        } else {
            end
        };
        (index, data)
    }
}

impl Machine {
    /// Has the tile unless a snapshot is arriving, whose tiles are written to the same places. Nothing is applied while the caller holds it.
    pub(super) fn lock_open_tile(&self) -> Result<MutexGuard<'_, Option<OpenTile>>, StoreError> {
        let mut tile = self.open_tile.lock();
        // After a fault, the state may be ahead of its rows.
        if self.arriving.try_lock().is_err() || self.slot.has_failed() {
            *tile = None;
        } else if tile.is_none() {
            let size = self.state.read().audit().size();
            let loaded = OpenTile::load(&self.slot, size);
            *tile = Some(loaded.inspect_err(|error| self.slot.note(error))?);
        }
        Ok(tile)
    }

    /// Moves all complete tiles, and drops what their rows have left in the files. The caller holds `taking`.
    pub(super) async fn move_leaves(&self) -> Result<(), StoreError> {
        drop(self.lock_open_tile()?);
        let moved = count(&*self.slot)?;
        if self.cleared_tiles.swap(moved, Ordering::Relaxed) != moved {
            self.slot.erase(Table::Audit.name()).await?;
        }
        Ok(())
    }
}
