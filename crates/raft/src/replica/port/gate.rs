//! Decides which nodes may call this node.

use super::PeerApi;

use conclave_core::NodeId;
use conclave_env::{Remote, RemoteIdentity};
use std::sync::atomic::Ordering;

use tonic::{Request, Status};

/// The node in the caller's certificate.
pub(super) fn certified<T>(request: &Request<T>) -> Result<NodeId, Status> {
    node_of(request.extensions().get())
}

pub(super) fn node_of(remote: Option<&Remote>) -> Result<NodeId, Status> {
    let Some(RemoteIdentity::Node(node)) = remote.map(|remote| &remote.identity) else {
        return Err(Status::permission_denied("only nodes may call here"));
    };
    Ok(*node)
}

impl PeerApi {
    pub(super) fn caller<T>(&self, request: &Request<T>) -> Result<NodeId, Status> {
        self.admit(certified(request)?)
    }

    /// Refuses callers that are not another member of this cluster.
    pub(super) fn admit(&self, node: NodeId) -> Result<NodeId, Status> {
        self.is_running()?;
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
        let is_later = node.0 > self.0.machine.applied().borrow().0;
        self.0.leader() == Some(node) || (is_later && !self.0.is_led())
    }
}
