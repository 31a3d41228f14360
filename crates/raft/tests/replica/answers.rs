//! Tests what a node concludes from answers that are false or late. A script gives the answers of node 3.

use crate::impostors::{Vote, frame_to};
use crate::lies::{LAST_TERM, LogId, NO_ENTRY, SUCCESS};
use crate::support::{Cluster, by, form, grant, is_done, soon};
use conclave_core::NodeId;
use conclave_env::{Audience, Network as _};
use conclave_proto::peer::v1::peer_service_server::{PeerService, PeerServiceServer};
use conclave_proto::peer::v1::{
    ClockReply, ClockRequest, DigestReply, DigestRequest, Frame, Kind, ProposeReply,
    ProposeRequest, ReadIndexReply, ReadIndexRequest, SnapshotChunk, SnapshotReply, TilesReply,
    TilesRequest,
};
use futures::future::{self, BoxFuture};
use futures::stream::BoxStream;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use serde::Serialize;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tonic::transport::Server;
use tonic::{Request, Response, Status, Streaming};

/// A follower's answer that it lacks the entry before the new ones.
const CONFLICT: u8 = 2;
/// A follower's answer that it knows a higher vote.
const HIGHER_VOTE: u8 = 3;
const MOMENT: Duration = Duration::from_millis(5);

/// Answers appends and requests for votes. Each open stream of appends has a clone.
#[derive(Clone)]
struct Script(Arc<dyn Fn(Frame) -> BoxFuture<'static, Frame> + Send + Sync>);

impl Script {
    fn at_once(answer: impl Fn(&Frame) -> Frame + Send + Sync + 'static) -> Self {
        Self(Arc::new(move |asked| future::ready(answer(&asked)).boxed()))
    }

    /// Forms a cluster of nodes 1 and 2 and the script, which answers until the returned task is dropped.
    async fn join(self, mut server: Server) -> (Cluster, JoinSet<()>) {
        let mut cluster = Cluster::prepare(3).await;
        let network = cluster.wires.of(NodeId(3));
        let incoming = network.listen("node-3:1", Audience::Peers).await.unwrap();
        let server = server.add_service(PeerServiceServer::new(self));
        let mut serving = JoinSet::new();
        serving.spawn(async { server.serve_with_incoming(incoming).await.unwrap() });
        for node in [1, 2] {
            cluster.run(node).await;
        }
        cluster.propose(1, form()).await.unwrap();
        (cluster, serving)
    }
}

#[tonic::async_trait]
impl PeerService for Script {
    type AppendStream = BoxStream<'static, Result<Frame, Status>>;
    type InstallSnapshotStream = BoxStream<'static, Result<SnapshotReply, Status>>;
    type ProposeStream = BoxStream<'static, Result<ProposeReply, Status>>;

    type TilesStream = BoxStream<'static, Result<TilesReply, Status>>;

    async fn tiles(&self, _: Request<TilesRequest>) -> Result<Response<Self::TilesStream>, Status> {
        Err(Status::not_found("no tiles"))
    }

    async fn call(&self, request: Request<Frame>) -> Result<Response<Frame>, Status> {
        Ok(Response::new(self.0(request.into_inner()).await))
    }

    async fn append(
        &self,
        request: Request<Streaming<Frame>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let answer = Arc::clone(&self.0);
        let answers = request
            .into_inner()
            .and_then(move |frame| answer(frame).map(Ok));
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

fn reply(asked: &Frame, answer: &impl Serialize) -> Frame {
    frame_to(asked.source, 3, asked.kind(), answer)
}

/// Refuses an append or a vote because of another vote.
fn refuse(asked: &Frame, vote: Vote) -> Frame {
    if asked.kind() == Kind::AppendEntries {
        return reply(asked, &(HIGHER_VOTE, vote));
    }
    reply(asked, &(vote, false, NO_ENTRY))
}

/// Confirms appends, and refuses votes.
fn confirm(asked: &Frame) -> Frame {
    if asked.kind() == Kind::AppendEntries {
        return reply(asked, &SUCCESS);
    }
    refuse(asked, ((0, 3), false))
}

fn term_of(asked: &Frame) -> u64 {
    postcard::take_from_bytes(&asked.payload).unwrap().0
}

fn has_entries(asked: &Frame) -> bool {
    let start = postcard::take_from_bytes::<(Vote, Option<LogId>, usize)>(&asked.payload);
    asked.kind() == Kind::AppendEntries && start.unwrap().0.2 > 0
}

async fn propose_in_turn(cluster: &Cluster, numbers: Range<u64>) {
    for number in numbers {
        cluster.must(1 + number % 2, grant(number)).await;
    }
    cluster.converge().await;
}

/// A script that [confirms](confirm) until the returned flag is set, and then lies.
fn turncoat(lie: impl Fn(&Frame) -> Frame + Send + Sync + 'static) -> (Script, Arc<AtomicBool>) {
    let lies = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&lies);
    let answer = move |asked: &Frame| {
        if flag.load(Relaxed) {
            lie(asked)
        } else {
            confirm(asked)
        }
    };
    (Script::at_once(answer), lies)
}

#[tokio::test(start_paused = true)]
async fn no_node_believes_the_last_term_in_an_answer() {
    let script = Script::at_once(|asked| refuse(asked, ((LAST_TERM, 3), false)));
    let (cluster, _script) = script.join(Server::builder()).await;
    propose_in_turn(&cluster, 1..21).await;
}

/// A follower whose disk was replaced by an older copy says the same.
#[tokio::test(start_paused = true)]
async fn a_leader_goes_on_if_a_follower_denies_entries_that_it_has_confirmed() {
    let (script, lies) = turncoat(|asked| reply(asked, &CONFLICT));
    let (cluster, _script) = script.join(Server::builder()).await;
    propose_in_turn(&cluster, 1..11).await;
    let term = cluster.replica(1).status().term;
    lies.store(true, Relaxed);
    // Heartbeats and entries take different streams.
    sleep(Duration::from_secs(2)).await;
    propose_in_turn(&cluster, 11..21).await;
    assert_eq!(cluster.replica(1).status().term, term);
}

/// The node would panic, or lead the later term without an election.
#[tokio::test(start_paused = true)]
async fn no_node_believes_a_vote_for_itself_in_a_later_term() {
    for is_elected in [false, true] {
        let lie = move |it: &Frame| refuse(it, ((term_of(it) + 1, it.source), is_elected));
        let (script, lies) = turncoat(lie);
        let (cluster, _script) = script.join(Server::builder()).await;
        let leader = cluster.leader().await;
        let term = cluster.replica(leader).status().term;
        cluster.wires.bar(Some([NodeId(1), NodeId(2)]));
        lies.store(true, Relaxed);
        sleep(Duration::from_secs(5)).await;
        let status = cluster.replica(leader).status();
        assert!(
            status.term > term && status.leader != Some(NodeId(leader)),
            "{status:?}"
        );
        // Now the liar answers candidates who get the other node's vote, too.
        cluster.wires.bar(None);
        sleep(Duration::from_secs(10)).await;
        lies.store(false, Relaxed);
        propose_in_turn(&cluster, 1..5).await;
    }
}

/// Otherwise the leader would send this follower nothing more, and would keep its whole log for it.
#[tokio::test(start_paused = true)]
async fn a_follower_gets_entries_again_after_it_named_a_vote_that_is_not_higher() {
    let appends = Arc::new(AtomicU64::new(0));
    let counted = Arc::clone(&appends);
    let (script, lies) = turncoat(move |asked| {
        if has_entries(asked) && counted.fetch_add(1, Relaxed) == 0 {
            return refuse(asked, ((0, 3), false));
        }
        confirm(asked)
    });
    let (cluster, _script) = script.join(Server::builder()).await;
    propose_in_turn(&cluster, 1..3).await;
    lies.store(true, Relaxed);
    for number in 3..13 {
        propose_in_turn(&cluster, number..number + 1).await;
        sleep(Duration::from_secs(1)).await;
    }
    assert!(appends.load(Relaxed) >= 10, "{appends:?}");
}

/// Each call that stayed open would hold the leader's memory.
#[tokio::test(start_paused = true)]
async fn calls_that_a_follower_never_reads_do_not_pile_up() {
    let script = Script::at_once(confirm);
    let reads_nothing = Server::builder().initial_stream_window_size(0);
    let (cluster, _script) = script.clone().join(reads_nothing).await;
    for number in 1..30 {
        propose_in_turn(&cluster, number..number + 1).await;
        sleep(Duration::from_secs(1)).await;
        let open = Arc::strong_count(&script.0);
        assert!(open < 40, "{open} calls are open after {number} s");
    }
}

/// After it has sent these answers, the follower may have elected another leader, who has changed the state since.
#[tokio::test(start_paused = true)]
async fn answers_to_earlier_appends_do_not_confirm_a_read() {
    let (is_slow, arrivals) = (
        Arc::new(AtomicBool::new(false)),
        Arc::new(Semaphore::new(0)),
    );
    let shared = (Arc::clone(&is_slow), Arc::clone(&arrivals));
    let script = Script(Arc::new(move |asked| {
        let (is_slow, arrivals) = (shared.0.load(Relaxed), Arc::clone(&shared.1));
        Box::pin(async move {
            match (is_slow, has_entries(&asked)) {
                (false, _) => {}
                (true, true) => arrivals.acquire().await.unwrap().forget(),
                (true, false) => future::pending().await,
            }
            confirm(&asked)
        })
    }));
    let (cluster, _script) = script.join(Server::builder()).await;
    propose_in_turn(&cluster, 1..3).await;
    // A new cluster appends entries of its own.
    sleep(Duration::from_secs(3)).await;
    let node = cluster.leader().await;
    let leader = cluster.replica(node);
    leader.read_index(soon()).await.unwrap();
    sleep(MOMENT).await;
    cluster.wires.bar(Some([NodeId(1), NodeId(2)]));
    is_slow.store(true, Relaxed);

    let end = Instant::now() + 20 * MOMENT;
    let write = async |moments: u32| {
        sleep(moments * MOMENT).await;
        leader
            .propose(&by(node, grant(10 + u64::from(moments))), end)
            .await
    };
    let read = async {
        sleep(2 * MOMENT).await;
        leader.read_index(end).await
    };
    // The first answer commits an entry. So the news of this commit comes after the read, with the last entry of the second append.
    let answers = async {
        for _ in 0..2 {
            sleep(4 * MOMENT).await;
            arrivals.add_permits(1);
        }
    };
    let (first, _, read, ()) = tokio::join!(write(0), write(1), read, answers);
    assert!(is_done(&first.unwrap()));
    assert!(read.is_err(), "{read:?}");
}
