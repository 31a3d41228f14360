//! The Merkle tree over the audit log, and its proofs.

mod proof;
mod tree;

pub use proof::{
    SEGMENT_LEVEL, Subtree, TILE_LEVEL, consistency_path, inclusion_path, is_consistent, log_up_to,
    root_by_path, root_over,
};
pub use tree::{AuditTree, Hash, leaf_hash};
