//! The index of keyrings: which tiles of the audit log have records about a keyring (docs/adr/0097). Each node builds it from its own
//! leaves, some time after `apply`. No hash covers it, and no backup has it.
//!
//! It has two kinds of rows in [`Table::Tiles`]. Numbers are big endian.
//! - `indexed`: the first tile of the index (u64), and the tile after its last (u64).
//! - `keyring/` ‖ name ‖ `/` ‖ segment (u64): 32 bytes, with one bit for each tile of the segment, the lowest bit first.

use super::open_tile::TileBytes;
use super::proof::SEGMENT_TILES;
use super::rows::reach;
use super::runs::Run;
use super::segments::{TILE_LEAVES, row};
use super::{Machine, StateMachine, corrupt};
use crate::limits::UNINDEXED_TILES_MAX;
use conclave_core::audit::{RunItem, TILE_LEVEL};
use conclave_core::{AuditSequence, Feature, Table};
use conclave_env::blocking::block_in_place;
use conclave_env::{Batch, Rows, StoreError};
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::Included;
use std::ops::Range;

const INDEXED_ROW: &[u8] = b"indexed";

/// One bit for each tile of a segment.
type TileSet = [u8; 32];

/// The fields of `conclave.store.v1.AuditRecord` that begin with a keyring.
#[derive(prost::Message)]
struct Names {
    #[prost(string, tag = "10")]
    key: String,
    #[prost(string, tag = "20")]
    destination_key: String,
    #[prost(string, tag = "23")]
    alias: String,
    #[prost(string, tag = "33")]
    keyring: String,
}

impl Names {
    /// Uses the same memory for each leaf. A leaf that cannot be read names no keyring.
    fn keyrings_of(&mut self, leaf: &[u8]) -> impl Iterator<Item = &str> {
        self.clear();
        if self.merge(leaf).is_err() {
            self.clear();
        }
        let names = [&self.key, &self.destination_key, &self.alias, &self.keyring];
        let names = names.into_iter().filter(|name| !name.is_empty());
        names.filter_map(|name| name.split('/').next())
    }
}

/// What one read has found about a keyring.
pub struct KeyringLeaves {
    pub leaves: Run,
    /// How many leaves the node has read. 0 at the end of the log.
    pub examined: usize,
    /// Where the next read begins.
    pub next: AuditSequence,
}

impl StateMachine {
    /// Reads the first tile from `start` on that may have records about the keyring.
    pub(crate) fn leaves_about(
        &self,
        keyring: &str,
        start: AuditSequence,
    ) -> Result<KeyringLeaves, StoreError> {
        let tile = self.0.first_tile_about(keyring, start.0 >> TILE_LEVEL)?;
        let first = start.0.max(tile << TILE_LEVEL);
        let passed = usize::try_from(first - (tile << TILE_LEVEL)).expect("it is within a tile");
        let mut leaves = self.leaves(AuditSequence(first), TILE_LEAVES - passed)?;
        let (examined, mut names) = (leaves.len(), Names::default());
        leaves.retain(|(_, leaf)| names.keyrings_of(leaf).any(|named| named == keyring));
        Ok(KeyringLeaves {
            leaves,
            examined,
            next: AuditSequence(first + examined as u64),
        })
    }

    /// Adds complete tiles, up to the end of a segment. Returns whether there were any.
    pub(crate) async fn index_keyrings(&self) -> Result<bool, StoreError> {
        let (slot, machine) = (&*self.0.slot, &*self.0);
        let complete = self.with_state(|state| {
            let is_on = state.level().has(Feature::AuditIndex);
            is_on.then(|| state.audit().size() >> TILE_LEVEL)
        });
        let Some(complete) = complete else {
            return Ok(false);
        };
        let before = indexed(slot)?;
        // A new index leaves out the archive: each node would have to fetch all of it.
        let first = reach(slot)?.archived * SEGMENT_TILES;
        let Range { start, end } = before.clone().unwrap_or(first..first);
        let segment = end / SEGMENT_TILES;
        let due = end..complete.min((segment + 1) * SEGMENT_TILES);
        if due.is_empty() {
            return Ok(false);
        }
        let found = block_in_place(|| self.keyrings_in(due.clone()))?;

        let _no_snapshot = machine.taking.lock().await;
        // A snapshot may have brought the index of another node meanwhile.
        if indexed(slot)? != before {
            return Ok(true);
        }
        block_in_place(|| {
            let mut batch = Batch::new();
            for (keyring, tiles) in found {
                let name = row_name(&keyring, segment);
                let known: TileSet = row(slot, Table::Tiles, &name)?.unwrap_or_default();
                let all: TileSet = std::array::from_fn(|byte| known[byte] | tiles[byte]);
                batch.put(Table::Tiles.name(), name, all);
            }
            let range = [start, due.end].map(u64::to_be_bytes).concat();
            batch.put(Table::Tiles.name(), INDEXED_ROW, range);
            let _no_reader = machine.keyring_index.write();
            slot.with(|store| store.write(batch)).map(|()| true)
        })
    }

    /// The tiles are in one segment.
    fn keyrings_in(&self, tiles: Range<u64>) -> Result<BTreeMap<String, TileSet>, StoreError> {
        let mut found = BTreeMap::<String, TileSet>::new();
        for tile in tiles {
            let known = self.0.unindexed.lock().remove(&tile);
            let (byte, bit) = bit_of(tile);
            for keyring in known.map_or_else(|| self.read_keyrings(tile), Ok)? {
                found.entry(keyring).or_default()[byte] |= bit;
            }
        }
        Ok(found)
    }

    fn read_keyrings(&self, tile: u64) -> Result<BTreeSet<String>, StoreError> {
        let leaves = self.leaves(AuditSequence(tile << TILE_LEVEL), TILE_LEAVES)?;
        // After a fault, the state may be ahead of its rows.
        if leaves.len() < TILE_LEAVES {
            let what = format!("tile {tile} of the audit log is too short");
            return Err(corrupt(&what));
        }
        Ok(keyrings_of(leaves.iter().map(|(_, leaf)| leaf.as_slice())))
    }
}

fn keyrings_of<'a>(leaves: impl Iterator<Item = &'a [u8]>) -> BTreeSet<String> {
    let (mut found, mut names) = (BTreeSet::new(), Names::default());
    for leaf in leaves {
        for keyring in names.keyrings_of(leaf) {
            if !found.contains(keyring) {
                found.insert(keyring.to_owned());
            }
        }
    }
    found
}

impl Machine {
    /// Saves the index the reading and hashing of a tile that is still in memory.
    pub(super) fn note_keyrings(&self, (tile, bytes): &TileBytes) {
        let keyrings = keyrings_of(RunItem::all(bytes).map(|it| it.value));
        let mut unindexed = self.unindexed.lock();
        unindexed.insert(*tile, keyrings);
        if unindexed.len() > UNINDEXED_TILES_MAX {
            unindexed.pop_first();
        }
    }

    /// Any tile outside the index may have records about the keyring.
    fn first_tile_about(&self, keyring: &str, from: u64) -> Result<u64, StoreError> {
        let (slot, _unchanged) = (&*self.slot, self.keyring_index.read());
        let Some(covered) = indexed(slot)?.filter(|covered| covered.contains(&from)) else {
            return Ok(from);
        };
        let [first, last] = [from, covered.end].map(|tile| row_name(keyring, tile / SEGMENT_TILES));
        // The first row may have only earlier tiles.
        let rows = slot.scan(Table::Tiles.name(), Included(&first), Included(&last), 2)?;
        let mut found = covered.end;
        for (name, set) in &rows {
            let (Some(segment), Ok(set)) = (name.last_chunk(), TileSet::try_from(&set[..])) else {
                return Ok(from);
            };
            let begin = u64::from_be_bytes(*segment) * SEGMENT_TILES;
            let is_in_set = |tile: &u64| set[bit_of(*tile).0] & bit_of(*tile).1 != 0;
            let tile = (begin.max(from)..begin + SEGMENT_TILES).find(is_in_set);
            found = found.min(tile.unwrap_or(found));
        }
        // A snapshot may have brought the index of another node meanwhile.
        let is_same = indexed(slot)? == Some(covered);
        Ok(if is_same { found } else { from })
    }
}

fn indexed(rows: &dyn Rows) -> Result<Option<Range<u64>>, StoreError> {
    let both: Option<[u8; 16]> = row(rows, Table::Tiles, INDEXED_ROW)?;
    Ok(both.and_then(|both| {
        Some(u64::from_be_bytes(*both.first_chunk()?)..u64::from_be_bytes(*both.last_chunk()?))
    }))
}

fn row_name(keyring: &str, segment: u64) -> Vec<u8> {
    [
        b"keyring/",
        keyring.as_bytes(),
        b"/",
        &segment.to_be_bytes(),
    ]
    .concat()
}

/// The byte and the bit of a tile in its [`TileSet`].
fn bit_of(tile: u64) -> (usize, u8) {
    let [within, ..] = tile.to_le_bytes();
    (usize::from(within / 8), 1 << (within % 8))
}
