//! One open database.

mod erasure;
mod images;
mod opening;
mod waiting;

use super::Work;
use super::checkpoints::{Checkpoints, files_dir};
use super::error::{corrupt, io_error, rocks_error};
use super::finisher::Finisher;
use super::generation;
use super::receiver::RocksReceiver;
use super::rows::{self, ReadOnly};
use super::segments::Segment;
use super::syncer::Syncer;
use super::watermark::{Mark, Watermark};
use conclave_env::checkpoint::{is_checkpoint_name, objection};
use conclave_env::store::{
    Batch, Checkpoint, Database, Done, Receiver, Row, Rows, Store, StoreError, Tables, Taken,
};
use opening::{create, open_existing};
use parking_lot::{Mutex, RwLock};
use rocksdb::{Cache, ColumnFamily, DB, IteratorMode};
use std::fs::File;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use waiting::Waiting;

pub(crate) struct RocksStore {
    // Dropped first: these threads answer waiting callers, then release the database. `None`: the caller
    // does the work itself.
    writer: Option<Syncer>,
    syncer: Option<Syncer>,
    finisher: Option<Finisher>,
    inner: Arc<Inner>,
}

/// What the store and its threads share.
struct Inner {
    dir: PathBuf,
    database: Database,
    cache: Cache,
    work: Work,
    live: RwLock<Live>,
    /// Writers lock this shared, so that a checkpoint is taken between two batches.
    gate: RwLock<()>,
    waiting: Waiting,
    watermark: Mutex<Watermark>,
    checkpoints: Arc<Checkpoints>,
    /// Number of syncs of the log. Callers who wait together share one.
    syncs: AtomicU64,
    /// The last table file that was read again to find damage.
    scrubbed: Mutex<String>,
    is_closing: AtomicBool,
    /// The first failed write. It is final: after a failed fsync nobody knows what is on the disk.
    failed: Mutex<Option<StoreError>>,
    /// Held while the database is open.
    _lock: File,
}

struct Live {
    db: DB,
    generation: u64,
}

impl Live {
    fn table(&self, name: &str) -> &ColumnFamily {
        self.db
            .cf_handle(name)
            .unwrap_or_else(|| panic!("no table {name} in this database"))
    }

    fn mark(&self) -> Mark {
        Mark {
            generation: self.generation,
            sequence: self.db.latest_sequence_number(),
        }
    }
}

impl RocksStore {
    pub(crate) fn open(
        dir: &Path,
        database: Database,
        cache: &Cache,
        work: Work,
    ) -> Result<Self, StoreError> {
        let failed = |error: std::io::Error| io_error(dir, &error);
        std::fs::create_dir_all(dir).map_err(failed)?;
        let lock = super::files::lock(dir)?;
        let current = generation::read_current(dir)?;
        if current.is_none() {
            must_be_new(dir, &dir.join("watermark"))?;
        }
        generation::remove_others(dir, current).map_err(failed)?;
        let checkpoints = Checkpoints::open(dir.join("checkpoints"))?;
        let (live, watermark) = match current {
            Some(current) => open_existing(dir, current, database, cache, work)?,
            None => create(dir, database, cache, work)?,
        };
        let inner = Arc::new(Inner {
            dir: dir.to_owned(),
            database,
            cache: cache.clone(),
            work,
            live: RwLock::new(live),
            gate: RwLock::new(()),
            waiting: Waiting::default(),
            watermark: Mutex::new(watermark),
            checkpoints: Arc::new(checkpoints),
            syncs: AtomicU64::new(0),
            scrubbed: Mutex::default(),
            is_closing: AtomicBool::new(false),
            failed: Mutex::new(None),
            _lock: lock,
        });
        let (of_syncer, of_writer) = (Arc::clone(&inner), Arc::clone(&inner));
        let has_threads = work == Work::Threads;
        let syncer = has_threads.then(|| Syncer::start(database.name, move || of_syncer.flush()));
        let writer = has_threads.then(|| Syncer::start("rows", move || of_writer.write_soon()));
        Ok(Self {
            writer: writer.transpose().map_err(failed)?,
            syncer: syncer.transpose().map_err(failed)?,
            finisher: has_threads.then(Finisher::default),
            inner,
        })
    }
}

/// Refuses a directory that had a database but does not name the live one. Otherwise the data in it
/// would be removed.
pub(crate) fn must_be_new(dir: &Path, watermark: &Path) -> Result<(), StoreError> {
    match Watermark::open(watermark) {
        Ok(watermark) if watermark.mark().sequence > 0 => {
            Err(corrupt(&dir.join("CURRENT_DB"), "it is missing"))
        }
        // The node crashed before the first write.
        Ok(_) | Err(StoreError::Corrupt { .. }) => Ok(()),
        Err(error) => Err(error),
    }
}

impl Inner {
    fn error(&self, error: rocksdb::Error) -> StoreError {
        rocks_error(&self.dir, error)
    }

    /// Runs a write after the batches that wait, unless an earlier write has failed.
    fn writing<T>(&self, write: impl FnOnce() -> Result<T, StoreError>) -> Result<T, StoreError> {
        self.write_waiting()?;
        self.unless_failed(write)
    }

    /// Remembers a failure.
    fn unless_failed<T>(
        &self,
        write: impl FnOnce() -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        if let Some(error) = &*self.failed.lock() {
            return Err(error.clone());
        }
        write().inspect_err(|error| {
            let is_final = !matches!(error, StoreError::NoCheckpoint { .. });
            let mut failed = self.failed.lock();
            if is_final && failed.is_none() {
                *failed = Some(error.clone());
            }
        })
    }

    /// Makes all earlier writes durable.
    fn flush(&self) -> Result<(), StoreError> {
        self.writing(|| {
            let live = self.live.read();
            // Read before the fsync, because the fsync does not cover writes during it.
            let mark = live.mark();
            live.db.flush_wal(true).map_err(|error| self.error(error))?;
            self.syncs.fetch_add(1, Ordering::Relaxed);
            self.watermark.lock().advance(mark)
        })
    }
}

impl Drop for RocksStore {
    fn drop(&mut self) {
        self.inner.is_closing.store(true, Ordering::Relaxed);
        // This ends the thread's wait. Nobody was promised that these batches are durable.
        drop(self.inner.write_waiting());
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        if let Err(error) = self.watermark.lock().sync() {
            tracing::warn!(%error, "the watermark was not synced at close");
        }
    }
}

impl RocksStore {
    /// Runs a long job in the background.
    fn later(&self, job: impl FnOnce() + Send + 'static) {
        match &self.finisher {
            Some(finisher) => finisher.run(Box::new(job)),
            None => job(),
        }
    }

    fn write_later<T>(
        &self,
        write: impl FnOnce(&Inner) -> Result<T, StoreError> + Send + 'static,
        done: impl FnOnce(Result<T, StoreError>) + Send + 'static,
    ) {
        let inner = Arc::clone(&self.inner);
        self.later(move || {
            let written = inner.writing(|| write(&inner));
            // Dropped before the answer, because the caller may then close the database.
            drop(inner);
            done(written);
        });
    }

    fn remove_later(&self, hidden: Option<PathBuf>) {
        if let Some(hidden) = hidden {
            // A failure is remembered, and the next write reports it.
            self.write_later(move |inner| inner.checkpoints.remove(&hidden), drop);
        }
    }
}

impl Tables for RocksStore {
    fn read(&self, table: &'static str, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        let live = self.inner.to_read()?;
        live.db
            .get_cf(live.table(table), key)
            .map_err(|error| self.inner.error(error))
    }

    fn scan(
        &self,
        table: &'static str,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
        limit: usize,
    ) -> Result<Vec<Row>, StoreError> {
        let live = self.inner.to_read()?;
        rows::scan(&live.db, live.table(table), (from, to), limit)
            .map_err(|error| self.inner.error(error))
    }

    fn last(&self, table: &'static str) -> Result<Option<Row>, StoreError> {
        let live = self.inner.to_read()?;
        let mut rows = live.db.iterator_cf(live.table(table), IteratorMode::End);
        let row = rows
            .next()
            .transpose()
            .map_err(|error| self.inner.error(error))?;
        Ok(row.map(|(key, value)| (key.into_vec(), value.into_vec())))
    }

    fn write(&self, batch: Batch) -> Result<(), StoreError> {
        let is_first = self.inner.add_waiting(batch)?;
        match &self.writer {
            // A failure is remembered, and the next call reports it.
            Some(writer) if is_first => writer.wait(&self.inner.dir, Box::new(drop)),
            Some(_) => {}
            None => self.inner.write_waiting()?,
        }
        Ok(())
    }

    fn sync(&self, done: Done) {
        match &self.syncer {
            Some(syncer) => syncer.wait(&self.inner.dir, done),
            None => done(self.inner.flush()),
        }
    }

    fn syncs(&self) -> u64 {
        self.inner.syncs.load(Ordering::Relaxed)
    }

    fn erase(&self, table: &'static str, done: Done) {
        self.write_later(move |inner| inner.erase(table), done);
    }
}

impl Store for RocksStore {
    fn settle(&self, done: Done) {
        self.write_later(Inner::settle, done);
    }

    fn reclaim(&self, table: &'static str, below: Vec<u8>, done: Done) {
        self.write_later(move |inner| inner.reclaim(table, &below), done);
    }

    fn checkpoint(&self, name: &str, meta: &[u8], taken: Taken) {
        assert!(
            is_checkpoint_name(name),
            "a checkpoint's name is chosen by our own code"
        );
        let built = match self.inner.writing(|| self.inner.begin_checkpoint()) {
            Ok(built) => built,
            Err(error) => return taken(Err(error)),
        };
        let (name, meta) = (name.to_owned(), meta.to_vec());
        self.write_later(move |it| it.finish_checkpoint(&built, &name, &meta), taken);
    }

    fn checkpoints(&self) -> Result<Vec<Checkpoint>, StoreError> {
        self.inner.checkpoints.list()
    }

    fn remove_checkpoint(&self, name: &str) -> Result<(), StoreError> {
        let hidden = self.inner.writing(|| self.inner.checkpoints.hide(name))?;
        self.remove_later(hidden);
        Ok(())
    }

    fn read_checkpoint(
        &self,
        name: &str,
        file: &str,
        offset: u64,
        len: usize,
    ) -> Result<Vec<u8>, StoreError> {
        self.inner.checkpoints.read(name, file, offset, len)
    }

    fn check_checkpoint(&self, name: &str) -> Result<(), StoreError> {
        let checkpoints = &self.inner.checkpoints;
        // If the checkpoint was replaced meanwhile, the second attempt succeeds.
        let checked = checkpoints
            .verify(name)
            .or_else(|_| checkpoints.verify(name));
        checkpoints.find(name)?;
        checked.map(drop)
    }

    fn open_checkpoint(&self, name: &str) -> Result<Box<dyn Rows>, StoreError> {
        let path = files_dir(&self.inner.checkpoints.find(name)?);
        Ok(Box::new(ReadOnly::open(&path)?))
    }

    fn receive(&self, checkpoint: Checkpoint) -> Result<Box<dyn Receiver>, StoreError> {
        if let Some(objection) = objection(&checkpoint) {
            return Err(corrupt(&self.inner.dir, objection));
        }
        let checkpoints = Arc::clone(&self.inner.checkpoints);
        Ok(Box::new(RocksReceiver::new(checkpoints, checkpoint)?))
    }

    fn forget_received(&self) -> Result<(), StoreError> {
        let hidden = self
            .inner
            .writing(|| self.inner.checkpoints.hide_received())?;
        self.remove_later(hidden);
        Ok(())
    }

    fn install(&self, name: &str) -> Result<(), StoreError> {
        self.inner.writing(|| self.inner.install(name))
    }

    fn write_segment(&self, number: u64, offset: u64, data: &[u8]) -> Result<(), StoreError> {
        self.inner
            .writing(|| Segment::of(&self.inner.dir, number).write(offset, data))
    }

    fn sync_segment(&self, number: u64) -> Result<(), StoreError> {
        self.inner
            .writing(|| Segment::of(&self.inner.dir, number).sync())
    }

    fn read_segment(&self, number: u64, offset: u64, len: usize) -> Result<Vec<u8>, StoreError> {
        self.inner.write_waiting()?;
        Segment::of(&self.inner.dir, number).read(offset, len)
    }

    fn segments(&self) -> Result<Vec<u64>, StoreError> {
        self.inner.write_waiting()?;
        Segment::numbers(&self.inner.dir)
    }

    fn remove_segment(&self, number: u64) -> Result<(), StoreError> {
        self.inner.write_waiting()?;
        Segment::of(&self.inner.dir, number).remove()
    }
}
