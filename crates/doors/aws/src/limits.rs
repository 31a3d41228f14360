//! All limits of the door. They are those of AWS KMS, unless a comment names another source.

use std::ops::RangeInclusive;
use std::time::Duration;

/// Ours. The longest valid request is a re-encryption with two contexts of 8 KiB.
pub const BODY_BYTES_MAX: usize = 64 * 1024;
/// How far the time of a signature may be from the node's time, in both directions.
pub const CLOCK_SKEW_MAX: Duration = Duration::from_mins(5);
/// Ours. Bounds the work for a stranger, together with the node's limit for all headers.
pub const AUTHORIZATION_BYTES_MAX: usize = 2048;
/// A region is a label of a host name.
pub const REGION_BYTES: RangeInclusive<usize> = 1..=63;
/// Ours. How much of a caller's text an error repeats.
pub const QUOTED_CHARS_MAX: usize = 128;
/// Ours. Bounds the calls of one `ListKeyRotations`.
pub const HISTORY_PAGES_MAX: usize = 10;

pub const KEY_ID_CHARS: RangeInclusive<usize> = 1..=2048;
pub const ALIAS_CHARS: RangeInclusive<usize> = 1..=256;
pub const DESCRIPTION_CHARS: RangeInclusive<usize> = 0..=8192;
pub const TAG_KEY_CHARS: RangeInclusive<usize> = 1..=128;
pub const TAG_VALUE_CHARS: RangeInclusive<usize> = 0..=256;
pub const POLICY_NAME_CHARS: RangeInclusive<usize> = 1..=128;
pub const MARKER_CHARS: RangeInclusive<usize> = 1..=1024;

/// Also for messages to sign.
pub const PLAINTEXT_BYTES: RangeInclusive<usize> = 1..=4096;
/// Also for signatures and message authentication codes.
pub const CIPHERTEXT_BYTES: RangeInclusive<usize> = 1..=6144;
pub const PUBLIC_KEY_BYTES: RangeInclusive<usize> = 1..=8192;
/// Also for data keys.
pub const RANDOM_BYTES: RangeInclusive<u32> = 1..=1024;

pub const PAGE_ITEMS_MAX: u32 = 1000;
pub const PAGE_ITEMS_DEFAULT: u32 = 100;
pub const ALIAS_PAGE_ITEMS_DEFAULT: u32 = 50;
pub const WAITING_DAYS: RangeInclusive<u32> = 7..=30;
pub const WAITING_DAYS_DEFAULT: u32 = 30;
pub const ROTATION_DAYS: RangeInclusive<u32> = 90..=2560;
pub const ROTATION_DAYS_DEFAULT: u32 = 365;

/// For the plaintext, the ciphertext and the additional data of an external key store. AWS needs 4,300 and 8,192 bytes.
pub const XKS_DATA_BYTES: RangeInclusive<usize> = 0..=16 * 1024;
pub const XKS_TEXT_CHARS: RangeInclusive<usize> = 1..=2048;
pub const XKS_MESSAGE_CHARS_MAX: usize = 511;

pub const TAGS_MAX: usize = 50;
pub const POLICY_CHARS: RangeInclusive<usize> = 1..=32 * 1024;

// Limits of `conclave.v1`. The door checks them first, because AWS has other exceptions for them than for an invalid request.
pub const NAME_BYTES_MAX: usize = 255;
pub const NAME_SEGMENTS_MAX: usize = 8;
pub const SEGMENT_BYTES_MAX: usize = 63;
