//! Checks the sender of messages between nodes. A peer's certificate proves which node it is. Messages in the name
//! of another node are refused.

use super::PeerApi;
use crate::peers::wire::AskForVote;
use crate::types::{Types, Vote};
use conclave_core::NodeId;
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest};
use tonic::Status;

/// A message of a candidate or a leader.
pub(super) trait Spoken {
    fn vote(&self) -> &Vote;
}

impl Spoken for AskForVote {
    fn vote(&self) -> &Vote {
        &self.vote
    }
}

impl Spoken for AppendEntriesRequest<Types> {
    fn vote(&self) -> &Vote {
        &self.vote
    }
}

impl Spoken for TransferLeaderRequest<Types> {
    fn vote(&self) -> &Vote {
        self.from_leader()
    }
}

impl PeerApi {
    /// Refuses a message of `caller` in the name of another node.
    pub(super) fn check_speaker(&self, caller: NodeId, speaker: NodeId) -> Result<(), Status> {
        if speaker == caller {
            return self.check_not_removed(caller);
        }
        let why = format!(
            "the certificate is node {caller}'s, and the message is in the name of node {speaker}"
        );
        Err(self
            .0
            .validator
            .refuse(caller, Status::permission_denied(why)))
    }

    /// Refuses the vote of another node than `caller`, and a vote that no node can have.
    pub(super) fn check_vote(&self, caller: NodeId, vote: &Vote) -> Result<(), Status> {
        self.check_speaker(caller, NodeId(vote.leader_id.node_id))?;
        self.0.validator.check_vote(caller, vote)
    }
}
