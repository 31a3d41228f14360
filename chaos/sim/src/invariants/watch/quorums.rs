//! Finds out which nodes hold a vote or an entry durably, and whether they are a quorum while the voters change.

use crate::world::machine::Machine;
use conclave_core::NodeId;
use conclave_raft::inspect::{
    LOG_TABLE, LogContent, LogEntry, META_TABLE, PURGED_ROW, VOTE_ROW, purged_index, vote,
};
use std::collections::{BTreeMap, BTreeSet};

/// One set, or two sets while the voters change.
type Voters = Vec<BTreeSet<NodeId>>;

/// Raft uses new voters as soon as their entry is in a log, committed or not.
#[derive(Default)]
pub(super) struct Quorums {
    /// By index and leader.
    written: BTreeMap<(u64, (u64, NodeId)), Voters>,
    committed: BTreeSet<u64>,
}

impl Quorums {
    pub(super) fn written(&mut self, entry: &LogEntry) {
        if let LogContent::Membership(it) = &entry.content {
            self.written
                .insert((entry.index.0, entry.leader), it.voters.clone());
        }
    }

    pub(super) fn committed(&mut self, entry: &LogEntry) {
        if matches!(entry.content, LogContent::Membership(_)) {
            self.committed.insert(entry.index.0);
        }
    }

    /// Whether the nodes are a quorum of the voters that were committed last up to `index`, or of later voters.
    pub(super) fn has(&self, index: u64, nodes: &[NodeId]) -> bool {
        let from = self
            .committed
            .range(..=index)
            .next_back()
            .copied()
            .unwrap_or(0);
        let is_majority = |set: &BTreeSet<NodeId>| {
            2 * nodes.iter().filter(|it| set.contains(it)).count() > set.len()
        };
        let mut known = self.written.range((from, (0, NodeId(0)))..);
        known.any(|(_, voters)| voters.iter().all(is_majority))
    }
}

/// The vote that would survive a power failure now.
pub(super) fn durable_vote(machine: &Machine) -> Option<(u64, NodeId)> {
    let row = machine
        .disk
        .durable_row(META_TABLE.0, META_TABLE.1, VOTE_ROW)?;
    vote(&row).ok()
}

/// Whether the entry, or a snapshot that includes it, would survive a power failure now.
pub(super) fn holds_durably(machine: &Machine, index: u64, bytes: &[u8]) -> bool {
    let row = machine
        .disk
        .durable_row(LOG_TABLE.0, LOG_TABLE.1, &index.to_be_bytes());
    if row.is_some_and(|row| row == bytes) {
        return true;
    }
    let purged = machine
        .disk
        .durable_row(META_TABLE.0, META_TABLE.1, PURGED_ROW);
    let purged = purged.and_then(|row| purged_index(&row).ok());
    purged.is_some_and(|purged| purged.0 >= index)
}
