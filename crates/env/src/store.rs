//! The interface to the node's databases: ordered tables on a disk that can fail.
//!
//! A store sits *below* the Raft log and the state machine (docs/adr/0004). Both implementations pass the same tests,
//! `conclave_contract::store_contract`.

use std::ops::Bound;
use std::sync::Arc;
use thiserror::Error;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Database {
    /// The directory's name below the data directory.
    pub name: &'static str,
    /// In any order. Tables that are missing on the disk are created.
    pub tables: &'static [&'static str],
}

#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum StoreError {
    #[error(
        "no space left on the disk that holds {path}: free some space, then the node recovers by \
         itself"
    )]
    NoSpace { path: String },
    /// The file system is mounted read-only, or permissions forbid writing.
    #[error(
        "{path} cannot be written ({detail}): make it writable, then the node recovers by itself"
    )]
    ReadOnly { path: String, detail: String },
    /// Durable data is missing or changed.
    #[error(
        "{path} is damaged ({detail}): leave this node off, and see \"A node is lost\" in \
         the manual (Incidents)"
    )]
    Corrupt { path: String, detail: String },
    #[error(
        "{path} has a format of a newer version of Conclave, and nothing was changed: run that version"
    )]
    NewerFormat { path: String },
    #[error("{path} is in use by another process: stop that one first")]
    InUse { path: String },
    /// There is no checkpoint with this name, or it has no such file.
    #[error("no checkpoint {name}")]
    NoCheckpoint { name: String },
    /// Not a fault of this node's disk.
    #[error("the archive of the audit log cannot be used: {detail}")]
    Archive { detail: String },
    #[error("{path}: {detail}")]
    Io { path: String, detail: String },
}

/// Writes that happen together or not at all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    /// Applied in this order.
    pub writes: Vec<Write>,
    /// Only for a [`Store`]. These are durable before any of the writes is. They may also be there although the writes are not.
    pub segment_writes: Vec<SegmentWrite>,
}

/// See [`Store::write_segment`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentWrite {
    pub number: u64,
    pub offset: u64,
    pub data: Arc<[u8]>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write {
    Put {
        table: &'static str,
        key: Vec<u8>,
        value: Vec<u8>,
    },
    /// Does nothing if the row does not exist.
    Delete { table: &'static str, key: Vec<u8> },
    /// Removes the rows `from <= key < to`.
    DeleteRange {
        table: &'static str,
        from: Vec<u8>,
        to: Vec<u8>,
    },
}

impl Batch {
    pub fn new() -> Self {
        Self::default()
    }

    pub fn put(&mut self, table: &'static str, key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) {
        self.writes.push(Write::Put {
            table,
            key: key.into(),
            value: value.into(),
        });
    }

    pub fn delete(&mut self, table: &'static str, key: impl Into<Vec<u8>>) {
        self.writes.push(Write::Delete {
            table,
            key: key.into(),
        });
    }

    /// Removes the rows `from <= key < to`.
    pub fn delete_range(
        &mut self,
        table: &'static str,
        from: impl Into<Vec<u8>>,
        to: impl Into<Vec<u8>>,
    ) {
        self.writes.push(Write::DeleteRange {
            table,
            from: from.into(),
            to: to.into(),
        });
    }
}

/// `BTreeMap::range` panics on these bounds, but a scan must find nothing.
pub fn is_empty_range(from: Bound<&[u8]>, to: Bound<&[u8]>) -> bool {
    match (from, to) {
        (Bound::Unbounded, _) | (_, Bound::Unbounded) => false,
        (Bound::Included(from), Bound::Included(to)) => from > to,
        (
            Bound::Included(from) | Bound::Excluded(from),
            Bound::Included(to) | Bound::Excluded(to),
        ) => from >= to,
    }
}

/// The key and the value.
pub type Row = (Vec<u8>, Vec<u8>);

/// Called once, when the earlier writes are durable or have failed. It must be fast and not block.
pub type Done = Box<dyn FnOnce(Result<(), StoreError>) + Send>;

/// Called once, when a checkpoint is complete and durable, or has failed. It must be fast and not block.
pub type Taken = Box<dyn FnOnce(Result<Checkpoint, StoreError>) + Send>;

#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct CheckpointFile {
    /// Without a directory: `[A-Za-z0-9._-]{1,128}`.
    pub name: String,
    /// In bytes.
    pub size: u64,
    pub sha256: [u8; 32],
}

/// An immutable, durable image of all tables at one instant.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Checkpoint {
    /// Chosen by the caller who took the checkpoint: `[a-z0-9-]{1,64}`.
    pub name: String,
    /// Chosen by the caller who took the checkpoint.
    pub meta: Vec<u8>,
    pub files: Vec<CheckpointFile>,
}

/// The tables of an open database.
///
/// Every call is fast enough for an async task. Errors are final for this handle: drop it and open the database again.
pub trait Tables: Send + Sync + 'static {
    fn read(&self, table: &'static str, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError>;

    /// Returns at most `limit` rows between two bounds, in the order of their keys.
    fn scan(
        &self,
        table: &'static str,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
        limit: usize,
    ) -> Result<Vec<Row>, StoreError>;

    /// The row with the greatest key.
    fn last(&self, table: &'static str) -> Result<Option<Row>, StoreError>;

    /// Applies a batch. The batch is visible to readers when this returns, and durable after the next [`Tables::sync`]. After a
    /// power failure, the batches that survive are a prefix of those written, each whole. If this fails, nothing of the batch is
    /// visible. The disk may get the batch later, so a later call may report that this has failed.
    fn write(&self, batch: Batch) -> Result<(), StoreError>;

    /// Makes all earlier writes durable, then calls `done`. Callers get their answers in the order of their calls. Calls that wait
    /// together share one fsync.
    fn sync(&self, done: Done);

    /// Like [`Tables::sync`], for a caller who has nothing else to do. While the disk is quick, it may block this caller instead of waking
    /// another thread. The answer may overtake those of earlier calls.
    fn sync_in_place(&self, done: Done) {
        self.sync(done);
    }

    /// How often the disk was synced since the database was opened.
    fn syncs(&self) -> u64;

    /// Rewrites a table, so that no file of the database contains its overwritten or removed rows any more. Then calls `done`, with
    /// an error if an old file could not be removed. Checkpoints do not change. Reads and writes go on meanwhile.
    fn erase(&self, table: &'static str, done: Done);
}

/// An open database with checkpoints and segments.
///
/// Four calls are too slow for an async task. `install` and `check_checkpoint` read a whole checkpoint, `open_checkpoint` reads a
/// log, and `receive` reads incomplete files. Errors other than [`StoreError::NoCheckpoint`] are final for this handle.
pub trait Store: Tables {
    /// Moves earlier writes into table files, then calls `done`. Reads and writes go on meanwhile. After this,
    /// [`Store::checkpoint`] has less to copy, and blocks writes for a shorter time.
    fn settle(&self, done: Done);

    /// Frees the space of a table's removed rows before the key `below`, then calls `done`. Unlike [`Tables::erase`], this leaves the
    /// rest of the table alone, and does not promise that the rows are gone from all files.
    fn reclaim(&self, table: &'static str, below: Vec<u8>, done: Done);

    /// Takes a checkpoint with exactly the writes before this call, and calls `taken` when the checkpoint is complete and durable.
    /// Long work, such as checksums, may go on after this returns. Checkpoints are taken one after the other.
    ///
    /// Replaces a checkpoint with the same name. If this fails, the earlier checkpoint stays. If the database is closed before the
    /// checkpoint is complete, there is no checkpoint.
    fn checkpoint(&self, name: &str, meta: &[u8], taken: Taken);

    /// Sorted by name.
    fn checkpoints(&self) -> Result<Vec<Checkpoint>, StoreError>;

    /// Forgets a checkpoint. Its files may be removed later. Does nothing if there is no such checkpoint.
    fn remove_checkpoint(&self, name: &str) -> Result<(), StoreError>;

    /// Reads up to `len` bytes of a checkpoint's file. Returns fewer bytes only at the end of the file.
    fn read_checkpoint(
        &self,
        name: &str,
        file: &str,
        offset: u64,
        len: usize,
    ) -> Result<Vec<u8>, StoreError>;

    /// Reads a whole checkpoint, and compares it with its checksums. Gives [`StoreError::NoCheckpoint`] also if the checkpoint is
    /// removed meanwhile.
    fn check_checkpoint(&self, name: &str) -> Result<(), StoreError>;

    /// Opens a checkpoint to read its rows. Do not remove the checkpoint before the rows are dropped.
    fn open_checkpoint(&self, name: &str) -> Result<Box<dyn Rows>, StoreError>;

    /// Begins to receive a checkpoint of another node, or continues where an earlier receiver stopped, even before a restart. Keeps
    /// received files that this checkpoint has too, with the same name, size and checksum. Removes all others. Only the newest
    /// receiver may be used. Gives [`StoreError::Corrupt`] if a name in `checkpoint` is not allowed.
    fn receive(&self, checkpoint: Checkpoint) -> Result<Box<dyn Receiver>, StoreError>;

    /// Forgets a checkpoint that was received only in part. Its files may be removed later. No receiver may be in use.
    fn forget_received(&self) -> Result<(), StoreError>;

    /// Replaces all tables by those of the checkpoint. Atomic and durable: after a crash, the tables are either the old or the new
    /// ones. The checkpoint stays.
    fn install(&self, name: &str) -> Result<(), StoreError>;

    /// Writes into a segment: a numbered file beside the tables. Checkpoints neither contain nor replace segments. Segments have
    /// no checksums, so the caller must check what it reads. All calls for segments wait for the disk.
    fn write_segment(&self, number: u64, offset: u64, data: &[u8]) -> Result<(), StoreError>;

    /// Makes the earlier writes to a segment durable, also those from before a restart. Does nothing if there is no such segment.
    fn sync_segment(&self, number: u64) -> Result<(), StoreError>;

    /// Returns fewer bytes if the segment ends earlier, or does not exist.
    fn read_segment(&self, number: u64, offset: u64, len: usize) -> Result<Vec<u8>, StoreError>;

    /// The numbers of all segments, in any order.
    fn segments(&self) -> Result<Vec<u64>, StoreError>;

    /// The segment must exist. It may come back after a power failure.
    fn remove_segment(&self, number: u64) -> Result<(), StoreError>;
}

pub trait Rows: Send {
    /// Like [`Tables::scan`], but a missing table has no rows.
    fn scan(
        &self,
        table: &'static str,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
        limit: usize,
    ) -> Result<Vec<Row>, StoreError>;
}

/// Receives a checkpoint from another node. If the receiver is dropped, the written bytes stay for the next receiver.
pub trait Receiver: Send {
    /// How many bytes of each file are already here, in the order of the checkpoint's files. The sender continues after these
    /// bytes.
    fn held(&self) -> Vec<u64>;

    /// Adds bytes to a file, in order. A complete file is compared with its checksum, and removed if it differs.
    fn write(&mut self, file: &str, offset: u64, data: &[u8]) -> Result<(), StoreError>;

    /// Makes all files durable, then publishes the checkpoint. If something is missing, there is no checkpoint.
    fn finish(self: Box<Self>) -> Result<(), StoreError>;
}

/// The place where a node keeps its databases.
pub trait Storage: Send + Sync + 'static {
    /// Opens a database, or creates it. Recovers it after a crash. Writes from before a restart that were not synced may be
    /// visible, but are durable only after the next [`Tables::sync`].
    ///
    /// Gives [`StoreError::Corrupt`] if durable data is missing, or after [`Storage::condemn`].
    fn open(&self, database: Database) -> Result<Arc<dyn Store>, StoreError>;

    /// Like [`Storage::open`], for a journal: a database that adds rows at the end of a table, removes them at its beginning, and
    /// syncs all the time. Its keys are kept in memory.
    fn open_journal(&self, database: Database) -> Result<Arc<dyn Tables>, StoreError>;

    /// Fails with [`StoreError::NewerFormat`] if this version does not know how the database is kept. Changes nothing.
    fn check_layout(&self, _database: Database) -> Result<(), StoreError> {
        Ok(())
    }

    /// Reads a database that is not open, and changes no byte of it. `None` if it does not exist, or cannot be read like this.
    fn inspect(&self, _database: Database) -> Option<Box<dyn Rows>> {
        None
    }

    /// Durably notes that data is damaged. From then on no database can be opened, not even after a restart.
    fn condemn(&self, damage: &str) -> Result<(), StoreError>;

    /// Checks that the disk accepts writes: writes, syncs and removes a file of a few MiB.
    fn probe(&self) -> Result<(), StoreError>;

    /// The directory, for messages.
    fn location(&self) -> String;

    /// `None` if the storage does not know it.
    fn space(&self) -> Option<Space> {
        None
    }
}

/// The bytes of the disk that holds a node's data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Space {
    pub free: u64,
    pub total: u64,
}
