//! Attacks on the key ceremony. It may be repeated until it counts, and nothing of an earlier ceremony may remain. An administrator
//! cannot be all custodians.

use crate::incidents::cluster::{
    CUSTODIANS, Cluster, PROOF, create, custody, join, key, key_spec, transition, who, wrapped,
};
use conclave_core::{
    AttemptId, Change, Custodian, Custody, CustodyEvent, KeyId, Missing, Refusal, SetId, TimeMs,
    Transition, Written,
};

const SECOND: SetId = SetId([3; 16]);

fn ceremony(set: SetId) -> Change {
    Change::InitCustody(Box::new(Custody { set, ..custody() }))
}

fn create_under(set: SetId, name: &str, id: u8) -> Change {
    Change::CreateKey {
        spec: key_spec(name, None),
        id: KeyId([id; 16]),
        set,
        material: Box::new(wrapped().into()),
    }
}

/// Material under the root key of an earlier ceremony could never be unwrapped.
#[test]
fn key_under_a_replaced_root_key() {
    let first = custody().set;
    let mut cluster = Cluster::with_joined();
    let early = cluster.write("root", create_under(first, "a/k", 1));
    assert_eq!(early, Err(Refusal::NoCustody));
    cluster.must("root", ceremony(first));
    cluster.must("root", ceremony(SECOND));
    cluster.confirm(SECOND);
    let size = cluster.state.audit().size();
    let late = cluster.ask(77, "root", create_under(first, "a/k", 1));
    assert_eq!(late, Err(Refusal::Conflict));
    assert!(cluster.state.keys().get(&key("a/k")).is_none());
    assert_eq!(cluster.state.audit().size(), size, "it is proposed again");
    let again = cluster.ask(77, "root", create_under(SECOND, "a/k", 2));
    let again = again.expect("the same request with other material");
    // A retry of a completed request asks for the same thing, whatever the root key is.
    let retried = cluster.ask(77, "root", create_under(first, "a/k", 3));
    assert_eq!(retried, Ok(again));
    assert_eq!(
        cluster.write("root", ceremony(first)),
        Err(Refusal::CustodySettled)
    );
}

/// Errors in the request itself are reported first.
#[test]
fn key_under_a_replaced_root_key_is_judged_last() {
    let mut cluster = Cluster::with_custody();
    cluster.must("root", create("a/k", 1, None));
    let denied = cluster.write("nobody", create_under(SECOND, "a/k", 2));
    assert!(matches!(denied, Err(Refusal::PermissionDenied(_))));
    let mut malformed = create_under(SECOND, "a/k", 2);
    if let Change::CreateKey { spec, .. } = &mut malformed {
        spec.activate_at = Some(TimeMs(9_000));
    }
    let malformed = cluster.write("root", malformed);
    assert!(matches!(malformed, Err(Refusal::Malformed(_))));
    let taken = cluster.write("root", create_under(SECOND, "a/k", 2));
    assert_eq!(taken, Err(Refusal::KeyExists(key("a/k"))));
    // Even an id in use is no matter while there is no root key to wrap anything.
    let early = Cluster::new().write("root", create("a/other", 1, None));
    assert_eq!(early, Err(Refusal::NoCustody));
}

/// The shares of the first answer are lost with that answer. So a repeated ceremony counts as a new one, or is refused. A node must
/// not propose a ceremony again by itself, because it would be recorded twice.
#[test]
fn ceremony_repeated_under_one_request() {
    let mut cluster = Cluster::with_joined();
    assert!(!ceremony(SECOND).is_remembered());
    let denied = cluster.ask(7, "ann", ceremony(SECOND));
    assert!(matches!(denied, Err(Refusal::PermissionDenied(_))));
    for set in [custody().set, SECOND] {
        assert_eq!(cluster.ask(7, "root", ceremony(set)), Ok(Written::Done));
        assert_eq!(cluster.state.custody().map(|it| it.set), Some(set));
    }
    cluster.confirm(SECOND);
    let settled = Err(Refusal::CustodySettled);
    assert_eq!(cluster.ask(7, "root", ceremony(SECOND)), settled);
    assert_eq!(cluster.state.custody().map(|it| it.set), Some(SECOND));
    // The id of another request is still refused.
    let other = transition("a/k", Transition::Suspend);
    cluster.ask(8, "root", other).expect_err("there is no key");
    let reused = cluster.ask(8, "root", ceremony(SECOND));
    assert_eq!(reused, Err(Refusal::RequestReused));
}

fn missing(names: &[&str]) -> Missing {
    let names: Vec<_> = names.iter().map(|name| who(name)).collect();
    Missing::of(&names).expect("somebody is missing")
}

/// An administrator gets no root key by naming his own recipients, or people who never agreed. Only recipients that custodians
/// registered themselves count.
#[test]
fn administrator_who_is_all_custodians() {
    let mut cluster = Cluster::new();
    let nobody = cluster.write("root", ceremony(SECOND));
    assert_eq!(nobody, Err(Refusal::NotJoined(missing(&CUSTODIANS))));
    cluster.must("dora", join("dora"));
    let one = cluster.write("root", ceremony(SECOND));
    assert_eq!(one, Err(Refusal::NotJoined(missing(&["emil"]))));
    cluster.must("emil", join("emil"));
    let mut own = Custody {
        set: SECOND,
        ..custody()
    };
    own.custodians[1] = Custodian::new(who("emil"), "age1root".to_owned(), &PROOF);
    let swapped = cluster.write("root", Change::InitCustody(Box::new(own.clone())));
    assert_eq!(swapped, Err(Refusal::Conflict));
    own.custodians[1] = custody().custodians[1].clone();
    own.custodians[1].confirmed = true;
    let confirmed = cluster.write("root", Change::InitCustody(Box::new(own)));
    assert!(matches!(confirmed, Err(Refusal::Malformed(_))));
    assert!(cluster.state.custody().is_none());
    cluster.must("root", ceremony(SECOND));
}

/// Keys under a root key that nobody can rebuild would be lost at the next restart.
#[test]
fn key_before_all_custodians_can_read_their_shares() {
    let mut cluster = Cluster::with_joined();
    cluster.must("root", ceremony(SECOND));
    let create = |cluster: &mut Cluster| cluster.write("root", create_under(SECOND, "a/k", 1));
    let confirm = |set, proof| Change::ConfirmShare { set, proof };
    let waits = |names: &[&str]| Err(Refusal::Unconfirmed(missing(names)));
    assert_eq!(create(&mut cluster), waits(&CUSTODIANS));
    for (by, change, refusal) in [
        ("dora", confirm(SECOND, [7; 32]), "SHARE_MANGLED"),
        ("dora", confirm(custody().set, PROOF), "SHARE_SET_REPLACED"),
        ("root", confirm(SECOND, PROOF), "PERMISSION_DENIED"),
    ] {
        let refused = cluster.write(by, change).expect_err("it proves nothing");
        assert_eq!(refused.reason(), refusal);
    }
    assert_eq!(create(&mut cluster), waits(&CUSTODIANS));
    for _ in 0..2 {
        cluster.must("dora", confirm(SECOND, PROOF));
        assert_eq!(create(&mut cluster), waits(&["emil"]));
    }
    // Another ceremony asks everybody again, and the root key may have unsealed nodes meanwhile.
    cluster.must("dora", join("dora"));
    cluster.must("root", ceremony(SECOND));
    assert_eq!(create(&mut cluster), waits(&CUSTODIANS));
    cluster.confirm(SECOND);
    create(&mut cluster).expect("everybody has confirmed");
    assert_eq!(
        cluster.write("fay", join("fay")),
        Err(Refusal::CustodySettled)
    );
}

/// Only custodians submit shares, whatever rights others have.
#[test]
fn share_of_a_stranger() {
    let mut cluster = Cluster::with_custody();
    for (by, set, expected) in [
        ("dora", custody().set, Ok(Written::Done)),
        ("emil", custody().set, Ok(Written::Done)),
        ("dora", SECOND, Err("SHARE_SET_REPLACED")),
        ("fay", custody().set, Err("PERMISSION_DENIED")),
        ("root", custody().set, Err("PERMISSION_DENIED")),
    ] {
        let event = CustodyEvent::ShareAccepted {
            set,
            attempt: AttemptId([9; 16]),
        };
        let answer = cluster.write(by, Change::Custody(event));
        let answer = answer.map_err(|refusal| refusal.reason().as_str());
        assert_eq!(answer, expected, "{by}, {set}");
    }
}
