//! RocksDB and the model of a disk read, keep and recover the same data, on the seeds that run on both (P5).
//! `crates/env/src/store.rs` says what both must do.

use super::broken;
use conclave_checker::invariants::Violation;
use conclave_mem::MemStorage;

pub(crate) fn check(node: u64, disk: &MemStorage) -> Result<(), Violation> {
    disk.difference().map_or(Ok(()), |difference| {
        Err(broken(
            "disks_are_alike",
            "P5",
            format!("node {node}: {difference}"),
        ))
    })
}
