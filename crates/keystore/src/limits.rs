//! The limits of the keystore.

use std::time::Duration;

/// For batches whose items take milliseconds: a node works on this many batches of one principal at a time, and on the
/// others in order. Otherwise all of them would end late.
pub const LONG_BATCHES_EACH: usize = 2;
/// A batch with at most this many items needs no turn at the cores.
pub const TURNLESS_ITEMS_MAX: usize = 32;
/// Unless they have more bytes together than this: the longest plaintext for each.
pub const TURNLESS_BYTES_MAX: usize = TURNLESS_ITEMS_MAX * 64 * 1024;
/// A batch with at most this many short messages needs no turn either: handing them to other threads would cost more than the work.
pub const TURNLESS_MESSAGES_MAX: usize = 128;
/// The bytes of all these messages.
pub const TURNLESS_MESSAGE_BYTES_MAX: usize = 64 * 1024;
/// Items that a core does in one turn, if an item takes microseconds.
pub const TURN_ITEMS: usize = 256;
/// Items that a core does in one turn, if an item takes milliseconds.
pub const TURN_LONG_ITEMS: usize = 4;
/// Calls of one batch that wait at the HSM at the same time.
pub const HSM_CALLS_AHEAD: usize = 16;
/// Places at the HSM for the calls of one principal. A call that takes microseconds needs one place.
pub const HSM_PLACES_EACH: usize = 64;
/// Places that a call needs if it takes milliseconds.
pub const HSM_PLACES_LONG: usize = 16;
/// Places at the HSM for the calls of all principals. The HSM's queue has room for them.
pub const HSM_PLACES: usize = 512;
/// Bytes of a message that an HSM signs or authenticates.
pub const HSM_MESSAGE_BYTES_MAX: usize = 64 * 1024;
/// How often one use loads its key again, because other uses have evicted it from the HSM.
pub const HSM_RELOADS_MAX: usize = 16;
/// How long a node waits before it asks a busy HSM again to remove a key.
pub const HSM_BUSY_PAUSE: Duration = Duration::from_millis(50);
/// Random bytes drawn from the HSM at a time for data keys.
pub const DRAWN_BYTES: usize = 4_096;
/// Unwrapped versions kept ready.
pub const LOADED_VERSIONS_MAX: usize = 4_096;
/// RSA keys that a node makes at the same time.
pub const PRIMES_AT_ONCE: usize = 1;
pub const UNSEAL_ATTEMPT_LIFE: Duration = Duration::from_secs(600);
