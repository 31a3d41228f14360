//! A thief who has the certificate and key of one node. The thief speaks in the name of another node, or sends messages
//! in the stolen node's name that would stop a node for good if it believed them. No node may believe any of them.

use crate::world::hosts::{CLUSTER, peer};
use crate::world::network::SimNetwork;
use crate::world::shared::Shared;
use conclave_core::{Body, Command, NodeId, TimeMs};
use conclave_env::{Clock as _, RemoteIdentity};
use conclave_harness::channel;
use conclave_proto::peer::v1::peer_service_client::PeerServiceClient;
use conclave_proto::peer::v1::{Frame, Kind, ProposeRequest};
use rand::RngExt as _;
use rand::seq::SliceRandom as _;
use rand_chacha::ChaCha8Rng;
use serde::Serialize;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tonic::Status;
use tonic::transport::Channel;

const PATIENCE: Duration = Duration::from_secs(2);

struct RoguePeer {
    shared: Shared,
    rng: ChaCha8Rng,
}

pub(super) async fn run(shared: Shared, rng: ChaCha8Rng) {
    RoguePeer { shared, rng }.run().await;
}

impl RoguePeer {
    async fn run(mut self) {
        loop {
            sleep(Duration::from_millis(self.rng.random_range(2_000..=8_000))).await;
            // A forgery without an answer in time counts neither as refused nor as accepted.
            let _ = timeout(PATIENCE, self.forge()).await;
        }
    }

    async fn forge(&mut self) {
        let Some(Theft {
            mut client,
            stolen,
            other,
            target,
            ..
        }) = Theft::draw(&self.shared, &mut self.rng)
        else {
            return;
        };
        let (forgery, answer) = match self.rng.random_range(0..4) {
            0 => {
                let vote = client.call(vote(stolen, other, target)).await;
                (format!("a vote of node {other}"), vote.map(drop))
            }
            1 => {
                let answer = propose(&mut client, proposal(other, target)).await;
                (format!("a command of node {other}"), answer)
            }
            2 => {
                let last = last_term(stolen, target);
                let answer = append(&mut client, last).await;
                ("the last term that there is".to_owned(), answer)
            }
            _ => {
                // The thief must know where the log ends. Nodes tell this to every candidate.
                let Ok(told) = client.call(question(stolen, target)).await else {
                    return;
                };
                let Some(entry) = next_entry(stolen, target, &told.into_inner(), &[0xff; 8]) else {
                    return;
                };
                let answer = append(&mut client, entry).await;
                ("an entry that nobody can read".to_owned(), answer)
            }
        };
        let forgery = format!("node {target} took {forgery} from node {stolen}");
        self.shared.forgeries.note(&forgery, &answer);
    }
}

type Client = PeerServiceClient<Channel>;

/// A connection to the target, with the identity of the stolen node.
struct Theft {
    client: Client,
    stolen: u64,
    other: u64,
    target: u64,
    /// That of the target.
    machine: u64,
}

impl Theft {
    /// `None` with fewer than three members.
    fn draw(shared: &Shared, rng: &mut ChaCha8Rng) -> Option<Self> {
        let mut nodes: Vec<_> = shared.seated().into_iter().collect();
        nodes.shuffle(rng);
        let [
            (_, NodeId(stolen)),
            (_, NodeId(other)),
            (machine, NodeId(target)),
            ..,
        ] = nodes[..]
        else {
            return None;
        };
        let identity = RemoteIdentity::Node(NodeId(stolen));
        let network = Arc::new(SimNetwork::new(identity, shared.wires.clone()));
        let seat = shared.members.lock().seats().get(&NodeId(target)).cloned();
        let address = seat.map_or_else(|| peer(machine), |it| it.member.peer);
        let channel = channel(network, &address).expect("our own addresses");
        let client = PeerServiceClient::new(channel);
        Some(Self {
            client,
            stolen,
            other,
            target,
            machine,
        })
    }
}

/// Claims to lead, and commits a tick that is so far ahead of all clocks. Returns the target if it takes the tick, and `None` if nothing
/// was answered. Only a node of a protected cluster must refuse it.
pub(super) async fn lead_with_false_time(
    shared: &Shared,
    rng: &mut ChaCha8Rng,
    ahead_ms: u64,
) -> Option<Result<u64, Status>> {
    let Theft {
        mut client,
        stolen,
        target,
        machine,
        ..
    } = Theft::draw(shared, rng)?;
    let told = timeout(PATIENCE, client.call(question(stolen, target)))
        .await
        .ok()?
        .ok()?;
    let machine = shared.machines.iter().find(|found| found.id == machine)?;
    machine
        .replica()
        .filter(|replica| replica.with_state(|state| state.periods().is_on()))?;
    let tick = Command {
        node: NodeId(stolen),
        time: shared
            .diary
            .lock()
            .now
            .max(machine.clock.now())
            .plus(ahead_ms),
        seed: [0; 32],
        body: Body::Tick,
    };
    let entry = next_entry(stolen, target, &told.into_inner(), &tick.encode())?;
    let answer = timeout(PATIENCE, append(&mut client, entry)).await.ok()?;
    Some(answer.map(|()| target))
}

async fn propose(client: &mut Client, proposal: ProposeRequest) -> Result<(), Status> {
    let replies = client.propose(futures::stream::iter([proposal])).await?;
    let reply = replies.into_inner().message().await?;
    reply.map(drop).ok_or_else(stopped)
}

async fn append(client: &mut Client, frame: Frame) -> Result<(), Status> {
    let answers = client.append(futures::stream::iter([frame])).await?;
    let answer = answers.into_inner().message().await?;
    answer.map(drop).ok_or_else(stopped)
}

fn stopped() -> Status {
    Status::unavailable("the node has stopped")
}

/// A command in the name of another node.
fn proposal(node: u64, target: u64) -> ProposeRequest {
    let command = Command {
        node: NodeId(node),
        time: TimeMs(0),
        seed: [0; 32],
        body: Body::Tick,
    };
    ProposeRequest {
        id: 1,
        cluster_id: CLUSTER.as_bytes().to_vec().into(),
        target,
        command: command.encode().into(),
        deadline_ms: 1_000,
    }
}

/// A vote as openraft encodes it: term, node, and whether a quorum granted it.
type Vote = ((u64, u64), bool);
/// Term and node of a leader, and the index.
type LogId = ((u64, u64), u64);

const NO_ENTRY: Option<LogId> = None;

fn frame(source: u64, target: u64, kind: Kind, payload: &impl Serialize) -> Frame {
    Frame {
        format: 1,
        cluster_id: CLUSTER.as_bytes().to_vec().into(),
        target,
        source,
        kind: kind.into(),
        payload: postcard::to_vec(payload).expect("plain numbers").into(),
    }
}

/// Another node's request for a vote, in a term that is long past. The frame itself names the stolen node.
fn vote(source: u64, candidate: u64, target: u64) -> Frame {
    let vote: Vote = ((0, candidate), false);
    frame(source, target, Kind::Vote, &(vote, NO_ENTRY, false))
}

/// Asks whether a node would vote for the thief. This changes nothing on the node.
fn question(source: u64, target: u64) -> Frame {
    let vote: Vote = ((0, source), false);
    frame(source, target, Kind::PreVote, &(vote, NO_ENTRY, false))
}

/// A heartbeat in the greatest possible term, after which no election would be possible.
fn last_term(source: u64, target: u64) -> Frame {
    let vote: Vote = ((u64::MAX, source), true);
    let heartbeat = (vote, NO_ENTRY, Vec::<()>::new(), NO_ENTRY);
    frame(source, target, Kind::AppendEntries, &heartbeat)
}

/// An entry after the target's last one, marked as committed. `told` is the target's answer to `question`.
/// `None` if the target has no entries.
fn next_entry(source: u64, target: u64, told: &Frame, command: &[u8]) -> Option<Frame> {
    let (known, _, last): (Vote, bool, Option<LogId>) =
        postcard::from_bytes(&told.payload).expect("a node's answer");
    let ((term, _), _) = known;
    let (_, index) = last?;
    let leader = (term + 1, source);
    let id: LogId = (leader, index + 1);
    // 1 marks the payload as a command.
    let entry = (id, 1_u8, command);
    let append = ((leader, true), last, vec![entry], Some(id));
    Some(frame(source, target, Kind::AppendEntries, &append))
}
