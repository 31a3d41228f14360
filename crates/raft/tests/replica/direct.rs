//! Tests the direct connections of leaders to their followers. The times here are those of a paused clock.

use crate::impostors::{Vote, frame_to};
use crate::support::{Cluster, GREETING, grant, write_with};
use conclave_core::{NodeId, TimeMs};
use conclave_env::{Expect, Io, Network as _, Remote, RemoteIdentity};
use conclave_proto::peer::v1::{Frame, Kind};
use conclave_raft::limits::{
    APPENDS_BEFORE_DIRECT, DIRECT_BYTES_MAX, DIRECT_SILENCE_MAX, GREETING_MAX, MESSAGE_BYTES_MAX,
    WAY_IDLE_MAX,
};
use conclave_raft::serve_direct;
use futures::future::join_all;
use futures::{StreamExt as _, stream};
use prost::Message as _;
use std::ops::Range;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tokio::time::{Instant, sleep, timeout};

const NO_ENTRY: Option<()> = None;

/// Proposes some commands one by one, and then so many at once that some appends are always under way.
async fn keep_busy(cluster: &Cluster, numbers: Range<u64>) {
    const CALLERS: u64 = 8;
    let leader = cluster.leader().await;
    for _ in 0..2 * APPENDS_BEFORE_DIRECT {
        cluster.propose(leader, grant(0)).await.unwrap();
    }
    let callers = (0..CALLERS).map(async |caller| {
        sleep(Duration::from_millis(caller)).await;
        for number in numbers.clone().filter(|it| it % CALLERS == caller) {
            cluster.must(leader, grant(number)).await;
        }
    });
    join_all(callers).await;
    cluster.converge().await;
}

#[tokio::test(start_paused = true)]
async fn a_busy_leader_changes_to_direct_connections_and_an_idle_one_closes_them() {
    let cluster = Cluster::start(3).await;
    let followers = cluster.followers().await;
    for disk in followers.iter().map(|it| &cluster.disks[it]) {
        disk.set_sync_delay(Duration::from_millis(5));
    }
    for round in 1..=2 {
        let began = Instant::now();
        keep_busy(&cluster, round * 1_000..round * 1_000 + 400).await;
        assert!(
            began.elapsed() < Duration::from_secs(1),
            "an append was lost"
        );
        for follower in &followers {
            let direct = cluster.wires.direct(NodeId(*follower));
            assert_eq!((direct.opened, direct.open), (round, 1));
            assert!(direct.bytes > round * 300 * grant(1).encode().len() as u64);
        }
        sleep(2 * WAY_IDLE_MAX).await;
        let is_closed = |it: &u64| cluster.wires.direct(NodeId(*it)).open == 0;
        assert!(followers.iter().all(is_closed));
    }
}

/// A direct connection would take only [`DIRECT_BYTES_MAX`] for each sync of the follower.
#[tokio::test(start_paused = true)]
async fn a_follower_with_a_slow_disk_gets_many_appends_for_one_sync() {
    const SYNC: Duration = Duration::from_millis(400);
    let cluster = Cluster::start(3).await;
    let slow = cluster.followers().await[0];
    keep_busy(&cluster, 0..100).await;
    let (slow_id, began) = (NodeId(slow), Instant::now());
    assert_eq!(cluster.wires.direct(slow_id).open, 1);
    let before = cluster.wires.carried(slow_id);
    cluster.disks[&slow].set_sync_delay(SYNC);
    let leader = cluster.leader().await;
    for number in 100..200 {
        let command = write_with(number, |it| it.source = "x".repeat(DIRECT_BYTES_MAX / 4));
        cluster.propose(leader, command).await.unwrap();
    }
    cluster.converge().await;
    let windows = (cluster.wires.carried(slow_id) - before) / DIRECT_BYTES_MAX as u64;
    assert!(
        (25..30).contains(&windows),
        "{windows}: appends were repeated"
    );
    assert!(began.elapsed() < 8 * SYNC, "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn followers_of_an_earlier_version_get_calls() {
    let mut cluster = Cluster::prepare(3).await;
    cluster.takes_direct = false;
    cluster.form().await;
    let began = Instant::now();
    keep_busy(&cluster, 0..400).await;
    assert!(
        began.elapsed() < Duration::from_secs(1),
        "an append was lost"
    );
    for follower in cluster.followers().await {
        let direct = cluster.wires.direct(NodeId(follower));
        assert_eq!((direct.opened, direct.open), (1, 0));
        assert_eq!(direct.bytes, GREETING.len() as u64);
    }
}

async fn connect(cluster: &Cluster, as_node: u64) -> Io {
    let network = cluster.wires.of(NodeId(as_node));
    network.connect("node-1:1", Expect::AnyNode).await.unwrap()
}

/// `None` if node 1 does not return the greeting.
async fn greet(cluster: &Cluster, as_node: u64, greeting: &[u8]) -> Option<Io> {
    let mut io = connect(cluster, as_node).await;
    io.write_all(greeting).await.unwrap();
    let mut heard = [0; GREETING.len()];
    io.read_exact(&mut heard).await.ok()?;
    assert_eq!(&heard, GREETING);
    Some(io)
}

fn heartbeat(term: u64, leader: u64) -> Frame {
    let vote: Vote = ((term, leader), true);
    let append = (vote, NO_ENTRY, Vec::<()>::new(), NO_ENTRY);
    frame_to(1, 2, Kind::AppendEntries, &append)
}

fn with_length(frame: &Frame) -> Vec<u8> {
    let length = u32::try_from(frame.encoded_len()).unwrap();
    [&length.to_be_bytes()[..], &frame.encode_to_vec()].concat()
}

/// Whether node 1 answers these bytes of node 2. Otherwise it must close the connection at once.
async fn is_answered(cluster: &Cluster, bytes: &[u8]) -> bool {
    let mut io = greet(cluster, 2, GREETING).await.unwrap();
    io.write_all(bytes).await.unwrap();
    let read = timeout(Duration::from_secs(1), io.read_u32()).await;
    read.expect("the connection stays open").is_ok()
}

#[tokio::test(start_paused = true)]
async fn a_direct_connection_takes_only_what_a_call_takes() {
    let cluster = Cluster::start(3).await;
    let changed = |change: fn(&mut Frame)| {
        let mut frame = heartbeat(0, 2);
        change(&mut frame);
        with_length(&frame)
    };
    assert!(is_answered(&cluster, &changed(|_| ())).await);
    let too_long = u32::try_from(MESSAGE_BYTES_MAX + 1).unwrap();
    for (what, bytes) in [
        ("another leader", with_length(&heartbeat(0, 3))),
        ("the last term", with_length(&heartbeat(u64::MAX, 2))),
        ("another source", changed(|it| it.source = 3)),
        ("another target", changed(|it| it.target = 3)),
        (
            "another cluster",
            changed(|it| it.cluster_id = vec![0; 16].into()),
        ),
        ("another format", changed(|it| it.format = 2)),
        ("a vote", changed(|it| it.kind = Kind::Vote.into())),
        ("no frame", vec![0, 0, 0, 1, 0xff]),
        ("too long", too_long.to_be_bytes().to_vec()),
    ] {
        assert!(!is_answered(&cluster, &bytes).await, "{what}");
    }
    assert!(greet(&cluster, 9, GREETING).await.is_none(), "no member");
    assert!(greet(&cluster, 2, b"conclave direct 2\n").await.is_none());
    cluster.must(1, grant(1)).await;
}

#[tokio::test(start_paused = true)]
async fn silent_connections_are_closed_and_hold_up_no_others() {
    let cluster = Cluster::start(3).await;
    let mut silent = Vec::new();
    for said in [&b""[..], &GREETING[..4]] {
        for _ in 0..100 {
            let mut io = connect(&cluster, 2).await;
            io.write_all(said).await.unwrap();
            silent.push(io);
        }
    }
    let began = Instant::now();
    let mut greeted = greet(&cluster, 2, GREETING).await.unwrap();
    greeted.write_all(&[0, 0, 0, 9, 1]).await.unwrap();
    assert!(began.elapsed() < GREETING_MAX);
    for io in &mut silent {
        assert!(
            timeout(2 * GREETING_MAX, io.read_u8())
                .await
                .unwrap()
                .is_err()
        );
    }
    let read = timeout(DIRECT_SILENCE_MAX, greeted.read_u8()).await;
    assert!(read.unwrap().is_err());
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_reads_no_answers_loses_its_connection() {
    let cluster = Cluster::start(3).await;
    let (mut io, bytes) = (
        by_hand(&cluster, TimeMs(u64::MAX)).await,
        with_length(&heartbeat(0, 2)),
    );
    let writing = async { while io.write_all(&bytes).await.is_ok() {} };
    timeout(2 * DIRECT_SILENCE_MAX, writing).await.unwrap();
}

/// A direct connection of node 2 to node 1, with room for few bytes.
async fn by_hand(cluster: &Cluster, certified_until: TimeMs) -> DuplexStream {
    let remote = Remote {
        certified_until,
        ..Remote::believed(RemoteIdentity::Node(NodeId(2)), String::new())
    };
    let (mut io, theirs) = tokio::io::duplex(1 << 10);
    let (incoming, api) = (Ok(Io::new(theirs, remote)), cluster.replica(1).peer_api());
    let port = serve_direct(
        stream::iter([incoming]).chain(stream::pending()).boxed(),
        move || Some(api.clone()),
    );
    tokio::spawn(port.count());
    io.write_all(GREETING).await.unwrap();
    io.read_exact(&mut [0; GREETING.len()]).await.unwrap();
    io
}

#[tokio::test(start_paused = true)]
async fn a_direct_connection_ends_with_the_leaders_certificate() {
    let cluster = Cluster::start(3).await;
    let mut io = by_hand(&cluster, TimeMs(2_000)).await;
    for (now, is_answered) in [(2_000, true), (2_001, false)] {
        cluster.clocks[&1].set(TimeMs(now));
        io.write_all(&with_length(&heartbeat(0, 2))).await.unwrap();
        assert_eq!(io.read(&mut [0; 100]).await.unwrap() > 0, is_answered);
    }
}
