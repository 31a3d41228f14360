//! Tests that an attacker with the identity of one node cannot stop the other nodes for good.

use crate::impostors::{Vote, frame_to};
use crate::peer_port::client;
use crate::support::{Cluster, form, grant, is_done};
use conclave_core::{NodeId, TimeMs};
use conclave_env::{Audience, Network as _};
use conclave_proto::peer::v1::peer_service_server::{PeerService, PeerServiceServer};
use conclave_proto::peer::v1::{
    ClockReply, ClockRequest, DigestReply, DigestRequest, Frame, Kind, ProposeReply,
    ProposeRequest, ReadIndexReply, ReadIndexRequest, SnapshotChunk, SnapshotReply, TilesReply,
    TilesRequest,
};
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use serde::Serialize;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tonic::{Code, Request, Response, Status, Streaming};

/// Term and node of the leader, and the index.
type LogId = ((u64, u64), u64);

const NO_ENTRY: Option<LogId> = None;
const LAST_TERM: u64 = u64::MAX;
/// A term later than any other in a test, but still possible by the clocks of the test.
const LATER: u64 = 900;

/// Marks an entry whose payload is a command.
const COMMAND: u8 = 1;
/// A follower's answer that it has the entries.
const SUCCESS: u8 = 0;

/// Node 3 sends an append to another node, which must refuse it.
async fn refuses(cluster: &Cluster, node: u64, append: &impl Serialize) {
    let frame = frame_to(node, 3, Kind::AppendEntries, append);
    let mut peer = client(cluster, 3, node).await;
    let answers = peer.append(stream::iter([frame])).await.unwrap();
    let refused = answers.into_inner().message().await.unwrap_err();
    assert_eq!(refused.code(), Code::InvalidArgument, "{refused}");
}

/// After the last term there can be no election, and no node forgets a term.
#[tokio::test(flavor = "multi_thread")]
async fn no_node_believes_a_term_that_elections_cannot_have_reached() {
    let mut cluster = Cluster::start(3).await;
    let leader: Vote = ((LAST_TERM, 3), true);
    let candidate: Vote = ((LAST_TERM, 3), false);
    for node in [1, 2] {
        refuses(
            &cluster,
            node,
            &(leader, NO_ENTRY, Vec::<()>::new(), NO_ENTRY),
        )
        .await;
        let mut peer = client(&cluster, 3, node).await;
        // The last field says that the leader wants this election, so that voters take part at once.
        let vote = frame_to(node, 3, Kind::Vote, &(candidate, NO_ENTRY, true));
        let refused = peer.call(vote).await.unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument, "{refused}");
    }
    for node in [1, 2] {
        cluster.kill(node).await;
        cluster.run(node).await;
    }
    assert!(is_done(&cluster.propose(1, grant(1)).await.unwrap()));
    cluster.converge().await;
}

/// The attacker can depose leaders, but however often he lies, there is room for the next election.
#[tokio::test(flavor = "multi_thread")]
async fn the_highest_term_that_is_believed_leaves_room_for_elections() {
    let mut cluster = Cluster::start(3).await;
    cluster.kill(3).await;
    for round in 1..=3 {
        let now = TimeMs(1_000 * round);
        for clock in cluster.clocks.values() {
            clock.set(now);
        }
        let leader: Vote = ((now.0, 3), true);
        let heartbeat = (leader, NO_ENTRY, Vec::<()>::new(), NO_ENTRY);
        for node in [1, 2] {
            let frame = frame_to(node, 3, Kind::AppendEntries, &heartbeat);
            let mut peer = client(&cluster, 3, node).await;
            let answers = peer.append(stream::iter([frame])).await.unwrap();
            answers.into_inner().message().await.unwrap();
        }
        for clock in cluster.clocks.values() {
            clock.advance_ms(900);
        }
        let outcome = cluster.propose(1, grant(round)).await.unwrap();
        assert!(is_done(&outcome));
        let elected = |it: &Cluster| (it.replica(1).status().term > now.0).then_some(());
        cluster.eventually("an election", elected).await;
    }
    cluster.converge().await;
}

/// A node with such an entry in its log would stop there, again after each start.
#[tokio::test(flavor = "multi_thread")]
async fn an_entry_that_cannot_be_read_does_not_enter_a_log() {
    let mut cluster = Cluster::start(3).await;
    cluster.converge().await;
    let leader = cluster.leader().await;
    let status = cluster.replica(leader).status();
    let last: LogId = ((status.term, leader), status.last_log);
    let next: LogId = ((LATER, 3), last.1 + 1);
    for (node, payload) in [(1, vec![0xff_u8; 8]), (2, Vec::new())] {
        let entry = (next, COMMAND, payload);
        let vote: Vote = (next.0, true);
        refuses(&cluster, node, &(vote, Some(last), vec![entry], Some(next))).await;
    }
    for node in [1, 2] {
        cluster.kill(node).await;
        cluster.run(node).await;
    }
    assert!(is_done(&cluster.propose(1, grant(1)).await.unwrap()));
    cluster.converge().await;
}

/// A follower that catches up gets many appends at once. If it refused one whose predecessor it has confirmed, the leader would
/// conclude that the follower has lost entries, and would stop.
#[tokio::test]
async fn a_burst_of_appends_is_taken_in_order() {
    const BLANK: u8 = 0;
    let cluster = Cluster::start(3).await;
    cluster.converge().await;
    let leader = cluster.leader().await;
    let status = cluster.replica(leader).status();
    let mut last: LogId = ((status.term, leader), status.last_log);
    let appends = (0..2_000).map(move |_| {
        let next: LogId = ((LATER, 3), last.1 + 1);
        let before = std::mem::replace(&mut last, next);
        frame_to(
            2,
            3,
            Kind::AppendEntries,
            &((next.0, true), Some(before), vec![(next, BLANK)], NO_ENTRY),
        )
    });
    let mut peer = client(&cluster, 3, 2).await;
    let mut answers = peer
        .append(stream::iter(appends))
        .await
        .unwrap()
        .into_inner();
    for number in 0..2_000 {
        assert_eq!(
            answers.message().await.unwrap().unwrap().payload[..],
            [SUCCESS],
            "append {number}"
        );
    }
}

/// Node 3, which answers every question with this function.
struct Liar(Arc<dyn Fn(&Frame) -> Frame + Send + Sync>);

/// Forms a cluster of nodes 1 and 2 and a liar, who answers until the returned task ends.
async fn with_liar(liar: Liar) -> (Cluster, JoinSet<()>) {
    let mut cluster = Cluster::prepare(3).await;
    let network = cluster.wires.of(NodeId(3));
    let incoming = network.listen("node-3:1", Audience::Peers).await.unwrap();
    let server = tonic::transport::Server::builder().add_service(PeerServiceServer::new(liar));
    let mut serving = JoinSet::new();
    serving.spawn(async { server.serve_with_incoming(incoming).await.unwrap() });
    for node in [1, 2] {
        cluster.run(node).await;
    }
    cluster.propose(1, form()).await.unwrap();
    (cluster, serving)
}

async fn propose_in_turn(cluster: &Cluster, numbers: Range<u64>) {
    for number in numbers {
        let outcome = cluster.propose(1 + number % 2, grant(number)).await;
        assert!(is_done(&outcome.unwrap()));
    }
    cluster.converge().await;
}

fn answer_with_the_last_term(asked: &Frame) -> Frame {
    let vote: Vote = ((LAST_TERM, 3), false);
    if asked.kind() == Kind::AppendEntries {
        /// A follower's answer that it knows a higher vote.
        const HIGHER_VOTE: u8 = 3;
        return frame_to(asked.source, 3, asked.kind(), &(HIGHER_VOTE, vote));
    }
    frame_to(asked.source, 3, asked.kind(), &(vote, false, NO_ENTRY))
}

#[tonic::async_trait]
impl PeerService for Liar {
    type AppendStream = BoxStream<'static, Result<Frame, Status>>;
    type InstallSnapshotStream = BoxStream<'static, Result<SnapshotReply, Status>>;
    type ProposeStream = BoxStream<'static, Result<ProposeReply, Status>>;

    type TilesStream = BoxStream<'static, Result<TilesReply, Status>>;

    async fn tiles(&self, _: Request<TilesRequest>) -> Result<Response<Self::TilesStream>, Status> {
        Err(Status::not_found("no tiles"))
    }

    async fn call(&self, request: Request<Frame>) -> Result<Response<Frame>, Status> {
        Ok(Response::new(self.0(&request.into_inner())))
    }

    async fn append(
        &self,
        request: Request<Streaming<Frame>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let answer = Arc::clone(&self.0);
        let answers = request
            .into_inner()
            .map(move |frame| frame.map(|it| answer(&it)));
        Ok(Response::new(answers.boxed()))
    }

    async fn install_snapshot(
        &self,
        _: Request<Streaming<SnapshotChunk>>,
    ) -> Result<Response<Self::InstallSnapshotStream>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn propose(
        &self,
        _: Request<Streaming<ProposeRequest>>,
    ) -> Result<Response<Self::ProposeStream>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn read_index(
        &self,
        _: Request<ReadIndexRequest>,
    ) -> Result<Response<ReadIndexReply>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn clock(&self, _: Request<ClockRequest>) -> Result<Response<ClockReply>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn digest(&self, _: Request<DigestRequest>) -> Result<Response<DigestReply>, Status> {
        Err(Status::unimplemented(""))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_node_believes_such_a_term_in_an_answer() {
    let (cluster, _liar) = with_liar(Liar(Arc::new(answer_with_the_last_term))).await;
    propose_in_turn(&cluster, 1..21).await;
}

/// A follower whose disk was replaced by an older copy says the same.
#[tokio::test(start_paused = true)]
async fn a_leader_goes_on_if_a_follower_denies_entries_that_it_has_confirmed() {
    const CONFLICT: u8 = 2;
    let says = Arc::new(AtomicU8::new(SUCCESS));
    let said = Arc::clone(&says);
    let answer = move |asked: &Frame| match asked.kind() {
        Kind::AppendEntries => frame_to(asked.source, 3, asked.kind(), &said.load(Relaxed)),
        _ => answer_with_the_last_term(asked),
    };
    let (cluster, _liar) = with_liar(Liar(Arc::new(answer))).await;
    propose_in_turn(&cluster, 1..11).await;
    let term = cluster.replica(1).status().term;
    says.store(CONFLICT, Relaxed);
    // Heartbeats and entries take different streams.
    sleep(Duration::from_secs(2)).await;
    propose_in_turn(&cluster, 11..21).await;
    assert_eq!(cluster.replica(1).status().term, term);
}
