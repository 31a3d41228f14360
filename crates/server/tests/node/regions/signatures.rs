//! Only a threshold of custodians widens who holds key material, whatever else an attacker has.

use super::{APP, KEY, home_and_region};
use crate::world::{World, assert_says, eventually};
use conclave_core::Level;
use conclave_core::custody::require_signatures_digest;
use conclave_core::regions::{Decision, Trust};
use conclave_crypto::custodian::CustodianKey;
use conclave_proto::v1 as wire;
use tonic::Status;

async fn proposed(home: &World, region: &World) -> String {
    let followed = region.follow(home, &home.web()).await.unwrap();
    home.add_region("eu", &followed.offer).await.unwrap();
    followed.fingerprint
}

async fn require_signatures(
    world: &World,
    custodian: usize,
) -> Result<wire::CustodyStatus, Status> {
    let (file, regions) = (
        &world.shares[custodian],
        world.region_status().await.regions,
    );
    let links = regions
        .iter()
        .filter(|it| it.state() == wire::RegionState::Linked);
    let digest = require_signatures_digest(
        (file.cluster, file.set.set_id),
        links.map(|it| it.decision.as_str()),
    );
    world.submit_for(custodian, &digest).await
}

async fn unsigned_home_and_region() -> (World, World) {
    let home = World::without_signatures().await;
    let region = home.neighbour(1).await;
    (home, region)
}

fn other_authority() -> Vec<u8> {
    rcgen::generate_simple_self_signed([])
        .unwrap()
        .cert
        .der()
        .to_vec()
}

#[tokio::test(start_paused = true)]
async fn the_public_proof_of_a_share_is_no_vote() {
    for home in [World::unsealed().await, World::without_signatures().await] {
        let fingerprint = proposed(&home, &home.neighbour(1).await).await;
        let approval = home.approval(0, "eu", &fingerprint).await;
        let request = wire::ApproveRegionRequest {
            vote: None,
            ..approval
        };
        assert_says(
            home.approve(0, request).await,
            "REGION_STATE",
            "needs the share",
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_signature_counts_for_one_link_and_for_a_day() {
    let home = World::unsealed().await;
    let region = home.neighbour(1).await;
    let fingerprint = proposed(&home, &region).await;
    let old = home.approval(0, "eu", &fingerprint).await;
    home.approve(0, old.clone()).await.unwrap();
    let record = home.log().await.pop().unwrap();
    assert!(record.statement.contains(&fingerprint) && record.signature.is_some());

    let removal = wire::RemoveRegionRequest {
        region: "eu".to_owned(),
        ..Default::default()
    };
    home.regions("admin").remove_region(removal).await.unwrap();
    assert_eq!(proposed(&home, &region).await, fingerprint);
    assert_says(
        home.approve(0, old).await,
        "REGION_STATE",
        "for something else",
    );

    let new = home.approval(0, "eu", &fingerprint).await;
    home.clock.advance_ms(crate::keys::DAY_MS);
    assert_says(
        home.approve(0, new).await,
        "REGION_STATE",
        "more than a day",
    );
}

/// Whoever has a node's identity can send any state as a snapshot. A changed disk of a single node has the same effect.
#[tokio::test(start_paused = true)]
async fn a_forged_link_gets_no_material() {
    let (mut home, region) = home_and_region().await;
    let signatures = home.log().await.into_iter().filter_map(|it| it.signature);
    let signatures: Vec<_> = signatures.map(|it| it.ssh).collect();
    let forged = CustodianKey::of(&region.shares[0].share).sign("anything");
    home.stop().await;
    home.overwrite(signatures[0].as_bytes(), forged.as_bytes());
    home.run_unsealed().await;
    assert_eq!(
        home.region_status().await.regions[0].state(),
        wire::RegionState::Linked
    );
    eventually("home refuses", async || {
        region.problem().await.contains("have not signed")
    })
    .await;
    let request = wire::CreateKeyRequest {
        name: "demo/new".to_owned(),
        ..Default::default()
    };
    drop(
        home.keys("admin")
            .create_key(super::impatient(request))
            .await,
    );
    home.encrypt("app", "demo/new", b"x").await.unwrap();
    assert_eq!(region.refusal("demo/new").await, "KEY_NOT_FOUND");
}

#[tokio::test(start_paused = true)]
async fn forged_keys_of_custodians_keep_a_node_sealed() {
    let mut home = World::unsealed().await;
    let real = CustodianKey::of(&home.shares[2].share).id();
    home.stop().await;
    home.overwrite(&real, &[7; 32]);
    home.run().await;
    home.submit(0).await.unwrap();
    let refused = home.submit(1).await.unwrap_err();
    assert!(refused.message().contains("custodians' keys"), "{refused}");
}

#[tokio::test(start_paused = true)]
async fn a_state_without_its_signers_keeps_a_node_sealed() {
    let mut home = World::unsealed().await;
    let replica = home.node.as_ref().unwrap().context().replica.get().unwrap();
    let real = replica
        .with_state(|state| state.custody().cloned())
        .unwrap();
    drop(replica);
    let mut stripped = real.clone();
    stripped.later.signers = None;
    home.stop().await;
    let (table, key, row) = home.row_with(&real.check_value);
    let forged = postcard::to_vec(&(row[0], stripped)).unwrap();
    home.change_state(|batch| batch.put(table, key, forged));
    home.run().await;
    home.submit(0).await.unwrap();
    assert_says(home.submit(1).await, "MATERIAL_TAMPERED", "integrity key");
}

#[tokio::test(start_paused = true)]
async fn custodians_require_signatures_with_their_shares_and_their_region_goes_on() {
    let (mut home, region) = unsigned_home_and_region().await;
    home.link("eu", &region).await;
    home.share("demo", "eu").await.unwrap();
    // This vote has no signature, so it must not count later.
    let other = home.neighbour(2).await;
    let followed = other.follow(&home, &home.web()).await.unwrap();
    home.add_region("us", &followed.offer).await.unwrap();
    home.approve(0, home.approval(0, "us", &followed.fingerprint).await)
        .await
        .unwrap();

    assert!(
        !require_signatures(&home, 0)
            .await
            .unwrap()
            .requires_signatures
    );
    assert!(
        require_signatures(&home, 1)
            .await
            .unwrap()
            .requires_signatures
    );
    home.stop().await;
    home.run_unsealed().await;
    home.create("demo/later", wire::Protection::Software).await;
    region.serves("demo/later").await;

    // The third custodian was not there, and has a key all the same.
    for (custodian, missing) in [(2, 1), (1, 0)] {
        let approval = home.approval(custodian, "us", &followed.fingerprint).await;
        assert_eq!(
            home.approve(custodian, approval)
                .await
                .unwrap()
                .approvals_missing,
            missing
        );
    }
}

#[tokio::test(start_paused = true)]
async fn signatures_need_the_fourth_level() {
    let world = World::unsealed_at(Level::THIRD).await;
    assert!(!world.custody_status().await.requires_signatures);
    require_signatures(&world, 0).await.unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn only_the_custodians_of_a_region_give_it_another_authority() {
    let (home, region) = home_and_region().await;
    let request = wire::FollowHomeRequest {
        authorities: vec![other_authority()],
        ..super::following(&home, "nowhere:1")
    };
    assert_says(
        region.regions("admin").follow_home(request.clone()).await,
        "REGION_STATE",
        "--approve",
    );
    let trust = Trust {
        authorities: request.authorities.clone(),
        ..Trust::default()
    };
    let decision = Decision::Follow {
        home: home.cluster_id(),
        web: Vec::new(),
        trust,
    };
    assert_eq!(
        region
            .approve_home(0, &decision, request.clone())
            .await
            .follow_approvals_missing,
        1
    );
    // No change of home undoes the vote.
    home.create("demo/later", wire::Protection::Software).await;
    region.serves("demo/later").await;
    assert_eq!(
        region
            .approve_home(1, &decision, request)
            .await
            .follow_approvals_missing,
        0
    );
    eventually("the lease ends with the old trust", async || {
        region.encrypt(APP, KEY, b"x").await.is_err()
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn home_refuses_a_region_that_also_trusts_another_authority() {
    let home = World::unsealed().await;
    let region = home.neighbour(1).await;
    let mut request = super::following(&home, &home.web());
    request.authorities.push(other_authority());
    let followed = region
        .regions("admin")
        .follow_home(request)
        .await
        .unwrap()
        .into_inner();
    home.add_region("eu", &followed.offer).await.unwrap();
    for custodian in 0..2 {
        home.approve(
            custodian,
            home.approval(custodian, "eu", &followed.fingerprint).await,
        )
        .await
        .unwrap();
    }
    eventually("the region says why", async || {
        region
            .problem()
            .await
            .contains("authority that home does not have")
    })
    .await;
    let again = region.follow(&home, &home.web()).await.unwrap();
    assert_ne!(again.fingerprint, followed.fingerprint);
}
