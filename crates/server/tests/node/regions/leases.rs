//! A change is acknowledged only when no region can miss it (P1).

use super::{APP, KEY, LEASE_MS, home_and_region, impatient};
use crate::data_keys::register;
use crate::keys::{Step, transition};
use crate::world::{assert_reason, assert_refused, eventually};
use conclave_proto::v1 as wire;
use tonic::Code;

#[tokio::test(start_paused = true)]
async fn no_use_follows_an_acknowledged_change() {
    let (home, region) = home_and_region().await;
    home.step(KEY, Step::Suspend).await.unwrap();
    assert_eq!(region.refusal(KEY).await, "KEY_STATE");
    home.keys("admin")
        .resume_key(transition(KEY, 0))
        .await
        .unwrap();
    region.encrypt(APP, KEY, b"x").await.unwrap();
    home.add_rule("deny app encrypt on *").await;
    assert_eq!(region.refusal(KEY).await, "PERMISSION_DENIED");
}

#[tokio::test(start_paused = true)]
async fn a_region_that_is_cut_off_serves_until_its_lease_ends_and_again_with_home() {
    let (home, region) = home_and_region().await;
    region.cut_off(&home).await;
    let margin_ms = LEASE_MS / 16;
    region.clock.advance_uptime_ms(LEASE_MS - margin_ms - 1);
    region.encrypt(APP, KEY, b"x").await.unwrap();
    region.clock.advance_uptime_ms(1);
    assert_refused(
        region.encrypt(APP, KEY, b"x").await,
        Code::Unavailable,
        "LEASE_ENDED",
    );
    assert_reason(region.get_key("admin", KEY).await, "LEASE_ENDED");
    region.follow(&home, "web:1").await.unwrap();
    region.serves(KEY).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_starts_without_a_lease() {
    let (home, mut region) = home_and_region().await;
    region.cut_off(&home).await;
    region.stop().await;
    region.run_unsealed().await;
    assert_eq!(region.refusal(KEY).await, "LEASE_ENDED");
}

#[tokio::test(start_paused = true)]
async fn a_change_is_pending_however_it_is_asked_until_the_lease_has_passed() {
    let (home, region) = home_and_region().await;
    region.cut_off(&home).await;
    let suspend = async |id: u8| {
        let request = wire::TransitionRequest {
            request_id: vec![id; 16],
            ..transition(KEY, 0)
        };
        home.keys("admin").suspend_key(impatient(request)).await
    };
    let text = assert_refused(suspend(1).await, Code::Unavailable, "REGIONS_PENDING");
    assert!(
        text.contains("region eu may use keyring demo without it for 60 s more"),
        "{text}"
    );
    assert_reason(home.encrypt("app", KEY, b"x").await, "KEY_STATE");

    home.clock.advance_uptime_ms(LEASE_MS - 1);
    for id in [1, 2] {
        assert_reason(suspend(id).await, "REGIONS_PENDING");
    }
    let get = wire::GetKeyRequest {
        name: KEY.to_owned(),
        ..Default::default()
    };
    assert_reason(
        home.keys("admin").get_key(impatient(get)).await,
        "REGIONS_PENDING",
    );
    assert_eq!(
        home.region_status().await.regions[0].keyrings[0].wait_left_ms,
        1
    );

    home.clock.advance_uptime_ms(1);
    suspend(1).await.unwrap();
    // A region without a lease delays nothing.
    home.keys("admin")
        .resume_key(transition(KEY, 0))
        .await
        .unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_node_of_home_that_starts_waits_a_whole_lease() {
    let (mut home, region) = home_and_region().await;
    region.cut_off(&home).await;
    home.stop().await;
    home.clock.advance_ms(10 * LEASE_MS);
    home.run_unsealed().await;
    let suspended = home
        .keys("admin")
        .suspend_key(impatient(transition(KEY, 0)))
        .await;
    assert_reason(suspended, "REGIONS_PENDING");
}

#[tokio::test(start_paused = true)]
async fn a_change_of_another_keyring_does_not_wait() {
    let (home, region) = home_and_region().await;
    region.cut_off(&home).await;
    home.grant("app", "swiss").await;
    home.create("swiss/accounts", wire::Protection::Software)
        .await;
    home.step("swiss/accounts", Step::Suspend).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_new_version_protects_nothing_that_a_region_with_a_lease_could_not_open() {
    let (home, region) = home_and_region().await;
    region.cut_off(&home).await;
    let rotate = wire::RotateKeyRequest {
        request_id: vec![1; 16],
        name: KEY.to_owned(),
        ..Default::default()
    };
    let held_back = home.keys("admin").rotate_key(rotate.clone()).await.unwrap();
    assert_eq!(held_back.into_inner().primary_version, 1);
    let blob = home.encrypt("app", KEY, b"canary").await.unwrap();
    assert_eq!(region.decrypt(APP, &blob).await.unwrap(), b"canary");
    home.outwait_leases().await;
    eventually("home has seen the lease end", async || {
        home.key(KEY).await.primary_version == 2
    })
    .await;
    let rotated = home.keys("admin").rotate_key(rotate).await.unwrap();
    assert_eq!(rotated.into_inner().primary_version, 2);
}

#[tokio::test(start_paused = true)]
async fn a_deleted_data_key_is_not_called_gone_while_a_region_may_open_it() {
    let (home, region) = home_and_region().await;
    let data_key_id = register(&home, KEY).await.data_key_id;
    region.cut_off(&home).await;
    let (delete, get) = (
        wire::DeleteDataKeyRequest {
            data_key_id: data_key_id.clone(),
            ..Default::default()
        },
        wire::GetDataKeyRequest {
            data_key_id,
            ..Default::default()
        },
    );
    let mut keys = home.keys("admin");
    assert_reason(
        keys.delete_data_key(impatient(delete)).await,
        "REGIONS_PENDING",
    );
    assert_reason(
        keys.get_data_key(impatient(get.clone())).await,
        "REGIONS_PENDING",
    );
    let refused = home
        .keys("stranger")
        .get_data_key(impatient(get.clone()))
        .await;
    assert!(!assert_refused(refused, Code::Unavailable, "REGIONS_PENDING").contains("demo"));
    home.outwait_leases().await;
    assert_reason(keys.get_data_key(get).await, "DATA_KEY_NOT_FOUND");
}
