//! Sends openraft's messages to other nodes.

use super::peer::{Destination, Peer, Rpc, garbled, late, unreachable};
use super::wire::AskForVote;
use super::{Spares, append, transfer};
use crate::codec::{decode_payload, encode_payload};
use crate::dialer::Dialer;
use crate::limits::BACKOFF;
use crate::machine::{SnapshotData, StateMachine};
use crate::roster::Roster;
use crate::types::{Types, Vote};
use crate::validation::Validator;
use conclave_core::NodeId;
use conclave_core::members::Member;
use conclave_proto::peer::v1::{Frame, Kind};
use futures::future::{self, BoxFuture, Either, select};
use futures::stream::{self, BoxStream};
use futures::{FutureExt, Stream, StreamExt};
use openraft::errors::{ReplicationClosed, StreamingError};
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::SnapshotOf;
use openraft::{RaftNetworkFactory, RaftNetworkV2};
use serde::{Serialize, de::DeserializeOwned};
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use tonic::{Request, Status};

pub(crate) struct Peers {
    pub(crate) roster: Arc<Roster>,
    pub(crate) dialer: Arc<Dialer>,
    /// Has the snapshots to send.
    pub(crate) machine: StateMachine,
    /// Checks the answers.
    pub(crate) validator: Arc<Validator>,
    pub(crate) spares: Arc<Spares>,
}

impl RaftNetworkFactory<Types> for Peers {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, node: &Member) -> Peer {
        Peer {
            dialer: Arc::clone(&self.dialer),
            machine: self.machine.clone(),
            validator: Arc::clone(&self.validator),
            spares: Arc::clone(&self.spares),
            to: Destination {
                node: NodeId(target),
                roster: Arc::clone(&self.roster),
                logged: node.peer.clone(),
            },
            last_stream: None,
        }
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &Member) -> Peer {
        Peer {
            last_stream: Some(Arc::default()),
            ..self.new_client(target, node).await
        }
    }
}

impl Peer {
    async fn call<Q: Serialize, A: DeserializeOwned>(
        &mut self,
        kind: Kind,
        question: Q,
        within: Duration,
    ) -> Rpc<A> {
        let mut request =
            Request::new(self.to.frame(&self.dialer, kind, encode_payload(&question)));
        request.set_timeout(within);
        let (mut client, line) = self.dialer.client(self.to.node, &self.to.address());
        match timeout(within, client.call(request)).await {
            Ok(Ok(answer)) => {
                let Frame {
                    format, payload, ..
                } = answer.into_inner();
                Ok(decode_payload(format, &payload).map_err(|e| garbled(&e))?)
            }
            Ok(Err(status)) => {
                self.dialer.note(self.to.node, &line, &status);
                Err(unreachable(&status).into())
            }
            Err(_) => Err(late(within).into()),
        }
    }

    /// Asks for a vote. The answer contains the other node's vote, which openraft adopts if it is higher.
    async fn canvass(
        &mut self,
        kind: Kind,
        request: VoteRequest<Types>,
        within: Duration,
    ) -> Rpc<VoteResponse<Types>> {
        // A pre-vote is for the next term.
        let term = request.vote.leader_id.term - u64::from(kind == Kind::PreVote);
        let mut answer: VoteResponse<Types> =
            self.call(kind, AskForVote::from(request), within).await?;
        answer.vote = self.believe(answer.vote, term)?;
        Ok(answer)
    }

    /// The vote to pass on to openraft, if the other node reports `vote` to a request that this node sent in `term`.
    ///
    /// With a later vote for itself, this node would panic, or lead without an election. An honest node can report such a vote
    /// too, after a liar has sent it. If this node ignored the whole vote, the two might never elect a leader again. So it believes
    /// only the term.
    pub(super) fn believe(&self, vote: Vote, term: u64) -> Rpc<Vote> {
        let checked = self.validator.check_vote(self.to.node, &vote);
        checked.map_err(|status| unreachable(&status))?;
        if vote.leader_id.node_id == self.dialer.local.0 && vote.leader_id.term > term {
            return Ok(Vote::new(vote.leader_id.term, self.to.node.0));
        }
        Ok(vote)
    }
}

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Rpc<AppendResult<Types>> {
        let request = stream::once(future::ready(request));
        let mut answers = self.stream_append(request, option).await?;
        match answers.next().await {
            Some(answer) => answer,
            None => Err(unreachable(&Status::unavailable("it did not answer")).into()),
        }
    }

    fn stream_append<S>(
        &mut self,
        requests: S,
        option: RPCOption,
    ) -> BoxFuture<'_, Rpc<BoxStream<'_, Rpc<AppendResult<Types>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        let answers = append::answers(self.clone(), requests, option.soft_ttl());
        future::ready(Ok(answers)).boxed()
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Rpc<VoteResponse<Types>> {
        self.canvass(Kind::Vote, request, option.soft_ttl()).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Rpc<VoteResponse<Types>> {
        self.canvass(Kind::PreVote, request, option.soft_ttl())
            .await
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Rpc<TransferLeaderResponse<Types>> {
        self.call(Kind::TransferLeader, request, option.soft_ttl())
            .await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<Types, SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        // Ignored: openraft's time limit is for the whole transfer, and a transfer has no such
        // limit here.
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        conclave_env::task_group::leave().await;
        let (term, last) = (vote.leader_id.term, snapshot.meta.last_log_id);
        let sending = transfer::send(&self.dialer, &self.to, &self.machine, vote, snapshot);
        match select(pin!(cancel), pin!(sending)).await {
            Either::Left((closed, _)) => Err(closed.into()),
            Either::Right((answer, _)) => {
                let vote = self.believe(answer?.vote, term)?;
                self.validator.note_confirmed(self.to.node, term, last);
                Ok(SnapshotResponse::new(vote))
            }
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        let longest = BACKOFF[BACKOFF.len() - 1];
        Some(Backoff::new(
            BACKOFF.into_iter().chain(std::iter::repeat(longest)),
        ))
    }
}
