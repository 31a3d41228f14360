//! An archive of the audit log in memory.

use conclave_env::Archive;
use conclave_env::store::StoreError;
use conclave_types::audit::{Hash, TILE_LEVEL, leaf_hash, root_over};
use parking_lot::Mutex;
use std::ops::Range;
use std::sync::Arc;

/// Clones share the leaves.
#[derive(Clone, Default)]
pub struct MemArchive {
    leaves: Arc<Mutex<Vec<Vec<u8>>>>,
    damaged: Arc<Mutex<Option<u64>>>,
}

impl MemArchive {
    /// Changes the first leaf of a tile, but no hash.
    pub fn damage(&self, tile: u64) {
        *self.damaged.lock() = Some(tile);
    }

    /// Adds, changes or removes leaves. The hashes follow.
    pub fn change<T>(&self, with: impl FnOnce(&mut Vec<Vec<u8>>) -> T) -> T {
        with(&mut self.leaves.lock())
    }

    fn read<T>(
        &self,
        level: u32,
        tiles: Range<u64>,
        look: impl FnOnce(&[Vec<u8>]) -> T,
    ) -> Result<T, StoreError> {
        let place = |tile: u64| usize::try_from(tile << ((level + 1) * TILE_LEVEL)).unwrap_or(0);
        let leaves = self.leaves.lock();
        let found = leaves.get(place(tiles.start)..place(tiles.end));
        found.map(look).ok_or_else(|| StoreError::Archive {
            detail: format!("tile {} of level {level} is missing", tiles.start),
        })
    }
}

impl Archive for MemArchive {
    fn size(&self, _: &str) -> Result<u64, StoreError> {
        Ok(self.leaves.lock().len() as u64)
    }

    fn leaves(&self, tiles: Range<u64>) -> Result<Vec<Vec<u8>>, StoreError> {
        let mut leaves = self.read(0, tiles.clone(), <[_]>::to_vec)?;
        for (tile, leaves) in tiles.zip(leaves.chunks_mut(1 << TILE_LEVEL)) {
            if *self.damaged.lock() == Some(tile) {
                leaves[0].push(0);
            }
        }
        Ok(leaves)
    }

    fn hashes(&self, level: u32, tiles: Range<u64>) -> Result<Vec<Hash>, StoreError> {
        let root = |leaves: &[Vec<u8>]| root_over(leaves.iter().map(|it| leaf_hash(it)).collect());
        self.read(level, tiles, |leaves| {
            leaves.chunks(1 << (level * TILE_LEVEL)).map(root).collect()
        })
    }
}
