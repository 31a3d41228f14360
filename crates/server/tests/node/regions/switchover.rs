//! The sites of a pair exchange their roles. Nothing is lost, uses go on, and no use follows an acknowledged change (P1).

use super::sites::{check_rows, paired_sites, paired_sites_and_region};
use super::{APP, KEY, LEASE_MS, home_and_region, impatient};
use crate::data_keys::{open, register};
use crate::keys::{Step, transition};
use crate::web_doors::credential;
use crate::world::{World, assert_reason, assert_says, eventually};
use conclave_core::limits::SWITCHOVER_MS;
use conclave_core::{RegionName, Revision, State};
use conclave_proto::v1::{self as wire, PairState};
use tonic::Status;

async fn suspend_impatiently(home: &World) -> Result<(), Status> {
    let request = impatient(transition(KEY, 0));
    home.keys("admin").suspend_key(request).await.map(drop)
}

async fn follows(region: &World, home: &World) {
    eventually("the region has found its new home", async || {
        region.region_status().await.home.unwrap().cluster_id == home.cluster_id().as_bytes()
    })
    .await;
}

/// Home's time for a switchover passes while the call waits.
async fn switch_in_vain(main: &World) -> Result<wire::Pair, Status> {
    let time_passes = async {
        main.reaches(PairState::Switching).await;
        main.clock.advance_ms(SWITCHOVER_MS);
    };
    tokio::join!(main.switch_over("eu"), time_passes).0
}

#[tokio::test(start_paused = true)]
async fn there_and_back_each_cluster_keeps_its_copy_and_obeys_the_new_home() {
    let (main, eu, us) = paired_sites_and_region().await;
    let all = [&main, &eu, &us];
    let mut ciphertexts = Vec::new();
    for (old, new, name) in [(&main, &eu, "eu"), (&eu, &main, "main")] {
        old.rotate(KEY).await;
        ciphertexts.push(old.encrypt(APP, KEY, b"canary").await.unwrap());
        let data_key = register(old, KEY).await;
        let epoch = old.pair().await.epoch;
        let pair = old.switch_over(name).await.unwrap();
        assert_eq!((pair.is_home, pair.epoch), (false, epoch + 1));
        assert!(new.pair().await.is_home);
        for world in all {
            for ciphertext in &ciphertexts {
                assert_eq!(world.decrypt(APP, ciphertext).await.unwrap(), b"canary");
            }
        }
        let opened = open(new, &data_key.data_key_id, &[("disk", "7")]).await;
        assert_eq!(opened.unwrap().plaintext, data_key.plaintext);
        old.leaves_changes_to(new).await;
        check_rows(&all).await;

        new.step(KEY, Step::Disable).await.unwrap();
        for world in all {
            assert_eq!(world.refusal(KEY).await, "KEY_STATE");
        }
        new.step(KEY, Step::Enable).await.unwrap();
        for world in all {
            world.encrypt(APP, KEY, b"x").await.unwrap();
        }
        check_rows(&all).await;
    }
    assert_eq!(main.key(KEY).await.primary_version, 3);
    for world in all {
        assert_eq!(world.count_of("DropKeyring").await, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn the_callers_of_both_sites_count_everywhere_until_home_revokes_them() {
    let (main, eu, us) = paired_sites_and_region().await;
    let all = [&main, &eu, &us];
    let mut credentials = vec![credential(&main, "demo").await.credential];
    for (old, new, name, caller) in [(&main, &eu, "eu", "ann"), (&eu, &main, "main", "ben")] {
        old.grant(caller, "*").await;
        old.switch_over(name).await.unwrap();
        for scope in ["demo", "*"] {
            credentials.push(credential(new, scope).await.credential);
        }
        // In a site, `@home` stands for a certificate of the other site.
        let certified = [
            (&main, ""),
            (&eu, ""),
            (&main, "@home"),
            (&eu, "@home"),
            (&us, "@home"),
        ];
        let certified = certified.map(|(world, from)| (world, format!("{caller}{from}")));
        for (world, caller) in &certified {
            world.encrypt(caller, KEY, b"x").await.unwrap();
        }
        for world in all {
            for it in &credentials {
                eventually("the credential works", async || world.accepts(it).await).await;
            }
        }
        new.add_rule(&format!("deny {caller} encrypt on *")).await;
        for (world, caller) in &certified {
            assert_reason(world.encrypt(caller, KEY, b"x").await, "PERMISSION_DENIED");
        }
    }
    main.add_rule("deny app encrypt on *").await;
    for world in all {
        for it in &credentials {
            assert!(!world.accepts(it).await);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_new_home_waits_for_the_leases_of_the_old_home_and_the_region() {
    for is_region_silent in [true, false] {
        let (mut main, eu, mut us) = paired_sites_and_region().await;
        eventually("the region knows the standby", async || {
            main.with_state(|it| it.regions().holds_up_handover().is_none())
        })
        .await;
        us.stop().await;
        main.switch_over("eu").await.unwrap();
        if !is_region_silent {
            // The region needs nothing from the old home.
            main.stop().await;
            us.run_unsealed().await;
            us.serves(KEY).await;
        }
        eu.clock.advance_uptime_ms(LEASE_MS - 1);
        assert_reason(suspend_impatiently(&eu).await, "REGIONS_PENDING");
        eu.outwait_leases().await;
        eu.step(KEY, Step::Disable).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_region_that_was_behind_copies_its_keyring_again() {
    let (main, eu, mut us) = paired_sites_and_region().await;
    let deleted = register(&main, KEY).await.data_key_id;
    main.create("demo/old", wire::Protection::Software).await;
    us.serves("demo/old").await;
    us.stop().await;
    main.outwait_leases().await;
    main.step("demo/old", Step::Disable).await.unwrap();
    main.rotate(KEY).await;
    let deletion = wire::DeleteDataKeyRequest {
        data_key_id: deleted,
        ..Default::default()
    };
    main.keys("admin").delete_data_key(deletion).await.unwrap();
    let ciphertext = main.encrypt("app", KEY, b"canary").await.unwrap();
    main.switch_over("eu").await.unwrap();

    us.run_unsealed().await;
    eventually("the region has the new version", async || {
        us.encrypt(APP, "demo/old", b"x").await.unwrap_err();
        us.decrypt(APP, &ciphertext).await.is_ok()
    })
    .await;
    assert_eq!(us.refusal("demo/old").await, "KEY_STATE");
    assert_eq!(us.count_of("DropKeyring").await, 1);
    check_rows(&[&main, &eu, &us]).await;
}

#[tokio::test(start_paused = true)]
async fn a_refusal_says_what_stands_in_the_way() {
    let (main, eu) = home_and_region().await;
    assert_says(main.switch_over("eu").await, "REGION_STATE", "no standby");
    eu.pair_with(&main).await;
    let refuses = async |text| assert_says(main.switch_over("eu").await, "REGION_STATE", text);
    assert_says(
        main.switch_over("us").await,
        "REGION_STATE",
        "are main and eu",
    );
    assert_reason(eu.switch_over("eu").await, "ASK_HOME");
    let request = wire::SwitchOverRequest {
        request_id: vec![],
        site: "eu".to_owned(),
    };
    assert_reason(
        main.regions("app").switch_over(request).await,
        "PERMISSION_DENIED",
    );

    let us = main.neighbour(2).await;
    let offer = us.follow(&main, &main.web()).await.unwrap().offer;
    for (name, text) in [
        ("main", "has the name main"),
        ("us", "region us is not linked"),
    ] {
        main.add_region(name, &offer).await.unwrap();
        refuses(text).await;
        let removal = wire::RemoveRegionRequest {
            region: name.to_owned(),
            ..Default::default()
        };
        main.regions("admin").remove_region(removal).await.unwrap();
    }
    main.link("us", &us).await;
    main.share("other", "us").await.unwrap();
    refuses("site eu lacks keyring other").await;

    // To name the present home is no error, so a repeated call succeeds.
    for site in [&main, &eu] {
        site.switch_over("main").await.unwrap();
    }
    assert_eq!(main.count_of("StepDown").await, 0);
    main.share("other", "eu").await.unwrap();
    main.switch_over("eu").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_silent_standby_changes_nothing_also_when_it_returns() {
    let (main, mut eu) = paired_sites().await;
    eu.stop().await;
    assert_says(
        switch_in_vain(&main).await,
        "REGION_STATE",
        "region eu has not caught up",
    );
    eu.run_unsealed().await;
    eu.serves(KEY).await;
    main.step(KEY, Step::Suspend).await.unwrap();
    assert!(main.pair().await.is_home && !eu.pair().await.is_home);
    check_rows(&[&main, &eu]).await;
}

#[tokio::test(start_paused = true)]
async fn home_stays_while_a_change_waits_for_a_region() {
    let (main, _eu, mut us) = paired_sites_and_region().await;
    us.stop().await;
    assert_reason(suspend_impatiently(&main).await, "REGIONS_PENDING");
    assert_says(
        switch_in_vain(&main).await,
        "REGION_STATE",
        "region us has not caught up",
    );
    main.outwait_leases().await;
    main.switch_over("eu").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_pair_and_the_links_outlast_new_custodians_and_restarts() {
    let (mut main, mut eu, us) = paired_sites_and_region().await;
    eu.rekey().await;
    main.switch_over("eu").await.unwrap();
    for site in [&mut main, &mut eu] {
        site.rekey().await;
        site.stop().await;
        site.run_unsealed().await;
    }
    eu.create("demo/second", wire::Protection::Software).await;
    for world in [&main, &us] {
        world.serves("demo/second").await;
    }
    eu.switch_over("main").await.unwrap();
    main.create("demo/third", wire::Protection::Software).await;
    for world in [&eu, &us] {
        world.serves("demo/third").await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_link_for_which_the_old_home_has_not_vouched_gets_no_material() {
    let (main, mut eu, us) = paired_sites_and_region().await;
    main.switch_over("eu").await.unwrap();
    follows(&us, &eu).await;
    let name = RegionName::new("us").unwrap();
    let voucher = eu.with_state(|it| it.regions().links()[&name].later.voucher.clone());
    eu.stop().await;
    eu.overwrite(&voucher.unwrap().signature, &[7; 64]);
    eu.run_unsealed().await;
    eventually("home refuses", async || {
        us.problem().await.contains("have not signed")
    })
    .await;
    let request = wire::CreateKeyRequest {
        name: "demo/new".to_owned(),
        ..Default::default()
    };
    drop(eu.keys("admin").create_key(impatient(request)).await);
    main.serves("demo/new").await;
    assert_eq!(us.refusal("demo/new").await, "KEY_NOT_FOUND");
}

/// A forged snapshot could say that a link has come after the last entry that the node knows.
#[tokio::test(start_paused = true)]
async fn no_voucher_brings_back_what_has_ended() {
    let (main, eu, _us) = paired_sites_and_region().await;
    let standby = eu.with_state(State::clone);
    main.switch_over("eu").await.unwrap();
    let home = eu.with_state(State::clone);
    let stepped_up = home.regions().shares().next().unwrap().2.id;
    let before = Revision(stepped_up.0 - 1);
    assert_eq!(standby.undone_by(&home, before), None);
    for (name, text) in [("us", "region us"), ("main", "pair")] {
        let removal = wire::RemoveRegionRequest {
            region: name.to_owned(),
            ..Default::default()
        };
        eu.regions("admin").remove_region(removal).await.unwrap();
        let undone = eu.with_state(|it| it.undone_by(&home, before));
        assert!(undone.unwrap().contains(text));
    }
}
