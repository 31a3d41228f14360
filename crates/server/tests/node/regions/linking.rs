//! Who can link a region, and what is refused.

use super::home_and_region;
use crate::world::{World, assert_reason, assert_says, eventually};
use conclave_proto::v1 as wire;

#[tokio::test(start_paused = true)]
async fn a_region_gets_nothing_until_enough_custodians_have_approved_its_fingerprint() {
    let home = World::unsealed().await;
    let region = home.neighbour(1).await;
    let followed = region.follow(&home, "web:1").await.unwrap();
    eventually("the region says what is missing", async || {
        region.problem().await.contains("conclave region add")
    })
    .await;
    let added = home.add_region("eu", &followed.offer).await.unwrap();
    assert_eq!(
        (added.approvals_missing, &added.fingerprint),
        (2, &followed.fingerprint)
    );

    let approval = |custodian| home.approval(custodian, "eu", &followed.fingerprint);
    assert_says(
        home.approve(0, home.approval(0, "eu", &"ab".repeat(16)).await)
            .await,
        "REGION_STATE",
        "another fingerprint",
    );
    home.regions("admin")
        .approve_region(approval(0).await)
        .await
        .unwrap_err();
    home.approve(0, approval(1).await).await.unwrap_err();
    for _twice in 0..2 {
        assert_eq!(
            home.approve(0, approval(0).await)
                .await
                .unwrap()
                .approvals_missing,
            1
        );
    }
    assert_says(home.share("demo", "eu").await, "REGION_STATE", "not linked");
    assert_eq!(
        home.approve(1, approval(1).await).await.unwrap().state(),
        wire::RegionState::Linked
    );
}

#[tokio::test(start_paused = true)]
async fn an_offer_counts_as_people_paste_it_and_only_at_its_own_home() {
    let home = World::unsealed().await;
    let (region, other) = (home.neighbour(1).await, home.neighbour(2).await);
    let offer = region.follow(&home, "web:1").await.unwrap().offer;
    assert_says(
        other.add_region("eu", &offer).await,
        "REGION_STATE",
        "the offer is for cluster",
    );
    for broken in ["", "eu", &offer[..offer.len() / 2]] {
        assert_says(
            home.add_region("eu", broken).await,
            "INVALID_REQUEST",
            "whole output",
        );
    }
    let (first, rest) = offer.split_at(72);
    home.add_region("eu", &format!(" {first}\r\n{rest}\r\n"))
        .await
        .unwrap();
    assert_says(
        home.add_region("us", &offer).await,
        "REGION_STATE",
        "already",
    );
}

#[tokio::test(start_paused = true)]
async fn a_cluster_is_a_home_or_a_region_of_one_home() {
    let (home, region) = home_and_region().await;
    let other = home.neighbour(2).await;
    assert_says(
        other.follow(&other, "web:21").await,
        "REGION_STATE",
        "itself",
    );
    assert_says(
        home.follow(&other, "web:21").await,
        "REGION_STATE",
        "has regions",
    );
    assert_says(
        region.follow(&other, "web:21").await,
        "REGION_STATE",
        "region leave",
    );
    assert_reason(other.follow(&home, "https://web").await, "INVALID_REQUEST");
    let offer = other.follow(&region, "web:11").await.unwrap().offer;
    assert_says(
        region.add_region("us", &offer).await,
        "REGION_STATE",
        "a region has no regions",
    );
}

#[tokio::test(start_paused = true)]
async fn a_user_can_neither_see_nor_change_links() {
    let (home, region) = home_and_region().await;
    let (mut app, keyring, region_name) = (home.regions("app"), "demo".to_owned(), "eu".to_owned());
    assert_reason(
        app.get_regions(wire::GetRegionsRequest {}).await,
        "PERMISSION_DENIED",
    );
    let share = wire::ShareKeyringRequest {
        keyring,
        region: region_name,
        ..Default::default()
    };
    assert_reason(app.share_keyring(share).await, "PERMISSION_DENIED");
    // Home's admin is not the region's.
    for stranger in ["app", "admin@home"] {
        region
            .regions(stranger)
            .leave_home(wire::LeaveHomeRequest::default())
            .await
            .unwrap_err();
    }
    region.serves(super::KEY).await;
}
