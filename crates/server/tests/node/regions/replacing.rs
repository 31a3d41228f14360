//! Home's keys replace those of a site that returns or catches up. Home may be lost at any moment of this.

use super::KEY;
use super::sites::{check_rows, paired_sites};
use super::splits::{
    OTHER, come_back, create, destroy, lose_home, lose_standby, sign_merge, state_of,
};
use crate::data_keys::{delete, get, open, policy, register};
use crate::keys::{DAY_MS, Step, pairs};
use crate::world::{World, assert_reason, eventually};
use conclave_core::limits::FEED_PAGE_BYTES;
use conclave_core::regions::Home;
use conclave_core::{KeyName, KeyState as CoreState, State};
use conclave_proto::v1::{self as wire, KeyState};
use std::time::Duration;
use tokio::task::yield_now;
use tokio::time::advance;

const GONE: &str = "demo/gone";

/// Stops `home` within about one reply after the other site has come this far.
async fn stop_at(home: &mut World, returning: &World, is_due: impl Fn(&State) -> bool) {
    for turn in 1..10_000_000 {
        if returning.with_state(&is_due) {
            home.fill_disk(true);
            home.stop().await;
            return home.fill_disk(false);
        }
        yield_now().await;
        if turn % 100 == 0 {
            advance(Duration::from_millis(1)).await;
        }
    }
    panic!("the return does not come this far");
}

/// Of the versions of [`KEY`].
fn states_in(state: &State) -> Vec<CoreState> {
    let key = state.keys().get(&KeyName::new(KEY).unwrap());
    let versions = key.into_iter().flat_map(|key| key.versions.iter());
    versions.map(|(_, version)| version.state).collect()
}

fn has_two_versions(state: &State) -> bool {
    states_in(state).len() == 2
}

/// Waits until home has been silent for long enough.
async fn take_over(site: &World) {
    site.take_over(0).await.unwrap();
    eventually("the site takes over", async || {
        site.take_over(1).await.is_ok_and(|it| it.taken_over)
    })
    .await;
}

/// Data keys that fill several replies, so that a copy has a middle.
async fn register_many(site: &World) -> Vec<wire::GenerateDataKeyResponse> {
    let (mut all, long) = (Vec::new(), "x".repeat(8_000));
    for _ in 0..4 * FEED_PAGE_BYTES / long.len() {
        let request = wire::GenerateDataKeyRequest {
            key: KEY.to_owned(),
            context: pairs(&[("long", &long)]),
            register: true,
            ..Default::default()
        };
        let made = site.crypto("app").generate_data_key(request).await;
        all.push(made.unwrap().into_inner());
    }
    all
}

async fn assert_all_open(site: &World, data_keys: &[wire::GenerateDataKeyResponse]) {
    for data_key in data_keys {
        let opened = open(site, &data_key.data_key_id, &[]).await.unwrap();
        assert_eq!(opened.plaintext, data_key.plaintext);
    }
}

/// Registers a data key with a unique label. The ids of some requests sort before those of others.
async fn register_as(site: &World, request: u8, label: &str) -> Vec<u8> {
    let request = wire::GenerateDataKeyRequest {
        request_id: vec![request; 16],
        key: KEY.to_owned(),
        labels: pairs(&[(label, "x")]),
        register: true,
        life: Some(wire::DataKeyLife::default()),
        ..Default::default()
    };
    let made = site.crypto("app").generate_data_key(request).await;
    made.unwrap().into_inner().data_key_id
}

#[tokio::test(start_paused = true)]
async fn no_key_is_lost_with_the_new_home_in_the_middle_of_a_return() {
    let has_given_all: fn(&Home) -> bool =
        |home| !home.has_taken_over && !home.keeps_keys_of_another();
    let has_shares = |home: &Home| {
        let mut shares = home.keyrings.values().map(|position| position.share.0);
        !home.has_taken_over && shares.any(|share| (1..u64::MAX).contains(&share))
    };
    for is_due in [has_given_all, has_shares] {
        let (mut main, mut eu) = paired_sites().await;
        create(&main, OTHER).await;
        let ciphertext = main.encrypt("app", KEY, b"x").await.unwrap();
        let data_keys = register_many(&main).await;
        create(&main, GONE).await;
        lose_standby(&main, &mut eu).await;
        destroy(&main, GONE).await;
        lose_home(&mut main, &mut eu).await;
        eu.step(OTHER, Step::Disable).await.unwrap();
        main.run_unsealed().await;
        sign_merge(&eu, &main).await;
        let is_due = |state: &State| state.regions().home().is_some_and(is_due);
        stop_at(&mut eu, &main, is_due).await;
        let is_copying = |home: &Home| home.keyrings.values().all(|it| !it.is_complete());
        assert!(main.with_state(|state| state.regions().home().is_some_and(is_copying)));
        check_rows(&[&main]).await;

        take_over(&main).await;
        assert_eq!(state_of(&main, GONE).await, KeyState::Destroyed);
        main.decrypt("app", &ciphertext).await.unwrap();
        assert_all_open(&main, &data_keys).await;

        come_back(&mut eu, &main).await;
        for site in [&main, &eu] {
            assert_eq!(state_of(site, OTHER).await, KeyState::Disabled);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_version_stays_until_its_data_keys_have_their_new_wrappings() {
    for is_home_lost in [true, false] {
        let (mut main, mut eu) = paired_sites().await;
        policy(&main, false, true).await;
        let data_keys = register_many(&main).await;
        let last = &data_keys.last().unwrap().data_key_id;
        eventually("the standby has all", async || get(&eu, last).await.is_ok()).await;
        lose_standby(&main, &mut eu).await;
        lose_home(&mut main, &mut eu).await;
        eu.rotate(KEY).await;
        eventually("all are re-wrapped", async || {
            eu.key(KEY).await.versions[0].data_keys == 0
        })
        .await;
        eu.step_version(KEY, 1, Step::ForceDestroy(1))
            .await
            .unwrap();
        eu.clock.advance_ms(2 * DAY_MS);
        let first_state = async |site: &World| site.key(KEY).await.versions[0].state();
        eventually("the version is destroyed", async || {
            first_state(&eu).await == KeyState::Destroyed
        })
        .await;

        if is_home_lost {
            main.run_unsealed().await;
            sign_merge(&eu, &main).await;
            stop_at(&mut eu, &main, has_two_versions).await;
            take_over(&main).await;
            assert_eq!(first_state(&main).await, KeyState::Active);
        } else {
            come_back(&mut main, &eu).await;
            assert_eq!(first_state(&main).await, KeyState::Destroyed);
        }
        assert_all_open(&main, &data_keys).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_standby_that_catches_up_keeps_a_version_until_its_data_keys_have_their_new_wrappings() {
    for is_home_lost in [true, false] {
        let (mut main, mut eu) = paired_sites().await;
        let data_keys = register_many(&main).await;
        main.step_version(KEY, 1, Step::Disable).await.unwrap();
        lose_standby(&main, &mut eu).await;
        main.step_version(KEY, 1, Step::Enable).await.unwrap();
        main.rotate(KEY).await;
        eventually("all are re-wrapped", async || {
            main.key(KEY).await.versions[0].data_keys == 0
        })
        .await;
        main.step_version(KEY, 1, Step::Deactivate).await.unwrap();

        eu.run_unsealed().await;
        if is_home_lost {
            stop_at(&mut main, &eu, has_two_versions).await;
            take_over(&eu).await;
            assert!(eu.key(KEY).await.versions[0].data_keys > 0);
            eu.step_version(KEY, 1, Step::Enable).await.unwrap();
        } else {
            eu.serves(KEY).await;
            let first = eu.key(KEY).await.versions.remove(0);
            assert_eq!((first.state(), first.data_keys), (KeyState::Deactivated, 0));
        }
        check_rows(&[&eu]).await;
        assert_all_open(&eu, &data_keys).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_version_that_ends_during_the_second_pass_stays_too() {
    let (mut main, mut eu) = paired_sites().await;
    let data_keys = register_many(&main).await;
    let end_primary = async |home: &World, number: u32| {
        home.rotate(KEY).await;
        eventually("all are re-wrapped", async || {
            let key = home.key(KEY).await;
            key.primary_version > number && key.data_keys_to_rewrap == 0
        })
        .await;
        home.step_version(KEY, number, Step::Deactivate)
            .await
            .unwrap();
    };
    lose_standby(&main, &mut eu).await;
    end_primary(&main, 1).await;
    eu.run_unsealed().await;
    let is_in_second_pass =
        |state: &State| states_in(state).first() == Some(&CoreState::Deactivated);
    stop_at(&mut main, &eu, is_in_second_pass).await;
    eu.stop().await;
    main.run_unsealed().await;
    main.outwait_leases().await;
    end_primary(&main, 2).await;

    eu.run_unsealed().await;
    stop_at(&mut main, &eu, |state| states_in(state).len() == 3).await;
    take_over(&eu).await;
    assert!(eu.key(KEY).await.versions[1].data_keys > 0);
    assert_all_open(&eu, &data_keys).await;
}

#[tokio::test(start_paused = true)]
async fn nothing_outlasts_a_return_that_home_has_ended() {
    let (mut main, mut eu) = paired_sites().await;
    create(&main, OTHER).await;
    let deleted = register(&main, KEY).await.data_key_id;
    eventually("the standby has the data key", async || {
        get(&eu, &deleted).await.is_ok()
    })
    .await;
    lose_standby(&main, &mut eu).await;
    main.rotate(OTHER).await;
    register(&main, OTHER).await;
    lose_home(&mut main, &mut eu).await;
    delete(&eu, "admin", &deleted).await.unwrap();
    destroy(&eu, OTHER).await;

    come_back(&mut main, &eu).await;
    assert_reason(get(&main, &deleted).await, "DATA_KEY_NOT_FOUND");
    let key = main.key(OTHER).await;
    assert_eq!((key.state(), key.versions.len()), (KeyState::Destroyed, 1));
    assert_eq!(main.count_of("DropKeyring").await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_unique_label_names_the_data_key_of_home() {
    let (mut main, mut eu) = paired_sites().await;
    let labels: Vec<_> = (1..=6).map(|it| format!("unique:{it}")).collect();
    lose_standby(&main, &mut eu).await;
    for (request, label) in (1..).zip(&labels) {
        register_as(&main, request, label).await;
    }
    lose_home(&mut main, &mut eu).await;
    let mut holders = Vec::new();
    for (request, label) in (11..).zip(&labels) {
        holders.push(register_as(&eu, request, label).await);
    }

    come_back(&mut main, &eu).await;
    for (label, holder) in labels.iter().zip(holders) {
        let found = main.with_state(|state| {
            let key = state.keys().get(&KeyName::new(KEY).ok()?)?;
            state.keys().data_key_labelled(key.info.id, label)
        });
        assert_eq!(found.unwrap().as_bytes().as_slice(), holder);
    }
}
