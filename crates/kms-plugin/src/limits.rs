//! All limits of the plugin.

use std::time::Duration;

/// Requests under way on one connection. The API server holds back further requests.
pub(crate) const REQUESTS_MAX: u32 = 128;
/// The payload of a frame of HTTP/2, and the headers of a request. The server allows no more than this default (RFC 9113, section 6.5.2).
pub(crate) const FRAME_BYTES_MAX: usize = 16_384;
/// The table of HPACK, also by default.
pub(crate) const HEADER_TABLE_BYTES_MAX: usize = 4_096;

/// How long one use may take, over all nodes. By default, an API server waits for 3 seconds.
pub(crate) const USE_MAX: Duration = Duration::from_millis(2_500);
/// How long one node may take. A second and a third node still have time to answer.
pub(crate) const ATTEMPT_MAX: Duration = Duration::from_millis(800);
/// How long requests under way may take after the signal to stop.
pub(crate) const STOP_MAX: Duration = Duration::from_secs(5);
