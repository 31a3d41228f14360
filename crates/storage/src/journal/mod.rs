//! A journal: tables in files that are only appended to, for the Raft log (docs/adr/0036).
//!
//! Each batch is one record. A sync writes all records since the last one, with a single call that returns when they are durable.
//! An index in memory knows where each value is.
//!
//! ```text
//! <data>/<name>/CURRENT_DB                  says that this database is a journal
//! <data>/<name>/journal/<position>.records  the records from this position on
//! <data>/<name>/journal/spare               zeros: the next file
//! <data>/<name>/journal/watermark           the first position, and the last one known durable
//! ```

mod folder;
mod index;
mod opening;
#[cfg(feature = "simulation")]
pub(super) mod power;
mod record;
mod shared;
mod syncing;
mod writer;

use super::Work;
use super::error::io_error;
use super::finisher::Finisher;
use conclave_env::store::{Batch, Database, Done, Row, StoreError, Tables, Write};
use record::Draft;
use shared::Shared;
use std::ops::Bound::{self, Included, Unbounded};
use std::path::Path;
use std::sync::Arc;
use syncing::Syncing;

pub(super) struct Journal {
    // Dropped first: their threads answer waiting callers, then release the files.
    syncing: Syncing,
    /// `None`: the caller does the work itself.
    finisher: Option<Finisher>,
    shared: Arc<Shared>,
}

impl Journal {
    pub(super) fn open(
        dir: &Path,
        database: Database,
        cache: &rocksdb::Cache,
        work: Work,
    ) -> Result<Self, StoreError> {
        let shared = Arc::new(opening::open(dir, database, cache, work)?);
        let syncing = Syncing::start(database.name, &shared, work);
        Ok(Self {
            syncing: syncing.map_err(|error| io_error(dir, &error))?,
            finisher: (work == Work::Threads).then(Finisher::default),
            shared,
        })
    }

    fn tidy_if_due(&self) {
        if self.shared.takes_tidying() {
            // A failure is remembered, and the next write reports it.
            self.later(Shared::tidy, Box::new(drop));
        }
    }

    /// Runs a long job in the background.
    fn later(
        &self,
        job: impl FnOnce(&Shared) -> Result<(), StoreError> + Send + 'static,
        done: Done,
    ) {
        let shared = Arc::clone(&self.shared);
        let job = move || {
            let result = job(&shared);
            // Dropped before the answer, because the caller may then close the journal.
            drop(shared);
            done(result);
        };
        match &self.finisher {
            Some(finisher) => finisher.run(Box::new(job)),
            None => job(),
        }
    }
}

impl Tables for Journal {
    fn read(&self, table: &'static str, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        let row = self.scan(table, Included(key), Included(key), 1)?.pop();
        Ok(row.map(|(_, value)| value))
    }

    fn scan(
        &self,
        table: &'static str,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
        limit: usize,
    ) -> Result<Vec<Row>, StoreError> {
        (self.shared).read(|index| index.rows(table.as_bytes(), from, to).take(limit).collect())
    }

    fn last(&self, table: &'static str) -> Result<Option<Row>, StoreError> {
        let found = self.shared.read(|index| {
            let rows = index.rows(table.as_bytes(), Unbounded, Unbounded);
            rows.rev().take(1).collect()
        });
        Ok(found?.pop())
    }

    fn write(&self, batch: Batch) -> Result<(), StoreError> {
        let frees_space = (batch.writes.iter()).any(|it| matches!(it, Write::DeleteRange { .. }));
        self.shared.push(Draft::of(&batch), frees_space)?;
        match self.finisher {
            Some(_) => Ok(()),
            // A simulation takes from the files what a power failure would take, and needs the batch there.
            None => self.shared.write_out(),
        }
    }

    fn sync(&self, done: Done) {
        self.syncing.sync(done);
        self.tidy_if_due();
    }

    fn sync_in_place(&self, done: Done) {
        self.syncing.sync_in_place(done);
        self.tidy_if_due();
    }

    fn syncs(&self) -> u64 {
        self.syncing.count()
    }

    fn erase(&self, table: &'static str, done: Done) {
        self.later(move |shared| shared.erase(table), done);
    }
}
