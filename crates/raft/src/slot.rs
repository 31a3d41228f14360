//! An open database that can be closed while openraft's tasks still have a handle.

use crate::fault::Fault;
use crate::level::TooOld;
use conclave_env::store::{Checkpoint, Done, Row};
use conclave_env::{Database, Rows, Storage, Store, StoreError, Tables};
use parking_lot::{Mutex, RwLock};
use std::ops::Bound;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// A [`Store`] calls this when it is done.
type Callback<T> = Box<dyn FnOnce(Result<T, StoreError>) + Send>;

/// The later answer of a [`Store`]. It is an error if the database was closed meanwhile.
pub(crate) type Awaited<T> = oneshot::Receiver<Result<T, StoreError>>;

/// An open database. This slot has the only handle, so [`Slot::close`] closes the database even if others
/// still have the slot. The node can then open the database again in the same process.
pub(crate) struct Slot<S: ?Sized> {
    database: Database,
    store: RwLock<Option<Arc<S>>>,
    fault: Fault,
    /// How often somebody has waited for a sync, and how long in all.
    waits: Arc<Mutex<(u64, Duration)>>,
}

pub(crate) type StoreSlot = Slot<dyn Store>;
pub(crate) type JournalSlot = Slot<dyn Tables>;

impl JournalSlot {
    pub(crate) fn open(
        storage: &dyn Storage,
        database: Database,
        fault: Fault,
    ) -> Result<Arc<Self>, StoreError> {
        Ok(Self::new(storage.open_journal(database)?, database, fault))
    }
}

impl StoreSlot {
    pub(crate) fn open(
        storage: &dyn Storage,
        database: Database,
        fault: Fault,
    ) -> Result<Arc<Self>, StoreError> {
        Ok(Self::new(storage.open(database)?, database, fault))
    }

    /// Moves earlier writes into table files. An error stops the replica only if the caller passes it to [`Self::note`].
    pub(crate) async fn settle(&self) -> Result<(), StoreError> {
        let settled = self.ask(Store::settle);
        settled.await.unwrap_or_else(|_| Err(self.closed()))
    }

    /// Frees the space of removed rows before the key `below`. An error does not stop the replica.
    pub(crate) async fn reclaim(
        &self,
        table: &'static str,
        below: Vec<u8>,
    ) -> Result<(), StoreError> {
        let reclaimed = self.ask(|store, done| store.reclaim(table, below, done));
        reclaimed.await.unwrap_or_else(|_| Err(self.closed()))
    }

    /// Takes a checkpoint. The answer comes when the checkpoint is complete. An error does not stop the replica.
    pub(crate) fn checkpoint(&self, name: &str, meta: &[u8]) -> Awaited<Checkpoint> {
        self.ask(|store, taken| store.checkpoint(name, meta, taken))
    }
}

impl<S: Tables + ?Sized> Slot<S> {
    fn new(store: Arc<S>, database: Database, fault: Fault) -> Arc<Self> {
        Arc::new(Self {
            database,
            store: RwLock::new(Some(store)),
            fault,
            waits: Arc::default(),
        })
    }

    /// Uses the database. An error stops the replica, because the handle no longer works.
    pub(crate) fn with<T>(
        &self,
        work: impl FnOnce(&S) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        let result = self.with_foreign(work);
        if let Err(error) = &result {
            self.note(error);
        }
        result
    }

    /// Uses the database with another node's data. Bad data must not stop this replica.
    pub(crate) fn with_foreign<T>(
        &self,
        work: impl FnOnce(&S) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        match &*self.store.read() {
            Some(store) => work(&**store),
            None => Err(self.closed()),
        }
    }

    /// Stops the replica because of an error. Ignores missing checkpoints, faults of the archive, and errors after the database was closed.
    pub(crate) fn note(&self, error: &StoreError) {
        let is_open = self.store.read().is_some();
        if is_open
            && !matches!(
                error,
                StoreError::NoCheckpoint { .. } | StoreError::Archive { .. }
            )
        {
            self.fault.set_storage(error);
        }
    }

    /// Stops the replica because this version is too old for the cluster.
    pub(crate) fn stop(&self, why: TooOld) -> StoreError {
        self.fault.set_too_old(why);
        StoreError::Io {
            path: self.database.name.to_owned(),
            detail: why.to_string(),
        }
    }

    /// Makes all earlier writes durable, then calls `done`.
    pub(crate) fn sync_then(&self, done: impl FnOnce(Result<(), StoreError>) + Send + 'static) {
        self.sync_by(S::sync, done);
    }

    /// See [`Tables::sync_in_place`].
    pub(crate) fn sync_in_place(&self, done: impl FnOnce(Result<(), StoreError>) + Send + 'static) {
        self.sync_by(S::sync_in_place, done);
    }

    fn sync_by(
        &self,
        sync: fn(&S, Done),
        done: impl FnOnce(Result<(), StoreError>) + Send + 'static,
    ) {
        let (fault, waits, begun) = (self.fault.clone(), Arc::clone(&self.waits), Instant::now());
        let done: Done = Box::new(move |result| {
            {
                let (count, time) = &mut *waits.lock();
                (*count, *time) = (*count + 1, *time + begun.elapsed());
            }
            if let Err(error) = &result {
                fault.set_storage(error);
            }
            done(result);
        });
        match &*self.store.read() {
            Some(store) => sync(store, done),
            None => done(Err(self.closed())),
        }
    }

    pub(crate) async fn sync(&self) -> Result<(), StoreError> {
        let (done, synced) = oneshot::channel();
        self.sync_then(move |result| drop(done.send(result)));
        synced.await.unwrap_or_else(|_| Err(self.closed()))
    }

    /// How often the disk was synced since the database was opened. 0 if the database is closed.
    pub(crate) fn syncs(&self) -> u64 {
        self.store.read().as_ref().map_or(0, |store| store.syncs())
    }

    pub(crate) fn waits(&self) -> (u64, Duration) {
        *self.waits.lock()
    }

    /// Erases overwritten and removed rows of a table from the disk. An error does not stop the replica.
    pub(crate) async fn erase(&self, table: &'static str) -> Result<(), StoreError> {
        let erased = self.ask(|store, done| store.erase(table, done));
        erased.await.unwrap_or_else(|_| Err(self.closed()))
    }

    fn ask<T: Send + 'static>(&self, question: impl FnOnce(&S, Callback<T>)) -> Awaited<T> {
        let (answer, awaited) = oneshot::channel();
        let answer: Callback<T> = Box::new(move |result| drop(answer.send(result)));
        match &*self.store.read() {
            Some(store) => question(&**store, answer),
            None => answer(Err(self.closed())),
        }
        awaited
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.fault.get().is_some()
    }

    /// Every later use of the database is an error.
    pub(crate) fn close(&self) {
        drop(self.store.write().take());
    }

    pub(crate) fn corrupt(&self, detail: &impl ToString) -> StoreError {
        StoreError::Corrupt {
            path: self.database.name.to_owned(),
            detail: detail.to_string(),
        }
    }

    pub(crate) fn closed(&self) -> StoreError {
        let path = self.database.name.to_owned();
        StoreError::Io {
            path,
            detail: "the database was closed".to_owned(),
        }
    }
}

impl Rows for StoreSlot {
    fn scan(
        &self,
        table: &'static str,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
        limit: usize,
    ) -> Result<Vec<Row>, StoreError> {
        self.with(|store| store.scan(table, from, to, limit))
    }
}
