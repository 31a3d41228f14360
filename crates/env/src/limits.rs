//! All limits of this crate.

use std::time::Duration;

pub const CHECKPOINT_NAME_BYTES_MAX: usize = 64;
pub const FILE_NAME_BYTES_MAX: usize = 128;
pub const CHECKPOINT_FILES_MAX: usize = 100_000;
pub const CHECKPOINT_META_BYTES_MAX: usize = 1 << 20;

/// The longest wrapped secret key: a key for HMAC-SHA-512, and the eight bytes that wrapping adds.
pub const WRAPPED_BYTES_MAX: usize = 64 + 8;
/// The longest wrapped key from outside: the longest RSA key, and an AES key that is encrypted with such a key.
pub const IMPORTED_BYTES_MAX: usize = 4 << 10;
/// An AES-256 key, or a secret that a module unwraps for the node.
pub const KEY_BYTES: usize = 32;
/// A KEK has two keys: one wraps secret keys, and one wraps private keys.
pub const KEK_BYTES: usize = 2 * KEY_BYTES;

/// How long a TLS handshake may take, from the first byte to the last.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long it may take to open an outgoing connection, TLS included.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Handshakes in progress on one listener. When one more begins, the address with the most handshakes loses its oldest one.
pub const HANDSHAKES_MAX: usize = 256;
/// Open connections of one listener, unless configured otherwise. When one more comes, the holder of the most connections loses its
/// oldest one.
pub const CONNECTIONS_MAX_DEFAULT: usize = 4096;
/// How often the files of certificates and revocation lists are checked for changes.
pub const CREDENTIALS_LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// How often an open connection checks whether its certificate has ended.
pub const CERTIFICATE_LOOK_INTERVAL: Duration = Duration::from_secs(60);
/// How long a connection outlives its certificate, so that callers get the reason for the refusal.
pub const CERTIFICATE_GRACE: Duration = Duration::from_secs(60);
/// How long a handshake waits for a signature of the HSM.
pub const CERTIFICATE_SIGNATURE_TIMEOUT: Duration = Duration::from_secs(2);
/// Handshakes that may wait for a signature of the HSM. Each of them holds a thread. Further handshakes are refused. The three ports
/// together take at most half of these places, so that the node's own connections always find one.
pub const CERTIFICATE_SIGNATURES_MAX: usize = 96;
/// Certificates that a stranger may show, and the bytes of all of them.
pub const STRANGER_CHAIN_MAX: usize = 5;
pub const STRANGER_CHAIN_BYTES_MAX: usize = 16 * 1024;
/// Clients of one port whose greetings are answered at the same time. Each answer takes a signature. Other clients wait.
pub const GREETINGS_ANSWERED_MAX: usize = 12;
/// The same limit for clients that have to greet a second time.
pub const SECOND_GREETINGS_MAX: usize = 4;
/// Pause after `accept` has failed, so that a lack of file descriptors does not spin the loop.
pub const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Refused connections are logged at most once in this time.
pub const REFUSAL_LOG_INTERVAL: Duration = Duration::from_secs(1);

/// The size of the file that [`Storage::probe`](crate::Storage::probe) writes.
pub const PROBE_BYTES: usize = 24 << 20;

pub const HMAC_MESSAGE_BYTES_MAX: usize = 64 << 10;
/// The most random bytes that one call asks from a module.
pub const RANDOM_BYTES_MAX: usize = 64 << 10;

/// Calls that a thread of the module makes before it hands over their answers. Only for calls that take microseconds.
pub const CALLS_TOGETHER_MAX: usize = 8;

/// Callers that may wait for [`Tables::sync`](crate::Tables::sync). Further callers get an error.
pub const SYNCS_WAITING_MAX: usize = 65_536;
/// The watermark file is fsynced at most once in this time.
pub const WATERMARK_SYNC_INTERVAL: Duration = Duration::from_secs(1);
/// While a file is written, each piece of this size is sent to the disk. Otherwise the whole file is sent at its end, and every
/// sync waits behind it.
pub const BYTES_TO_WRITE_BACK: u64 = 512 << 10;
/// One file of a journal.
pub const JOURNAL_FILE_BYTES: u64 = 4 << 20;
/// Such a file is filled with zeros, and read at a start, in pieces of this size.
pub const JOURNAL_PIECE_BYTES: u64 = 256 << 10;
/// How long batches wait for others before RocksDB gets them.
pub const BATCHES_WAIT: Duration = Duration::from_millis(10);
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

/// Open connections of a port with plain HTTP. Then the address with the most connections loses its oldest one.
pub const HTTP_CONNECTIONS_MAX: usize = 128;
/// How long such a connection stays open.
pub const HTTP_CONNECTION_LIFE: Duration = Duration::from_secs(10);
/// Bytes of the head of a request there, and bytes of its body.
pub const HTTP_REQUEST_BYTES_MAX: usize = 64 << 10;
/// The pause after the system could not accept a connection.
pub const HTTP_ACCEPT_PAUSE: Duration = Duration::from_millis(100);
