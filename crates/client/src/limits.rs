//! All limits of the client.

use std::time::Duration;

/// How long a call may take, all attempts together, when the caller does not say.
pub const DEADLINE_DEFAULT: Duration = Duration::from_secs(10);
/// How long one attempt may take if there is another node to try. A frozen node costs this time
/// once.
pub const ATTEMPT_MAX: Duration = Duration::from_secs(3);
/// Attempts at one call, whatever the deadline.
pub const ATTEMPTS_MAX: u32 = 64;
/// Connections that a call tries at the only endpoint while it meets sealed nodes. The endpoint may be a load balancer, or a name with
/// several addresses.
pub const BALANCER_TRIES: usize = 8;
/// How long one attempt waits for a connection, including TLS. The connection goes on opening for later attempts.
pub const CONNECT_MAX: Duration = Duration::from_secs(1);
/// How long a connection may take to open, over all attempts. The real network gives up earlier, and says why.
pub(crate) const OPENING_MAX: Duration = Duration::from_secs(12);
/// The first pause after all endpoints were tried. Each later pause is twice as long.
pub const PAUSE_FIRST: Duration = Duration::from_millis(50);
/// The longest pause.
pub const PAUSE_MAX: Duration = Duration::from_secs(1);
/// How often the client pings a connection.
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// How long the answer to a ping may take.
pub const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(5);
/// Bytes of one request.
pub const REQUEST_BYTES_MAX: usize = 20 * 1024 * 1024;
/// Bytes of one answer: the ciphertexts of a batch are a little longer than its plaintexts.
pub const ANSWER_BYTES_MAX: usize = REQUEST_BYTES_MAX + 1024 * 1024;
/// Bytes of one request on a session; nodes take twice as many there. Larger requests are calls of their own.
pub const SESSION_REQUEST_BYTES_MAX: usize = 128 * 1024;
/// Connections to one node.
pub const CONNECTIONS_MAX: usize = 64;
/// Characters of an error text. The rest is cut.
pub const ERROR_TEXT_CHARS_MAX: usize = 1_000;
/// Hashes in the proof of one audit record. A log of 2^64 records has 64 levels.
pub const PROOF_HASHES_MAX: usize = 64;
/// Endpoints of one client.
pub const ENDPOINTS_MAX: usize = 255;

/// Input up to this size is encrypted by one call, larger input under a data key.
pub const SINGLE_PLAINTEXT_BYTES_MAX: usize = 32 * 1024;
/// Bytes of the largest ciphertext that one `Decrypt` opens: 4 MiB of plaintext from Vault's API, header and tag.
pub const SINGLE_CIPHERTEXT_BYTES_MAX: usize = 4 * 1024 * 1024 + 256;
/// Input that does not begin like a message goes to a node only up to this size. A newer node may know its format.
pub(crate) const UNKNOWN_CIPHERTEXT_BYTES_MAX: usize = 64 * 1024 + 256;
/// Chunks that are read at once.
pub const CHUNKS_READ_AHEAD: usize = 16;
/// How often a client that makes calls asks for the members of the cluster.
pub const MEMBERS_INTERVAL: Duration = Duration::from_secs(3);
/// How long a node may take for the next piece of a backup.
pub const BACKUP_SILENCE_MAX: Duration = Duration::from_secs(120);
/// The shortest time between two logins of one client.
pub const LOGINS_APART: Duration = Duration::from_secs(1);
/// If an early login fails, the client keeps its certificate, and tries again after this time.
pub const LOGIN_AGAIN_PAUSE: Duration = Duration::from_secs(30);
/// The earlier name of [`REQUEST_BYTES_MAX`].
pub const MESSAGE_BYTES_MAX: usize = REQUEST_BYTES_MAX;
/// Of the first release. It has no effect.
pub const SESSION_REQUESTS_WAITING_MAX: usize = 256;

/// A stub with our limits on its messages.
macro_rules! limited {
    ($stub:ty, $channel:expr) => {
        <$stub>::new($channel)
            .max_decoding_message_size($crate::limits::ANSWER_BYTES_MAX)
            .max_encoding_message_size($crate::limits::REQUEST_BYTES_MAX)
    };
}

pub(crate) use limited;
/// After this long, a client with regions finds out again which cluster is nearest, and whether the first cluster answers reads.
pub(crate) const NEAREST_KNOWN_FOR: Duration = Duration::from_secs(30);
/// A home and its 16 regions.
pub(crate) const SITES_MAX: usize = 17;
