//! The snapshot that is being sent to followers. The leader keeps it even if newer ones exist.
//!
//! On a slow link, a transfer can take longer than the time between snapshots. If each attempt began with the newest
//! snapshot, or if the log after the snapshot were gone, the follower would never catch up. So the leader sends one
//! snapshot until it has arrived, and keeps the log after it ([`Purger`](crate::purge::Purger)). The leader gives the
//! snapshot up if no follower receives any of it for a while, if the log grows too long, or if the snapshot contains
//! material that must be erased. The follower then gets the newest snapshot, and keeps the files that both have.

use super::snapshot::Held;
use super::{Machine, StateMachine};
use crate::limits::SNAPSHOT_RESUMED_WITHIN;
use crate::types::{LogId, SnapshotMeta};
use conclave_core::{LogIndex, NodeId};
use conclave_env::store::Checkpoint;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use tokio::time::Instant;

pub(super) struct Sending {
    held: Held,
    /// When each follower last received a part of the snapshot.
    moved: BTreeMap<NodeId, Instant>,
}

impl Sending {
    fn is_moving(&self) -> bool {
        let mut moved = self.moved.values();
        moved.any(|moved| moved.elapsed() < SNAPSHOT_RESUMED_WITHIN)
    }

    fn last(&self) -> Option<LogId> {
        self.held.meta.last_log_id
    }
}

impl StateMachine {
    /// Notes that a snapshot is about to be sent to a follower. Another attempt does not count as progress.
    pub(crate) fn begin_sending(&self, to: NodeId, meta: &SnapshotMeta, checkpoint: &Checkpoint) {
        let mut sending = self.0.sending.lock();
        let is_same = |it: &Sending| it.last() == meta.last_log_id && it.is_moving();
        if !sending.as_ref().is_some_and(is_same) {
            let held = Held::new(meta.clone(), checkpoint.clone());
            let moved = BTreeMap::new();
            *sending = Some(Sending { held, moved });
        }
        if let Some(sending) = &mut *sending {
            sending.moved.entry(to).or_insert_with(Instant::now);
        }
        self.0.sent_to.lock().remove(&to);
    }

    /// Notes that a follower has received a part of the snapshot that ends with `last`, or is installing it.
    pub(crate) fn keep_sending(&self, to: NodeId, last: Option<LogId>) {
        let mut sending = self.0.sending.lock();
        if let Some(sending) = sending.as_mut().filter(|it| it.last() == last) {
            sending.moved.insert(to, Instant::now());
        }
    }

    /// Notes that a follower does not take the snapshot that ends with `last`: the newest snapshot may be better for it. Other
    /// followers still get the snapshot.
    pub(crate) fn stop_sending(&self, to: NodeId, last: Option<LogId>) {
        let mut sending = self.0.sending.lock();
        if let Some(sending) = sending.as_mut().filter(|it| it.last() == last) {
            sending.moved.remove(&to);
        }
    }

    /// Notes that a follower has the snapshot that ends with `last`. The follower still needs the log after the snapshot. If that
    /// part of the log is gone, the follower needs a newer snapshot, and not this one again.
    pub(crate) fn has_sent(&self, to: NodeId, last: Option<LogId>) {
        // In this order, so that the log after the snapshot never looks unused.
        self.0.sent_to.lock().insert(to);
        self.stop_sending(to, last);
    }

    /// The followers that got a snapshot and are still behind, according to `is_behind`.
    pub(crate) fn catching_up(&self, is_behind: impl Fn(NodeId) -> bool) -> BTreeSet<NodeId> {
        let mut sent_to = self.0.sent_to.lock();
        sent_to.retain(|node| is_behind(*node));
        sent_to.clone()
    }

    /// Entries before `index` may be purged, even if a follower needs them.
    pub(crate) fn keep_from(&self, index: LogIndex) {
        self.0.kept.store(index.0, Ordering::Relaxed);
    }

    /// Whether a follower with this last entry must get a snapshot instead of the next entries. openraft purges nothing that it is
    /// sending, and it would send to a slow follower for ever.
    pub(crate) fn is_left_behind(&self, last: Option<LogId>) -> bool {
        last.map_or(0, |last| last.index) < self.0.kept.load(Ordering::Relaxed)
    }

    /// The last entry of the snapshot that is being sent. The follower will need the log after it.
    pub(crate) fn sending(&self) -> Option<LogIndex> {
        Some(LogIndex(self.0.sending()?.meta.last_log_id?.index))
    }

    /// Gives up the snapshot if it ends before `index`. The next attempt then sends another one.
    pub(crate) fn give_up_sending(&self, index: LogIndex) {
        self.0.give_up_sending(index);
    }
}

impl Machine {
    pub(super) fn sending(&self) -> Option<Held> {
        let sending = self.sending.lock();
        let sending = sending.as_ref().filter(|it| it.is_moving())?;
        Some(sending.held.clone())
    }

    pub(super) fn give_up_sending(&self, index: LogIndex) {
        let ends_before = |it: &mut Sending| it.last().map_or(0, |id| id.index) < index.0;
        drop(self.sending.lock().take_if(ends_before));
    }
}
