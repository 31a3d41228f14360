//! All limits of the module.

use std::time::Duration;

pub const SESSIONS_MAX: usize = 65_536;
/// Keys that one search reads, and keys that the module reads to find the keyrings.
pub const KEYS_LISTED_MAX: usize = 100_000;
pub const KEYS_PER_PAGE: u32 = 1_000;
pub const KEY_NAME_BYTES_MAX: usize = 255;
pub const TEMPLATE_ATTRIBUTES_MAX: usize = 256;
/// Input that goes to the cluster unhashed, additional data, and the random bytes of one call.
pub const MESSAGE_BYTES_MAX: usize = 64 * 1024;
/// Random bytes of one use.
pub const RANDOM_BYTES_PER_USE: usize = 1_024;
/// The digest of SHA-224. Shorter digests come from broken hashes.
pub const ECDSA_DIGEST_BYTES_MIN: usize = 28;
pub const OAEP_LABEL_BYTES_MAX: usize = 1_024;
/// The module ignores PINs, but a token must name their greatest length.
pub const PIN_BYTES_MAX: u8 = 255;
/// How long after the removal of a certificate a refused successor brings it back.
pub const RENEWAL_MAX: Duration = Duration::from_secs(60);
