//! Tests nodes whose clocks are wrong.

use crate::support::{Cluster, grant};
use conclave_core::{Command, TimeMs};

/// In the year 2099.
const FAR: TimeMs = TimeMs(4_102_444_800_000 - 86_400_000);

/// Recorded time never runs backwards by itself. So one command with the time of a wrong clock would stop recorded time for years.
#[tokio::test(start_paused = true)]
async fn one_wrong_clock_does_not_move_recorded_time() {
    let cluster = Cluster::start(3).await;
    let (leader, follower) = (cluster.leader().await, cluster.followers().await[0]);
    for node in [follower, leader] {
        cluster
            .eventually("the time", |it| it.replica(node).time())
            .await;
    }
    for (number, wrong) in (1..).zip([follower, leader]) {
        cluster.clocks[&wrong].set(FAR);
        // The time as the node itself sees it.
        let command = Command {
            time: FAR,
            ..grant(number)
        };
        cluster.must(wrong, command).await;
        let recorded = cluster
            .replica(wrong)
            .with_state(conclave_core::State::time);
        assert!(recorded < TimeMs(60_000), "node {wrong}: {recorded} ms");
        let said = cluster
            .eventually("the node says so", |it| it.replica(wrong).clock_fault())
            .await;
        assert!(said.contains("days ahead"), "{said}");
        cluster.clocks[&wrong].set(TimeMs(2_000));
        cluster
            .eventually("the clock is right again", |it| {
                it.replica(wrong).clock_fault().is_none().then_some(())
            })
            .await;
    }
}

/// With two clocks, nobody can tell which one is right. A node that knew the time before goes on. A node that starts now waits for
/// the third clock.
#[tokio::test(start_paused = true)]
async fn without_a_majority_of_clocks_time_goes_on_where_it_was() {
    let mut cluster = Cluster::start(3).await;
    let (leader, followers) = (cluster.leader().await, cluster.followers().await);
    let [away, here] = followers[..] else {
        panic!("two followers")
    };
    cluster.stop(away).await;
    cluster.clocks[&here].set(FAR);
    cluster.must(here, grant(1)).await;
    let recorded = cluster
        .replica(leader)
        .with_state(conclave_core::State::time);
    assert!(recorded < TimeMs(60_000), "{recorded} ms");
    cluster.stop(here).await;
    cluster.run(here).await;
    assert_eq!(cluster.replica(here).time(), None);
    cluster.run(away).await;
    let time = cluster
        .eventually("the time", |it| it.replica(here).time())
        .await;
    assert!(time < TimeMs(60_000), "{time} ms");
}
