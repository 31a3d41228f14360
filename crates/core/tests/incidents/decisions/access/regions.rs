//! Home's callers and the region's own callers, in a region (docs/operate/regions.md).

use crate::incidents::cluster::{
    CUSTODIANS, Cluster, ENCRYPT, PROOF, custody, key, use_record, who,
};
use crate::incidents::logins::{credential, refresh};
use crate::incidents::regions::{Pair, step};
use crate::incidents::rules::{add, remove};
use crate::incidents::tokens::CERTIFICATE;
use conclave_core::regions::{RegionStep, Vote};
use conclave_core::{Authentication, Change, CredentialId, Permission, Rule, UseRecord};

const OF_HOME: Authentication = Authentication::HomeCertificate([7; 32]);

/// Home shares the keyring `a`. Ann is a user on `*` at home.
fn shared() -> Pair {
    let mut pair = Pair::linked(Cluster::with_issuer());
    pair.share("a");
    pair
}

#[test]
fn the_same_name_on_both_sides_gives_no_right_on_the_other_side() {
    let mut pair = shared();
    pair.home.must("root", add("allow ann all on *"));
    pair.region.must("root", add("allow ann all on *"));
    pair.catch_up();
    for (act, name, expected) in [
        (Permission::Encrypt, "a/k", [true, false]),
        (Permission::UseCompromised, "a/k", [true, false]),
        (Permission::ReadKey, "a/k", [true, true]),
        (Permission::ReadAudit, "a/k", [false, true]),
        (Permission::ExportKey, "a/k", [false, false]),
        (Permission::RotateKey, "a/k", [false, false]),
        (Permission::Encrypt, "b/k", [false, true]),
        (Permission::ReadKey, "b/k", [false, true]),
        (Permission::Random, "b/k", [true, true]),
    ] {
        let allowed = [OF_HOME, CERTIFICATE].map(|proof| pair.region.may(proof, act, name));
        assert_eq!(allowed, expected, "{act:?} {name}");
    }
}

#[test]
fn only_home_registers_data_keys_in_a_shared_keyring() {
    let Pair { home, region } = shared();
    let check = |cluster: &Cluster, name| cluster.state.check_room_for_data_key(&key(name));
    assert_eq!(check(&region, "a/k").unwrap_err().reason(), "ASK_HOME");
    assert_eq!(check(&region, "b/k"), Ok(()));
    assert_eq!(check(&home, "a/k"), Ok(()));
}

#[test]
fn a_region_knows_the_holder_and_the_side_of_each_api_key() {
    let mut pair = shared();
    let own = credential("b").replace("ann", "bob").replace("11", "22");
    pair.home.must("root", add(&credential("a")));
    pair.region.must("root", add(&own));
    pair.catch_up();
    let access = pair.region.state.access();
    for (byte, holder, is_of_home) in [
        (0x11, Some("ann"), true),
        (0x22, Some("bob"), false),
        (0x33, None, false),
    ] {
        let id = CredentialId([byte; 16]);
        assert_eq!(access.holder_of(id), holder.map(who).as_ref());
        assert_eq!(access.is_credential_of_home(id), is_of_home);
    }
}

#[test]
fn a_certificate_from_home_ends_when_either_side_revokes_it_or_the_region_leaves() {
    let counts = |Cluster { state, .. }: &Cluster| {
        let standing = state.standing(&who("ann"), &OF_HOME, state.time());
        standing.check().is_ok()
    };
    let revocation = || Change::add_rule(Rule::revoking(&[7; 32]));
    let mut pair = shared();
    assert!(counts(&pair.region));
    for change in [revocation(), step(RegionStep::Leave)] {
        let mut region = pair.region.clone();
        region.must("root", change);
        assert!(!counts(&region));
    }
    pair.home.must("root", revocation());
    pair.catch_up();
    assert!(!counts(&pair.region));
}

#[test]
fn a_takeover_keeps_homes_callers_and_rules_and_the_newest_keys_of_its_issuers() {
    let mut pair = shared();
    pair.home.must("root", refresh("two"));
    pair.catch_up();
    let mut region = pair.region;
    for custodian in CUSTODIANS {
        let vote = Vote {
            set: custody().set,
            proof: PROOF,
        };
        region.must(custodian, step(RegionStep::TakeOver(vote)));
    }
    assert!(region.may(OF_HOME, Permission::Encrypt, "a/k"));
    assert!(!region.state.call(&who("ann"), &OF_HOME, "").is_of_home);
    let keys = region.state.logins().key_set("https://i.example");
    assert_eq!(keys.unwrap().text, "two");
    region.check_reload();
}

#[test]
fn a_region_cannot_reset_its_count_of_homes_quota() {
    const LIMIT: &str = "limit * encrypt 100/day on *";
    let mut pair = shared();
    pair.home.must("root", add(LIMIT));
    pair.catch_up();
    let uses_its_part = |region: &mut Cluster| {
        let (ann, (operation, direction)) = (who("ann"), ENCRYPT);
        let call = region.state.call(&ann, &OF_HOME, "");
        let permit = region
            .state
            .decide_use(&call, operation, direction, &key("a/k"), None);
        let record = UseRecord {
            operation,
            key: Some(permit.unwrap().used_key()),
            count: 10,
            refusal: None,
            authentication: OF_HOME,
            ..use_record(&region.state, "")
        };
        region.records(record)
    };
    assert!(uses_its_part(&mut pair.region));
    pair.region.must("root", add(LIMIT));
    pair.region.must("root", remove(LIMIT));
    assert!(!uses_its_part(&mut pair.region));
    pair.region.reloaded();
}
