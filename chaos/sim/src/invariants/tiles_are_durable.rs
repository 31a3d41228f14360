//! A node's database never points to leaves that a power failure could take from its segments (P2, P5).

use super::broken;
use conclave_checker::invariants::Violation;
use conclave_core::Table;
use conclave_mem::MemStorage;
use conclave_raft::inspect::STATE_DATABASE;

pub(crate) fn check(node: u64, disk: &MemStorage) -> Result<(), Violation> {
    for (name, end) in disk.rows(STATE_DATABASE, Table::Tiles.name()) {
        let [Ok(tile), Ok(end)] = [name, end].map(|it| it.try_into().map(u64::from_be_bytes))
        else {
            continue;
        };
        if (disk.durable_segment_bytes(STATE_DATABASE, tile / 256) as u64) < end {
            return Err(broken(
                "tiles_are_durable",
                "P2, P5",
                format!("node {node} has no durable copy of tile {tile}"),
            ));
        }
    }
    Ok(())
}
