//! Keys are destroyed at their date and not before, and not while somebody needs them.

use crate::incidents::cluster::{
    Cluster, DAY, create, create_as, destroy, key, key_spec, rotate, transition, transition_of, who,
};
use crate::incidents::erasure::erased;
use crate::incidents::rules::add;
use conclave_core::{
    Body, Call, Change, Denial, Destroyed, Direction, KeyState, Operation, Refusal, Revision,
    TimeMs, Transition, VersionNumber, Written, limits,
};

/// A cluster with the key `a/k` in the state DEACTIVATED, which `ann` may use.
pub(crate) fn deactivated() -> Cluster {
    let mut cluster = Cluster::with_custody();
    cluster.must("root", add("allow ann user on a"));
    cluster.must("root", create("a/k", 1, None));
    cluster.must("root", transition("a/k", Transition::Deactivate));
    cluster
}

fn of_first(transition: Transition) -> Change {
    transition_of("a/k", Some(1), transition)
}

#[test]
fn near_expiry_destruction() {
    for (offset, gone) in [(-1_i64, false), (0, true), (1, true)] {
        let mut cluster = deactivated();
        let asked = cluster.time;
        cluster.must("root", destroy("a/k", None, 30));
        assert_eq!(cluster.key_state("a/k"), KeyState::DestroyScheduled);
        cluster.tick_at((asked + 30 * DAY).saturating_add_signed(offset));
        let now = TimeMs(cluster.time);
        assert!(!cluster.state.is_due(now), "a tick leaves nothing due");
        let found = cluster
            .state
            .keys()
            .get(&key("a/k"))
            .expect("it stays known");
        let version = found.versions.get(VersionNumber(1)).expect("so does it");
        if !gone {
            assert_eq!(found.info.state, KeyState::DestroyScheduled);
            assert!(version.wrapped.is_some());
            continue;
        }
        assert_eq!(found.info.state, KeyState::Destroyed);
        assert_eq!(version.state, KeyState::Destroyed);
        assert_eq!(version.wrapped, None);
        let (end, at) = (found.info.destruction.clone(), cluster.time);
        let end = end.expect("it is destroyed");
        let revision = Revision(cluster.index);
        let record = Some(Destroyed {
            record: conclave_core::AuditSequence(cluster.state.audit().size() - 1),
            revision,
        });
        assert_eq!((end.at, end.done), (TimeMs(at), record));
        assert_eq!(version.destruction.as_deref(), Some(&*end));
        let leaves = cluster.leaves();
        let asked = &leaves[usize::try_from(end.asked.0).expect("few")];
        assert_eq!(
            (asked.operation.as_str(), asked.principal.as_str()),
            ("ScheduleKeyDestruction", "root")
        );
        assert_eq!(asked.detail, "DEACTIVATED -> DESTROY_SCHEDULED, in 30d");
        let last = leaves.last().expect("there are records");
        assert_eq!(
            (last.operation.as_str(), last.key.as_str()),
            ("DestroyKey", "a/k")
        );
        assert_eq!(last.authentication, "node");
        let detail = format!(
            "DESTROY_SCHEDULED -> DESTROYED, as record {} asked",
            end.asked
        );
        assert_eq!(last.detail, detail);
    }
}

/// One node whose clock is far ahead moves the recorded time ahead, but destroys nothing.
#[test]
fn a_clock_far_ahead_destroys_nothing() {
    let mut cluster = deactivated();
    cluster.must("root", destroy("a/k", None, 30));
    let now = cluster.time;
    cluster.time += 400 * DAY;
    cluster.must("root", create("a/other", 2, None));
    cluster.tick_at(now + DAY);
    assert_eq!(cluster.key_state("a/k"), KeyState::DestroyScheduled);
    cluster.must("root", transition("a/k", Transition::CancelDestruction));
    // A destruction that is scheduled meanwhile waits longer than necessary.
    cluster.must("root", destroy("a/k", None, 1));
    cluster.tick_at(now + 2 * DAY);
    assert_eq!(cluster.key_state("a/k"), KeyState::DestroyScheduled);
    cluster.tick_at(now + 401 * DAY);
    assert_eq!(cluster.key_state("a/k"), KeyState::Destroyed);
}

#[test]
fn a_destruction_is_cancelled_until_its_date() {
    let mut cluster = deactivated();
    cluster.must("root", destroy("a/k", None, 1));
    cluster.time += DAY - 1;
    cluster.must("root", transition("a/k", Transition::CancelDestruction));
    assert_eq!(cluster.key_state("a/k"), KeyState::Deactivated);
    cluster.time += DAY;
    cluster.apply(Body::Tick);
    assert_eq!(cluster.key_state("a/k"), KeyState::Deactivated);
    cluster.must("root", destroy("a/k", None, 1));
    cluster.time += DAY;
    cluster.apply(Body::Tick);
    for step in Transition::ALL {
        let refused = cluster.write("root", transition("a/k", step)).unwrap_err();
        let right = matches!(
            refused,
            Refusal::WrongState {
                from: KeyState::Destroyed,
                ..
            }
        ) || !step.is_by_hand() && matches!(refused, Refusal::Malformed(_));
        assert!(right, "{step:?}: {refused}");
    }
    let again = cluster.write("root", destroy("a/k", None, 1));
    assert!(
        matches!(again, Err(Refusal::WrongState { .. })),
        "{again:?}"
    );
    let rotated = cluster.write(
        "root",
        Change::SetRotation {
            name: key("a/k"),
            every: None,
        },
    );
    assert!(matches!(rotated, Err(Refusal::NotRotatable { .. })));
    let create = cluster.write("root", create("a/k", 5, None));
    assert_eq!(
        create,
        Err(Refusal::KeyExists(key("a/k"))),
        "names stay taken"
    );
}

/// One version is destroyed, and its key lives on.
#[test]
fn a_version_is_destroyed_by_itself() {
    let mut cluster = Cluster::with_custody();
    cluster.must("root", add("allow ann user on a"));
    cluster.must("root", create("a/k", 1, None));
    cluster.must("root", rotate("a/k", 1, 2));
    cluster.must("root", of_first(Transition::MarkCompromised));
    cluster.must("root", destroy("a/k", Some(1), 1));
    let missing = cluster.write("root", destroy("a/k", Some(3), 1));
    assert!(matches!(missing, Err(Refusal::VersionNotFound { .. })));
    cluster.time += DAY;
    cluster.apply(Body::Tick);
    let found = cluster.state.keys().get(&key("a/k")).expect("it is there");
    let states: Vec<_> = found.versions.iter().map(|(_, it)| it.state).collect();
    assert_eq!(states, [KeyState::Destroyed, KeyState::Active]);
    assert_eq!(found.info.state, KeyState::Active);
    let decide = |version| {
        cluster.state.decide_use(
            &Call::of(&who("ann")),
            Operation::Decrypt,
            Direction::Process,
            &key("a/k"),
            Some(VersionNumber(version)),
        )
    };
    assert!(decide(2).is_ok());
    let state = KeyState::Destroyed;
    assert!(matches!(decide(1), Err(Denial::State { state: it, .. }) if it == state));
}

/// The destruction date of a version does not outlive its key, whichever date comes first.
#[test]
fn a_version_that_waits_is_destroyed_with_its_key() {
    for (key_days, version_days) in [(1, 2), (1, 1), (2, 1)] {
        let mut cluster = deactivated();
        cluster.must("root", of_first(Transition::Deactivate));
        cluster.must("root", destroy("a/k", Some(1), version_days));
        cluster.must("root", destroy("a/k", None, key_days));
        for _ in 0..3 {
            cluster.time += DAY;
            while cluster.state.is_due(TimeMs(cluster.time)) {
                cluster.apply(Body::Tick);
            }
        }
        assert_eq!(cluster.key_state("a/k"), KeyState::Destroyed);
        let leaves = cluster.leaves();
        let done = leaves.iter().filter(|leaf| leaf.operation == "DestroyKey");
        let of: Vec<u32> = done.map(|leaf| leaf.version).collect();
        let expected: &[u32] = if version_days < key_days {
            &[1, 0]
        } else {
            &[0]
        };
        assert_eq!(of, expected, "{key_days} and {version_days} days");
    }
}

#[test]
fn what_was_used_lately_is_not_destroyed() {
    let mut cluster = Cluster::with_custody();
    cluster.must("root", add("allow ann user on a"));
    cluster.must("root", create("a/k", 1, None));
    assert!(cluster.encrypts("ann", 3));
    cluster.time += 1_000;
    let used_at = cluster.time;
    assert!(cluster.encrypts("ann", 4));
    let usage = |cluster: &Cluster| {
        let found = cluster.state.keys().get(&key("a/k")).expect("it is there");
        let version = found.versions.get(VersionNumber(1)).expect("so is it");
        version.usage
    };
    assert_eq!(
        (usage(&cluster).count, usage(&cluster).last),
        (7, TimeMs(used_at))
    );
    cluster.must("root", transition("a/k", Transition::Deactivate));
    cluster.time = used_at + 7 * DAY - 1;
    let refused = cluster.ask(77, "root", destroy("a/k", None, 1));
    let expected = Refusal::RecentlyUsed {
        what: "key a/k".to_owned(),
        ago_ms: 7 * DAY - 1,
        unused_for_ms: 7 * DAY,
    };
    assert_eq!(refused, Err(expected.clone()));
    assert!(
        expected.to_string().contains("was used 7d ago"),
        "{expected}"
    );
    assert_eq!(cluster.key_state("a/k"), KeyState::Deactivated);
    // Another node with another configuration answers a retry as the first node did.
    let Change::ScheduleDestruction {
        name,
        version,
        after,
        ..
    } = destroy("a/k", None, 1)
    else {
        unreachable!("it destroys")
    };
    let asked = |unused_for_ms| Change::ScheduleDestruction {
        name: name.clone(),
        version,
        after,
        unused_for_ms,
    };
    assert_eq!(cluster.ask(77, "root", asked(Some(1))), Err(expected));
    assert_eq!(
        cluster.ask(77, "root", asked(None)),
        Err(Refusal::RequestReused)
    );
    let mut insisted = cluster.clone();
    insisted.must("root", asked(None));
    let last = insisted.leaves().pop().expect("there are records");
    assert!(last.detail.ends_with("in 1d, forced"), "{}", last.detail);
    cluster.time += 1;
    cluster.must("root", destroy("a/k", None, 1));
}

/// All versions of a key were destroyed before the key itself. So the end of the key leaves no material to erase, but nodes report
/// the erasure all the same. They must still be able to start again.
#[test]
fn a_key_that_outlives_its_versions_is_destroyed_and_loaded() {
    let mut cluster = deactivated();
    cluster.must("root", of_first(Transition::Deactivate));
    for version in [Some(1), None] {
        cluster.must("root", destroy("a/k", version, 1));
        cluster.time += DAY;
        cluster.apply(Body::Tick);
    }
    assert_eq!(cluster.key_state("a/k"), KeyState::Destroyed);
    let destroyed = cluster.state.erasures().destroyed();
    assert_eq!(destroyed, Revision(cluster.index));
    assert_eq!(erased(&mut cluster, 1, destroyed.0), Ok(Written::Done));
    assert_eq!(cluster.reloaded(), cluster.state);
}

/// A tick does only a limited amount of work, and the next one goes on.
#[test]
fn many_destructions_take_several_ticks() {
    let mut cluster = Cluster::with_custody();
    let count = limits::TICK_WORK_MAX + 5;
    for n in 0..count {
        let name = format!("a/{n}");
        let spec = key_spec(&name, Some(u64::MAX));
        cluster.must("root", create_as(spec, (n as u128).to_be_bytes()));
        cluster.must("root", destroy(&name, None, 1));
    }
    cluster.time += DAY;
    let waiting = |cluster: &Cluster| {
        let keys = cluster.state.keys().list("", None);
        keys.filter(|key| key.info.state == KeyState::DestroyScheduled)
            .count()
    };
    cluster.apply(Body::Tick);
    assert_eq!(waiting(&cluster), 5);
    assert!(cluster.state.is_due(TimeMs(cluster.time)));
    cluster.apply(Body::Tick);
    assert_eq!(waiting(&cluster), 0);
}
