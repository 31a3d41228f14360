//! A data directory belongs to one node of one cluster for ever, and no two directories have the same node id (ADR
//! 0001).

use super::broken;
use conclave_checker::invariants::Violation;
use std::collections::BTreeMap;

/// The identity that each machine's disk had first.
#[derive(Default)]
pub(crate) struct NodeIdsAreKept(BTreeMap<u64, Vec<u8>>);

impl NodeIdsAreKept {
    /// Checks the identity that a machine's disk has now.
    pub(crate) fn is(&mut self, machine: u64, identity: &[u8]) -> Result<(), Violation> {
        let known = self.0.entry(machine).or_insert_with(|| identity.to_vec());
        let changed = known != identity;
        let twin = self
            .0
            .iter()
            .find(|(other, it)| **other != machine && *it == identity);
        let problem = match (changed, twin) {
            (false, None) => return Ok(()),
            (true, _) => format!("the disk of machine {machine} became another node's"),
            (false, Some((other, _))) => {
                format!("the disks of machines {machine} and {other} are of one node")
            }
        };
        Err(broken("node_ids_are_kept", "P2", problem))
    }
}
