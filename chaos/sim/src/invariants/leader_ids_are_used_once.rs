//! Election safety: a node leads under a leader's id (a term and a node) in one of its lives only. In the literature
//! each term has one leader (Ongaro, "Consensus: Bridging Theory and Practice" (2014), figure 3.2). In openraft a
//! greater id of the same term can take over, as a greater term would.

use super::broken;
use conclave_checker::invariants::Violation;
use std::collections::BTreeMap;

/// The life in which a node led, by term and node.
#[derive(Default)]
pub(crate) struct LeaderIdsAreUsedOnce(BTreeMap<(u64, u64), u64>);

impl LeaderIdsAreUsedOnce {
    /// Notes that a node leads. Returns whether this is the first time under this id.
    pub(crate) fn leads(&mut self, node: u64, term: u64, life: u64) -> Result<bool, Violation> {
        match self.0.insert((term, node), life) {
            None => Ok(true),
            Some(earlier) if earlier == life => Ok(false),
            Some(earlier) => Err(broken(
                "leader_ids_are_used_once",
                "P2",
                format!("node {node} leads term {term} in its lives {earlier} and {life}"),
            )),
        }
    }

    /// The greatest id under which a node led.
    pub(crate) fn greatest(&self) -> (u64, u64) {
        self.0.last_key_value().map_or_default(|(id, _)| *id)
    }

    /// How many ids had a leader.
    pub(crate) fn count(&self) -> usize {
        self.0.len()
    }
}
