//! Purges log entries that are in a snapshot and that no follower needs.

use crate::limits::{
    KEPT_LOG_GROWTH_MAX, PURGE_EVERY, SNAPSHOT_EVERY_BYTES_MIN, SNAPSHOT_RESUMED_WITHIN,
};
use crate::log::LogStore;
use crate::machine::{Raft, StateMachine};
use crate::types::{Types, index};
use conclave_core::{LogIndex, NodeId};
use openraft::RaftMetrics;
use openraft::async_runtime::WatchReceiver;
use std::collections::{BTreeMap, BTreeSet};
use tokio::time::{Instant, sleep};

pub(crate) struct Purger {
    raft: Raft,
    machine: StateMachine,
    log: LogStore,
    keep_bytes: u64,
    followers: Followers,
    /// Followers that had got a snapshot and were still behind at the last look.
    behind: BTreeSet<NodeId>,
}

impl Purger {
    pub(crate) fn new(raft: Raft, machine: StateMachine, log: LogStore, keep_bytes: u64) -> Self {
        Self {
            raft,
            machine,
            log,
            keep_bytes,
            followers: Followers::default(),
            behind: BTreeSet::new(),
        }
    }

    pub(crate) async fn run(mut self) {
        let mut metrics = self.raft.metrics();
        while metrics.changed().await.is_ok() {
            let needs_snapshot = self.needs_snapshot(&metrics.borrow_watched());
            if needs_snapshot {
                drop(self.raft.trigger().snapshot().await);
            }
            let upto = self.due(&metrics.borrow_watched());
            if let Some(upto) = upto {
                self.machine.give_up_sending(LogIndex(upto));
                // A replica that has stopped purges nothing; its status says why.
                drop(self.raft.trigger().purge_log(upto).await);
            }
            sleep(PURGE_EVERY).await;
        }
    }

    /// Whether the log is so long that it needs a new snapshot before it can be purged. openraft takes snapshots by the number of
    /// entries, however long the entries are.
    fn needs_snapshot(&self, metrics: &RaftMetrics<Types>) -> bool {
        let bytes = self.keep_bytes.max(SNAPSHOT_EVERY_BYTES_MIN);
        let far = metrics
            .last_applied
            .and_then(|last| self.log.before(last.index, bytes));
        far.unwrap_or(0) > index(metrics.snapshot)
    }

    /// The entry up to which the log should be purged now, if any.
    fn due(&mut self, metrics: &RaftMetrics<Types>) -> Option<u64> {
        let snapshot = metrics.snapshot?.index;
        let spare = self.log.before(snapshot, self.keep_bytes)?;
        let matching = metrics.replication.iter().flatten();
        let matching = matching.map(|(id, matching)| (NodeId(*id), index(*matching)));
        self.followers.observe(matching, Instant::now());
        let sending = self.machine.sending();
        let behind = self
            .machine
            .catching_up(|node| self.followers.is_before(node, spare));
        let needed = self.followers.needed_by(&behind).into_iter();
        let needed = needed.chain(sending.map(|last| last.0));
        // A follower that has just got a snapshot may still seem to be far behind it, and to make no progress. So nothing is purged
        // now.
        let has_newcomer = !behind.is_subset(&self.behind);
        self.behind = behind;
        if has_newcomer {
            return None;
        }
        // A full disk would stop this node too, so the log must not grow further.
        let longest = self.keep_bytes.saturating_mul(KEPT_LOG_GROWTH_MAX);
        let excess = self.log.before(metrics.last_log_index?, longest);
        let excess = excess.map_or(0, |excess| excess.min(snapshot));
        self.machine.keep_from(LogIndex(excess));
        let upto = needed.fold(spare, u64::min).max(excess);
        (upto > index(metrics.purged)).then_some(upto)
    }
}

/// The last matching entry of each follower, and since when.
#[derive(Default)]
struct Followers(BTreeMap<NodeId, (u64, Instant)>);

impl Followers {
    fn observe(&mut self, matching: impl Iterator<Item = (NodeId, u64)>, now: Instant) {
        let before = std::mem::take(&mut self.0);
        self.0 = matching
            .map(|(node, matching)| {
                let known = before.get(&node).filter(|(known, _)| *known == matching);
                (node, *known.unwrap_or(&(matching, now)))
            })
            .collect();
    }

    fn is_before(&self, node: NodeId, index: u64) -> bool {
        let follower = self.0.get(&node);
        follower.is_some_and(|(matching, _)| *matching < index)
    }

    /// These nodes need the log after the returned entry. A node that makes no progress does not count.
    fn needed_by(&self, nodes: &BTreeSet<NodeId>) -> Option<u64> {
        let followers = nodes.iter().filter_map(|node| self.0.get(node));
        let moving = followers.filter(|(_, since)| since.elapsed() < SNAPSHOT_RESUMED_WITHIN);
        moving.map(|(matching, _)| *matching).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::advance;

    #[tokio::test(start_paused = true)]
    async fn the_log_is_kept_for_followers_that_move() {
        let mut followers = Followers::default();
        let both = BTreeSet::from([NodeId(2), NodeId(3)]);
        let mut observe = |second, third| {
            let matching = [(NodeId(2), second), (NodeId(3), third)];
            followers.observe(matching.into_iter(), Instant::now());
            followers.needed_by(&both)
        };
        assert_eq!(observe(10, 500), Some(10));
        advance(SNAPSHOT_RESUMED_WITHIN / 2).await;
        assert_eq!(observe(10, 700), Some(10));
        advance(SNAPSHOT_RESUMED_WITHIN / 2).await;
        assert_eq!(observe(10, 900), Some(900), "the other one is away");
        assert_eq!(observe(11, 900), Some(11), "it is back");
        let third = BTreeSet::from([NodeId(3)]);
        assert_eq!(followers.needed_by(&third), Some(900));
        assert_eq!(followers.needed_by(&BTreeSet::new()), None);
        assert!(followers.is_before(NodeId(2), 12) && !followers.is_before(NodeId(2), 11));
    }
}
