//! Keys of protection HSM go only to a region whose HSMs have taken home's HSM KEK.

use super::{APP, home_and_region};
use crate::keys::{DAY_MS, Step};
use crate::world::{World, assert_reason, assert_says, eventually};
use conclave_core::custody::{HsmKekStep, HsmNews, HsmTrial, Parcel};
use conclave_core::regions::LinkEvent;
use conclave_core::{Body, Command, Fingerprint, NodeId};
use conclave_crypto::Secret;
use conclave_crypto::hsm_kek::HsmKek;
use conclave_env::Hsm as _;
use conclave_env::limits::KEK_BYTES;
use conclave_proto::v1::{self as wire, Protection, SealState};
use std::time::Duration;
use tokio::time::Instant;
use tonic::Status;

const MASTER: &str = "vault/master";

impl World {
    async fn hsm_keks(&self) -> wire::HsmKeks {
        self.custody_status().await.hsm_keks.unwrap()
    }

    async fn hsm_fingerprint(&self) -> Fingerprint {
        let digits = u128::from_str_radix(&self.hsm_keks().await.fingerprint, 16);
        Fingerprint(digits.unwrap().to_be_bytes())
    }

    async fn sees_hsm_site(&self, is_so: fn(&wire::HsmSite) -> bool) {
        eventually("the other site's card has come", async || {
            self.hsm_keks().await.sites.iter().any(is_so)
        })
        .await;
    }

    async fn share_for_hsm_step(&self, custodian: usize, step: HsmKekStep) -> Result<(), Status> {
        let digest = step.digest((self.cluster_id(), self.shares[0].set.set_id));
        self.submit_for(custodian, &digest).await.map(drop)
    }

    async fn take_hsm_step(&self, step: HsmKekStep) -> Result<(), Status> {
        self.share_for_hsm_step(0, step).await?;
        self.share_for_hsm_step(1, step).await
    }

    async fn give_hsm_kek(&self, region: &Self) {
        self.sees_hsm_site(|_| true).await;
        let step = HsmKekStep::Give(region.hsm_fingerprint().await);
        self.take_hsm_step(step).await.unwrap();
        region.sees_hsm_site(|it| it.waits).await;
    }

    async fn opens_at_last(&self, ciphertext: &[u8]) {
        eventually("the region opens the ciphertext", async || {
            self.decrypt(APP, ciphertext)
                .await
                .is_ok_and(|it| it == b"secret")
        })
        .await;
    }

    async fn destroy_first_version(&self, name: &str) {
        let scheduled = self.step_version(name, 1, Step::ForceDestroy(1));
        scheduled.await.unwrap();
        self.clock.advance_ms(2 * DAY_MS);
        eventually("the version is destroyed", async || {
            self.key(name).await.versions[0].state() == wire::KeyState::Destroyed
        })
        .await;
    }

    async fn auto_unseal(&mut self) {
        self.restart().await;
        eventually("the KEKs are taken up", async || {
            self.custody_status().await.state() == SealState::Unsealed
        })
        .await;
    }
}

/// Returns a ciphertext under a key that home has made before it had a region.
async fn with_shared_master() -> (World, World, Vec<u8>) {
    let home = World::unsealed().await;
    home.grant("app", "vault").await;
    home.create(MASTER, Protection::Hsm).await;
    let ciphertext = home.encrypt("app", MASTER, b"secret").await.unwrap();
    let region = home.neighbour(1).await;
    home.link("eu", &region).await;
    home.give_hsm_kek(&region).await;
    assert_says(home.share("vault", "eu").await, "KEY_NOT_SHAREABLE", MASTER);
    let step = HsmKekStep::Take(home.hsm_fingerprint().await);
    region.take_hsm_step(step).await.unwrap();
    home.sees_hsm_site(|it| it.has_taken).await;
    eventually("the trial has ended", async || {
        home.share("vault", "eu").await.is_ok()
    })
    .await;
    region.opens_at_last(&ciphertext).await;
    (home, region, ciphertext)
}

#[tokio::test(start_paused = true)]
async fn a_region_whose_hsm_gets_another_result_with_the_trial_key_gets_no_such_key() {
    let (home, region) = home_and_region().await;
    home.create(MASTER, Protection::Hsm).await;
    let kek = home.hsm_fingerprint().await;
    let trial = || home.with_state(|it| it.custodians().hsm_keks().later.trials.get(&kek).cloned());
    eventually("home has made the trial", async || trial().is_some()).await;
    let set_trial = async |trial| {
        let context = home.node.as_ref().unwrap().context();
        let event = LinkEvent::HsmKeks(HsmNews::Trial(kek, trial).into());
        let command = Command::new(context.config.node, Body::Link(event));
        let deadline = Instant::now() + Duration::from_secs(10);
        let replica = context.replica.get().unwrap();
        replica.propose(&command, deadline).await.unwrap();
    };
    let right = trial().unwrap();
    // To the region, this is a device that computes something else.
    set_trial(HsmTrial {
        code: [0; 32],
        ..right.clone()
    })
    .await;
    home.give_hsm_kek(&region).await;
    region.take_hsm_step(HsmKekStep::Take(kek)).await.unwrap();
    home.sees_hsm_site(|it| it.has_taken).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_says(
        home.share("vault", "eu").await,
        "KEY_NOT_SHAREABLE",
        "trial key",
    );
    let made = home.make_key("demo/hard", wire::Algorithm::Unspecified, Protection::Hsm);
    assert_says(made.await, "KEY_NOT_SHAREABLE", "trial key");

    set_trial(right).await;
    eventually("the trial has ended", async || {
        home.share("vault", "eu").await.is_ok()
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn old_and_new_keys_work_in_both_sites() {
    let (home, region, _) = with_shared_master().await;
    home.rotate(MASTER).await;
    home.create("vault/later", Protection::Hsm).await;
    for key in [MASTER, "vault/later"] {
        let of_home = home.encrypt("app", key, b"secret").await.unwrap();
        region.opens_at_last(&of_home).await;
        let of_region = region.encrypt(APP, key, b"back").await.unwrap();
        assert_eq!(home.decrypt("app", &of_region).await.unwrap(), b"back");
    }
    assert!(home.operations().await.contains(&"GiveHsmKek".to_owned()));
    assert!(region.operations().await.contains(&"TakeHsmKek".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn the_regions_own_keys_stay_under_its_own_kek() {
    let (_home, region, _) = with_shared_master().await;
    region.create("own/key", Protection::Hsm).await;
    let replica = region
        .node
        .as_ref()
        .unwrap()
        .context()
        .replica
        .get()
        .unwrap();
    let is_under_taken_kek = |name: &str| {
        replica.with_state(|state| {
            let key = state
                .keys()
                .get(&conclave_core::KeyName::new(name).unwrap());
            let (_, version) = key.unwrap().versions.iter().next().unwrap();
            version.wrapped.as_ref().unwrap().hsm_kek().is_some()
        })
    };
    assert_eq!([MASTER, "own/key"].map(is_under_taken_kek), [true, false]);
}

#[tokio::test(start_paused = true)]
async fn a_taken_kek_outlasts_restarts_and_rotations() {
    let (_home, mut region, ciphertext) = with_shared_master().await;
    let fingerprint = region.hsm_fingerprint().await;
    region.hsm.keep_keks();
    let rotation = wire::ProposeHandoverRequest {
        kind: wire::HandoverKind::RotateRoot.into(),
        ..Default::default()
    };
    region.hand_over(rotation).await;
    region.take_new_shares().await;
    eventually("the old software KEK is gone", async || {
        region.custody_status().await.renewal.is_none()
    })
    .await;
    assert_eq!(region.hsm_fingerprint().await, fingerprint);
    region.opens_at_last(&ciphertext).await;

    region.auto_unseal().await;
    region.opens_at_last(&ciphertext).await;
    assert_eq!(
        region.hsm_keks().await.fingerprint,
        "",
        "the state could be forged"
    );
}

#[tokio::test(start_paused = true)]
async fn a_replaced_kek_on_the_token_is_never_used() {
    let (home, mut region, ciphertext) = with_shared_master().await;
    region.hsm.keep_keks();
    region.stop().await;
    region.run_unsealed().await;
    let name = home.hsm_fingerprint().await;
    let label = format!("conclave-{name}-k");
    region
        .hsm
        .import_kek(&label, &[9; KEK_BYTES])
        .await
        .unwrap();
    region.auto_unseal().await;
    assert_eq!(region.hsm_keks().await.missing, [name.to_string()]);
    eventually("the region says what it lacks", async || {
        let answer = region.decrypt(APP, &ciphertext).await;
        answer.is_err_and(|it| it.message().contains("lacks the KEK"))
    })
    .await;
    region.take_hsm_step(HsmKekStep::Load).await.unwrap();
    region.opens_at_last(&ciphertext).await;
}

#[tokio::test(start_paused = true)]
async fn shares_count_only_for_the_step_that_their_custodian_has_named() {
    let (home, region) = home_and_region().await;
    home.sees_hsm_site(|_| true).await;
    let give = HsmKekStep::Give(region.hsm_fingerprint().await);
    home.share_for_hsm_step(0, HsmKekStep::Load).await.unwrap();
    home.share_for_hsm_step(1, give).await.unwrap();
    let stranger = HsmKekStep::Give(Fingerprint([1; 16]));
    assert!(home.share_for_hsm_step(0, stranger).await.is_err());
    assert!(!home.hsm_keks().await.sites[0].is_given);
    home.share_for_hsm_step(0, give).await.unwrap();
    assert!(home.hsm_keks().await.sites[0].is_given);
}

/// The region would make keys under this KEK when it is home.
#[tokio::test(start_paused = true)]
async fn a_forged_state_brings_no_other_kek_into_the_hsm() {
    let (home, region) = home_and_region().await;
    home.give_hsm_kek(&region).await;
    region.cut_off(&home).await;
    let replica = region
        .node
        .as_ref()
        .unwrap()
        .context()
        .replica
        .get()
        .unwrap();
    let keks = replica.with_state(|state| state.custodians().hsm_keks().clone());
    let known = HsmKek::new(Secret::zeroed()).wrap_for(&keks.own.unwrap().key, [0; 12], &[]);
    let mut card = keks.sites[&home.cluster_id()].clone();
    card.parcel = Some(Parcel {
        wrapped: known.unwrap(),
        ..Parcel::default()
    });
    let event = LinkEvent::HsmKeks(HsmNews::Card(home.cluster_id(), card).into());
    let (command, deadline) = (
        Command::new(NodeId(11), Body::Link(event)),
        Instant::now() + Duration::from_secs(10),
    );
    replica.propose(&command, deadline).await.unwrap();
    let taken = region.take_hsm_step(HsmKekStep::Take(home.hsm_fingerprint().await));
    let taken = taken.await;
    assert!(
        format!("{taken:?}").contains("is not the HSM KEK of this site"),
        "{taken:?}"
    );
    assert!(!region.hsm_keks().await.sites[0].is_taken);
}

#[tokio::test(start_paused = true)]
async fn a_second_region_without_the_kek_gets_no_such_key() {
    let (home, _region, _) = with_shared_master().await;
    let other = home.neighbour(2).await;
    home.link("us", &other).await;
    assert_says(home.share("vault", "us").await, "KEY_NOT_SHAREABLE", MASTER);
    home.share("demo", "eu").await.unwrap();
    home.share("demo", "us").await.unwrap();
    let made = home.make_key("demo/hard", wire::Algorithm::Unspecified, Protection::Hsm);
    assert_reason(made.await, "KEY_NOT_SHAREABLE");
}

#[tokio::test(start_paused = true)]
async fn the_second_site_rotates_a_key_without_material_under_the_common_kek() {
    let (main, eu, _) = with_shared_master().await;
    eu.pair_with(&main).await;
    main.switch_over("eu").await.unwrap();
    eu.reaches(wire::PairState::Paired).await;
    main.clock.advance_ms(2 * DAY_MS);
    eu.destroy_first_version(MASTER).await;
    eu.rotate(MASTER).await;
    let ciphertext = eu.encrypt(APP, MASTER, b"secret").await.unwrap();
    eventually("the standby opens the ciphertext", async || {
        main.decrypt("app", &ciphertext).await.is_ok()
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_key_without_material_gets_no_version_that_a_region_cannot_use() {
    let home = World::unsealed().await;
    home.create(MASTER, Protection::Hsm).await;
    home.destroy_first_version(MASTER).await;
    let region = home.neighbour(1).await;
    region.clock.advance_ms(2 * DAY_MS);
    home.link("eu", &region).await;
    home.share("vault", "eu").await.unwrap();
    let request = wire::RotateKeyRequest {
        name: MASTER.to_owned(),
        ..Default::default()
    };
    let rotated = home.keys("admin").rotate_key(request).await;
    assert_says(rotated, "KEY_NOT_SHAREABLE", MASTER);
}
