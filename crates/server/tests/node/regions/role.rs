//! What belongs to a key moves with the role of home: certificates of destruction, the parts of quotas, and request ids.

use super::quotas::use_up;
use super::sites::{check_rows, paired_sites, paired_sites_and_region};
use super::{APP, KEY, LEASE_MS, impatient};
use crate::keys::{DAY_MS, Step};
use crate::world::{World, assert_reason, assert_says, eventually};
use conclave_proto::v1 as wire;
use tonic::Status;

impl World {
    /// Destroys a key, or one of its versions.
    async fn destroy_now(&self, name: &str, version: u32, others: &[&Self]) {
        let step = self.step_version(name, version, Step::ForceDestroy(7));
        step.await.unwrap();
        for world in others.iter().chain([&self]) {
            world.clock.advance_ms(8 * DAY_MS);
        }
        self.certificate_of(name, version).await;
    }

    /// Waits until the certificate has the node's erasure.
    async fn certificate_of(&self, name: &str, version: u32) -> wire::DestructionCertificate {
        let ask = async || {
            let request = wire::GetDestructionCertificateRequest {
                name: name.to_owned(),
                version,
                ..Default::default()
            };
            let mut keys = self.keys("admin");
            keys.get_destruction_certificate(request).await
        };
        eventually("the site certifies", async || {
            let certificate = ask().await;
            certificate.is_ok_and(|it| it.into_inner().proofs.unwrap().records.len() > 1)
        })
        .await;
        ask().await.unwrap().into_inner()
    }

    /// Checks that the certificate begins with the arrival of the destroyed material, and that the history says who asked.
    pub(super) async fn certifies_received(
        &self,
        name: &str,
        version: u32,
    ) -> Vec<wire::MaterialCopy> {
        let certificate = self.certificate_of(name, version).await;
        let first = certificate.proofs.unwrap().records.remove(0);
        let first = first.entry.unwrap().record.unwrap();
        assert_eq!(
            (first.operation.as_str(), first.version),
            ("ReceiveKey", version)
        );
        assert!(first.detail.contains("-> DESTROYED"), "{first:?}");
        let request = wire::GetKeyHistoryRequest {
            name: name.to_owned(),
            ..Default::default()
        };
        let history = self.keys("admin").get_key_history(request).await;
        let events = history.unwrap().into_inner().events;
        let says_who =
            |it: &wire::KeyEvent| it.version == version && it.detail.ends_with("as admin asked");
        assert!(events.iter().any(says_who), "{events:?}");
        certificate.copies
    }

    async fn set_quota(&self, region: &str, quota_percent: u32) -> Result<(), Status> {
        let request = wire::SetRegionQuotaRequest {
            request_id: vec![],
            region: region.to_owned(),
            quota_percent,
        };
        self.regions("admin")
            .set_region_quota(request)
            .await
            .map(drop)
    }

    async fn has_quota_part(&self, percent: u8) {
        eventually("the standby knows its part", async || {
            self.with_state(|it| it.regions().home().unwrap().quota_percent == percent)
        })
        .await;
    }

    async fn unshare_from_eu(&self, keyring: &str) {
        let request = wire::UnshareKeyringRequest {
            request_id: vec![],
            region: "eu".to_owned(),
            keyring: keyring.to_owned(),
        };
        self.regions("admin")
            .unshare_keyring(request)
            .await
            .unwrap();
        eventually("the standby has erased it", async || {
            let keyrings = self.region_status().await.regions.remove(0).keyrings;
            keyrings.iter().all(|it| it.name != keyring)
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn each_home_certifies_what_the_other_has_destroyed() {
    let (main, eu) = paired_sites().await;
    main.create("demo/second", wire::Protection::Software).await;
    main.destroy_now(KEY, 0, &[&eu]).await;
    main.switch_over("eu").await.unwrap();
    eu.certifies_received(KEY, 0).await;

    eu.rotate("demo/second").await;
    eu.destroy_now("demo/second", 1, &[&main]).await;
    eu.switch_over("main").await.unwrap();
    main.certifies_received("demo/second", 1).await;
    check_rows(&[&main, &eu]).await;
}

#[tokio::test(start_paused = true)]
async fn a_site_certifies_what_was_destroyed_before_its_first_copy() {
    let (main, eu) = paired_sites().await;
    for (name, version) in [("old/key", 0), ("old/version", 1)] {
        main.create(name, wire::Protection::Software).await;
        main.rotate(name).await;
        main.destroy_now(name, version, &[&eu]).await;
    }
    main.share("old", "eu").await.unwrap();
    main.switch_over("eu").await.unwrap();
    eu.certifies_received("old/key", 0).await;
    eu.certifies_received("old/version", 1).await;
}

#[tokio::test(start_paused = true)]
async fn the_new_home_lists_a_region_that_the_old_one_has_forgotten() {
    let (main, eu, mut us) = paired_sites_and_region().await;
    us.stop().await;
    main.outwait_leases().await;
    for force in [false, true] {
        let request = wire::RemoveRegionRequest {
            request_id: vec![],
            region: "us".to_owned(),
            force,
        };
        main.regions("admin").remove_region(request).await.unwrap();
    }
    for (home, site) in [(&main, "eu"), (&eu, "main"), (&main, "eu")] {
        home.switch_over(site).await.unwrap();
    }
    eu.destroy_now(KEY, 0, &[&main]).await;
    let copies = eu.certificate_of(KEY, 0).await.copies;
    let of_us = copies.iter().filter(|it| it.name == "us");
    let statuses: Vec<_> = of_us.map(|it| it.status.as_str()).collect();
    assert_eq!(statuses, ["out-of-reach"]);
}

#[tokio::test(start_paused = true)]
async fn after_a_takeover_the_list_of_copies_admits_its_gap() {
    let (mut main, eu) = paired_sites().await;
    main.destroy_now(KEY, 0, &[&eu]).await;
    main.stop().await;
    eu.cut_off(&main).await;
    eu.clock.advance_ms(LEASE_MS);
    for custodian in 0..2 {
        eu.take_over(custodian).await.unwrap();
    }
    let copies = eu.certifies_received(KEY, 0).await;
    assert!(copies.iter().any(|it| it.kind == "unlisted"), "{copies:?}");
}

#[tokio::test(start_paused = true)]
async fn the_parts_of_a_quota_move_with_the_role_and_can_be_changed() {
    let (main, eu) = paired_sites().await;
    main.add_rule("limit app encrypt 20/day on demo").await;
    main.switch_over("eu").await.unwrap();
    assert_eq!([use_up(&eu, APP).await, use_up(&main, APP).await], [18, 2]);

    assert_reason(main.set_quota("eu", 60).await, "ASK_HOME");
    assert_reason(eu.set_quota("us", 60).await, "REGION_NOT_FOUND");
    eu.set_quota("main", 91).await.unwrap_err();
    eu.set_quota("main", 60).await.unwrap();
    main.has_quota_part(60).await;
    assert_eq!(use_up(&main, APP).await, 10);
    eu.switch_over("main").await.unwrap();
    assert_eq!(main.region_status().await.regions[0].quota_percent, 60);
    eu.has_quota_part(60).await;
    check_rows(&[&main, &eu]).await;
}

#[tokio::test(start_paused = true)]
async fn home_keeps_a_tenth_of_each_quota() {
    let (main, _eu, _us) = paired_sites_and_region().await;
    assert_says(main.set_quota("us", 81).await, "REGION_STATE", "only 80 %");
    main.set_quota("us", 80).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_change_that_is_repeated_after_a_switchover_acts_once() {
    let (main, eu) = paired_sites().await;
    let rotate = async |site: &World, name: &str, id: u8| {
        let request = wire::RotateKeyRequest {
            request_id: vec![id; 16],
            name: name.to_owned(),
            ..Default::default()
        };
        site.keys("admin").rotate_key(request).await.unwrap();
    };
    for site in [&main, &eu] {
        site.create("own/key", wire::Protection::Software).await;
    }
    rotate(&main, KEY, 1).await;
    rotate(&main, "own/key", 2).await;
    for (old, new, name) in [(&main, &eu, "eu"), (&eu, &main, "main")] {
        old.switch_over(name).await.unwrap();
        for site in [new, old] {
            rotate(site, KEY, 1).await;
        }
        assert_eq!(new.key(KEY).await.versions.len(), 2);
    }
    // The id of a change that stays in one site means nothing in the other.
    rotate(&eu, "own/key", 2).await;
    assert_eq!(eu.key("own/key").await.versions.len(), 2);
    check_rows(&[&main, &eu]).await;
}

#[tokio::test(start_paused = true)]
async fn a_standby_without_its_keyrings_does_not_become_home() {
    let (main, eu) = paired_sites().await;
    let refuses = async |text| assert_says(main.switch_over("eu").await, "REGION_STATE", text);
    main.unshare_from_eu("demo").await;
    refuses("conclave region share KEYRING eu").await;

    main.share("demo", "eu").await.unwrap();
    eu.create("rival/key", wire::Protection::Software).await;
    let request = wire::ShareKeyringRequest {
        keyring: "rival".to_owned(),
        region: "eu".to_owned(),
        ..Default::default()
    };
    let shared = main
        .regions("admin")
        .share_keyring(impatient(request))
        .await;
    assert_says(shared, "REGION_STATE", "its own keyring rival");
    refuses("has refused keyring rival").await;
    main.unshare_from_eu("rival").await;
    main.switch_over("eu").await.unwrap();
}
