//! Decides which nodes may call this node.

use super::service::PeerApi;
use crate::types::{Entry, Payload, Types};
use conclave_core::NodeId;
use conclave_env::{Remote, RemoteIdentity};
use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::AppendEntriesRequest;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tonic::{Request, Status};

/// The node in the caller's certificate.
pub(super) fn certified<T>(request: &Request<T>) -> Result<NodeId, Status> {
    let remote = request.extensions().get::<Remote>();
    let Some(RemoteIdentity::Node(node)) = remote.map(|remote| &remote.identity) else {
        return Err(Status::permission_denied("only nodes may call here"));
    };
    Ok(*node)
}

impl PeerApi {
    /// Refuses callers that are not another member of this cluster.
    pub(super) fn caller<T>(&self, request: &Request<T>) -> Result<NodeId, Status> {
        self.is_running()?;
        let node = certified(request)?;
        if node == self.0.config.node {
            return Err(Status::permission_denied("no node calls itself"));
        }
        if !self.0.is_seated.load(Ordering::Relaxed) {
            return Err(Status::failed_precondition(
                "this node has not joined the cluster yet",
            ));
        }
        self.check_not_removed(node)?;
        if self.0.address(node).is_none() && !self.may_be_new(node) {
            return Err(Status::permission_denied(format!(
                "node {node} is not a member"
            )));
        }
        Ok(node)
    }

    /// Streams outlive a removal, so each of their messages is checked, too.
    pub(super) fn check_not_removed(&self, node: NodeId) -> Result<(), Status> {
        if self.0.roster.is_removed(node) {
            return Err(Status::permission_denied(format!(
                "node {node} was removed"
            )));
        }
        Ok(())
    }

    /// All members that this node knows may have been replaced while it was away. So a node without a leader listens to ids
    /// that were given after its last applied entry.
    fn may_be_new(&self, node: NodeId) -> bool {
        let silence = Duration::from_millis(self.0.config.election_timeout_max_ms);
        let acknowledged = self
            .0
            .raft
            .data_metrics()
            .borrow_watched()
            .last_quorum_acked;
        let leads = acknowledged.is_some_and(|at| at.elapsed() < silence);
        let follows = self.0.led_at.lock().elapsed() < silence;
        let is_later = node.0 > self.0.machine.applied().borrow().0;
        self.0.leader() == Some(node) || (is_later && !leads && !follows)
    }

    /// Refuses the entry that takes this node's vote, until the other nodes have committed it. They do not need this node for
    /// that. If only this node had the entry when the leader fails, it would neither stand for election nor vote for a shorter
    /// log, and the others may need its vote (Ongaro 2014, section 4.2.2).
    pub(super) fn check_keeps_vote(
        &self,
        request: &AppendEntriesRequest<Types>,
    ) -> Result<(), Status> {
        let own = self.0.config.node.0;
        let takes_vote = |entry: &Entry| {
            matches!(&entry.payload, Payload::Membership(it) if it.voter_ids().all(|id| id != own))
                && Some(entry.log_id) > request.leader_commit
        };
        let is_news = |entry: &Entry| {
            let metrics = self.0.raft.server_metrics();
            let known = metrics.borrow_watched().membership_config.clone();
            Some(entry.log_id) > *known.log_id() && known.voter_ids().any(|id| id == own)
        };
        if request
            .entries
            .iter()
            .any(|it| takes_vote(it) && is_news(it))
        {
            return Err(Status::aborted(
                "this node keeps its vote until the change is committed",
            ));
        }
        Ok(())
    }
}
