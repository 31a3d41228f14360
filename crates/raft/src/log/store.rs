//! [`LogStore`]: implements openraft's log storage on a journal.
//!
//! Votes, truncations and purges are durable when their call returns. An append is readable when its call returns, but acknowledged
//! only after the next sync. The store keeps the order of all writes, so a crash always leaves a prefix of them.

use super::marks::{Mark, Marks};
use super::recent::Recent;
use super::{ENTRIES, META};
use crate::codec;
use crate::limits::APPEND_BYTES;
use crate::slot::JournalSlot;
use crate::types::{Entry, LogId, Types, Vote};
use conclave_core::{LogIndex, NodeId};
use conclave_env::task_group::{apart, spawn};
use conclave_env::{Batch, StoreError};
use openraft::OptionalSend;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use parking_lot::Mutex;
use serde::{Serialize, de::DeserializeOwned};
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;

pub(crate) const VOTE_ROW: &[u8] = b"vote";
pub(crate) const COMMITTED_ROW: &[u8] = b"committed";
pub(crate) const PURGED_ROW: &[u8] = b"purged";
/// Prefix of the rows that say how many bytes the log had up to an entry. The entry's index follows the prefix.
const MARK_ROW: &[u8] = b"mark-";
/// Sorts after every index.
const END_OF_ENTRIES: [u8; 9] = [0xff; 9];

/// The log and vote of this node. Clones share them.
#[derive(Clone)]
pub(crate) struct LogStore(Arc<Log>);

struct Log {
    node: NodeId,
    slot: Arc<JournalSlot>,
    memory: Mutex<Memory>,
}

/// The part of the log that is known without reading the disk.
struct Memory {
    vote: Option<Vote>,
    purged: Option<LogId>,
    last: Option<LogId>,
    /// Not on the disk yet.
    committed: Option<LogId>,
    recent: Recent,
    marks: Marks,
}

fn mark_row(index: u64) -> Vec<u8> {
    [MARK_ROW, &index.to_be_bytes()].concat()
}

fn read_marks(slot: &JournalSlot) -> Result<Vec<Mark>, StoreError> {
    let (from, to) = (mark_row(0), mark_row(u64::MAX));
    let (from, to) = (Bound::Included(&*from), Bound::Included(&*to));
    let rows = slot.with(|store| store.scan(META, from, to, usize::MAX))?;
    let mark = |(row, value): (Vec<u8>, Vec<u8>)| {
        let index = row.strip_prefix(MARK_ROW)?.try_into().ok()?;
        let appended = value.try_into().ok()?;
        Some(Mark {
            index: u64::from_be_bytes(index),
            appended: u64::from_be_bytes(appended),
        })
    };
    let marks = rows.into_iter().map(mark).collect::<Option<_>>();
    marks.ok_or_else(|| slot.corrupt(&"a mark of the log's length"))
}

fn row(index: u64) -> Vec<u8> {
    index.to_be_bytes().to_vec()
}

pub(crate) fn read_meta<T: DeserializeOwned>(
    slot: &JournalSlot,
    row: &[u8],
) -> Result<Option<T>, StoreError> {
    let Some(bytes) = slot.with(|store| store.read(META, row))? else {
        return Ok(None);
    };
    let name = String::from_utf8_lossy(row);
    codec::decode(&bytes)
        .map(Some)
        .map_err(|e| slot.corrupt(&format!("{name}: {e}")))
}

/// Bytes of the entries after the one at `index`, or of all entries. These are few, because marks are not far apart.
fn bytes_behind(slot: &JournalSlot, index: Option<u64>) -> Result<u64, StoreError> {
    let mut from = row(index.map_or(0, |index| index + 1));
    let mut bytes = 0;
    loop {
        let (first, end) = (Bound::Included(&*from), Bound::Unbounded);
        let rows = slot.with(|store| store.scan(ENTRIES, first, end, READ_ROWS))?;
        let Some((last, _)) = rows.last() else {
            return Ok(u64::try_from(bytes).unwrap_or(u64::MAX));
        };
        // The next possible row.
        from = [last, &[0][..]].concat();
        bytes += rows.iter().map(|(_, entry)| entry.len()).sum::<usize>();
    }
}

fn meta<T: Serialize>(row: &[u8], value: &T) -> Batch {
    let mut batch = Batch::new();
    batch.put(META, row, codec::encode(value));
    batch
}

impl LogStore {
    /// Reads the end of the log. Later, the length of the log is known with a precision of `mark_bytes`.
    pub(crate) fn load(
        node: NodeId,
        slot: Arc<JournalSlot>,
        mark_bytes: u64,
    ) -> Result<Self, StoreError> {
        let vote = read_meta(&slot, VOTE_ROW)?;
        let purged: Option<LogId> = read_meta(&slot, PURGED_ROW)?;
        let last = slot.with(|store| store.last(ENTRIES))?;
        let last = last
            .map(|(_, bytes)| decode_entry(&slot, &bytes))
            .transpose()?;
        let last = last.map(|entry| entry.log_id).or(purged);
        let mut marks = Marks::new(mark_bytes, read_marks(&slot)?);
        marks.resume(bytes_behind(&slot, marks.last())?);
        let memory = Mutex::new(Memory {
            vote,
            purged,
            last,
            committed: None,
            recent: Recent::default(),
            marks,
        });
        Ok(Self(Arc::new(Log { node, slot, memory })))
    }

    pub(crate) fn purged(&self) -> Option<LogId> {
        self.0.memory.lock().purged
    }

    pub(crate) fn last(&self) -> Option<LogIndex> {
        let last = self.0.memory.lock().last;
        last.map(|id| LogIndex(id.index))
    }

    /// The last marked entry with at least `bytes` bytes of the log between it and the entry at `end`.
    pub(crate) fn before(&self, end: u64, bytes: u64) -> Option<u64> {
        self.0.memory.lock().marks.before(end, bytes)
    }

    /// The part of a range that the log has.
    fn clamp(&self, range: &impl RangeBounds<u64>) -> Range<u64> {
        let memory = self.0.memory.lock();
        let first = memory.purged.map_or(0, |id| id.index + 1);
        let end = memory.last.map_or(0, |id| id.index + 1);
        let from = match range.start_bound() {
            Bound::Included(index) => *index,
            Bound::Excluded(index) => index.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let to = match range.end_bound() {
            Bound::Included(index) => index.saturating_add(1),
            Bound::Excluded(index) => *index,
            Bound::Unbounded => u64::MAX,
        };
        let from = from.max(first);
        from..to.min(end).max(from)
    }

    /// Entries of a range, up to `bytes_max`, but at least one if there is one.
    async fn entries(&self, range: Range<u64>, bytes_max: usize) -> io::Result<Vec<Entry>> {
        if range.is_empty() {
            return Ok(Vec::new());
        }
        if let Some(entries) = self.0.memory.lock().recent.get(&range, bytes_max) {
            return Ok(entries);
        }
        let log = self.clone();
        let read = apart(async move { log.read_entries(&log.clamp(&range), bytes_max) });
        read.await.map_err(io::Error::other)
    }

    fn read_entries(&self, range: &Range<u64>, bytes_max: usize) -> Result<Vec<Entry>, StoreError> {
        let (mut entries, mut bytes, mut from) = (Vec::new(), 0, range.start);
        while from < range.end && bytes < bytes_max {
            let (start, end) = (row(from), row(range.end));
            let bounds = (
                Bound::Included(start.as_slice()),
                Bound::Excluded(end.as_slice()),
            );
            let rows = self
                .0
                .slot
                .with(|store| store.scan(ENTRIES, bounds.0, bounds.1, READ_ROWS))?;
            if rows.is_empty() {
                break;
            }
            for (_, value) in rows {
                bytes += value.len();
                if bytes > bytes_max && !entries.is_empty() {
                    break;
                }
                let entry = decode_entry(&self.0.slot, &value)?;
                from = entry.log_id.index + 1;
                entries.push(entry);
            }
        }
        Ok(entries)
    }

    fn write(&self, batch: Batch) -> Result<(), StoreError> {
        self.0.slot.with(|store| store.write(batch))
    }
}

/// Rows read from the disk at a time.
const READ_ROWS: usize = 64;

fn decode_entry(slot: &JournalSlot, bytes: &[u8]) -> Result<Entry, StoreError> {
    codec::decode(bytes).map_err(|e| slot.corrupt(&format!("an entry: {e}")))
}

impl RaftLogReader<Types> for LogStore {
    async fn try_get_log_entries<R>(&mut self, range: R) -> io::Result<Vec<Entry>>
    where
        R: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        self.entries(self.clamp(&range), usize::MAX).await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.entries(self.clamp(&(start..end)), APPEND_BYTES).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.0.memory.lock().vote)
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let memory = self.0.memory.lock();
        Ok(LogState {
            last_purged_log_id: memory.purged,
            last_log_id: memory.last,
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.write(meta(VOTE_ROW, vote)).map_err(io::Error::other)?;
        self.0.slot.sync().await.map_err(io::Error::other)?;
        self.0.memory.lock().vote = Some(*vote);
        Ok(())
    }

    /// The index is written with the next append. It only makes a restart faster, so it does not need its own write.
    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.0.memory.lock().committed = committed;
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        if let Some(noted) = self.0.memory.lock().committed {
            return Ok(Some(noted));
        }
        let committed: Option<Option<LogId>> =
            read_meta(&self.0.slot, COMMITTED_ROW).map_err(io::Error::other)?;
        Ok(committed.flatten())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry, IntoIter: OptionalSend> + OptionalSend,
    {
        let leads = {
            let encoded = entries.into_iter().map(|it| (codec::encode(&it), it));
            let encoded: Vec<(Vec<u8>, Entry)> = encoded.collect();
            let mut batch = Batch::new();
            let mut appended = Vec::new();
            let mut memory = self.0.memory.lock();
            for (bytes, entry) in encoded {
                let index = entry.log_id.index;
                if let Some(mark) = memory.marks.append(index, bytes.len()) {
                    batch.put(META, mark_row(index), mark.appended.to_be_bytes());
                }
                appended.push((entry, bytes.len()));
                batch.put(ENTRIES, row(index), bytes);
            }
            if let Some(committed) = memory.committed.take() {
                batch.put(META, COMMITTED_ROW, codec::encode(&Some(committed)));
            }
            self.write(batch).map_err(io::Error::other)?;
            for (entry, bytes) in appended {
                memory.last = Some(entry.log_id);
                memory.recent.push(entry, bytes);
            }
            (memory.vote).is_none_or(|it| it.leader_id.node_id == self.0.node.0)
        };
        let done =
            move |result: Result<_, _>| callback.io_completed(result.map_err(io::Error::other));
        if leads {
            // A leader sends its entries meanwhile, and its heartbeats also if its disk stalls.
            self.0.slot.sync_then(done);
        } else {
            // This runs after openraft has appended all that has arrived.
            let slot = Arc::clone(&self.0.slot);
            spawn(async move { slot.sync_in_place(done) });
        }
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let from = last.map_or(0, |id| id.index + 1);
        {
            let mut batch = Batch::new();
            batch.delete_range(ENTRIES, row(from), END_OF_ENTRIES);
            batch.delete_range(META, mark_row(from), mark_row(u64::MAX));
            let mut memory = self.0.memory.lock();
            self.write(batch).map_err(io::Error::other)?;
            memory.recent.truncate(from);
            memory.marks.truncate(from);
            let left = bytes_behind(&self.0.slot, memory.marks.last());
            memory.marks.resume(left.map_err(io::Error::other)?);
            if memory.last > last {
                memory.last = last.max(memory.purged);
            }
        }
        self.0.slot.sync().await.map_err(io::Error::other)
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        {
            let mut batch = meta(PURGED_ROW, &upto);
            batch.delete_range(ENTRIES, row(0), row(upto.index + 1));
            let mut memory = self.0.memory.lock();
            memory.marks.purge(upto.index + 1);
            let kept = memory.marks.first().unwrap_or(0);
            batch.delete_range(META, mark_row(0), mark_row(kept));
            self.write(batch).map_err(io::Error::other)?;
            memory.recent.purge(upto.index + 1);
            memory.purged = Some(upto);
            // A snapshot can end after the last entry of the log.
            memory.last = memory.last.max(Some(upto));
        }
        self.0.slot.sync().await.map_err(io::Error::other)
    }
}
