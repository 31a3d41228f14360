//! An open journal: what its callers and its threads share.

use super::super::Work;
use super::super::error::corrupt;
use super::super::files;
use super::super::watermark::Watermark;
use super::folder::{self, Folder, WATERMARK, size};
use super::index::{Entry, Extent, Index};
use super::record::{Draft, Kind};
use super::writer::{Unwritten, Writer, mark};
use conclave_env::store::{Row, StoreError};
use parking_lot::{Mutex, RwLock};
use std::collections::VecDeque;
use std::fs::File;
use std::io::ErrorKind;
use std::ops::Bound::Included;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

/// The oldest file is removed when at most one in this many of its bytes is in use.
const USED_ONE_IN: u64 = 8;

/// Take locks in the order of the fields.
pub(super) struct Shared {
    /// Readers hold this, so that no file is removed under them.
    reading: RwLock<()>,
    writer: Mutex<Writer>,
    memory: Mutex<Memory>,
    watermark: Mutex<Watermark>,
    /// The end of the records at the last sync.
    synced: AtomicU64,
    /// The first failed write. It is final: nobody knows what is on the disk.
    failed: Mutex<Option<StoreError>>,
    pub(super) folder: Folder,
    _lock: File,
}

struct Memory {
    index: Index,
    unwritten: VecDeque<Unwritten>,
    /// Whether [`Shared::tidy`] has new work.
    is_untidy: bool,
}

/// A row that the index has found.
struct Found {
    key: Vec<u8>,
    place: Extent,
    file: u64,
    /// The value, unless it is in its file.
    unwritten: Option<Vec<u8>>,
}

impl Memory {
    fn push(&mut self, draft: Draft, file_bytes: u64) {
        let position = self.index.end;
        if position - self.index.last_file() + draft.bytes() > file_bytes {
            self.end_file();
        }
        let (file, bytes) = (self.index.last_file(), draft.at(position));
        self.index.apply(&bytes).expect("this version wrote it");
        self.unwritten.push_back(Unwritten {
            file,
            position,
            bytes: bytes.into(),
        });
    }

    /// The next record begins a file.
    fn end_file(&mut self) {
        self.index.files.insert(self.index.end, 0);
        self.is_untidy = true;
    }

    fn find(&self, (key, place): &Entry) -> Found {
        let before = |it: &Unwritten| it.position < place.position;
        let record = self.unwritten.partition_point(before).checked_sub(1);
        let record = record.map(|it| &self.unwritten[it]);
        Found {
            key: key.clone(),
            place: *place,
            file: (self.index.file_of(place.position)).expect("a file stays while it has rows"),
            unwritten: record.map(|it| value_in(&it.bytes, it.position, *place).to_vec()),
        }
    }
}

/// `bytes` begin at `position`. Empty if they end before the value does.
fn value_in(bytes: &[u8], position: u64, place: Extent) -> &[u8] {
    let start = size(place.position - position);
    let value = bytes.get(start..start + place.bytes as usize);
    value.unwrap_or_default()
}

impl Shared {
    pub(super) fn open(dir: &Path, work: Work) -> Result<Self, StoreError> {
        let watermark = dir.join(WATERMARK);
        if !dir.exists() {
            return Err(corrupt(dir, "it is missing"));
        }
        let lock = files::lock(dir)?;
        let mut watermark = Watermark::open(&watermark)?;
        let folder = Folder::new(dir, work)?;
        let (writer, index) = Writer::recover(&folder, &mut watermark)?;
        Ok(Self {
            reading: RwLock::new(()),
            synced: writer.end.into(),
            watermark: Mutex::new(watermark),
            writer: Mutex::new(writer),
            memory: Mutex::new(Memory {
                index,
                unwritten: VecDeque::new(),
                is_untidy: true,
            }),
            failed: Mutex::new(None),
            folder,
            _lock: lock,
        })
    }

    /// Runs a write, unless an earlier write has failed. Remembers a failure.
    fn writing(&self, write: impl FnOnce() -> Result<(), StoreError>) -> Result<(), StoreError> {
        self.failed.lock().clone().map_or(Ok(()), Err)?;
        write().inspect_err(|error| {
            self.failed.lock().get_or_insert_with(|| error.clone());
        })
    }

    /// Makes a batch visible. It is only in memory until [`Shared::write_out`].
    pub(super) fn push(&self, draft: Draft, frees_space: bool) -> Result<(), StoreError> {
        self.writing(|| {
            let mut memory = self.memory.lock();
            memory.push(draft, self.folder.file_bytes);
            memory.is_untidy |= frees_space;
            Ok(())
        })
    }

    pub(super) fn unwritten_bytes(&self) -> u64 {
        let memory = self.memory.lock();
        let first = memory.unwritten.front();
        first.map_or(0, |it| memory.index.end - it.position)
    }

    /// Writes the earlier batches into their files.
    pub(super) fn write_out(&self) -> Result<(), StoreError> {
        let mut writer = self.writer.lock();
        self.writing(|| {
            let records: Vec<_> = self.memory.lock().unwritten.iter().cloned().collect();
            writer.write(&self.folder, &records)?;
            self.memory.lock().unwritten.drain(..records.len());
            Ok(())
        })
    }

    /// Makes the earlier batches durable. Returns where they end.
    pub(super) fn sync(&self) -> Result<u64, StoreError> {
        self.write_out()?;
        let end = self.writer.lock().end;
        self.synced.fetch_max(end, Ordering::Relaxed);
        Ok(end)
    }

    /// From now on it is damage if a record is missing that was synced so far.
    pub(super) fn advance_watermark(&self) -> Result<(), StoreError> {
        let mut watermark = self.watermark.lock();
        let (first, end) = (
            watermark.mark().generation,
            self.synced.load(Ordering::Relaxed),
        );
        self.writing(|| watermark.advance(mark(first, end)))
    }

    pub(super) fn flush(&self) -> Result<(), StoreError> {
        self.sync()?;
        self.advance_watermark()
    }

    /// Reads the rows that `choose` finds in the index.
    pub(super) fn read(
        &self,
        choose: impl FnOnce(&Index) -> Vec<Entry>,
    ) -> Result<Vec<Row>, StoreError> {
        let _reading = self.reading.read();
        let found = {
            let memory = self.memory.lock();
            let rows = choose(&memory.index);
            rows.iter().map(|row| memory.find(row)).collect()
        };
        self.load(found)
    }

    /// Values that follow each other in a file share one read.
    fn load(&self, mut found: Vec<Found>) -> Result<Vec<Row>, StoreError> {
        let follows = |one: &Found, next: &Found| {
            one.file == next.file
                && one.place.position < next.place.position
                && next.unwritten.is_none()
        };
        let mut rows = Vec::with_capacity(found.len());
        for run in found.chunk_by_mut(follows) {
            let (file, start, last) = (run[0].file, run[0].place.position, &run[run.len() - 1]);
            let end = last.place.position + u64::from(last.place.bytes);
            let damaged = |detail| corrupt(&folder::path_of(&self.folder.dir, file), detail);
            let bytes = match run[0].unwritten.take() {
                Some(value) => value,
                None => match self.folder.read(file, start - file..end - file) {
                    Err(it) if it.kind() == ErrorKind::NotFound => Err(damaged("it is missing")),
                    read => read.map_err(|error| self.folder.error(file, &error)),
                }?,
            };
            for Found { key, place, .. } in run {
                let value = value_in(&bytes, start, *place);
                if crc32fast::hash(value) != place.checksum {
                    return Err(damaged("the checksum of a row differs"));
                }
                rows.push((std::mem::take(key), value.to_vec()));
            }
        }
        Ok(rows)
    }

    /// Whether somebody must call [`Shared::tidy`]. Says so only once for the same work.
    pub(super) fn takes_tidying(&self) -> bool {
        std::mem::take(&mut self.memory.lock().is_untidy)
    }

    /// Removes the oldest files if they are nearly unused, and prepares the next file. Only one thread may tidy or erase.
    pub(super) fn tidy(&self) -> Result<(), StoreError> {
        let is_unused = |used: u64| used <= self.folder.file_bytes / USED_ONE_IN;
        let last = self.memory.lock().index.last_file();
        self.remove_while(|file, used| file < last && is_unused(used))?;
        self.flush()?;
        self.writing(|| self.folder.prepare())
    }

    /// Removes all files that have an overwritten or removed row of this table.
    pub(super) fn erase(&self, table: &str) -> Result<(), StoreError> {
        let dead = {
            let mut memory = self.memory.lock();
            let dead = memory.index.last_file_with_dead(table.as_bytes());
            if dead == Some(memory.index.last_file()) {
                memory.end_file();
                memory.push(Draft::empty(), self.folder.file_bytes);
            }
            dead
        };
        self.remove_while(|file, _| Some(file) <= dead)?;
        self.flush()
    }

    /// Removes files from the oldest on, so that no removed row can come back. The rows that are still in use move to the end first.
    fn remove_while(&self, may_go: impl Fn(u64, u64) -> bool) -> Result<(), StoreError> {
        loop {
            let (next, rows) = {
                let index = &self.memory.lock().index;
                let mut files = index.files.iter();
                let goes = files.next().is_some_and(|(it, used)| may_go(*it, *used));
                match files.next() {
                    Some((next, _)) if goes => (*next, index.rows_before(*next)),
                    Some(_) | None => return Ok(()),
                }
            };
            for (table, rows) in rows {
                self.writing(|| self.carry(&table, &rows))?;
            }
            self.sync()?;
            {
                // After this, the files before `next` may be removed.
                let mut watermark = self.watermark.lock();
                let end = self.synced.load(Ordering::Relaxed);
                self.writing(|| {
                    watermark
                        .advance(mark(next, end))
                        .and_then(|()| watermark.pin())
                })?;
            }
            // Waits for the readers that have found a row in this file.
            drop(self.reading.write());
            self.memory.lock().index.files.pop_first();
            self.writing(|| self.folder.remove_before(next))?;
        }
    }

    /// Writes rows again, except those that were changed meanwhile.
    fn carry(&self, table: &[u8], rows: &[Entry]) -> Result<(), StoreError> {
        let found = {
            let memory = self.memory.lock();
            rows.iter().map(|row| memory.find(row)).collect()
        };
        for (row, (key, value)) in rows.iter().zip(self.load(found)?) {
            let mut draft = Draft::empty();
            draft.add(Kind::Put, table, &key, &value);
            let mut memory = self.memory.lock();
            let now = (memory.index.rows(table, Included(&key), Included(&key))).next();
            if now.as_ref() == Some(row) {
                memory.push(draft, self.folder.file_bytes);
            }
        }
        Ok(())
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        let has_failed = self.failed.lock().is_some();
        let closed = self.write_out().and_then(|()| self.advance_watermark());
        if let Err(error) = closed.and_then(|()| self.watermark.lock().sync())
            && !has_failed
        {
            tracing::warn!(%error, "the log was not synced at close");
        }
    }
}
