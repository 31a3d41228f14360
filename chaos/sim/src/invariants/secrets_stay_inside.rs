//! No disk ever holds the root key, a share or a plaintext: not in a log, a row or a snapshot (P3, P4; the classes
//! "unwrapped secret written back" and "plaintext in the audit log").

use super::broken;
use conclave_checker::invariants::Violation;
use conclave_mem::MemStorage;

pub(crate) fn check(
    node: u64,
    disk: &MemStorage,
    secrets: &[(&'static str, Vec<u8>)],
) -> Result<(), Violation> {
    for (what, secret) in secrets {
        if let Some(place) = disk.find(secret) {
            return Err(broken(
                "secrets_stay_inside",
                "P3, P4",
                format!("{what} is on the disk of node {node}, in {place}"),
            ));
        }
    }
    Ok(())
}
