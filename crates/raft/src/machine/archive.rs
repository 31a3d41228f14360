//! Reads old leaves from the archive, and drops this node's copy of them (docs/adr/0035).
//!
//! The database keeps the root of each segment for ever. Everything from the archive is checked against this root.

use super::proof::{SEGMENT_TILES, root_of};
use super::rows::reach;
use super::runs::Run;
use super::segments::{TILE_LEAVES, count};
use super::{Machine, StateMachine, corrupt};
use crate::limits::ARCHIVE_TILES_AT_ONCE;
use conclave_core::audit::{Hash, Reach, SEGMENT_LEVEL, Subtree, TILE_LEVEL, leaf_hash, root_over};
use conclave_core::{AuditSequence, AuditTree, State, Table};
use conclave_env::blocking::block_in_place;
use conclave_env::{Archive, Batch, Rows, Store, StoreError};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

fn changed(tile: u64) -> StoreError {
    let (first, segment) = (tile << TILE_LEVEL, tile / SEGMENT_TILES);
    StoreError::Archive {
        detail: format!(
            "its files for segment {segment} differ from the cluster's log, at record {first} or soon after it"
        ),
    }
}

impl Machine {
    fn archive(&self) -> Result<&dyn Archive, StoreError> {
        self.archive.as_deref().ok_or_else(|| StoreError::Archive {
            detail: "this node's configuration has no archive.place".to_owned(),
        })
    }

    /// The roots of a segment's tiles.
    pub(super) fn archived_roots(
        &self,
        rows: &dyn Rows,
        segment: u64,
    ) -> Result<Arc<Vec<Hash>>, StoreError> {
        let subtree = Subtree {
            level: SEGMENT_LEVEL,
            index: segment,
        };
        let root = root_of(self, rows, subtree)?;
        if let Some((_, roots)) = self.last_roots.lock().clone().filter(|it| it.0 == root) {
            return Ok(roots);
        }
        let roots = Arc::new(self.archive()?.hashes(1, segment..segment + 1)?);
        if roots.len() != TILE_LEAVES || root_over(roots.to_vec()) != root {
            return Err(changed(segment * SEGMENT_TILES));
        }
        *self.last_roots.lock() = Some((root, Arc::clone(&roots)));
        Ok(roots)
    }

    pub(super) fn archived_leaves(&self, tile: u64, root: Hash) -> Result<Run, StoreError> {
        let leaves = self.archive()?.leaves(tile..tile + 1)?;
        let hashes: Vec<_> = leaves.iter().map(|it| leaf_hash(it)).collect();
        if hashes.len() != TILE_LEAVES || root_over(hashes) != root {
            return Err(changed(tile));
        }
        Ok((tile << TILE_LEVEL..)
            .map(AuditSequence)
            .zip(leaves)
            .collect())
    }

    /// The first segment that this node must still check. Skips archived segments of which this node has no copy.
    fn unchecked_segment(&self) -> Result<u64, StoreError> {
        let checked = self.checked.load(Relaxed);
        // Before the files are listed, because leaves move from rows into files.
        let skipped = reach(&*self.slot)?
            .archived
            .min(count(&*self.slot)? / SEGMENT_TILES);
        let files = self.slot.with(Store::segments)?.into_iter();
        Ok(files
            .filter(|it| *it >= checked)
            .fold(skipped.max(checked), u64::min))
    }

    /// Returns false if the archive does not have [`Self::unchecked_segment`] yet.
    fn check_archive(&self) -> Result<bool, StoreError> {
        let (log, key) = {
            let state = self.state.read();
            let key = state.custodians().audit_keys();
            (state.audit().clone(), key.unwrap_or_default())
        };
        let segment = self.unchecked_segment()?;
        let is_there = segment < log.size() >> SEGMENT_LEVEL
            && segment < self.archive()?.size(&key)? >> SEGMENT_LEVEL;
        if is_there {
            self.check_segment(&*self.slot, &log, segment)?;
            self.checked.fetch_max(segment + 1, Relaxed);
        }
        Ok(is_there)
    }

    /// A snapshot replaces this node's rows, and brings no archived leaves. So the archive must have those that this node would lose.
    pub(super) fn check_replaced(&self, rows: &dyn Rows, theirs: &State) -> Result<(), StoreError> {
        let size = self.state.read().audit().size();
        let (whole, begun) = (size >> SEGMENT_LEVEL, size.div_ceil(1 << SEGMENT_LEVEL));
        let end = begun.min(theirs.archived().agreed().archived);
        while let Some(segment) = Some(self.unchecked_segment()?).filter(|it| *it < end) {
            self.check_segment(rows, theirs.audit(), segment)?;
            // An incomplete segment stays unchecked: if the snapshot is never installed, this node may fill it with other records.
            if segment == whole {
                break;
            }
            self.checked.fetch_max(segment + 1, Relaxed);
        }
        Ok(())
    }

    /// Whether `log` has the root that the rows give for this segment. The rows may be from a forged snapshot.
    fn has_root(&self, rows: &dyn Rows, log: &AuditTree, segment: u64) -> Result<bool, StoreError> {
        let before = (0..u64::BITS - SEGMENT_LEVEL)
            .rev()
            .filter(|bit| segment >> bit & 1 == 1);
        let mut begun = AuditTree::default();
        for level in before.chain([0]).map(|bit| bit + SEGMENT_LEVEL) {
            let index = begun.size() >> level;
            begun.append_subtree(level, root_of(self, rows, Subtree { level, index })?);
        }
        begun.is_extended_by(log, |subtree| root_of(self, rows, subtree))
    }

    /// Reads all files of a segment in the archive.
    fn check_segment(
        &self,
        rows: &dyn Rows,
        log: &AuditTree,
        segment: u64,
    ) -> Result<(), StoreError> {
        let archive = self.archive()?;
        if !self.has_root(rows, log, segment)? {
            return Err(corrupt(&format!(
                "the root of segment {segment} of the audit log"
            )));
        }
        // The file may have changed since it was read last.
        *self.last_roots.lock() = None;
        let roots = self.archived_roots(rows, segment)?;
        let firsts = (segment * SEGMENT_TILES..).step_by(ARCHIVE_TILES_AT_ONCE);
        for (roots, first) in roots.chunks(ARCHIVE_TILES_AT_ONCE).zip(firsts) {
            let tiles = first..first + roots.len() as u64;
            let hashes: Vec<_> = archive
                .leaves(tiles.clone())?
                .iter()
                .map(|it| leaf_hash(it))
                .collect();
            let found = hashes
                .as_chunks::<TILE_LEAVES>()
                .0
                .iter()
                .map(|it| root_over(it.to_vec()));
            if !found.eq(roots.iter().copied()) || archive.hashes(0, tiles)? != hashes {
                return Err(changed(first));
            }
        }
        Ok(())
    }

    /// Returns whether there was something to drop.
    async fn drop_archived(&self) -> Result<bool, StoreError> {
        let _alone = self.taking.lock().await;
        let (slot, agreed) = (&*self.slot, reach(&*self.slot)?);
        let wanted = agreed.archived.min(self.unchecked_segment()?);
        if count(slot)? / SEGMENT_TILES < wanted {
            self.move_leaves().await?;
        }
        let segments = wanted.min(count(slot)? / SEGMENT_TILES);
        let first_tile = Subtree {
            level: TILE_LEVEL,
            index: segments * SEGMENT_TILES,
        };
        let (mut batch, mut shortened) = (Batch::new(), Vec::new());
        for (table, kept) in [
            (Table::Tiles, first_tile.index.to_be_bytes().to_vec()),
            (Table::AuditTree, first_tile.row()),
            (
                Table::PersonalData,
                agreed.expired_records().to_be_bytes().to_vec(),
            ),
        ] {
            if !slot
                .scan(table.name(), Unbounded, Excluded(&kept), 1)?
                .is_empty()
            {
                batch.delete_range(table.name(), [], kept.clone());
                shortened.push((table.name(), kept));
            }
        }
        let mut files = slot.with(Store::segments)?;
        files.retain(|it| *it < segments);
        if shortened.is_empty() && files.is_empty() {
            return Ok(false);
        }
        slot.with(|store| store.write(batch))?;
        // Otherwise a power failure could bring back rows that point to the files.
        slot.sync().await?;
        for number in files {
            block_in_place(|| slot.with(|store| store.remove_segment(number)))?;
        }
        for (table, kept) in shortened {
            slot.reclaim(table, kept).await?;
        }
        // The batches of these records have left removed rows, too. RocksDB would keep them until this small table grows.
        slot.reclaim(Table::Batches.name(), vec![u8::MAX]).await?;
        Ok(true)
    }
}

impl StateMachine {
    pub(crate) fn check_archive(&self) -> Result<bool, StoreError> {
        self.0.check_archive()
    }

    pub(crate) fn checked_segments(&self) -> u64 {
        self.0.checked.load(Relaxed)
    }

    /// Returns whether a new snapshot is due: a node that gets an older one would ask for the dropped segments.
    pub(crate) async fn drop_archived(&self) -> Result<bool, StoreError> {
        let agreed = self.with_state(|state| state.archived().agreed());
        if agreed == Reach::default() {
            return Ok(false);
        }
        let dropped = self.0.drop_archived().await;
        let dropped = dropped.inspect_err(|error| self.0.slot.note(error))?;
        Ok(self.0.followed.swap(agreed.archived, Relaxed) < agreed.archived || dropped)
    }
}
