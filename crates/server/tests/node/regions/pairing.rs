//! How two sites become a pair, and how the pair ends.

use super::parting::removal;
use super::sites::{check_rows, paired_sites};
use super::{KEY, home_and_region};
use crate::keys::DAY_MS;
use crate::world::{World, assert_reason, assert_says, eventually};
use conclave_core::Level;
use conclave_proto::v1::{self as wire, PairState};
use std::time::Duration;

/// Long enough for several announcements, and for a request that home holds.
async fn let_the_sites_talk() {
    tokio::time::sleep(Duration::from_secs(6)).await;
}

#[tokio::test(start_paused = true)]
async fn a_pair_needs_the_custodians_of_both_sites() {
    for is_home_first in [true, false] {
        let (main, eu) = home_and_region().await;
        eu.propose_to(&main).await;
        let (first, second) = if is_home_first {
            (&main, &eu)
        } else {
            (&eu, &main)
        };
        first.approve_site(second).await;
        let fingerprint = first.pair().await.fingerprint;
        for _ in 0..2 {
            let counted = second.approve_pair(0, &fingerprint).await.unwrap();
            assert_eq!(counted.approvals_missing, 1);
        }
        let_the_sites_talk().await;
        for site in [&main, &eu] {
            assert_eq!(site.pair().await.state(), PairState::Proposed);
        }
        assert_says(main.switch_over("eu").await, "REGION_STATE", "no standby");
        check_rows(&[&main, &eu]).await;

        second.approve_pair(1, &fingerprint).await.unwrap();
        for (site, name, is_home) in [(&main, "main", true), (&eu, "eu", false)] {
            site.reaches(PairState::Paired).await;
            let pair = site.pair().await;
            assert_eq!((pair.name.as_str(), pair.is_home), (name, is_home));
            assert_eq!(site.count_of("FormPair").await, 1);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_vote_needs_a_custodian_and_the_fingerprint_of_the_other_site() {
    let (main, eu) = home_and_region().await;
    let unknown = "00".repeat(16);
    assert_says(
        main.approve_pair(0, &unknown).await,
        "REGION_STATE",
        "no pair is proposed",
    );
    eu.propose_to(&main).await;
    for (site, other) in [(&main, &eu), (&eu, &main)] {
        let (own, theirs) = (
            site.pair().await.fingerprint,
            other.pair().await.fingerprint,
        );
        for wrong in [&own, &unknown] {
            assert_says(
                site.approve_pair(0, wrong).await,
                "REGION_STATE",
                "another fingerprint",
            );
        }
        let approval = site.pair_approval(0, &theirs).await;
        assert_reason(
            site.regions("admin").approve_pair(approval).await,
            "PERMISSION_DENIED",
        );
        assert_eq!(site.pair().await.approvals_missing, 2);
    }
}

#[tokio::test(start_paused = true)]
async fn the_regions_rules_on_all_keyrings_join_homes_and_only_home_changes_them() {
    let (main, eu) = home_and_region().await;
    eu.grant("carl", "*").await;
    eu.propose_to(&main).await;
    assert_eq!(main.pair().await.joining_rules, ["allow carl user on *"]);
    for site in [&main, &eu] {
        site.encrypt("carl", KEY, b"x").await.unwrap_err();
    }
    eu.pair_with(&main).await;
    for site in [&main, &eu] {
        eventually("the rule counts", async || {
            site.encrypt("carl", KEY, b"x").await.is_ok()
        })
        .await;
    }

    for rule in ["allow erin user on *", "allow erin user on demo"] {
        eu.try_rule(rule).await.unwrap();
        let log = main.log().await;
        let record = log.iter().find(|it| it.added_rules == [rule]).unwrap();
        assert_eq!(record.authentication, "mtls via eu");
    }
    eu.leaves_changes_to(&main).await;
    eu.grant("dora", "local").await;
    eu.create("local/first", wire::Protection::Software).await;
    main.add_rule("deny carl encrypt on *").await;
    assert_reason(
        eu.encrypt("carl", "local/first", b"x").await,
        "PERMISSION_DENIED",
    );
    eu.encrypt("dora", "local/first", b"x").await.unwrap();
    check_rows(&[&main, &eu]).await;
}

#[tokio::test(start_paused = true)]
async fn no_approval_counts_for_a_rule_that_the_region_adds_afterwards() {
    let (main, eu) = home_and_region().await;
    eu.propose_to(&main).await;
    main.approve_site(&eu).await;
    eu.grant("mallory", "*").await;
    assert_eq!(eu.region_status().await.pair, None);
    eu.propose_to(&main).await;
    eu.approve_site(&main).await;
    let_the_sites_talk().await;
    let pair = main.pair().await;
    assert_eq!(
        (pair.state(), pair.approvals_missing),
        (PairState::Proposed, 2)
    );
    main.encrypt("mallory", KEY, b"x").await.unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn an_approval_ends_after_a_day() {
    let (main, eu) = home_and_region().await;
    eu.propose_to(&main).await;
    main.approve_site(&eu).await;
    main.clock.advance_ms(DAY_MS);
    eventually("home's custodians must vote again", async || {
        main.pair().await.approvals_missing == 2
    })
    .await;
}

/// The new custodians would not inherit the decision, so the link would get no keys any more.
#[tokio::test(start_paused = true)]
async fn an_approval_ends_with_its_shares() {
    let (mut main, eu) = home_and_region().await;
    eu.propose_to(&main).await;
    main.approve_site(&eu).await;
    main.rekey().await;
    let_the_sites_talk().await;
    assert_eq!(main.pair().await.approvals_missing, 2);
    eu.pair_with(&main).await;
    main.create("demo/later", wire::Protection::Software).await;
    eu.serves("demo/later").await;
}

#[tokio::test(start_paused = true)]
async fn only_a_region_of_the_fourth_level_proposes() {
    let home = World::unsealed_at(Level::THIRD).await;
    let region = home.neighbour(1).await;
    home.link("eu", &region).await;
    region.propose_pair().await.unwrap_err();
    assert_eq!(region.region_status().await.pair, None);
    assert_reason(World::unsealed().await.propose_pair().await, "REGION_STATE");
}

#[tokio::test(start_paused = true)]
async fn removing_the_standby_ends_the_pair() {
    let (main, eu) = paired_sites().await;
    main.regions("admin")
        .remove_region(removal(false))
        .await
        .unwrap();
    assert_eq!(main.region_status().await.pair, None);
    eu.encrypt("app", KEY, b"x").await.unwrap_err();
    eventually("the standby has erased its keys", async || {
        main.region_status().await.regions.is_empty()
    })
    .await;
    eu.leave().await.unwrap();
    eu.grant("dora", "*").await;
    check_rows(&[&main, &eu]).await;
}

#[tokio::test(start_paused = true)]
async fn a_home_that_replaces_its_secrets_needs_a_new_pair() {
    let (mut main, eu) = paired_sites().await;
    main.replace_secrets(Some(0)).await;
    main.take_new_shares().await;
    assert_says(main.switch_over("eu").await, "REGION_STATE", "no standby");
    eu.reaches(PairState::Unspecified).await;
    eu.serves(KEY).await;
    eu.pair_with(&main).await;
    main.switch_over("eu").await.unwrap();
    eu.rotate(KEY).await;
    main.serves(KEY).await;
    check_rows(&[&main, &eu]).await;
}
