//! A return keeps what custodians and approvers have decided in the other site.

use super::KEY;
use super::sites::{check_rows, paired_sites, paired_sites_and_region};
use super::splits::{
    OTHER, assert_lists, come_back, create, lose_home, lose_standby, rejoin, state_of,
};
use crate::data_keys::{delete, get, register};
use crate::keys::{DAY_MS, Step, pairs};
use crate::world::{World, assert_reason, eventually};
use conclave_core::Signature;
use conclave_crypto::Share;
use conclave_crypto::approval::verify;
use conclave_crypto::custodian::CustodianKey;
use conclave_proto::store::v1::ApprovalSignature;
use conclave_proto::v1::{self as wire, KeyState};
use conclave_proto::vault::MIN_DECRYPTION_VERSION;
use std::slice::from_ref;

impl World {
    async fn decide(&self, request: wire::CustodianRequest) {
        for custodian in 0..2 {
            let vote = self.vote(custodian, &request.decision).await.unwrap();
            let approval = wire::ApproveDecisionRequest {
                request_id: Vec::new(),
                id: request.id,
                set_id: self.set_id(),
                signature: vote.signature,
                signed_at_ms: vote.signed_at_ms,
            };
            let mut caller = self.custody(self.shares[custodian].custodian.as_str());
            caller.approve_decision(approval).await.unwrap();
        }
    }

    async fn protect(&self) {
        let request = wire::SetProtectionPeriodRequest {
            period_ms: Some(7 * DAY_MS),
            ..Default::default()
        };
        let asked = self.custody("admin").set_protection_period(request).await;
        self.decide(asked.unwrap().into_inner()).await;
    }

    async fn recover_all(&self) {
        let request = wire::RecoverKeysRequest::default();
        let asked = self.custody("admin").recover_keys(request).await;
        self.decide(asked.unwrap().into_inner()).await;
    }

    /// Each approver is a name, and the number of a key.
    async fn change_approved(&self, add: &[String], remove: &[String], approvers: [(&str, u8); 2]) {
        let request = wire::ChangeRulesRequest {
            add: add.to_vec(),
            remove: remove.to_vec(),
            ..Default::default()
        };
        let mut admin = self.access("admin");
        assert_reason(admin.change_rules(request).await, "APPROVAL_NEEDED");
        let listed = admin.list_proposals(wire::ListProposalsRequest::default());
        let proposal = listed.await.unwrap().into_inner().proposals.remove(0);
        for (name, key) in approvers {
            let request = wire::ApproveRequest {
                request_id: Vec::new(),
                proposal_id: proposal.proposal_id,
                signature: Some(ApprovalSignature {
                    ssh: ssh_key(key).sign(&proposal.statement),
                    ..Default::default()
                }),
            };
            self.access(name).approve(request).await.unwrap();
        }
    }

    fn has_rule(&self, rule: &str) -> bool {
        self.with_state(|it| it.access().rules().any(|it| it.to_string() == rule))
    }
}

fn ssh_key(number: u8) -> CustodianKey {
    CustodianKey::of(&Share::from_bytes(&[number; 113]).unwrap())
}

fn enrolment((name, key): (&str, u8)) -> String {
    let signature = Signature {
        ssh: ssh_key(key).sign(""),
        ..Signature::default()
    };
    let fingerprint = verify(&signature, "").unwrap().fingerprint;
    format!("enrol {name} {fingerprint} on *")
}

const APPROVERS: [(&str, u8); 2] = [("ciso", 1), ("dpo", 2)];
const DUAL_CONTROL: &str = "require 2 of cfo,ciso,dpo for access on *";

async fn require_approvals(site: &World) {
    for approver in APPROVERS {
        site.add_rule(&enrolment(approver)).await;
    }
    site.change_approved(&[DUAL_CONTROL.to_owned()], &[], APPROVERS)
        .await;
}

#[tokio::test(start_paused = true)]
async fn a_require_rule_comes_with_its_enrolments() {
    let (mut main, mut eu) = paired_sites().await;
    lose_standby(&main, &mut eu).await;
    require_approvals(&main).await;
    lose_home(&mut main, &mut eu).await;

    let shown = come_back(&mut main, &eu).await;
    assert_lists(&shown, "rule `enrol ciso", "a `require` rule needs it");
    assert!(!shown.concat().contains("does not get it"), "{shown:#?}");
    assert!(eu.has_rule(DUAL_CONTROL) && main.has_rule(DUAL_CONTROL));
}

#[tokio::test(start_paused = true)]
async fn a_merge_names_an_issuer_whose_keys_only_the_old_home_has_refreshed() {
    const ISSUER: &str = "https://login.example.com";
    let refresh = async |site: &World, id: &str| {
        let x = "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo";
        let request = wire::RefreshIssuerRequest {
            issuer: ISSUER.to_owned(),
            key_set: format!(
                r#"{{"keys":[{{"kty":"OKP","crv":"Ed25519","kid":"{id}","x":"{x}"}}]}}"#
            ),
            ..Default::default()
        };
        site.access("admin").refresh_issuer(request).await.unwrap();
    };
    let (mut main, mut eu) = paired_sites().await;
    main.add_rule("allow admin refresh on *").await;
    main.add_rule(&format!("issuer {ISSUER} for kms")).await;
    refresh(&main, "old").await;
    lose_standby(&main, &mut eu).await;
    refresh(&main, "new").await;
    lose_home(&mut main, &mut eu).await;

    let shown = come_back(&mut main, &eu).await;
    assert_lists(&shown, &format!("issuer {ISSUER}"), "different keys");
}

#[tokio::test(start_paused = true)]
async fn the_replaced_key_of_an_approver_stays_removed() {
    let (mut main, mut eu) = paired_sites().await;
    require_approvals(&main).await;
    lose_standby(&main, &mut eu).await;
    let [old, new] = [1, 3].map(|key| enrolment(("ciso", key)));
    main.change_approved(from_ref(&new), from_ref(&old), APPROVERS)
        .await;
    lose_home(&mut main, &mut eu).await;

    come_back(&mut main, &eu).await;
    assert!(eu.has_rule(&new) && !eu.has_rule(&old));
}

#[tokio::test(start_paused = true)]
async fn a_recovery_in_the_old_home_outlives_the_merge() {
    for version in [0, 1] {
        let (mut main, mut eu) = paired_sites().await;
        main.protect().await;
        let ciphertext = main.encrypt("app", KEY, b"x").await.unwrap();
        main.rotate(KEY).await;
        let step = Step::Deactivate;
        main.step_version(KEY, version, step).await.unwrap();
        lose_standby(&main, &mut eu).await;
        main.recover_all().await;
        lose_home(&mut main, &mut eu).await;

        let shown = come_back(&mut main, &eu).await;
        assert_lists(&shown, "demo/first", "have recovered it");
        eu.step_version(KEY, version, Step::Enable).await.unwrap();
        assert_eq!(eu.decrypt("app", &ciphertext).await.unwrap(), b"x");
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_deletion_or_recovery_of_a_data_key_outlives_the_merge() {
    let (mut main, mut eu) = paired_sites().await;
    main.protect().await;
    let mut ids = [const { Vec::new() }; 4];
    for id in &mut ids {
        *id = register(&main, KEY).await.data_key_id;
    }
    let [untouched, deleted_in_main, deleted_in_eu, recovered_again] = &ids;
    for id in &ids {
        delete(&main, "admin", id).await.unwrap();
    }
    main.recover_all().await;
    delete(&main, "admin", recovered_again).await.unwrap();
    lose_standby(&main, &mut eu).await;
    main.recover_all().await;
    delete(&main, "admin", deleted_in_eu).await.unwrap();
    main.recover_all().await;
    delete(&main, "admin", deleted_in_main).await.unwrap();
    lose_home(&mut main, &mut eu).await;
    delete(&eu, "admin", deleted_in_eu).await.unwrap();

    come_back(&mut main, &eu).await;
    for site in [&main, &eu] {
        get(site, untouched).await.unwrap();
        get(site, recovered_again).await.unwrap();
        get(site, deleted_in_main).await.unwrap_err();
        get(site, deleted_in_eu).await.unwrap_err();
    }
}

#[tokio::test(start_paused = true)]
async fn an_outdated_region_brings_no_recovered_compromise_back() {
    let (mut main, mut eu, mut us) = paired_sites_and_region().await;
    main.protect().await;
    main.step(KEY, Step::Compromise).await.unwrap();
    lose_standby(&main, &mut us).await;
    main.recover_all().await;
    eu.serves(KEY).await;
    eu.stop().await;
    lose_home(&mut main, &mut eu).await;
    us.run_unsealed().await;

    rejoin(&eu, "us", &us).await;
    assert_eq!(state_of(&eu, KEY).await, KeyState::Active);
}

#[tokio::test(start_paused = true)]
async fn the_custodians_can_recover_what_a_merge_has_ended() {
    let (mut main, mut eu) = paired_sites().await;
    eu.protect().await;
    create(&main, OTHER).await;
    let data_keys = [register(&main, KEY).await, register(&main, KEY).await];
    eventually("the standby has all", async || {
        get(&eu, &data_keys[1].data_key_id).await.is_ok()
    })
    .await;
    lose_standby(&main, &mut eu).await;
    for data_key in &data_keys {
        delete(&main, "admin", &data_key.data_key_id).await.unwrap();
    }
    main.step(OTHER, Step::Deactivate).await.unwrap();
    main.step(KEY, Step::Compromise).await.unwrap();
    lose_home(&mut main, &mut eu).await;
    let shown = come_back(&mut main, &eu).await;
    let endings: Vec<_> = eu.with_state(|it| it.endings().iter().map(|it| it.id.kind).collect());
    assert_eq!(endings.len(), 4, "{endings:?} after {shown:#?}");

    eu.recover_all().await;
    for data_key in &data_keys {
        get(&eu, &data_key.data_key_id).await.unwrap();
    }
    for name in [KEY, OTHER] {
        assert_eq!(state_of(&eu, name).await, KeyState::Active);
    }
    check_rows(&[&eu]).await;
}

#[tokio::test(start_paused = true)]
async fn only_a_forced_destruction_ends_what_the_new_home_needs() {
    for (step, words, state) in [
        (Step::Destroy(30), "nobody has forced", KeyState::Disabled),
        (
            Step::ForceDestroy(30),
            "To keep that data",
            KeyState::DestroyScheduled,
        ),
    ] {
        let (mut main, mut eu) = paired_sites().await;
        create(&main, OTHER).await;
        eventually("the standby has it", async || {
            eu.get_key("admin", OTHER).await.is_ok()
        })
        .await;
        lose_standby(&main, &mut eu).await;
        main.step(OTHER, step).await.unwrap();
        lose_home(&mut main, &mut eu).await;
        register(&eu, OTHER).await;

        let shown = come_back(&mut main, &eu).await;
        assert_lists(&shown, OTHER, "Home has data keys under it");
        assert_lists(&shown, OTHER, words);
        assert_eq!(state_of(&eu, OTHER).await, state);
    }
}

#[tokio::test(start_paused = true)]
async fn a_version_below_the_minimum_of_vault_comes_back_disabled() {
    let (mut main, mut eu) = paired_sites().await;
    lose_standby(&main, &mut eu).await;
    main.rotate(KEY).await;
    main.rotate(KEY).await;
    lose_home(&mut main, &mut eu).await;
    let request = wire::UpdateKeyLabelsRequest {
        name: KEY.to_owned(),
        set: pairs(&[(MIN_DECRYPTION_VERSION, "3")]),
        ..Default::default()
    };
    eu.keys("admin").update_key_labels(request).await.unwrap();

    let shown = come_back(&mut main, &eu).await;
    assert_lists(&shown, "demo/first version 2:", "comes back DISABLED");
    let versions = eu.key(KEY).await.versions;
    let states = [1, 2].map(|index| versions[index].state());
    assert_eq!(states, [KeyState::Disabled, KeyState::Suspended]);
}

#[tokio::test(start_paused = true)]
async fn the_second_key_of_a_person_has_the_hash_of_their_name_and_an_erasure_stops_both() {
    let person = format!("demo/b/c/d/e/f/people/{}", "a".repeat(32));
    let (mut main, mut eu) = paired_sites().await;
    lose_standby(&main, &mut eu).await;
    create(&main, &person).await;
    main.step(&person, Step::ForceDestroy(30)).await.unwrap();
    let id = hex::encode(main.key(&person).await.key_id);
    lose_home(&mut main, &mut eu).await;
    create(&eu, &person).await;

    assert_lists(
        &come_back(&mut main, &eu).await,
        &person,
        "erase them again",
    );
    assert_eq!(state_of(&eu, &person).await, KeyState::Disabled);
    let hash = hex::encode(&conclave_core::sha256(person.as_bytes())[..16]);
    let second = format!("demo/released/{hash}/{id}");
    assert_eq!(state_of(&eu, &second).await, KeyState::DestroyScheduled);
}

#[tokio::test(start_paused = true)]
async fn a_protected_key_of_kmip_keeps_its_name() {
    let world = World::unsealed().await;
    world.protect().await;
    for name in ["demo/kmip", "demo/kmip/vault"] {
        create(&world, name).await;
        world.step(name, Step::ForceDestroy(1)).await.unwrap();
        let request = wire::UpdateKeyRequest {
            name: name.to_owned(),
            release_name: true,
            ..Default::default()
        };
        assert_reason(world.keys("admin").update_key(request).await, "KEY_STATE");
    }
}
