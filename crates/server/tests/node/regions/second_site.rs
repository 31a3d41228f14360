//! In a keyring that needs a second site, nobody relies on material that only home has.

use super::levels::upgraded_home_and_old_region;
use super::sites::{check_rows, paired_sites};
use super::{APP, KEY, home_and_region};
use crate::data_keys::{open, register};
use crate::keys::Step;
use crate::world::{World, assert_reason, assert_refused, eventually};
use conclave_proto::v1 as wire;
use tonic::{Code, Status};

const REFUSED: &str = "NO_SECOND_SITE";
const NEW: &str = "demo/new";

impl World {
    async fn set_second_site(&self, second_site: Option<bool>) -> Result<bool, Status> {
        let request = wire::ShareKeyringRequest {
            keyring: "demo".to_owned(),
            region: "eu".to_owned(),
            second_site,
            ..Default::default()
        };
        let region = self.regions("admin").share_keyring(request).await?;
        Ok(region.get_ref().keyrings[0].second_site)
    }

    async fn try_to_create(&self, algorithm: wire::Algorithm) -> Result<wire::Key, Status> {
        self.make_key(NEW, algorithm, wire::Protection::Software)
            .await
    }

    async fn try_to_register(&self, request: u8) -> Result<Vec<u8>, Status> {
        let request = wire::GenerateDataKeyRequest {
            request_id: vec![request; 16],
            key: KEY.to_owned(),
            register: true,
            life: Some(wire::DataKeyLife::default()),
            ..Default::default()
        };
        let made = self.crypto("app").generate_data_key(request).await?;
        Ok(made.into_inner().data_key_id)
    }

    async fn data_keys(&self) -> Vec<wire::DataKey> {
        let request = wire::ListDataKeysRequest {
            key: KEY.to_owned(),
            ..Default::default()
        };
        let page = self.keys("admin").list_data_keys(request).await;
        page.unwrap().into_inner().data_keys
    }
}

async fn two_sites() -> (World, World) {
    let (home, region) = home_and_region().await;
    assert!(home.set_second_site(Some(true)).await.unwrap());
    (home, region)
}

#[tokio::test(start_paused = true)]
async fn the_region_has_new_material_when_its_call_returns() {
    let (home, region) = two_sites().await;
    home.create(NEW, wire::Protection::Software).await;
    home.encrypt("app", NEW, b"x").await.unwrap();
    region.encrypt(APP, NEW, b"x").await.unwrap();
    home.rotate(KEY).await;
    assert_eq!(region.key(KEY).await.primary_version, 2);
    register(&home, KEY).await;
    assert_eq!(region.data_keys().await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_new_key_is_of_no_use_until_a_region_has_it_also_after_a_restart() {
    let (mut home, region) = two_sites().await;
    region.cut_off(&home).await;
    // The second attempt finds the key, and must not say so.
    for _ in 0..2 {
        let made = home.try_to_create(wire::Algorithm::Aes256Gcm).await;
        assert_refused(made, Code::Unavailable, REFUSED);
    }
    let rotate = wire::RotateKeyRequest {
        name: NEW.to_owned(),
        ..Default::default()
    };
    assert_reason(home.keys("admin").rotate_key(rotate).await, REFUSED);
    home.stop().await;
    home.run_unsealed().await;
    home.outwait_leases().await;
    home.step(KEY, Step::Suspend).await.unwrap();
    assert_reason(home.encrypt("app", NEW, b"x").await, REFUSED);

    region.follow(&home, &home.web()).await.unwrap();
    eventually("home uses the key", async || {
        home.encrypt("app", NEW, b"x").await.is_ok()
    })
    .await;
    assert_eq!(region.key(NEW).await.versions.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn nobody_gets_the_public_half_of_a_key_that_only_home_has() {
    let (home, region) = two_sites().await;
    region.cut_off(&home).await;
    assert_reason(home.try_to_create(wire::Algorithm::Ed25519).await, REFUSED);
    let request = wire::GetPublicKeyRequest {
        name: NEW.to_owned(),
        ..Default::default()
    };
    assert_reason(home.keys("app").get_public_key(request).await, REFUSED);
}

#[tokio::test(start_paused = true)]
async fn neither_a_stop_nor_the_end_of_the_lease_promotes_a_version_that_only_home_has() {
    let (home, region) = two_sites().await;
    region.cut_off(&home).await;
    let rotate = wire::RotateKeyRequest {
        name: KEY.to_owned(),
        ..Default::default()
    };
    assert_reason(home.keys("admin").rotate_key(rotate).await, REFUSED);
    home.encrypt("app", KEY, b"x").await.unwrap();
    home.outwait_leases().await;
    let key = home.step_version(KEY, 1, Step::Compromise).await.unwrap();
    assert_eq!(key.primary_version, 1);

    assert!(!home.set_second_site(Some(false)).await.unwrap());
    home.encrypt("app", KEY, b"x").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_data_key_that_only_home_has_can_be_neither_opened_nor_activated() {
    let (home, region) = two_sites().await;
    let older = home.try_to_register(1).await.unwrap();
    region.cut_off(&home).await;
    for _ in 0..2 {
        assert_reason(home.try_to_register(2).await, REFUSED);
    }
    let mut ids = home.data_keys().await.into_iter().map(|it| it.data_key_id);
    let newer = ids.find(|it| *it != older).unwrap();
    let activate = async |id: &[u8]| {
        let request = wire::ChangeDataKeyRequest {
            data_key_id: id.to_vec(),
            state: wire::KeyState::Active.into(),
            ..Default::default()
        };
        home.keys("admin").change_data_key(request).await
    };
    assert_reason(activate(&newer).await, REFUSED);
    assert_reason(open(&home, &newer, &[]).await, REFUSED);
    activate(&older).await.unwrap();
    open(&home, &older, &[]).await.unwrap();

    region.follow(&home, &home.web()).await.unwrap();
    eventually("the request succeeds", async || {
        home.try_to_register(2).await.is_ok_and(|it| it == newer)
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn nothing_is_made_while_the_region_is_known_to_be_away() {
    let (home, region) = two_sites().await;
    region.cut_off(&home).await;
    home.outwait_leases().await;
    home.step(KEY, Step::Disable).await.unwrap();
    home.step(KEY, Step::Enable).await.unwrap();
    assert_reason(
        home.try_to_create(wire::Algorithm::Aes256Gcm).await,
        REFUSED,
    );
    assert_reason(home.try_to_register(1).await, REFUSED);
    assert_reason(home.get_key("admin", NEW).await, "KEY_NOT_FOUND");
    assert_eq!(home.data_keys().await, []);
    home.create("swiss/new", wire::Protection::Software).await;
}

#[tokio::test(start_paused = true)]
async fn what_is_older_than_the_setting_stays_usable() {
    let (home, region) = home_and_region().await;
    region.cut_off(&home).await;
    let id = register(&home, KEY).await.data_key_id;
    assert!(home.set_second_site(Some(true)).await.unwrap());
    assert!(home.set_second_site(None).await.unwrap());
    open(&home, &id, &[]).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_setting_needs_level_4() {
    let (home, _region) = upgraded_home_and_old_region().await;
    assert_reason(home.set_second_site(Some(true)).await, "ABOVE_LEVEL");
    assert!(!home.set_second_site(Some(false)).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn the_setting_moves_with_a_switchover() {
    let (main, eu) = paired_sites().await;
    assert!(main.set_second_site(Some(true)).await.unwrap());
    main.switch_over("eu").await.unwrap();
    assert!(eu.region_status().await.regions[0].keyrings[0].second_site);
    check_rows(&[&main, &eu]).await;
}
