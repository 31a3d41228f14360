//! Leader completeness: a new leader's log holds everything that was committed before (Ongaro 2014, figure 3.2).

use super::broken;
use conclave_checker::invariants::Violation;
use std::collections::BTreeMap;

/// A leader's term and node, in openraft's order.
type LeaderId = (u64, u64);

/// How far the log was committed, by the greatest leader's id at that time.
#[derive(Default)]
pub(crate) struct LeadersAreComplete(BTreeMap<LeaderId, u64>);

impl LeadersAreComplete {
    /// Notes that entries up to `index` are committed. `leader` is the greatest id under which a node has led so far.
    pub(crate) fn committed(&mut self, index: u64, leader: LeaderId) {
        let known = self.0.entry(leader).or_default();
        *known = index.max(*known);
    }

    /// Checks that the log of a new leader, which ends at `last_log`, holds what was committed under lesser ids.
    pub(crate) fn elected(&self, leader: LeaderId, last_log: u64) -> Result<(), Violation> {
        let needed = self.0.range(..leader).map(|(_, index)| *index).max();
        match needed {
            Some(needed) if last_log < needed => Err(broken(
                "leaders_are_complete",
                "P2",
                format!(
                    "node {} leads term {} with a log to {last_log}, and {needed} was committed",
                    leader.1, leader.0
                ),
            )),
            _ => Ok(()),
        }
    }
}
