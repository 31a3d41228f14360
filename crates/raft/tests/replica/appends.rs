//! Tests the streams on which leaders send their appends. The times here are those of a paused clock.

use crate::support::{Cluster, grant, soon, write_with};
use conclave_core::NodeId;
use conclave_env::{Expect, Network as _};
use conclave_raft::limits::{CALLERS_REMEMBERED, ENTRIES_HELD_MAX, PEER_WINDOW_BYTES};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{Instant, sleep, timeout};

#[tokio::test(start_paused = true)]
async fn a_follower_with_a_slow_disk_gets_many_appends_for_one_sync() {
    const SYNC: Duration = Duration::from_millis(400);
    let cluster = Cluster::start(3).await;
    let slow = cluster.followers().await[0];
    cluster.converge().await;
    let (slow_id, began) = (NodeId(slow), Instant::now());
    let before = cluster.wires.carried(slow_id);
    cluster.disks[&slow].set_sync_delay(SYNC);
    let leader = cluster.leader().await;
    for number in 100..200 {
        let command = write_with(number, |it| {
            it.source = "x".repeat(PEER_WINDOW_BYTES as usize / 4);
        });
        cluster.propose(leader, command).await.unwrap();
    }
    cluster.converge().await;
    let windows = (cluster.wires.carried(slow_id) - before) / u64::from(PEER_WINDOW_BYTES);
    assert!(
        (25..30).contains(&windows),
        "{windows}: appends were repeated"
    );
    assert!(began.elapsed() < 8 * SYNC, "{:?}", began.elapsed());
}

/// On an overloaded machine, the answer to a heartbeat can take longer than the heartbeat interval.
#[tokio::test(start_paused = true)]
async fn followers_that_answer_later_than_a_heartbeat_still_confirm_their_leader() {
    let cluster = Cluster::start(3).await;
    cluster.converge().await;
    let leader = cluster.leader().await;
    let heartbeat = Duration::from_millis(cluster.config(leader).heartbeat_ms);
    cluster.wires.delay(heartbeat);
    sleep(100 * heartbeat).await;
    for node in 1..=3 {
        cluster.replica(node).read_index(soon()).await.unwrap();
        cluster.must(node, grant(node)).await;
    }
    assert_eq!(cluster.leader().await, leader);
}

/// A leader of 0.1.0 offers a second kind of connection. Without an echo of its greeting, it goes on with gRPC.
#[tokio::test(start_paused = true)]
async fn the_greeting_of_a_leader_of_0_1_0_is_refused_at_once() {
    const GREETING: &[u8] = b"conclave direct 1\n";
    let cluster = Cluster::start(3).await;
    let network = cluster.wires.of(NodeId(2));
    let mut io = network.connect("node-1:1", Expect::AnyNode).await.unwrap();
    io.write_all(GREETING).await.unwrap();
    let mut answer = Vec::new();
    let closed = timeout(Duration::from_secs(1), io.read_to_end(&mut answer)).await;
    assert!(closed.is_ok() && !answer.starts_with(GREETING));
    cluster.must(1, grant(1)).await;
}

/// The follower that has synced the most, and the other one, after 100 commits of a millisecond each through `node`.
async fn busy(cluster: &Cluster, node: u64, first: u64) -> [(u64, u64); 2] {
    let followers: [u64; 2] = cluster.followers().await.try_into().unwrap();
    sleep(CALLERS_REMEMBERED).await;
    let syncs = |id| cluster.replica(id).log_syncs();
    let before = followers.map(syncs);
    for number in first..first + 100 {
        cluster.propose(node, grant(number)).await.unwrap();
        sleep(Duration::from_millis(1)).await;
    }
    cluster.converge().await;
    let mut counts = [0, 1].map(|it| (syncs(followers[it]) - before[it], followers[it]));
    counts.sort_unstable_by(|one, other| other.cmp(one));
    counts
}

#[tokio::test(start_paused = true)]
async fn a_spare_follower_gets_many_entries_at_once_unless_it_has_callers() {
    let cluster = Cluster::start(3).await;
    let [(many, _), (few, spare)] = busy(&cluster, cluster.leader().await, 100).await;
    assert!(many >= 100 && few < 30, "{many} and {few} syncs");
    let [(many, needed), (few, _)] = busy(&cluster, spare, 200).await;
    assert!(
        needed == spare && many >= 100 && few < 30,
        "{many} and {few} syncs"
    );
}

#[tokio::test(start_paused = true)]
async fn a_spare_follower_steps_in_when_the_other_stalls() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let [(_, needed), _] = busy(&cluster, leader, 100).await;
    cluster.propose(leader, grant(300)).await.unwrap();
    cluster.disks[&needed].set_sync_delay(Duration::from_millis(500));
    let began = Instant::now();
    for number in 200..220 {
        cluster.propose(leader, grant(number)).await.unwrap();
    }
    assert!(
        began.elapsed() < 4 * ENTRIES_HELD_MAX,
        "{:?}",
        began.elapsed()
    );
}

#[tokio::test(start_paused = true)]
async fn a_follower_without_callers_applies_many_entries_at_once_and_the_last_ones_soon() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let [(_, needed), _] = busy(&cluster, leader, 100).await;
    let applied = |node| cluster.replica(node).applied().borrow().0;
    let mut seen = BTreeSet::new();
    for number in 200..300 {
        cluster.propose(leader, grant(number)).await.unwrap();
        sleep(Duration::from_millis(1)).await;
        seen.insert(applied(needed));
    }
    assert!((5..30).contains(&seen.len()), "{} steps", seen.len());
    sleep(2 * ENTRIES_HELD_MAX).await;
    assert_eq!(applied(needed), applied(leader));
}
