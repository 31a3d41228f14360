//! One site destroys keys during a split, or schedules that.

use super::KEY;
use super::sites::paired_sites;
use super::splits::{
    OTHER, assert_lists, await_destruction, come_back, create, destroy, lose_home, lose_standby,
    merge, state_of,
};
use crate::keys::{DAY_MS, Step};
use crate::world::{World, assert_reason, eventually};
use conclave_proto::v1::KeyState;
use std::time::Duration;
use tokio::time::sleep;

#[tokio::test(start_paused = true)]
async fn no_destruction_is_undone_or_revived() {
    const GONE: &str = "demo/gone";
    const DOOMED: &str = "demo/doomed";
    let (mut main, mut eu) = paired_sites().await;
    for name in [OTHER, GONE, DOOMED] {
        create(&main, name).await;
    }
    main.step(OTHER, Step::Destroy(30)).await.unwrap();
    lose_standby(&main, &mut eu).await;
    main.step(OTHER, Step::Cancel).await.unwrap();
    main.step(DOOMED, Step::Destroy(60)).await.unwrap();
    destroy(&main, GONE).await;
    lose_home(&mut main, &mut eu).await;
    eu.encrypt("app", GONE, b"x").await.unwrap();
    // The destruction is due, but only the old home knows whether it still stands.
    eu.clock.advance_ms(40 * DAY_MS);
    sleep(Duration::from_secs(5)).await;
    assert_eq!(state_of(&eu, OTHER).await, KeyState::DestroyScheduled);

    let shown = come_back(&mut main, &eu).await;
    assert_lists(&shown, "demo/gone:", "erased at once. Home has used it");
    for site in [&main, &eu] {
        assert_eq!(state_of(site, OTHER).await, KeyState::Disabled);
        assert_eq!(state_of(site, DOOMED).await, KeyState::DestroyScheduled);
        assert_eq!(state_of(site, GONE).await, KeyState::Destroyed);
    }
}

#[tokio::test(start_paused = true)]
async fn what_home_uses_after_the_custodians_have_looked_is_not_erased() {
    let (mut main, mut eu) = paired_sites().await;
    create(&main, OTHER).await;
    lose_standby(&main, &mut eu).await;
    destroy(&main, OTHER).await;
    lose_home(&mut main, &mut eu).await;
    main.run_unsealed().await;
    eventually("home shows the merge", async || {
        !eu.pair().await.decision.is_empty()
    })
    .await;
    eu.approve_pair(0, &main.pair().await.fingerprint)
        .await
        .unwrap();
    eu.encrypt("app", OTHER, b"x").await.unwrap();

    assert_lists(&merge(&eu, &main).await, "demo/other:", "has not used it");
    assert_eq!(state_of(&eu, OTHER).await, KeyState::DestroyScheduled);
}

#[tokio::test(start_paused = true)]
async fn a_key_whose_destruction_home_has_cancelled_is_not_erased_at_once() {
    let (mut main, mut eu) = paired_sites().await;
    main.step(KEY, Step::ForceDestroy(1)).await.unwrap();
    lose_standby(&main, &mut eu).await;
    main.clock.advance_ms(2 * DAY_MS);
    await_destruction(&main, KEY).await;
    lose_home(&mut main, &mut eu).await;
    eu.step(KEY, Step::Cancel).await.unwrap();

    assert_lists(
        &come_back(&mut main, &eu).await,
        "demo/first:",
        "has cancelled",
    );
    assert_eq!(state_of(&eu, KEY).await, KeyState::DestroyScheduled);
}

#[tokio::test(start_paused = true)]
async fn a_cancellation_counts_although_its_site_knew_of_no_split() {
    let (mut main, mut eu) = paired_sites().await;
    create(&main, OTHER).await;
    // The standby has this cancellation, so it is not about the later destruction.
    main.step(OTHER, Step::Destroy(30)).await.unwrap();
    main.step(OTHER, Step::Cancel).await.unwrap();
    lose_standby(&main, &mut eu).await;
    main.step(KEY, Step::ForceDestroy(30)).await.unwrap();
    main.step(KEY, Step::Cancel).await.unwrap();
    lose_home(&mut main, &mut eu).await;
    for name in [KEY, OTHER] {
        eu.step(name, Step::ForceDestroy(30)).await.unwrap();
    }

    come_back(&mut main, &eu).await;
    assert_eq!(state_of(&eu, KEY).await, KeyState::Disabled);
    assert_eq!(state_of(&eu, OTHER).await, KeyState::DestroyScheduled);
}

#[tokio::test(start_paused = true)]
async fn a_compromise_outlives_the_destruction_that_has_hidden_it() {
    for version in [0, 1] {
        let (mut main, mut eu) = paired_sites().await;
        lose_standby(&main, &mut eu).await;
        main.step_version(KEY, version, Step::Compromise)
            .await
            .unwrap();
        destroy(&main, KEY).await;
        lose_home(&mut main, &mut eu).await;
        eu.step(KEY, Step::ForceDestroy(30)).await.unwrap();
        eu.step(KEY, Step::Cancel).await.unwrap();

        come_back(&mut main, &eu).await;
        let mut key = eu.step(KEY, Step::Cancel).await.unwrap();
        if key.state() == KeyState::Disabled {
            key = eu.step(KEY, Step::Enable).await.unwrap();
        }
        let states = [key.state(), key.versions[0].state()];
        assert_eq!(states[version as usize], KeyState::Compromised);
        assert_reason(eu.encrypt("app", KEY, b"x").await, "KEY_STATE");
    }
}

#[tokio::test(start_paused = true)]
async fn what_only_the_old_home_has_had_and_destroyed_is_certified_by_both_sites() {
    let (mut main, mut eu) = paired_sites().await;
    lose_standby(&main, &mut eu).await;
    create(&main, OTHER).await;
    main.rotate(KEY).await;
    main.rotate(KEY).await;
    main.step_version(KEY, 2, Step::ForceDestroy(1))
        .await
        .unwrap();
    destroy(&main, OTHER).await;
    lose_home(&mut main, &mut eu).await;

    let shown = come_back(&mut main, &eu).await;
    assert_lists(&shown, "demo/other:", "comes back DESTROYED");
    assert_lists(&shown, "demo/first version 2:", "comes back DESTROYED");
    let check = async |site: &World| {
        assert_eq!(state_of(site, OTHER).await, KeyState::Destroyed);
        site.certifies_received(OTHER, 0).await;
        site.certifies_received(KEY, 2).await;
    };
    check(&eu).await;
    eu.switch_over("main").await.unwrap();
    check(&main).await;
}
