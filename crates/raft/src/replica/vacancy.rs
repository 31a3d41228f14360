//! Elects a leader at once if the old leader's process is gone (docs/adr/0038).
//!
//! A follower votes for nobody while its leader's lease lasts, so that one node with a bad link cannot depose a leader. No promise
//! depends on the lease: each read asks a majority. So a follower ends the lease when the leader's port refuses connections. It wins
//! a pre-vote only if a majority has done the same.

use super::Core;
use crate::limits::{SILENT_HEARTBEATS, VACANCY_PAUSE};
use crate::types::{Types, Vote};
use conclave_core::NodeId;
use openraft::raft::{TransferLeaderRequest, VoteResponse};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// Watches the leader as long as the replica runs.
pub(crate) fn watch(core: &Arc<Core>) -> impl Future<Output = ()> + use<> {
    let core = Arc::downgrade(core);
    async move {
        while let Some(next) = look(&core).await {
            sleep_until(next).await;
        }
    }
}

/// Returns the time of the next look.
async fn look(core: &Weak<Core>) -> Option<Instant> {
    let core = core.upgrade().filter(|it| it.fault.get().is_none())?;
    let silence = Duration::from_millis(core.config.heartbeat_ms).mul_f32(SILENT_HEARTBEATS);
    let lease = Duration::from_millis(core.config.election_timeout_max_ms);
    let led_at = *core.led_at.lock();
    if led_at.elapsed() < silence {
        return Some(led_at + silence);
    }
    let vote = core.vote();
    let leader = NodeId(vote.leader_id.node_id);
    // After the lease, openraft calls elections by itself.
    let has_lease = vote.committed && leader != core.config.node && led_at.elapsed() < lease;
    let Some(address) = core.address(leader).filter(|_| has_lease) else {
        return Some(Instant::now() + silence);
    };
    if !core.dialer.is_refused_by(leader, &address).await {
        // The leader may be slow, and each connection costs it a signature.
        return Some(Instant::now() + silence);
    }
    if *core.led_at.lock() == led_at {
        *core.abandoned.lock() = Some((vote, led_at));
        core.stand(vote).await;
    }
    Some(Instant::now() + VACANCY_PAUSE)
}

impl Core {
    /// openraft never renews a lease that a follower has ended. So if that leader has spoken again, this refuses pre-votes for it.
    pub(crate) fn refuse_pre_vote(&self) -> Option<VoteResponse<Types>> {
        let (vote, silent_since) = (*self.abandoned.lock())?;
        let lease = Duration::from_millis(self.config.election_timeout_max_ms);
        let led_at = *self.led_at.lock();
        let is_back = led_at != silent_since && led_at.elapsed() < lease && self.vote() == vote;
        is_back.then(|| VoteResponse::new(vote, None, false))
    }

    /// Ends the lease of this vote, and asks for pre-votes. Changes nothing if the node has another vote by now.
    async fn stand(&self, vote: Vote) {
        // A follower ends the lease when its leader hands over to another node. The leader is always another node.
        let handover = TransferLeaderRequest::new(vote, vote.leader_id.node_id, None);
        // These fail only if the replica has stopped.
        drop(self.raft.handle_transfer_leader(handover).await);
        if self.vote() == vote {
            drop(self.raft.trigger().elect(true).await);
        }
    }
}
