//! The hashes of the Merkle tree: RFC 6962 section 2.1, SHA-256.

use sha2::{Digest as _, Sha256};

/// The hash of a leaf or an inner node.
pub type Hash = [u8; 32];

/// RFC 6962 section 2.1: leaves are hashed with the prefix 0.
pub fn leaf_hash(leaf: &[u8]) -> Hash {
    Sha256::new()
        .chain_update([0])
        .chain_update(leaf)
        .finalize()
        .into()
}

/// RFC 6962 section 2.1: inner nodes are hashed with the prefix 1.
pub(crate) fn node_hash(left: &Hash, right: &Hash) -> Hash {
    Sha256::new()
        .chain_update([1])
        .chain_update(left)
        .chain_update(right)
        .finalize()
        .into()
}
