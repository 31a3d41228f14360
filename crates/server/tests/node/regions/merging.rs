//! Both sites change keys during a split, and the custodians merge them. Nobody proposes a pair.

use super::fence::{await_fence, decide_to_take_over};
use super::hand_back::register_with_life;
use super::sites::{check_rows, paired_sites, paired_sites_and_region};
use super::splits::{
    OTHER, assert_lists, await_destruction, come_back, create, destroy, lose_home, lose_standby,
    merge, rejoin, state_of,
};
use super::{KEY, home_and_region};
use crate::data_keys::{delete, get, open, policy, register};
use crate::keys::{DAY_MS, Step, pairs};
use crate::web_doors::credential;
use crate::world::{World, assert_reason, assert_says, eventually};
use conclave_core::Level;
use conclave_core::limits::VERSIONS_PER_KEY_MAX;
use conclave_proto::v1::cluster_service_client::ClusterServiceClient;
use conclave_proto::v1::{self as wire, KeyState};
use std::time::Duration;
use tokio::time::sleep;

async fn label(site: &World, name: &str, value: &str) {
    let request = wire::UpdateKeyLabelsRequest {
        name: KEY.to_owned(),
        set: pairs(&[(name, value)]),
        ..Default::default()
    };
    site.keys("admin").update_key_labels(request).await.unwrap();
}

async fn alias(site: &World, alias: &str, key: &str) {
    let request = wire::CreateAliasRequest {
        alias: alias.to_owned(),
        key: key.to_owned(),
        ..Default::default()
    };
    site.keys("admin").create_alias(request).await.unwrap();
}

async fn remove_rule(site: &World, rule: &str) {
    let request = wire::ChangeRulesRequest {
        remove: vec![rule.to_owned()],
        ..Default::default()
    };
    site.access("admin").change_rules(request).await.unwrap();
}

async fn give_up(site: &World, custodian: usize) -> u32 {
    let decision = site.region_status().await.split.unwrap().decision;
    let request = wire::GiveUpRequest {
        set_id: site.set_id(),
        vote: site.vote(custodian, &decision).await,
        ..Default::default()
    };
    let mut caller = site.regions(site.shares[custodian].custodian.as_str());
    let counted = caller.give_up(request).await.unwrap();
    counted.into_inner().approvals_missing
}

#[tokio::test(start_paused = true)]
async fn no_right_comes_back_that_either_site_has_taken_away() {
    let (mut main, mut eu) = paired_sites().await;
    create(&main, OTHER).await;
    for name in ["ann", "bea", "cid"] {
        main.grant(name, "demo").await;
    }
    lose_standby(&main, &mut eu).await;
    main.step(OTHER, Step::Disable).await.unwrap();
    main.add_rule("deny ann encrypt on *").await;
    remove_rule(&main, "allow bea user on demo").await;
    main.grant("mallory", "demo").await;
    lose_home(&mut main, &mut eu).await;
    remove_rule(&eu, "allow cid user on demo").await;
    eu.grant("dora", "demo").await;

    let shown = come_back(&mut main, &eu).await;
    assert_eq!(shown.len(), 4, "{shown:#?}");
    assert_lists(&shown, "demo/other:", "will be DISABLED");
    assert_lists(
        &shown,
        "rule `allow mallory user on demo`:",
        "does not get it",
    );
    for site in [&main, &eu] {
        assert_eq!(state_of(site, OTHER).await, KeyState::Disabled);
        for name in ["ann", "bea", "cid", "mallory"] {
            assert_reason(site.encrypt(name, KEY, b"x").await, "PERMISSION_DENIED");
        }
        site.encrypt("dora", KEY, b"x").await.unwrap();
    }
    let log = eu.log().await.into_iter();
    let mut recorded: Vec<_> = log
        .filter(|it| it.operation == "Merge")
        .map(|it| it.detail)
        .collect();
    let mut shown = shown;
    recorded.sort();
    shown.sort();
    assert_eq!(recorded, shown);
    eu.switch_over("main").await.unwrap();
    main.rotate(KEY).await;
}

#[tokio::test(start_paused = true)]
async fn a_key_that_loses_its_name_is_disabled_and_keeps_its_denials() {
    for is_released in [false, true] {
        let (mut main, mut eu) = paired_sites().await;
        lose_standby(&main, &mut eu).await;
        create(&main, OTHER).await;
        let ciphertext = main.encrypt("app", OTHER, b"x").await.unwrap();
        main.add_rule("deny app decrypt on demo/other").await;
        lose_home(&mut main, &mut eu).await;
        create(&eu, OTHER).await;
        if is_released {
            destroy(&eu, OTHER).await;
            let request = wire::ReleaseKeyNameRequest {
                name: OTHER.to_owned(),
                ..Default::default()
            };
            eu.keys("admin").release_key_name(request).await.unwrap();
        }

        let shown = come_back(&mut main, &eu).await;
        let line = shown
            .iter()
            .find(|it| it.starts_with("demo/other:"))
            .unwrap();
        let (_, renamed) = line.split_once("DISABLED, as ").unwrap();
        assert_eq!(state_of(&eu, renamed).await, KeyState::Disabled);
        eu.step(renamed, Step::Enable).await.unwrap();
        assert_reason(eu.decrypt("app", &ciphertext).await, "PERMISSION_DENIED");
    }
}

#[tokio::test(start_paused = true)]
async fn a_denial_stays_with_its_key_if_the_name_is_an_alias_at_home() {
    let (mut main, mut eu) = paired_sites().await;
    lose_standby(&main, &mut eu).await;
    create(&main, OTHER).await;
    let ciphertext = main.encrypt("app", OTHER, b"x").await.unwrap();
    main.add_rule("deny app decrypt on demo/other").await;
    lose_home(&mut main, &mut eu).await;
    alias(&eu, OTHER, KEY).await;

    let shown = come_back(&mut main, &eu).await;
    let renamed = shown
        .iter()
        .find_map(|line| line.split_once("Home gets it for "));
    eu.step(renamed.unwrap().1, Step::Enable).await.unwrap();
    assert_reason(eu.decrypt("app", &ciphertext).await, "PERMISSION_DENIED");
}

/// The site that made the key may have given more numbers than have come back.
#[tokio::test(start_paused = true)]
async fn a_key_that_comes_back_leaves_its_block_of_versions() {
    let (mut main, mut eu) = paired_sites().await;
    lose_standby(&main, &mut eu).await;
    create(&main, OTHER).await;
    lose_home(&mut main, &mut eu).await;

    come_back(&mut main, &eu).await;
    let request = wire::TransitionRequest {
        name: OTHER.to_owned(),
        ..Default::default()
    };
    eu.keys("admin").resume_key(request).await.unwrap();
    eu.rotate(OTHER).await;
    let newest = eu.key(OTHER).await.versions.pop().unwrap();
    assert!(newest.number > VERSIONS_PER_KEY_MAX, "{newest:?}");
}

#[tokio::test(start_paused = true)]
async fn labels_and_aliases_of_both_sites_stay() {
    let (mut main, mut eu) = paired_sites().await;
    lose_standby(&main, &mut eu).await;
    label(&main, "tier", "1").await;
    label(&main, "team", "cards").await;
    create(&main, OTHER).await;
    alias(&main, "demo/old", KEY).await;
    alias(&main, "demo/new", OTHER).await;
    lose_home(&mut main, &mut eu).await;
    label(&eu, "team", "loans").await;

    assert_lists(
        &come_back(&mut main, &eu).await,
        "demo/first:",
        "keeps its own",
    );
    let labels = main.key(KEY).await.labels;
    assert_eq!(labels, pairs(&[("tier", "1"), ("team", "loans")]));
    for (alias, name) in [("demo/old", KEY), ("demo/new", OTHER)] {
        assert_eq!(main.key(alias).await.name, name);
    }
}

#[tokio::test(start_paused = true)]
async fn no_policy_ends_a_version_under_which_the_other_site_may_have_data_keys() {
    let (mut main, mut eu) = paired_sites().await;
    policy(&main, false, true).await;
    let deleted = register(&main, KEY).await;
    lose_standby(&main, &mut eu).await;
    let kept = register(&main, KEY).await;
    delete(&main, "admin", &deleted.data_key_id).await.unwrap();
    lose_home(&mut main, &mut eu).await;
    eu.rotate(KEY).await;
    sleep(Duration::from_secs(10)).await;
    assert_eq!(eu.key(KEY).await.versions[0].state(), KeyState::Active);
    eu.clock.advance_ms(100 * DAY_MS);
    let unforced = eu.step_version(KEY, 1, Step::Destroy(30)).await;
    assert_says(unforced, "REGION_STATE", "has not returned");

    come_back(&mut main, &eu).await;
    eventually("the policy goes on", async || {
        eu.key(KEY).await.versions[0].state() == KeyState::Deactivated
    })
    .await;
    let opened = open(&eu, &kept.data_key_id, &[("disk", "7")]).await;
    assert_eq!(opened.unwrap().plaintext, kept.plaintext);
    get(&eu, &deleted.data_key_id).await.unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn the_custodians_end_the_wait_and_the_old_home_can_still_return() {
    let (mut main, mut eu) = paired_sites().await;
    create(&main, OTHER).await;
    main.step(OTHER, Step::Destroy(1)).await.unwrap();
    lose_standby(&main, &mut eu).await;
    main.step(KEY, Step::Suspend).await.unwrap();
    remove_rule(&main, "allow app user on demo").await;
    lose_home(&mut main, &mut eu).await;
    assert!(!eu.status().await.region_warnings.is_empty());
    eu.clock.advance_ms(31 * DAY_MS);
    assert_eq!(give_up(&eu, 0).await, 1);
    assert_eq!(state_of(&eu, OTHER).await, KeyState::DestroyScheduled);
    assert_eq!(give_up(&eu, 1).await, 0);
    await_destruction(&eu, OTHER).await;
    check_rows(&[&eu]).await;

    come_back(&mut main, &eu).await;
    assert_eq!(state_of(&main, KEY).await, KeyState::Suspended);
    assert_reason(eu.encrypt("app", KEY, b"x").await, "PERMISSION_DENIED");
    assert_eq!(state_of(&main, OTHER).await, KeyState::Destroyed);
}

#[tokio::test(start_paused = true)]
async fn a_region_brings_its_revocations_after_the_old_home_is_given_up() {
    let (mut main, mut eu, us) = paired_sites_and_region().await;
    lose_standby(&main, &mut eu).await;
    main.step(KEY, Step::Disable).await.unwrap();
    lose_home(&mut main, &mut eu).await;
    for custodian in 0..2 {
        give_up(&eu, custodian).await;
    }

    rejoin(&eu, "us", &us).await;
    assert_eq!(state_of(&eu, KEY).await, KeyState::Disabled);
}

#[tokio::test(start_paused = true)]
async fn a_change_that_two_sites_bring_is_made_once() {
    let (mut main, mut eu, us) = paired_sites_and_region().await;
    label(&main, "stage", "frozen").await;
    lose_standby(&main, &mut eu).await;
    label(&main, "stage", "open").await;
    main.step(KEY, Step::Disable).await.unwrap();
    lose_home(&mut main, &mut eu).await;
    rejoin(&eu, "us", &us).await;
    assert_eq!(eu.key(KEY).await.labels, pairs(&[("stage", "open")]));
    label(&eu, "stage", "frozen").await;
    eu.step(KEY, Step::Enable).await.unwrap();
    label(&eu, "team", "a").await;

    come_back(&mut main, &eu).await;
    let key = eu.key(KEY).await;
    assert_eq!(key.labels, pairs(&[("stage", "frozen"), ("team", "a")]));
    assert_eq!(key.state(), KeyState::Active);
}

#[tokio::test(start_paused = true)]
async fn a_deletion_spares_another_data_key_with_the_same_id() {
    let (mut main, mut eu) = paired_sites().await;
    lose_standby(&main, &mut eu).await;
    let id = register_with_life(&main, 1).await;
    delete(&main, "admin", &id).await.unwrap();
    lose_home(&mut main, &mut eu).await;
    eu.clock.advance_ms(1_000);
    assert_eq!(register_with_life(&eu, 1).await, id);

    assert_lists(&come_back(&mut main, &eu).await, "data key", "keeps it");
    get(&eu, &id).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_takeover_is_heard_after_new_secrets() {
    let (mut main, mut eu) = paired_sites().await;
    lose_standby(&main, &mut eu).await;
    lose_home(&mut main, &mut eu).await;
    eu.replace_secrets(Some(0)).await;
    eu.take_new_shares().await;
    main.clock.advance_ms(60_000);
    main.run_unsealed().await;
    await_fence(&main).await;
    assert_reason(main.try_rule("deny app all on *").await, "ASK_HOME");

    merge(&eu, &main).await;
    eu.switch_over("main").await.unwrap();
    main.rotate(KEY).await;
}

#[tokio::test(start_paused = true)]
async fn taking_the_keyrings_back_keeps_what_the_other_site_has_done() {
    let (mut main, mut eu) = paired_sites().await;
    main.grant("ann", "demo").await;
    let before = main.region_status().await.regions.remove(0);
    lose_standby(&main, &mut eu).await;
    main.grant("bea", "demo").await;
    lose_home(&mut main, &mut eu).await;
    eu.rotate(KEY).await;
    let ciphertext = eu.encrypt("app", KEY, b"x").await.unwrap();
    remove_rule(&eu, "allow ann user on demo").await;
    main.run_unsealed().await;
    await_fence(&main).await;
    decide_to_take_over(&main).await;
    main.rotate(KEY).await;
    await_fence(&eu).await;

    merge(&main, &eu).await;
    assert_eq!(main.decrypt("app", &ciphertext).await.unwrap(), b"x");
    assert_reason(main.encrypt("ann", KEY, b"x").await, "PERMISSION_DENIED");
    main.encrypt("bea", KEY, b"x").await.unwrap();
    let after = main.region_status().await.regions.remove(0);
    assert_eq!(after.quota_percent, before.quota_percent);
}

#[tokio::test(start_paused = true)]
async fn a_region_that_was_no_standby_keeps_its_own_rules() {
    let (mut main, mut eu) = home_and_region().await;
    eu.grant("carl", "*").await;
    lose_standby(&main, &mut eu).await;
    main.add_rule("deny app encrypt on demo").await;
    lose_home(&mut main, &mut eu).await;
    main.run_unsealed().await;
    await_fence(&main).await;
    eu.propose_pair().await.unwrap();

    merge(&eu, &main).await;
    eu.encrypt("carl", KEY, b"x").await.unwrap();
    assert_reason(eu.encrypt("app", KEY, b"x").await, "PERMISSION_DENIED");
}

#[tokio::test(start_paused = true)]
async fn a_pair_of_the_fourth_level_upgrades_while_it_is_fenced() {
    let mut main = World::unsealed_at(Level::FOURTH).await;
    let mut eu = main.neighbour(1).await;
    main.link("eu", &eu).await;
    main.share("demo", "eu").await.unwrap();
    eu.serves(KEY).await;
    eu.pair_with(&main).await;
    lose_standby(&main, &mut eu).await;
    main.step(KEY, Step::Disable).await.unwrap();
    lose_home(&mut main, &mut eu).await;
    main.run_unsealed().await;
    await_fence(&main).await;
    for site in [&mut eu, &mut main] {
        site.level = Level::FIFTH;
        site.stop().await;
        site.run_unsealed().await;
        let request = wire::RaiseLevelRequest {
            level: Level::FIFTH.number(),
            ..Default::default()
        };
        let mut cluster = ClusterServiceClient::new(site.channel("admin"));
        cluster.raise_level(request).await.unwrap();
    }

    assert!(eu.region_status().await.split.is_some());
    assert_lists(&merge(&eu, &main).await, "demo/first:", "will be DISABLED");
    assert_eq!(state_of(&main, KEY).await, KeyState::Disabled);
}

#[tokio::test(start_paused = true)]
async fn a_difference_of_many_pages_is_merged_whole_and_shown_in_part() {
    const MANY: usize = 600;
    let name = |number: usize| format!("demo/{number:0>60}/{number:0>60}");
    let (mut main, mut eu) = paired_sites().await;
    create(&main, OTHER).await;
    lose_standby(&main, &mut eu).await;
    for number in 0..MANY {
        create(&main, &name(number)).await;
        let rule = format!("deny user-{number} encrypt on {}", name(number));
        main.add_rule(&rule).await;
    }
    main.step(KEY, Step::Disable).await.unwrap();
    lose_home(&mut main, &mut eu).await;
    destroy(&eu, OTHER).await;

    let shown = come_back(&mut main, &eu).await;
    assert!(shown.len() < MANY);
    assert_lists(&shown[..1], "demo/other:", "That copy will be erased");
    assert_lists(&shown, "demo/first:", "will be DISABLED");
    let (keys, rules) = eu.with_state(|it| {
        let rules = it.access().rules();
        let denials = rules.filter(|it| it.to_string().starts_with("deny user-"));
        (it.keys().count(), denials.count())
    });
    assert_eq!((keys, rules), (MANY + 2, MANY));
}

#[tokio::test(start_paused = true)]
async fn an_edit_of_a_rule_does_not_outlive_its_removal_in_the_other_site() {
    let (mut main, mut eu) = paired_sites().await;
    let rule = "allow ann encrypt,decrypt on demo";
    main.add_rule(rule).await;
    lose_standby(&main, &mut eu).await;
    remove_rule(&main, rule).await;
    lose_home(&mut main, &mut eu).await;
    remove_rule(&eu, rule).await;
    eu.add_rule("allow ann encrypt on demo").await;

    let shown = come_back(&mut main, &eu).await;
    assert_lists(
        &shown,
        "rule `allow ann encrypt on demo`:",
        "Home removes it",
    );
    assert_reason(eu.encrypt("ann", KEY, b"x").await, "PERMISSION_DENIED");
}

#[tokio::test(start_paused = true)]
async fn a_new_date_does_not_save_a_revoked_api_key() {
    let (mut main, mut eu) = paired_sites().await;
    let rule = credential(&main, "demo").await.rule;
    lose_standby(&main, &mut eu).await;
    remove_rule(&main, &rule).await;
    lose_home(&mut main, &mut eu).await;
    remove_rule(&eu, &rule).await;
    eu.add_rule(&rule.replace("until 2100", "until 2101")).await;

    let shown = come_back(&mut main, &eu).await;
    assert_lists(&shown, "rule `credential app", "Home removes it");
}

#[tokio::test(start_paused = true)]
async fn custodians_see_the_guards_that_the_new_home_has_passed() {
    let (mut main, mut eu) = paired_sites().await;
    main.grant("ann", "demo").await;
    main.add_rule(&format!("deny * export on {OTHER}")).await;
    lose_standby(&main, &mut eu).await;
    remove_rule(&main, "allow ann user on demo").await;
    lose_home(&mut main, &mut eu).await;
    remove_rule(&eu, "allow ann user on demo").await;
    eu.grant("ann", "*").await;
    create(&eu, OTHER).await;

    let shown = come_back(&mut main, &eu).await;
    assert_lists(
        &shown,
        "rule `allow ann user on demo`",
        "still gives this right",
    );
    assert_lists(&shown, OTHER, "denies its export");
}

#[tokio::test(start_paused = true)]
async fn takeovers_in_turn_keep_the_lease() {
    let (mut main, mut eu) = paired_sites().await;
    let lease_at = async |home: &World| home.region_status().await.regions[0].keyrings[0].lease_ms;
    let before = lease_at(&main).await;
    lose_standby(&main, &mut eu).await;
    lose_home(&mut main, &mut eu).await;
    main.run_unsealed().await;
    for site in [&main, &eu] {
        await_fence(site).await;
        decide_to_take_over(site).await;
    }
    await_fence(&main).await;

    merge(&eu, &main).await;
    assert_eq!(lease_at(&eu).await, before);
}

#[tokio::test(start_paused = true)]
async fn the_last_takeover_wins_although_new_secrets_have_ended_the_pair() {
    let (mut main, mut eu) = paired_sites().await;
    lose_standby(&main, &mut eu).await;
    main.replace_secrets(Some(0)).await;
    main.take_new_shares().await;
    lose_home(&mut main, &mut eu).await;
    main.run_unsealed().await;
    await_fence(&main).await;
    for (taker, other) in [(&main, &eu), (&eu, &main)] {
        decide_to_take_over(taker).await;
        await_fence(other).await;
        // The other site repeats its earlier claim meanwhile.
        sleep(Duration::from_secs(3)).await;
        taker.rotate(KEY).await;
    }
}

/// The other site knows none of the keys with which this one could announce it.
#[tokio::test(start_paused = true)]
async fn a_takeover_after_new_secrets_is_heard_in_an_answer() {
    for is_taken_back in [true, false] {
        let (mut main, mut eu) = paired_sites().await;
        let (taker, other) = if is_taken_back {
            lose_standby(&main, &mut eu).await;
            main.replace_secrets(Some(0)).await;
            main.take_new_shares().await;
            lose_home(&mut main, &mut eu).await;
            main.run_unsealed().await;
            await_fence(&main).await;
            decide_to_take_over(&main).await;
            (main, eu)
        } else {
            main.stop().await;
            eu.replace_secrets(Some(0)).await;
            eu.take_new_shares().await;
            decide_to_take_over(&eu).await;
            main.run_unsealed().await;
            (eu, main)
        };
        await_fence(&other).await;
        let request = wire::ProposePairRequest {
            web_addresses: vec![taker.web()],
            ..Default::default()
        };
        taker.regions("admin").propose_pair(request).await.unwrap();
        merge(&taker, &other).await;
        other.encrypt("app", KEY, b"x").await.unwrap();
    }
}
