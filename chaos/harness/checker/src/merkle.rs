//! The Merkle tree hash of RFC 6962 section 2.1, written independently of the product's code to check it.

use sha2::{Digest as _, Sha256};

pub fn leaf_hash(leaf: &[u8]) -> [u8; 32] {
    Sha256::new()
        .chain_update([0])
        .chain_update(leaf)
        .finalize()
        .into()
}

/// The root of a tree of `size` leaves, from the hash of the leaf at `index` and its audit path (RFC 6962 section
/// 2.1.1). `None` if the path has too few or too many hashes.
pub fn root_by_path(
    leaf: [u8; 32],
    index: usize,
    size: usize,
    path: &[Vec<u8>],
) -> Option<[u8; 32]> {
    let Some(half) = size.checked_sub(1).filter(|below| *below > 0) else {
        return path.is_empty().then_some(leaf);
    };
    let half = 1_usize << half.ilog2();
    let (sibling, below) = path.split_last()?;
    let inner = |left: &[u8], right: &[u8]| {
        let hash = Sha256::new().chain_update([1]).chain_update(left);
        hash.chain_update(right).finalize().into()
    };
    Some(match index.checked_sub(half) {
        None => inner(&root_by_path(leaf, index, half, below)?, sibling),
        Some(index) => inner(sibling, &root_by_path(leaf, index, size - half, below)?),
    })
}

pub fn root_of(hashes: &[[u8; 32]]) -> [u8; 32] {
    match hashes {
        [] => Sha256::digest([]).into(),
        [hash] => *hash,
        _ => {
            let (left, right) = hashes.split_at(hashes.len().next_power_of_two() / 2);
            let (left, right) = (root_of(left), root_of(right));
            Sha256::new()
                .chain_update([1])
                .chain_update(left)
                .chain_update(right)
                .finalize()
                .into()
        }
    }
}
