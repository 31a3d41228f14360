//! The messages between nodes whose form in openraft is not the one that release 0.1.0 sends. Both forms are postcard.

use crate::types::{LogId, Types, Vote};
use openraft::raft::{AppendError, AppendResult, VoteRequest};
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct AskForVote {
    pub(crate) vote: Vote,
    last_log_id: Option<LogId>,
    /// The leader has handed leadership to the candidate, so its lease does not count.
    is_transfer: bool,
}

impl From<VoteRequest<Types>> for AskForVote {
    fn from(request: VoteRequest<Types>) -> Self {
        Self {
            vote: request.vote,
            last_log_id: request.last_log_id,
            is_transfer: request.leadership_transfer_from.is_some(),
        }
    }
}

impl AskForVote {
    /// The message does not say which leader has handed over, so the receiver assumes its `own`. No promise depends on a lease.
    pub(crate) fn received(self, own: Vote) -> VoteRequest<Types> {
        VoteRequest {
            vote: self.vote,
            last_log_id: self.last_log_id,
            leadership_transfer_from: self.is_transfer.then_some(own),
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Appended {
    Success,
    /// No node sends this.
    PartialSuccess(Option<LogId>),
    Conflict,
    HigherVote(Vote),
}

impl From<AppendResult<Types>> for Appended {
    fn from(result: AppendResult<Types>) -> Self {
        match result {
            Ok(_) => Self::Success,
            Err(AppendError::Conflict { .. }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::encode_payload;
    use openraft::raft::{
        AppendEntriesRequest, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
        VoteResponse,
    };

    #[test]
    fn messages_have_the_bytes_of_the_first_release() {
        fn bytes(message: &impl Serialize) -> String {
            hex::encode(encode_payload(message))
        }
        let (vote, leader) = (Vote::new(3, 2), Vote::new_committed(2, 1));
        let last = Some(LogId::new(leader.leader_id, 7));
        let mut request = VoteRequest::new(vote, last);
        assert_eq!(
            bytes(&AskForVote::from(request.clone())),
            "0302000102010700"
        );
        request.leadership_transfer_from = Some(leader);
        assert_eq!(bytes(&AskForVote::from(request)), "0302000102010701");
        assert_eq!(
            bytes(&VoteResponse::<Types>::new(vote, last, true)),
            "0302000101020107"
        );
        let append = AppendEntriesRequest::<Types> {
            vote: leader,
            prev_log_id: last,
            entries: Vec::new(),
            leader_commit: None,
        };
        assert_eq!(bytes(&append), "020101010201070000");
        assert_eq!(
            bytes(&[
                Appended::Success,
                Appended::Conflict,
                Appended::HigherVote(vote)
            ]),
            "000203030200"
        );
        assert_eq!(
            bytes(&TransferLeaderRequest::<Types>::new(leader, 2, last)),
            "0201010201020107"
        );
        assert_eq!(bytes(&TransferLeaderResponse::<Types>::Ok(())), "00");
        assert_eq!(bytes(&SnapshotResponse::<Types>::new(vote)), "030200");
    }
}
