//! A region never erases what may be the last copy of a key, unless its custodians decide so.

use super::fence::{await_fence, decide_to_take_over};
use super::parting::removal;
use super::{APP, KEY, LEASE_MS, home_and_region};
use crate::data_keys::register;
use crate::keys::{DAY_MS, Step};
use crate::world::{World, assert_reason, assert_says, eventually};
use conclave_core::Fingerprint;
use conclave_core::regions::Decision;
use conclave_proto::v1 as wire;
use conclave_proto::v1::KeyState::{Active, Compromised, Disabled};
use tonic::Status;

/// Destroyed with a data key under it.
const GONE: &str = "demo/gone";
const LATE: &str = "demo/late";

async fn decision(region: &World, custodian: usize, home: &World) -> wire::EraseKeptKeysRequest {
    wire::EraseKeptKeysRequest {
        cluster_id: home.cluster_id().as_bytes().to_vec(),
        set_id: region.set_id(),
        vote: region
            .vote_on(custodian, &Decision::Erase(home.cluster_id()))
            .await,
        ..Default::default()
    }
}

async fn fingerprint(home: &World) -> Vec<u8> {
    home.region_status()
        .await
        .regions
        .remove(0)
        .hand_back_fingerprint
}

async fn hand_back(region: &World, custodian: usize, fingerprint: &[u8]) -> u32 {
    let decision = Decision::HandBack(Fingerprint::from_slice(fingerprint).unwrap());
    let request = wire::HandBackRequest {
        fingerprint: fingerprint.to_vec(),
        set_id: region.set_id(),
        vote: region.vote_on(custodian, &decision).await,
        ..Default::default()
    };
    let mut caller = region.regions(region.shares[custodian].custodian.as_str());
    caller
        .hand_back(request)
        .await
        .unwrap()
        .into_inner()
        .approvals_missing
}

async fn erase(region: &World, custodian: usize, home: &World) -> Result<u32, Status> {
    let mut caller = region.regions(region.shares[custodian].custodian.as_str());
    let counted = caller
        .erase_kept_keys(decision(region, custodian, home).await)
        .await?;
    Ok(counted.into_inner().approvals_missing)
}

fn has_key(world: &World) -> bool {
    let replica = world
        .node
        .as_ref()
        .unwrap()
        .context()
        .replica
        .get()
        .unwrap();
    replica.with_state(|state| {
        state
            .keys()
            .get(&conclave_core::KeyName::new(KEY).unwrap())
            .is_some()
    })
}

/// Returns a second region, which gets the changes that `heir` misses from now on.
async fn outrun(home: &World, heir: &World) -> World {
    let other = home.neighbour(2).await;
    home.link("us", &other).await;
    home.share("demo", "us").await.unwrap();
    heir.cut_off(home).await;
    home.outwait_leases().await;
    other
}

async fn inherit(mut home: World, heir: &World, other: &World) {
    home.stop().await;
    for region in [heir, other] {
        region.outwait_leases().await;
    }
    heir.take_over(0).await.unwrap();
    heir.take_over(1).await.unwrap();
    heir.leave().await.unwrap();
}

async fn hand_all_back(other: &World, heir: &World) {
    heir.admit("us", other).await;
    let fingerprint = fingerprint(heir).await;
    for custodian in 0..2 {
        hand_back(other, custodian, &fingerprint).await;
    }
}

/// The same number gives the same id.
pub(super) async fn register_with_life(world: &World, number: u8) -> Vec<u8> {
    let request = wire::GenerateDataKeyRequest {
        request_id: vec![number; 16],
        key: KEY.to_owned(),
        register: true,
        life: Some(wire::DataKeyLife::default()),
        ..Default::default()
    };
    let made = world.crypto("app").generate_data_key(request).await;
    made.unwrap().into_inner().data_key_id
}

/// Home is lost, and `heir` has taken over. Only `other` has version 2, a data key under it, and the key [`LATE`].
struct Aftermath {
    heir: World,
    other: World,
    ciphertexts: [Vec<u8>; 2],
    data_key: wire::GenerateDataKeyResponse,
}

impl Aftermath {
    async fn new() -> Self {
        let (home, heir) = home_and_region().await;
        let other = outrun(&home, &heir).await;
        home.rotate(KEY).await;
        let data_key = register(&home, KEY).await;
        home.create(GONE, wire::Protection::Software).await;
        register(&home, GONE).await;
        home.step(GONE, Step::ForceDestroy(1)).await.unwrap();
        home.clock.advance_ms(2 * DAY_MS);
        home.wait_until_erased(GONE).await;
        home.create(LATE, wire::Protection::Software).await;
        other.serves(LATE).await;
        let encrypt = async |key| other.encrypt(APP, key, b"canary").await.unwrap();
        let ciphertexts = [encrypt(KEY).await, encrypt(LATE).await];
        inherit(home, &heir, &other).await;
        Self {
            heir,
            other,
            ciphertexts,
            data_key,
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_home_gets_what_it_lacks_when_the_regions_custodians_agree() {
    let Aftermath {
        heir,
        other,
        ciphertexts,
        data_key,
    } = Aftermath::new().await;
    heir.rotate(KEY).await;
    assert!(
        heir.key(KEY).await.primary_version > 2,
        "a number was given twice"
    );
    heir.admit("us", &other).await;
    eventually("the region says what to do", async || {
        other.problem().await.contains("region hand-back")
    })
    .await;
    for (world, warning) in [(&heir, "may lack"), (&other, "keeps keys")] {
        assert!(
            world
                .status()
                .await
                .region_warnings
                .concat()
                .contains(warning)
        );
    }
    assert_eq!(other.refusal(KEY).await, "LEASE_ENDED");
    for custodian in 0..2 {
        hand_back(&other, custodian, &[9; 16]).await;
    }
    eventually("no other key gets material", async || {
        other.problem().await.contains("another fingerprint")
    })
    .await;
    let fingerprint = fingerprint(&heir).await;
    assert_eq!(hand_back(&other, 0, &fingerprint).await, 1);
    heir.decrypt("app", &ciphertexts[0]).await.unwrap_err();
    hand_back(&other, 1, &fingerprint).await;
    heir.hears_all().await;

    assert_eq!(
        heir.key(KEY).await.versions[1].state(),
        wire::KeyState::Suspended
    );
    assert_reason(heir.decrypt("app", &ciphertexts[1]).await, "KEY_STATE");
    heir.step(LATE, Step::Enable).await.unwrap();
    heir.share("demo", "us").await.unwrap();
    other.serves(LATE).await;
    for (world, caller) in [(&heir, "app"), (&other, APP)] {
        for ciphertext in &ciphertexts {
            assert_eq!(world.decrypt(caller, ciphertext).await.unwrap(), b"canary");
        }
    }
    let opened = crate::data_keys::open(&heir, &data_key.data_key_id, &[("disk", "7")]).await;
    assert_eq!(opened.unwrap().plaintext, data_key.plaintext);
    // The lost home may have made a version 2 of the key that only the region had.
    heir.rotate(LATE).await;
    assert_eq!(heir.key(LATE).await.versions[1].number, 80_001);
}

#[tokio::test(start_paused = true)]
async fn a_region_that_takes_its_kept_keys_over_fences_the_home_that_has_linked_it() {
    let Aftermath { heir, other, .. } = Aftermath::new().await;
    heir.grant("app", "local").await;
    heir.create("local/first", wire::Protection::Software).await;
    heir.admit("us", &other).await;
    decide_to_take_over(&other).await;
    await_fence(&heir).await;
    assert_reason(heir.encrypt("app", KEY, b"x").await, "LEASE_ENDED");
    heir.encrypt("app", "local/first", b"x").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_key_whose_name_is_taken_comes_back_as_a_released_key() {
    let Aftermath {
        heir,
        other,
        ciphertexts,
        ..
    } = Aftermath::new().await;
    heir.create(LATE, wire::Protection::Software).await;
    let newer = heir.encrypt("app", LATE, b"newer").await.unwrap();
    hand_all_back(&other, &heir).await;
    heir.hears_all().await;
    let log = heir.log().await;
    let returned = log
        .iter()
        .find(|it| it.operation == "HandBackKey" && it.key.contains("/released/"));
    heir.step(&returned.unwrap().key, Step::Enable)
        .await
        .unwrap();
    assert_eq!(
        heir.decrypt("app", &ciphertexts[1]).await.unwrap(),
        b"canary"
    );
    assert_eq!(heir.decrypt("app", &newer).await.unwrap(), b"newer");
}

#[tokio::test(start_paused = true)]
async fn only_custodians_erase_keys_for_which_no_home_answers() {
    let (home, region) = home_and_region().await;
    region.cut_off(&home).await;
    assert_says(region.leave().await, "REGION_STATE", "last copy");
    region.clock.advance_uptime_ms(LEASE_MS);
    let by_admin = region
        .regions("admin")
        .erase_kept_keys(decision(&region, 0, &home).await)
        .await;
    assert_reason(by_admin, "PERMISSION_DENIED");
    for _ in 0..2 {
        assert_eq!(erase(&region, 0, &home).await.unwrap(), 1);
    }
    assert!(has_key(&region));
    assert_eq!(erase(&region, 1, &home).await.unwrap(), 0);
    assert!(!has_key(&region));
    assert_eq!(region.region_status().await.home, None);
}

#[tokio::test(start_paused = true)]
async fn an_administrator_leaves_a_home_that_answers() {
    let (_home, region) = home_and_region().await;
    region.leave().await.unwrap();
    assert!(!has_key(&region));
}

#[tokio::test(start_paused = true)]
async fn a_region_that_home_has_forgotten_leaves_if_home_has_all_keys() {
    let (home, region) = home_and_region().await;
    region.cut_off(&home).await;
    home.outwait_leases().await;
    for force in [false, true] {
        home.regions("admin")
            .remove_region(removal(force))
            .await
            .unwrap();
    }
    region.follow(&home, &home.web()).await.unwrap();
    assert!(has_key(&region));
    region.leave().await.unwrap();
    assert!(!has_key(&region));
}

#[tokio::test(start_paused = true)]
async fn a_region_does_not_leave_a_home_that_lacks_a_version_or_has_none_of_its_keys() {
    let Aftermath { heir, other, .. } = Aftermath::new().await;
    for home in [&heir, &heir.neighbour(3).await] {
        other.follow(home, &home.web()).await.unwrap();
        assert_says(other.leave().await, "REGION_STATE", "last copy");
    }
    assert!(has_key(&other));
}

#[tokio::test(start_paused = true)]
async fn a_region_that_is_ahead_brings_its_compromises_and_revocations() {
    let (home, heir) = home_and_region().await;
    let data_key_id = register_with_life(&home, 1).await;
    for name in [GONE, LATE] {
        home.create(name, wire::Protection::Software).await;
    }
    home.rotate(LATE).await;
    let other = outrun(&home, &heir).await;
    other.serves(KEY).await;
    let (mut admin, state) = (home.keys("admin"), Compromised.into());
    let change = wire::ChangeDataKeyRequest {
        data_key_id: data_key_id.clone(),
        state,
        ..Default::default()
    };
    admin.change_data_key(change).await.unwrap();
    let first = wire::TransitionRequest {
        name: LATE.to_owned(),
        version: 1,
        ..Default::default()
    };
    admin.mark_key_compromised(first).await.unwrap();
    home.step(GONE, Step::Compromise).await.unwrap();
    home.step(KEY, Step::Disable).await.unwrap();
    inherit(home, &heir, &other).await;
    assert_eq!(heir.key(GONE).await.state(), Active);
    heir.step(GONE, Step::ForceDestroy(7)).await.unwrap();

    hand_all_back(&other, &heir).await;
    heir.hears_all().await;
    heir.step(GONE, Step::Cancel).await.unwrap();
    assert_eq!(heir.key(GONE).await.state(), Compromised);
    assert_eq!(heir.key(KEY).await.state(), Disabled);
    let versions = heir.key(LATE).await.versions;
    assert_eq!(
        [versions[0].state(), versions[1].state()],
        [Compromised, Active]
    );
    let data_key = crate::data_keys::get(&heir, &data_key_id).await.unwrap();
    assert_eq!(data_key.life.unwrap().state(), Compromised);
}

#[tokio::test(start_paused = true)]
async fn a_data_key_whose_id_has_other_material_at_home_comes_back_under_another() {
    let (home, heir) = home_and_region().await;
    let other = outrun(&home, &heir).await;
    let id = register_with_life(&home, 1).await;
    home.create(LATE, wire::Protection::Software).await;
    other.serves(LATE).await;
    inherit(home, &heir, &other).await;
    heir.clock.advance_ms(DAY_MS);
    assert_eq!(register_with_life(&heir, 1).await, id);
    heir.admit("us", &other).await;
    let mut renamed = None;
    eventually("the custodians see the new id", async || {
        let lines = other.region_status().await.home.unwrap().differences;
        let mut ids = lines.iter().filter_map(|it| it.split_once("under this id"));
        renamed = ids
            .next()
            .and_then(|(_, it)| hex::decode(it.rsplit(' ').next()?).ok());
        renamed.is_some()
    })
    .await;
    let fingerprint = fingerprint(&heir).await;
    for custodian in 0..2 {
        hand_back(&other, custodian, &fingerprint).await;
    }
    heir.hears_all().await;
    for id in [id, renamed.unwrap()] {
        crate::data_keys::get(&heir, &id).await.unwrap();
    }
}
