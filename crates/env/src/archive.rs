//! The interface to the archive of the audit log (docs/adr/0035).

use crate::store::StoreError;
use conclave_types::audit::Hash;
use std::ops::Range;

/// A node only reads the archive, and trusts nothing in it. Calls block for some seconds at most, and fail with
/// [`StoreError::Archive`]. A tile has 256 leaves, or 256 hashes.
pub trait Archive: Send + Sync + 'static {
    /// The number of records under the archive's checkpoint, which this key must have signed. 0 if there is no checkpoint yet.
    fn size(&self, verifier_key: &str) -> Result<u64, StoreError>;

    /// The leaves of full tiles, in order.
    fn leaves(&self, tiles: Range<u64>) -> Result<Vec<Vec<u8>>, StoreError>;

    /// The hashes of full tiles, in order. Level 0 has the hashes of leaves, and level 1 the roots of the tiles of level 0.
    fn hashes(&self, level: u32, tiles: Range<u64>) -> Result<Vec<Hash>, StoreError>;
}
