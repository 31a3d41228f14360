//! The status of a replica.

use crate::fault::Fault;
use crate::limits::STATUS_PAUSE;
use crate::types::{Types, Vote, index};
use conclave_core::NodeId;
use futures::FutureExt as _;
use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use openraft::type_config::alias::WatchReceiverOf;
use openraft::{RaftMetrics, ServerState};
use std::sync::Arc;
use tokio::sync::watch;
use tokio::time::sleep;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Leader,
    Follower,
    Candidate,
    /// Follows the leader without a vote.
    Learner,
    /// Failed, or was shut down.
    Stopped,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaStatus {
    pub role: Role,
    pub term: u64,
    /// The node that this node thinks leads.
    pub leader: Option<NodeId>,
    /// Index of the last entry of the log.
    pub last_log: u64,
    /// Index up to which this node knows the log to be committed.
    pub committed: u64,
    pub applied: u64,
    /// Index of the last entry in the newest snapshot.
    pub snapshot: u64,
    /// The log begins after this index.
    pub purged: u64,
    pub fault: Option<String>,
}

impl ReplicaStatus {
    pub(crate) fn of(metrics: &RaftMetrics<Types>, fault: Option<String>) -> Self {
        let has_stopped = fault.is_some() || metrics.running_state.is_err();
        let role = match metrics.state {
            _ if has_stopped => Role::Stopped,
            ServerState::Leader => Role::Leader,
            ServerState::Follower => Role::Follower,
            ServerState::Candidate => Role::Candidate,
            ServerState::Learner => Role::Learner,
            ServerState::Shutdown => Role::Stopped,
        };
        Self {
            role,
            term: metrics.current_term,
            leader: metrics.current_leader.filter(|_| !has_stopped).map(NodeId),
            last_log: metrics.last_log_index.unwrap_or(0),
            committed: index(metrics.local_committed),
            applied: index(metrics.last_applied),
            snapshot: index(metrics.snapshot),
            purged: index(metrics.purged),
            fault,
        }
    }
}

type VoteAndRole = (Vote, ServerState, Option<u64>);

fn role_in(metrics: &RaftServerMetrics<Types>) -> VoteAndRole {
    (metrics.vote, metrics.state, metrics.current_leader)
}

/// These metrics also change with each message of the leader. Returns false when openraft has ended.
async fn role_changes(
    roles: &mut WatchReceiverOf<Types, RaftServerMetrics<Types>>,
    known: VoteAndRole,
) -> bool {
    while role_in(&roles.borrow_watched()) == known {
        if roles.changed().await.is_err() {
            return false;
        }
    }
    true
}

/// Publishes the status, at once if the role, the leader or the fault changes. Notes when openraft stops. Ends with openraft.
pub(crate) async fn publish(
    mut metrics: WatchReceiverOf<Types, RaftMetrics<Types>>,
    mut roles: WatchReceiverOf<Types, RaftServerMetrics<Types>>,
    fault: Fault,
    status: Arc<watch::Sender<ReplicaStatus>>,
) {
    let mut faults = fault.subscribe();
    loop {
        let role = role_in(&roles.borrow_watched());
        {
            let metrics = metrics.borrow_watched();
            if let Err(fatal) = &metrics.running_state {
                fault.set(&fatal.to_string());
            }
            status.send_if_modified(|status| {
                let now = ReplicaStatus::of(&metrics, fault.get());
                let is_new = *status != now;
                *status = now;
                is_new
            });
        }
        let is_running = tokio::select! {
            biased;
            is_running = role_changes(&mut roles, role) => is_running,
            changed = sleep(STATUS_PAUSE).then(|()| metrics.changed()) => changed.is_ok(),
            changed = faults.changed() => changed.is_ok(),
        };
        if !is_running {
            fault.set("replication has ended; the log of this process says why");
            let metrics = metrics.borrow_watched();
            status.send_replace(ReplicaStatus::of(&metrics, fault.get()));
            return;
        }
    }
}
