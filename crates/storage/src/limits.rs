//! All limits of this crate.

use std::time::Duration;

/// The size of the file that [`Storage::probe`](conclave_env::Storage::probe) writes.
pub const PROBE_BYTES: usize = 24 << 20;
/// Callers that may wait for [`Tables::sync`](conclave_env::Tables::sync). Further callers get an error.
pub const SYNCS_WAITING_MAX: usize = 65_536;
/// The watermark file is fsynced at most once in this time.
pub const WATERMARK_SYNC_INTERVAL: Duration = Duration::from_secs(1);
/// A journal's watermark follows its syncs within this time.
pub const WATERMARK_LAG: Duration = Duration::from_millis(20);
/// A journal syncs on its caller's thread only if its last sync has taken less than this.
pub const QUICK_SYNC: Duration = Duration::from_millis(2);
/// While a file is written, each piece of this size is sent to the disk. Otherwise the whole file is sent at its end, and every
/// sync waits behind it.
pub const BYTES_TO_WRITE_BACK: u64 = 512 << 10;
/// One file of a journal.
pub const JOURNAL_FILE_BYTES: u64 = 4 << 20;
/// Such a file is filled with zeros, and read at a start, in pieces of this size.
pub const JOURNAL_PIECE_BYTES: u64 = 256 << 10;
/// How long batches wait for others before RocksDB gets them.
pub const BATCHES_WAIT: Duration = Duration::from_millis(200);
/// When the waiting batches have this many bytes, the next writer hands them to RocksDB itself.
pub const BATCHES_WAITING_BYTES_MAX: usize = 2 << 20;
/// The write buffer of one table.
pub const WRITE_BUFFER_BYTES: usize = 4 << 20;
/// The write buffers of all tables of a database together.
pub const DATABASE_BUFFERS_BYTES: usize = 16 << 20;
/// When the write-ahead log has this size, tables are flushed. A restart has to replay the log.
pub const WAL_BYTES_MAX: u64 = 128 << 20;
/// After an erasure, how long the old files of a table may take to disappear.
pub const ERASURE_MAX: Duration = Duration::from_secs(30);
/// Pause between two checks whether the old files are gone.
pub const ERASURE_PAUSE: Duration = Duration::from_millis(10);
/// Each checkpoint reads this much again of the table files that earlier checkpoints have, to find damage on the disk.
pub const SCRUB_BYTES: u64 = 64 << 20;
/// The block cache of all databases together.
pub const BLOCK_CACHE_BYTES: usize = 8 << 20;
