//! Chooses the followers that the quorum does not need just now. Such a *spare* follower gets the entries of a moment in one append,
//! which costs both nodes much less than an append for each (docs/adr/0072).
//!
//! Only speed depends on this choice. A spare follower stores and confirms entries as any other does.

use crate::limits::CALLERS_REMEMBERED;
use crate::roster::Roster;
use conclave_core::NodeId;
use conclave_core::members::is_majority;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::time::Instant;

pub(crate) struct Spares {
    leader: NodeId,
    roster: Arc<Roster>,
    followers: Mutex<BTreeMap<NodeId, Follower>>,
}

#[derive(Default)]
struct Follower {
    confirmed: u64,
    is_spare: bool,
    /// When it last proposed a command, or asked for a read index.
    asked_at: Option<Instant>,
}

impl Follower {
    fn has_callers(&self) -> bool {
        (self.asked_at).is_some_and(|it| it.elapsed() < CALLERS_REMEMBERED)
    }
}

impl Spares {
    pub(crate) fn new(leader: NodeId, roster: Arc<Roster>) -> Self {
        Self {
            leader,
            roster,
            followers: Mutex::default(),
        }
    }

    pub(super) fn contains(&self, node: NodeId) -> bool {
        self.followers
            .lock()
            .get(&node)
            .is_some_and(|it| it.is_spare)
    }

    pub(super) fn has_callers(&self, node: NodeId) -> bool {
        (self.followers.lock().get(&node)).is_some_and(Follower::has_callers)
    }

    /// A follower becomes spare if it confirms an entry after enough others, which are not spare.
    pub(super) fn note_confirmed(&self, node: NodeId, index: u64) {
        let mut followers = self.followers.lock();
        let is_late = self.have_quorum_without(&followers, node, index);
        let follower = followers.entry(node).or_default();
        (follower.confirmed, follower.is_spare) = (index, is_late && !follower.has_callers());
    }

    /// The entry at `index` has waited as long as it may. If the others have not confirmed it, the quorum needs this follower again.
    pub(super) fn note_waited(&self, node: NodeId, index: u64) {
        let mut followers = self.followers.lock();
        let is_late = self.have_quorum_without(&followers, node, index);
        followers.entry(node).or_default().is_spare &= is_late;
    }

    /// A follower with callers of its own is never spare, because they wait for its state.
    pub(crate) fn note_caller(&self, node: NodeId) {
        let mut followers = self.followers.lock();
        let follower = followers.entry(node).or_default();
        (follower.asked_at, follower.is_spare) = (Some(Instant::now()), false);
    }

    fn have_quorum_without(
        &self,
        all: &BTreeMap<NodeId, Follower>,
        node: NodeId,
        index: u64,
    ) -> bool {
        let has_it = |(id, it): (&NodeId, &Follower)| {
            (*id != node && !it.is_spare && it.confirmed >= index).then_some(*id)
        };
        let others: BTreeSet<_> = all.iter().filter_map(has_it).chain([self.leader]).collect();
        is_majority(&others, &self.roster.members().those(|seat| seat.votes))
    }
}
