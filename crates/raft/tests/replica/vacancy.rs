//! Followers do not wait for the lease of a leader that is gone. The times here are those of a paused clock.

use crate::support::{Cluster, grant, has_grant};
use conclave_core::NodeId;
use std::time::Duration;
use tokio::time::{Instant, sleep};

#[tokio::test(start_paused = true)]
async fn a_leader_whose_port_is_closed_is_replaced_within_its_lease() {
    for size in [3, 5] {
        let mut cluster = Cluster::start(size).await;
        let lease = Duration::from_millis(cluster.config(1).election_timeout_max_ms);
        for number in 1..=6 {
            let (leader, followers) = (cluster.leader().await, cluster.followers().await);
            // One follower lacks the last entry, so it cannot win.
            let lagging = followers[number % followers.len()];
            cluster.wires.bar(Some([leader, lagging].map(NodeId)));
            let number = number as u64;
            cluster.propose(leader, grant(number)).await.unwrap();
            let killed = Instant::now();
            cluster.wires.cut(NodeId(leader));
            cluster.must(lagging, grant(100 + number)).await;
            assert!(killed.elapsed() < lease / 2, "{:?}", killed.elapsed());

            cluster.wires.bar(None);
            cluster.kill(leader).await;
            cluster.run(leader).await;
            cluster.converge().await;
            assert!(has_grant(cluster.replica(lagging), number));
        }
    }
}

/// When the second follower is refused, the first one has ended the lease before, and hears the leader again.
#[tokio::test(start_paused = true)]
async fn one_follower_that_is_refused_deposes_no_leader() {
    let cluster = Cluster::start(3).await;
    cluster.converge().await;
    let leader = cluster.leader().await;
    let term = cluster.replica(leader).status().term;
    for follower in cluster.followers().await {
        cluster.wires.bar(Some([leader, follower].map(NodeId)));
        sleep(Duration::from_secs(3)).await;
        cluster.wires.bar(None);
        sleep(Duration::from_secs(1)).await;
    }
    let mut nodes = cluster.nodes.values();
    assert!(nodes.all(|it| it.replica.status().term == term));
}

/// Such a leader goes on sending heartbeats, so its lease never ends.
#[tokio::test(start_paused = true)]
async fn a_leader_that_nobody_can_call_hands_leadership_on() {
    for size in [3, 5] {
        let cluster = Cluster::start(size).await;
        cluster.converge().await;
        let (leader, followers) = (cluster.leader().await, cluster.followers().await);
        cluster.wires.wall(NodeId(leader));
        if let [_, _, _, neighbour] = *followers {
            cluster.wires.wall(NodeId(neighbour));
        }
        sleep(Duration::from_secs(8)).await;
        cluster.must(followers[0], grant(1)).await;
        let term = cluster.replica(followers[0]).status().term;
        sleep(Duration::from_secs(30)).await;
        assert_eq!(cluster.replica(followers[0]).status().term, term);
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_nobody_can_call_goes_on_if_no_other_node_could_win() {
    let cluster = Cluster::start(3).await;
    cluster.converge().await;
    let (leader, followers) = (cluster.leader().await, cluster.followers().await);
    cluster.wires.wall(NodeId(leader));
    cluster
        .wires
        .bar(Some([NodeId(followers[0]), NodeId(followers[1])]));
    sleep(Duration::from_secs(20)).await;
    cluster.must(leader, grant(1)).await;
}
