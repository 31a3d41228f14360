//! The Merkle tree over the audit log, and its proofs.

mod hash;
mod proof;
mod tree;

pub use hash::{Hash, leaf_hash};
pub use proof::{
    SEGMENT_LEVEL, Subtree, TILE_LEVEL, consistency_path, inclusion_path, is_consistent,
    root_by_path, root_over,
};
pub use tree::{AuditTree, log_up_to};
