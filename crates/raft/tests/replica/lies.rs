//! Tests that an attacker with the identity of one node cannot stop the other nodes for good.

use crate::impostors::{Vote, frame_to};
use crate::peer_port::client;
use crate::support::{Cluster, grant};
use conclave_core::TimeMs;
use conclave_proto::peer::v1::Kind;
use futures::stream;
use serde::Serialize;
use tonic::Code;

/// Term and node of the leader, and the index.
pub(crate) type LogId = ((u64, u64), u64);

pub(crate) const NO_ENTRY: Option<LogId> = None;
pub(crate) const LAST_TERM: u64 = u64::MAX;
/// A term later than any other in a test, but still possible by the clocks of the test.
const LATER: u64 = 900;

/// Marks an entry whose payload is a command.
const COMMAND: u8 = 1;
/// A follower's answer that it has the entries.
pub(crate) const SUCCESS: u8 = 0;

/// Node 3 sends an append to another node, which must refuse it.
async fn refuses(cluster: &Cluster, node: u64, append: &impl Serialize) {
    let frame = frame_to(node, 3, Kind::AppendEntries, append);
    let mut peer = client(cluster, 3, node).await;
    let answers = peer.append(stream::iter([frame])).await.unwrap();
    let refused = answers.into_inner().message().await.unwrap_err();
    assert_eq!(refused.code(), Code::InvalidArgument, "{refused}");
}

/// Waits until the nodes of a new cluster add no more entries of their own, and returns the last entry of their logs.
async fn last_entry(cluster: &Cluster) -> LogId {
    cluster.assert_confirmed(&[1, 2, 3]).await;
    cluster.converge().await;
    let leader = cluster.leader().await;
    let status = cluster.replica(leader).status();
    ((status.term, leader), status.last_log)
}

/// After the last term there can be no election, and no node forgets a term.
#[tokio::test(start_paused = true)]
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
    cluster.must(1, grant(1)).await;
    cluster.converge().await;
}

/// The attacker can depose leaders, but however often he lies, there is room for the next election.
#[tokio::test(start_paused = true)]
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
        cluster.must(1, grant(round)).await;
        let elected = |it: &Cluster| (it.replica(1).status().term > now.0).then_some(());
        cluster.eventually("an election", elected).await;
    }
    cluster.converge().await;
}

/// A node with such an entry in its log would stop there, again after each start.
#[tokio::test(start_paused = true)]
async fn an_entry_that_cannot_be_read_does_not_enter_a_log() {
    let mut cluster = Cluster::start(3).await;
    let last = last_entry(&cluster).await;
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
    cluster.must(1, grant(1)).await;
    cluster.converge().await;
}

/// A follower that catches up gets many appends at once. If it refused one whose predecessor it has confirmed, the leader would
/// conclude that the follower has lost entries, and would stop.
#[tokio::test(start_paused = true)]
async fn a_burst_of_appends_is_taken_in_order() {
    const BLANK: u8 = 0;
    let mut cluster = Cluster::start(3).await;
    let mut last = last_entry(&cluster).await;
    // Both at once: two nodes would elect a leader, whose first entry would follow `last`.
    cluster.kill_together(&[1, 3]).await;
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
