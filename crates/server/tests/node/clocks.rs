//! Clocks that are wrong, as an administrator sees and repairs them.

use crate::world::{World, eventually};
use conclave_core::TimeMs;
use conclave_env::Clock as _;
use conclave_proto::v1 as wire;
use conclave_proto::v1::cluster_service_client::ClusterServiceClient;

const YEAR_MS: u64 = 365 * 24 * 3_600 * 1_000;

/// When the newest record was made, in seconds since 1970.
async fn last_recorded(world: &World) -> u64 {
    world.log().await.last().unwrap().time_ms / 1_000
}

#[tokio::test]
async fn an_administrator_brings_recorded_time_back() {
    let world = World::unsealed().await;
    let right = world.clock.now();
    world.clock.set(TimeMs(right.0 + 70 * YEAR_MS));
    eventually("the cluster jumps", async || {
        world.encrypt("app", "demo/first", b"x").await.unwrap();
        last_recorded(&world).await > 3_000_000_000
    })
    .await;
    world.clock.set(right);
    eventually("the status says so", async || {
        world.status().await.recorded_ahead_ms > 69 * YEAR_MS
    })
    .await;
    let mut cluster = ClusterServiceClient::new(world.channel("admin"));
    let request = wire::CorrectTimeRequest::default();
    cluster.correct_time(request).await.unwrap();
    assert_eq!(world.status().await.recorded_ahead_ms, 0);
    world.encrypt("app", "demo/first", b"x").await.unwrap();
    assert!(last_recorded(&world).await < 1_800_000_100);
}

#[tokio::test]
async fn a_node_with_a_wrong_clock_says_so() {
    let worlds = World::cluster(3).await;
    let wrong = &worlds[2];
    let right = wrong.clock.now();
    wrong.clock.set(TimeMs(right.0 + YEAR_MS));
    eventually("the status names the clock", async || {
        !wrong.status().await.clock_fault.is_empty()
    })
    .await;
    assert_eq!(worlds[0].status().await.clock_fault, "");
    wrong.clock.set(right);
    eventually("it is right again", async || {
        wrong.status().await.clock_fault.is_empty()
    })
    .await;
}
