//! DISABLED blocks every use and can be left again. Neither it nor a cancelled destruction brings back more than there was.

use crate::incidents::cluster::{Cluster, create, destroy, key, transition, transition_of};
use crate::incidents::restore::replay;
use crate::incidents::rules::add;
use conclave_core::Transition::{
    CancelDestruction, Deactivate, Disable, Enable, MarkCompromised, Suspend,
};
use conclave_core::audit::Replayed;
use conclave_core::{
    Change, Direction, KeyState, KeyVersion, Life, Operation, Transition, VersionNumber,
};

const WHOLE_AND_VERSION: [Option<u32>; 2] = [None, Some(1)];

fn step(version: Option<u32>, transition: Transition) -> Change {
    transition_of("a/k", version, transition)
}

fn life(cluster: &Cluster, version: Option<u32>) -> Life {
    let found = cluster
        .state
        .keys()
        .get(&key("a/k"))
        .expect("it was created");
    let of_version = |number| found.versions.get(VersionNumber(number));
    let version = version.and_then(of_version);
    version.map_or(found.info.life(), KeyVersion::life)
}

fn decrypts(cluster: &Cluster) -> bool {
    let decrypt = (Operation::Decrypt, Direction::Process);
    cluster.decide("ann", decrypt, "a/k").is_ok()
}

#[test]
fn a_cancelled_destruction_brings_back_no_more_than_there_was() {
    use KeyState::{Active, Compromised, Deactivated, Disabled, Suspended};
    let cases: [(&[Transition], _, _); 6] = [
        (&[], Disabled, Some(Active)),
        (&[Suspend], Disabled, Some(Suspended)),
        (&[Disable], Disabled, Some(Active)),
        (&[Suspend, Disable], Disabled, Some(Suspended)),
        (&[Disable, Deactivate], Deactivated, None),
        (&[Disable, MarkCompromised], Compromised, None),
    ];
    for version in WHOLE_AND_VERSION {
        for (steps, cancelled, enabled) in cases {
            let mut cluster = Cluster::with_rules(&["allow ann user on a"]);
            for it in steps {
                cluster.must("root", step(version, *it));
            }
            cluster.must("root", destroy("a/k", version, 1));
            assert_eq!(cluster.reloaded(), cluster.state);
            cluster.must("root", step(version, CancelDestruction));
            assert_eq!(life(&cluster, version).state, cancelled, "{steps:?}");
            assert!(!decrypts(&cluster), "{steps:?}");
            let answer = cluster.write("root", step(version, Enable));
            let state = answer.ok().map(|_| life(&cluster, version).state);
            assert_eq!(state, enabled, "{steps:?}");
            assert_eq!(decrypts(&cluster), enabled.is_some(), "{steps:?}");
        }
    }
}

#[test]
fn a_cancelled_destruction_activates_nothing() {
    let mut cluster = Cluster::with_custody();
    cluster.must("root", create("a/k", 1, Some(u64::MAX)));
    assert_eq!(cluster.refuses("root", step(None, Disable)), "KEY_STATE");
    cluster.must("root", destroy("a/k", None, 1));
    cluster.must("root", step(None, CancelDestruction));
    assert_eq!(cluster.key_state("a/k"), KeyState::PreActive);
    assert_eq!(cluster.refuses("root", step(None, Enable)), "KEY_STATE");
}

#[test]
fn destroy_is_no_way_round_the_act_state() {
    for version in WHOLE_AND_VERSION {
        let mut cluster = Cluster::with_rules(&["allow ann destroy on a"]);
        for next in [Suspend, Disable, Deactivate] {
            let reason = cluster.refuses("ann", destroy("a/k", version, 1));
            assert_eq!(reason, "PERMISSION_DENIED", "before {next:?}");
            cluster.must("root", step(version, next));
        }
        cluster.must("ann", destroy("a/k", version, 1));
    }
    let mut cluster = Cluster::with_rules(&[]);
    cluster.must("root", add("deny root state on a/k"));
    let reason = cluster.refuses("root", destroy("a/k", None, 1));
    assert_eq!(reason, "PERMISSION_DENIED");
}

#[test]
fn a_restore_disables_again() {
    for version in WHOLE_AND_VERSION {
        let mut old = Cluster::with_rules(&[]);
        old.leaves();
        let mut new = old.clone();
        for change in [
            step(version, Suspend),
            step(version, Disable),
            destroy("a/k", version, 1),
            step(version, CancelDestruction),
            step(version, Enable),
        ] {
            old.must("root", change);
            let record = old.leaves().remove(0);
            let replayed = replay(&mut new.state, &record);
            assert_eq!(replayed, Replayed::Done);
            assert_eq!(life(&new, version), life(&old, version));
        }
    }
}

#[test]
fn a_restore_keeps_what_an_early_build_has_deactivated() {
    let mut old = Cluster::with_rules(&[]);
    old.must("root", transition("a/k", MarkCompromised));
    old.must("root", destroy("a/k", None, 1));
    old.leaves();
    let mut new = old.clone();
    old.must("root", transition("a/k", CancelDestruction));
    let mut record = old.leaves().remove(0);
    record.details = None;
    record.detail = "DESTROY_SCHEDULED -> DEACTIVATED".to_owned();
    replay(&mut new.state, &record);
    assert_eq!(new.key_state("a/k"), KeyState::Deactivated);
}

#[test]
fn a_rule_guards_deactivation_apart_from_other_changes_of_state() {
    let policy = conclave_core::RewrapPolicy {
        by_hand: false,
        deactivate_old: true,
    };
    let by_policy = Change::SetRewrap {
        name: key("a/k"),
        policy,
    };
    let mut cluster =
        Cluster::with_rules(&["allow bob state,rotate on a", "allow eve deactivate on a"]);
    cluster.must("bob", transition("a/l", Deactivate));
    cluster.must("root", add("deny bob deactivate on a"));
    for change in [transition("a/k", Deactivate), by_policy] {
        assert_eq!(cluster.refuses("bob", change), "PERMISSION_DENIED");
    }
    assert_eq!(
        cluster.refuses("eve", transition("a/k", Disable)),
        "PERMISSION_DENIED"
    );
    cluster.must("bob", transition("a/k", Disable));
    cluster.must("eve", transition("a/k", Deactivate));
}
