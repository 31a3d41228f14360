//! How a home and its region rise to the next level.

use super::{KEY, impatient};
use crate::world::{World, assert_reason, assert_says, eventually};
use conclave_core::Level;
use conclave_proto::v1 as wire;
use conclave_proto::v1::cluster_service_client::ClusterServiceClient;
use tonic::Status;

/// Both have run 0.2.0, and home has been upgraded.
pub(super) async fn upgraded_home_and_old_region() -> (World, World) {
    let mut home = World::unsealed_at(Level::THIRD).await;
    let region = home.neighbour(1).await;
    home.link("eu", &region).await;
    home.share("demo", "eu").await.unwrap();
    region.serves(KEY).await;
    upgrade(&mut home).await;
    (home, region)
}

pub(super) async fn upgrade(world: &mut World) {
    world.level = Level::FOURTH;
    world.stop().await;
    world.run_unsealed().await;
}

pub(super) async fn raise(world: &World) -> Result<(), Status> {
    let request = wire::RaiseLevelRequest {
        level: Level::FOURTH.number(),
        ..Default::default()
    };
    let mut cluster = ClusterServiceClient::new(world.channel("admin"));
    cluster.raise_level(request).await.map(drop)
}

#[tokio::test(start_paused = true)]
async fn home_rises_only_after_its_region() {
    let (mut home, mut region) = upgraded_home_and_old_region().await;
    assert_says(raise(&home).await, "LEVEL_NOT_SUPPORTED", "region eu");
    upgrade(&mut region).await;
    region.serves(KEY).await;
    assert_says(raise(&home).await, "LEVEL_NOT_SUPPORTED", "region eu");

    raise(&region).await.unwrap();
    eventually("home rises", async || raise(&home).await.is_ok()).await;
    let later = "demo/later";
    home.create(later, wire::Protection::Software).await;
    region.serves(later).await;

    region.stop().await;
    upgrade(&mut home).await;
    assert_reason(raise(&home).await, "NOT_NEXT_LEVEL");
}

#[tokio::test(start_paused = true)]
async fn a_lost_region_holds_home_back_until_it_is_removed() {
    let (home, mut region) = upgraded_home_and_old_region().await;
    region.stop().await;
    assert_says(raise(&home).await, "LEVEL_NOT_SUPPORTED", "remove it");

    let remove = async |force| {
        let request = wire::RemoveRegionRequest {
            request_id: vec![],
            region: "eu".to_owned(),
            force,
        };
        let mut regions = home.regions("admin");
        regions.remove_region(impatient(request)).await
    };
    assert_reason(remove(false).await, "REGIONS_PENDING");
    // The region may still come back, and must then be able to report that it has erased its keys.
    assert_says(raise(&home).await, "LEVEL_NOT_SUPPORTED", "region eu");
    home.outwait_leases().await;
    remove(false).await.unwrap();
    remove(true).await.unwrap();
    raise(&home).await.unwrap();
}
