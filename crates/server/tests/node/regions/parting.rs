//! How keys leave a region, and how a link ends.

use super::{APP, KEY, LEASE_MS, home_and_region, impatient};
use crate::keys::{DAY_MS, Step};
use crate::web_doors;
use crate::world::{assert_reason, assert_says, eventually};
use conclave_proto::v1 as wire;

pub(super) fn removal(force: bool) -> wire::RemoveRegionRequest {
    wire::RemoveRegionRequest {
        request_id: vec![],
        region: "eu".to_owned(),
        force,
    }
}

#[tokio::test(start_paused = true)]
async fn an_unshared_keyring_is_erased_and_can_be_shared_again() {
    let (home, region) = home_and_region().await;
    let blob = region.encrypt(APP, KEY, b"canary").await.unwrap();
    let request = wire::UnshareKeyringRequest {
        request_id: vec![],
        region: "eu".to_owned(),
        keyring: "demo".to_owned(),
    };
    home.regions("admin")
        .unshare_keyring(request)
        .await
        .unwrap();
    region.decrypt(APP, &blob).await.unwrap_err();
    eventually("the region has erased it", async || {
        home.region_status().await.regions[0].keyrings.is_empty()
    })
    .await;
    home.share("demo", "eu").await.unwrap();
    region.serves(KEY).await;
    assert_eq!(region.decrypt(APP, &blob).await.unwrap(), b"canary");
}

#[tokio::test(start_paused = true)]
async fn a_destruction_is_certified_when_the_region_has_erased() {
    let (home, region) = home_and_region().await;
    home.step(KEY, Step::ForceDestroy(7)).await.unwrap();
    region.cut_off(&home).await;
    home.outwait_leases().await;
    home.clock.advance_ms(8 * DAY_MS);
    home.wait_until_erased(KEY).await;
    let certificate = async || {
        let request = wire::GetDestructionCertificateRequest {
            name: KEY.to_owned(),
            ..Default::default()
        };
        home.keys("admin")
            .get_destruction_certificate(request)
            .await
    };
    assert_says(certificate().await, "REGION_STATE", "erased the keys: eu");
    region.follow(&home, "web:1").await.unwrap();
    eventually("home certifies", async || certificate().await.is_ok()).await;
    let copy = region.get_key("admin@home", KEY).await.unwrap();
    assert_eq!(copy.state(), wire::KeyState::Destroyed);
}

#[tokio::test(start_paused = true)]
async fn a_removed_region_erases_and_leaves_the_list() {
    let (home, region) = home_and_region().await;
    home.regions("admin")
        .remove_region(removal(false))
        .await
        .unwrap();
    region.encrypt(APP, KEY, b"x").await.unwrap_err();
    eventually("home forgets it", async || {
        home.region_status().await.regions.is_empty()
    })
    .await;
    region.leave().await.unwrap();
    assert_eq!(region.region_status().await.home, None);
    home.link("eu", &region).await;
    home.share("demo", "eu").await.unwrap();
    region.serves(KEY).await;
}

#[tokio::test(start_paused = true)]
async fn a_lost_region_is_forgotten_only_after_its_lease() {
    let (home, mut region) = home_and_region().await;
    region.stop().await;
    let remove = async |force| {
        home.regions("admin")
            .remove_region(impatient(removal(force)))
            .await
    };
    assert_reason(remove(false).await, "REGIONS_PENDING");
    remove(true).await.unwrap_err();
    assert_eq!(home.region_status().await.regions.len(), 1);
    home.outwait_leases().await;
    remove(false).await.unwrap();
    remove(true).await.unwrap();
    assert_eq!(home.region_status().await.regions, []);
}

#[tokio::test(start_paused = true)]
async fn custodians_take_over_from_a_lost_home_which_never_counts_again() {
    let (mut home, mut region) = home_and_region().await;
    let blob = home.encrypt("app", KEY, b"canary").await.unwrap();
    let token = web_doors::credential(&home, "demo").await.credential;
    region.take_over(0).await.unwrap();
    assert_says(region.take_over(1).await, "REGION_STATE", "not lost");
    home.stop().await;
    region.cut_off(&home).await;
    region.clock.advance_ms(LEASE_MS);
    assert_eq!(region.take_over(0).await.unwrap().approvals_missing, 1);
    assert_eq!(region.refusal(KEY).await, "LEASE_ENDED");
    assert!(region.take_over(1).await.unwrap().taken_over);
    region.rotate(KEY).await;

    home.run_unsealed().await;
    home.outwait_leases().await;
    home.step(KEY, Step::Suspend).await.unwrap();
    region.stop().await;
    region.run_unsealed().await;
    for caller in [APP, "app"] {
        assert_eq!(region.decrypt(caller, &blob).await.unwrap(), b"canary");
    }
    eventually("home's credential works", async || {
        web_doors::encrypt(&region, &token).await.0 == 200
    })
    .await;
    region.leave().await.unwrap();
    assert_eq!(web_doors::encrypt(&region, &token).await.0, 403);
    assert_eq!(region.decrypt("app", &blob).await.unwrap(), b"canary");
}
