//! Batches wait a moment, and a thread hands them to RocksDB together. So the caller does not wait for RocksDB, and RocksDB gets a row
//! only once, however often it has changed (docs/adr/0060). Nobody can tell: reads, syncs and checkpoints first hand over what waits.
//! The segments of these batches share one sync, which comes before their rows.

use super::{Inner, Live};
use crate::limits::{BATCHES_WAIT, BATCHES_WAITING_BYTES_MAX};
use crate::segments::Segment;
use conclave_env::store::{Batch, StoreError, Write};
use parking_lot::{Condvar, Mutex, RwLockReadGuard};
use rocksdb::WriteBatch;

/// Take locks in the order of the fields.
#[derive(Default)]
pub(super) struct Waiting {
    /// Held while batches are on their way to RocksDB. Has the error if some never arrived: then no read is right any more.
    lost: Mutex<Option<StoreError>>,
    /// The batches as one, and their bytes.
    writes: Mutex<(Batch, usize)>,
    /// Tells the thread that the writes may be due.
    changed: Condvar,
}

/// Whether the thread should stop waiting: before writers must do its work, and after somebody has done it.
fn is_due(waiting_bytes: usize) -> bool {
    !(1..BATCHES_WAITING_BYTES_MAX / 2).contains(&waiting_bytes)
}

fn row(write: &Write) -> Option<(&str, &[u8])> {
    match write {
        Write::Put { table, key, .. } | Write::Delete { table, key } => Some((table, key)),
        Write::DeleteRange { .. } => None,
    }
}

/// Leaves out the writes that a later one replaces. Between two deletions of ranges, the rows are sorted, which saves RocksDB searches.
fn last_writes(writes: &mut [Write]) -> impl Iterator<Item = &Write> {
    for rows in writes.split_mut(|it| row(it).is_none()) {
        rows.sort_by(|one, other| row(one).cmp(&row(other)));
    }
    let is_same = |one: &Write, next: &Write| row(one).is_some() && row(one) == row(next);
    writes.chunk_by(is_same).filter_map(<[Write]>::last)
}

fn bytes(write: &Write) -> usize {
    size_of::<Write>()
        + match write {
            Write::Put { key, value, .. } => key.len() + value.len(),
            Write::Delete { key, .. } => key.len(),
            Write::DeleteRange { from, to, .. } => from.len() + to.len(),
        }
}

impl Inner {
    /// Returns whether no other batch waits.
    pub(super) fn add_waiting(&self, batch: Batch) -> Result<bool, StoreError> {
        if self.waiting.writes.lock().1 >= BATCHES_WAITING_BYTES_MAX {
            self.write_waiting()?;
        }
        self.unless_failed(|| {
            let (all, waiting_bytes) = &mut *self.waiting.writes.lock();
            let is_first = *waiting_bytes == 0;
            let in_segments = batch.segment_writes.iter().map(|it| it.data.len());
            *waiting_bytes += batch
                .writes
                .iter()
                .map(bytes)
                .chain(in_segments)
                .sum::<usize>();
            all.writes.extend(batch.writes);
            all.segment_writes.extend(batch.segment_writes);
            if is_due(*waiting_bytes) {
                self.waiting.changed.notify_one();
            }
            Ok(is_first)
        })
    }

    pub(super) fn write_soon(&self) -> Result<(), StoreError> {
        let Waiting {
            writes, changed, ..
        } = &self.waiting;
        changed.wait_while_for(&mut writes.lock(), |it| !is_due(it.1), BATCHES_WAIT);
        self.write_waiting()
    }

    /// When this succeeds, RocksDB has all earlier batches.
    pub(super) fn write_waiting(&self) -> Result<(), StoreError> {
        let mut lost = self.waiting.lost.lock();
        let (all, bytes) = std::mem::take(&mut *self.waiting.writes.lock());
        if bytes > 0 {
            self.waiting.changed.notify_one();
            *lost = self.unless_failed(|| self.write(all)).err();
        }
        lost.clone().map_or(Ok(()), Err)
    }

    pub(super) fn to_read(&self) -> Result<RwLockReadGuard<'_, Live>, StoreError> {
        self.write_waiting()?;
        Ok(self.live.read())
    }

    fn write(&self, all: Batch) -> Result<(), StoreError> {
        for writes in (all.segment_writes).chunk_by(|one, next| one.number == next.number) {
            Segment::of(&self.dir, writes[0].number).write_durably(writes)?;
        }
        let mut writes = all.writes;
        let _gate = self.gate.read();
        let live = self.live.read();
        let mut batch = WriteBatch::with_capacity_bytes(writes.iter().map(bytes).sum());
        for write in last_writes(&mut writes) {
            match write {
                Write::Put { table, key, value } => batch.put_cf(live.table(table), key, value),
                Write::Delete { table, key } => batch.delete_cf(live.table(table), key),
                // RocksDB gives an error for an empty range.
                Write::DeleteRange { from, to, .. } if from >= to => {}
                Write::DeleteRange { table, from, to } => {
                    batch.delete_range_cf(live.table(table), from, to);
                }
            }
        }
        live.db.write(batch).map_err(|error| self.error(error))?;
        // RocksDB may have written table files meanwhile, so the MANIFEST may have grown. If another thread has the watermark,
        // that thread checks this itself.
        match self.watermark.try_lock() {
            Some(mut watermark) => watermark.look(),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_is_written_once_unless_a_range_is_deleted_in_between() {
        let (mut all, mut last) = (Batch::new(), Batch::new());
        for count in 0..100 {
            all.put("usage", [count % 2], [count]);
            all.put("meta", [0], [count]);
        }
        all.delete("usage", [0]);
        last.put("meta", [0], [99]);
        last.delete("usage", [0]);
        last.put("usage", [1], [99]);
        for batch in [&mut all, &mut last] {
            batch.delete_range("usage", [0], [9]);
            batch.delete_range("meta", [0], [9]);
            batch.put("usage", [1], [7]);
        }
        let written: Vec<_> = last_writes(&mut all.writes).cloned().collect();
        assert_eq!(written, last.writes);
    }
}
