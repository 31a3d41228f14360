//! A silent region delays only the changes that take a right away in its keyrings.

use super::{APP, KEY, home_and_region, impatient};
use crate::aliases;
use crate::data_keys::{get, register};
use crate::keys::{Step, transition};
use crate::web_doors::credential;
use crate::world::{World, assert_reason, eventually};
use conclave_core::Level;
use conclave_proto::v1 as wire;
use std::time::Duration;
use tokio::time::Instant;

const PENDING: &str = "REGIONS_PENDING";
const OTHER: &str = "demo/other";

/// The region is cut off, and may still use [`OTHER`], which home has suspended.
async fn with_pending_revocation() -> (World, World) {
    let (home, region) = home_and_region().await;
    home.create(OTHER, wire::Protection::Software).await;
    region.cut_off(&home).await;
    assert_reason(home.step(OTHER, Step::Suspend).await, PENDING);
    (home, region)
}

#[tokio::test(start_paused = true)]
async fn an_addition_works_in_a_healthy_region_when_its_call_returns() {
    let (home, region) = home_and_region().await;
    home.create(OTHER, wire::Protection::Software).await;
    region.encrypt(APP, OTHER, b"x").await.unwrap();
    home.grant("newcomer", "demo").await;
    region.encrypt("newcomer@home", KEY, b"x").await.unwrap();
    home.rotate(KEY).await;
    for site in [&home, &region] {
        assert_eq!(site.key(KEY).await.primary_version, 2);
    }
}

/// A follower has its answer from the leader before it has applied the change. One of the two nodes is a follower.
#[tokio::test(start_paused = true)]
async fn a_follower_gives_a_region_time_for_a_new_key() {
    for (level, called) in [Level::THIRD, Level::NEWEST]
        .into_iter()
        .flat_map(|level| [(level, 1), (level, 2)])
    {
        let mut nodes = World::cluster_at(3, level).await;
        nodes[0].hold_ceremony().await;
        let home = &nodes[0];
        home.create(KEY, wire::Protection::Software).await;
        home.grant("app", "demo").await;
        let region = home.neighbour(1).await;
        home.link("eu", &region).await;
        home.share("demo", "eu").await.unwrap();
        region.serves(KEY).await;
        region.cut_off(home).await;

        nodes[called].shares = std::mem::take(&mut nodes[0].shares);
        let node = &nodes[called];
        for custodian in 0..2 {
            node.submit(custodian).await.unwrap();
        }
        node.storage.set_sync_delay(Duration::from_millis(100));
        let began = Instant::now();
        node.create(OTHER, wire::Protection::Software).await;
        let has_waited = began.elapsed() >= Duration::from_secs(3);
        assert!(has_waited, "node {called} at {level:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn no_addition_fails() {
    let (home, _region) = with_pending_revocation().await;
    home.create("demo/new", wire::Protection::Software).await;
    home.rotate(KEY).await;
    home.grant("newcomer", "demo").await;
    credential(&home, "demo").await;
    aliases::create(&home, "demo/alias", KEY).await.unwrap();
    register(&home, KEY).await;
    home.encrypt("newcomer", "demo/new", b"x").await.unwrap();
    let resume = transition(OTHER, 0);
    home.keys("admin").resume_key(resume).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_region_that_is_known_to_lag_delays_no_addition() {
    let (home, _region) = with_pending_revocation().await;
    home.clock.advance_uptime_ms(3_000);
    // The time of these tests passes only while everything waits.
    let began = Instant::now();
    home.rotate(KEY).await;
    assert!(began.elapsed() < Duration::from_secs(3));
}

#[tokio::test(start_paused = true)]
async fn an_addition_makes_no_read_wait() {
    let (home, region) = home_and_region().await;
    home.rotate(KEY).await;
    home.step_version(KEY, 1, Step::Suspend).await.unwrap();
    region.cut_off(&home).await;
    home.rotate(KEY).await;
    assert_eq!(home.key(KEY).await.versions.len(), 3);
    assert_reason(home.get_key("admin", OTHER).await, "KEY_NOT_FOUND");
    assert_reason(home.step_version(KEY, 1, Step::Suspend).await, "KEY_STATE");
}

#[tokio::test(start_paused = true)]
async fn an_addition_hides_no_earlier_revocation() {
    let (home, region) = with_pending_revocation().await;
    aliases::create(&home, "demo/alias", OTHER).await.unwrap();
    assert_reason(home.get_key("admin", OTHER).await, PENDING);
    assert_reason(home.step(OTHER, Step::Suspend).await, PENDING);

    // A program that states a goal leaves out the steps that it finds done.
    let update = wire::UpdateKeyRequest {
        name: OTHER.to_owned(),
        rotation_period: Some(Duration::from_hours(24).try_into().unwrap()),
        ..Default::default()
    };
    assert_reason(home.keys("admin").update_key(update).await, PENDING);
    let mut access = home.access("admin");
    let list = wire::ListRulesRequest {
        keyring: "demo".to_owned(),
        ..Default::default()
    };
    let edit = wire::ChangeRulesRequest {
        add: vec!["allow newcomer user on demo".to_owned()],
        expected_revision: access.list_rules(list).await.unwrap().get_ref().revision,
        ..Default::default()
    };
    assert_reason(access.change_rules(edit).await, PENDING);
    // So success would have been a lie.
    region.encrypt(APP, OTHER, b"x").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_node_that_starts_takes_each_pending_change_for_a_revocation() {
    let (mut home, _region) = with_pending_revocation().await;
    home.stop().await;
    home.run_unsealed().await;
    home.rotate(KEY).await;
    assert_reason(home.get_key("admin", OTHER).await, PENDING);
}

#[tokio::test(start_paused = true)]
async fn the_data_keys_of_another_keyring_do_not_wait() {
    let (home, _region) = with_pending_revocation().await;
    home.grant("app", "swiss").await;
    home.create("swiss/disks", wire::Protection::Software).await;
    let id = register(&home, "swiss/disks").await.data_key_id;
    let delete = async || {
        let request = wire::DeleteDataKeyRequest {
            data_key_id: id.clone(),
            ..Default::default()
        };
        home.keys("admin").delete_data_key(request).await
    };
    delete().await.unwrap();
    assert_reason(delete().await, "DATA_KEY_NOT_FOUND");
    assert_reason(get(&home, &id).await, "DATA_KEY_NOT_FOUND");
    assert_reason(get(&home, &[7; 16]).await, "DATA_KEY_NOT_FOUND");
}

#[tokio::test(start_paused = true)]
async fn a_deleted_data_key_is_not_called_gone_while_the_end_of_its_share_is_pending() {
    let (home, region) = home_and_region().await;
    let data_key_id = register(&home, KEY).await.data_key_id;
    region.cut_off(&home).await;
    let unshare = wire::UnshareKeyringRequest {
        region: "eu".to_owned(),
        keyring: "demo".to_owned(),
        ..Default::default()
    };
    assert_reason(
        home.regions("admin").unshare_keyring(unshare).await,
        PENDING,
    );
    let delete = wire::DeleteDataKeyRequest {
        data_key_id,
        ..Default::default()
    };
    for _ in 0..2 {
        let request = impatient(delete.clone());
        assert_reason(home.keys("admin").delete_data_key(request).await, PENDING);
    }
}

#[tokio::test(start_paused = true)]
async fn home_encrypts_with_the_new_version_as_soon_as_the_old_one_is_stopped() {
    for (step, rotates_first) in [
        (Step::Compromise, true),
        (Step::Compromise, false),
        (Step::Suspend, true),
    ] {
        let (home, region) = home_and_region().await;
        region.cut_off(&home).await;
        if rotates_first {
            home.rotate(KEY).await;
        }
        assert_reason(home.step_version(KEY, 1, step).await, PENDING);
        if !rotates_first {
            home.rotate(KEY).await;
        }
        let ciphertext = home.encrypt("app", KEY, b"canary").await.unwrap();
        region.follow(&home, &home.web()).await.unwrap();
        eventually("the region opens it", async || {
            region.decrypt(APP, &ciphertext).await.is_ok()
        })
        .await;
    }
}
