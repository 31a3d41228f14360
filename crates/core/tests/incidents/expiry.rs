//! Tests what ends or begins at a certain time.

use crate::incidents::cluster::{
    Cluster, DAY, HOUR, create, create_as, destroy, key, key_spec, rotate, set_rotation,
    transition, transition_of,
};
use conclave_core::{
    Body, Change, KeyState, Permission, Refusal, Table, TimeMs, Transition, Written, limits,
};

#[test]
fn near_expiry_request_memory() {
    let memory = limits::REQUEST_MEMORY_MS;
    for (later, remembered) in [
        (0, true),
        (memory - 1, true),
        (memory, false),
        (memory + 1, false),
    ] {
        for tick in [false, true] {
            let mut cluster = Cluster::with_custody();
            let first = cluster
                .ask(7, "root", create("a/k", 1, None))
                .expect("it is allowed");
            cluster.must("root", transition("a/k", Transition::Suspend));
            cluster.time += later;
            assert_eq!(cluster.state.is_due(TimeMs(cluster.time)), !remembered);
            if tick {
                cluster.apply(Body::Tick);
                assert!(!cluster.state.is_due(TimeMs(cluster.time)));
            }
            let again = cluster.ask(7, "root", create("a/k", 2, None));
            let what = format!("{later} ms later, tick: {tick}");
            match again {
                Ok(answer) => assert!(remembered && answer == first, "{what}"),
                Err(refusal) => {
                    assert!(!remembered, "{what}");
                    assert_eq!(refusal, Refusal::KeyExists(key("a/k")), "{what}");
                }
            }
            assert_eq!(cluster.key_state("a/k"), KeyState::Suspended);
        }
    }
}

/// A remembered answer about a key does not grow with the key's versions, and still says how the key was.
#[test]
fn memory_filled_by_answers() {
    let mut cluster = Cluster::with_custody();
    cluster.must("root", create("a/k", 1, None));
    let rotate = |version| rotate("a/k", 1, version);
    let deactivate = |version| transition_of("a/k", Some(version), Transition::Deactivate);
    for version in 2..500 {
        cluster.must("root", rotate(version));
    }
    cluster.must("root", deactivate(3));
    cluster.state.take_changes();
    let first = cluster.ask(u64::MAX, "root", rotate(500));
    let rows = cluster.state.take_changes().into_iter();
    let rows = rows.filter(|row| row.table == Table::Requests);
    let bytes: usize = rows.filter_map(|row| Some(row.value?.len())).sum();
    assert!((1..256).contains(&bytes), "{bytes} bytes for one answer");

    cluster.must("root", deactivate(5));
    cluster.must("root", rotate(501));
    cluster.must("root", transition("a/k", Transition::Suspend));
    let again = cluster.ask(u64::MAX, "root", rotate(500));
    let seen = |answer| {
        let Ok(Written::Key(view)) = answer else {
            panic!("{answer:?}");
        };
        let versions = view.versions.iter().map(|it| (it.number, it.state));
        let versions: Vec<_> = versions.collect();
        (view.info, versions)
    };
    assert_eq!(seen(again), seen(first));
}

/// If a clock is set back, nothing becomes younger again.
#[test]
fn near_expiry_with_a_clock_set_back() {
    let mut cluster = Cluster::with_custody();
    let at = cluster.time + limits::REQUEST_MEMORY_MS;
    cluster.must("root", create("a/k", 1, Some(at)));
    cluster
        .ask(77, "root", transition("a/k", Transition::Suspend))
        .expect_err("PRE_ACTIVE");
    cluster.time = at;
    cluster.must("root", create("a/other", 2, None));
    cluster.time = 5;
    assert_eq!(cluster.state.time(), TimeMs(at));
    cluster.apply(Body::Tick);
    assert_eq!(cluster.state.time(), TimeMs(at));
    assert_eq!(cluster.key_state("a/k"), KeyState::Active);
    assert!(
        cluster
            .ask(77, "root", transition("a/k", Transition::Suspend))
            .is_ok(),
        "forgotten"
    );
    let times: Vec<u64> = cluster.leaves().iter().map(|leaf| leaf.time_ms).collect();
    assert!(times.is_sorted(), "{times:?}");
}

#[test]
fn near_expiry_activation() {
    for (offset, active) in [(-1_i64, false), (0, true), (1, true)] {
        let mut cluster = Cluster::with_custody();
        let at = cluster.time + 500;
        cluster.must("root", create("a/k", 1, Some(at)));
        let created = cluster.index;
        cluster.time = at.saturating_add_signed(offset);
        assert_eq!(
            cluster.state.is_due(TimeMs(cluster.time)),
            active,
            "{offset}"
        );
        cluster.apply(Body::Tick);
        let expected = if active {
            KeyState::Active
        } else {
            KeyState::PreActive
        };
        assert_eq!(cluster.key_state("a/k"), expected, "{offset}");
        let last = cluster.leaves().pop().expect("there are records");
        if active {
            let said = (
                last.operation.as_str(),
                last.key.as_str(),
                last.detail.as_str(),
            );
            assert_eq!(said, ("ActivateKey", "a/k", "PRE_ACTIVE -> ACTIVE"));
            assert_eq!((last.key_id.len(), last.key_revision), (16, created));
        }
        assert!(
            !cluster.state.is_due(TimeMs(cluster.time)),
            "a tick leaves nothing due"
        );
    }
    // The activation date no longer counts once the key was activated by hand.
    let mut cluster = Cluster::with_custody();
    cluster.must("root", create("a/k", 1, Some(2_000)));
    cluster.must("root", transition("a/k", Transition::Activate));
    cluster.must("root", transition("a/k", Transition::Suspend));
    assert!(!cluster.state.is_due(TimeMs(9_000)));
    cluster.tick_at(9_000);
    assert_eq!(cluster.key_state("a/k"), KeyState::Suspended);
}

#[test]
fn near_expiry_rotation() {
    for (offset, due) in [(-1_i64, false), (0, true), (1, true)] {
        let mut cluster = Cluster::with_custody();
        cluster.must("root", create("a/k", 1, None));
        let made = cluster.time;
        cluster.time += 5_000;
        cluster.must("root", set_rotation("a/k", 1));
        cluster.time = (made + HOUR).saturating_add_signed(offset);
        let now = TimeMs(cluster.time);
        assert_eq!(cluster.state.due_rotations(now).count() == 1, due);
        cluster.apply(Body::Tick);
        assert!(!cluster.state.is_due(now), "no tick rotates");
        let size = cluster.state.audit().size();
        let outcome = cluster.by_node(1, rotate("a/k", 1, 2));
        let primary = cluster
            .state
            .keys()
            .get(&key("a/k"))
            .expect("it is there")
            .info
            .primary;
        if !due {
            assert_eq!(outcome, Err(Refusal::Conflict));
            assert_eq!((primary.0, cluster.state.audit().size()), (1, size));
            continue;
        }
        assert_eq!(primary.0, 2, "{outcome:?}");
        let last = cluster.leaves().pop().expect("there are records");
        assert_eq!((last.operation.as_str(), last.version), ("RotateKey", 2));
        assert_eq!(last.authentication, "node");
        // The period starts again. A second node that also saw the rotation due comes too late.
        let again = cluster.by_node(1, rotate("a/k", 1, 3));
        assert_eq!(again, Err(Refusal::Conflict));
        let next = TimeMs(cluster.time + HOUR);
        assert_eq!(cluster.state.due_rotations(next).count(), 1);
    }
}

/// Only an ACTIVE key is rotated. A rotation that the key missed is due when the key is ACTIVE again.
#[test]
fn near_expiry_rotation_of_a_suspended_key() {
    let mut cluster = Cluster::with_custody();
    cluster.must("root", create("a/k", 1, None));
    cluster.must("root", set_rotation("a/k", 1));
    cluster.must("root", transition("a/k", Transition::Suspend));
    cluster.time += 7_200_000;
    let now = TimeMs(cluster.time);
    assert_eq!(cluster.state.due_rotations(now).count(), 0);
    let early = cluster.by_node(1, rotate("a/k", 1, 2));
    assert_eq!(early, Err(Refusal::Conflict));
    cluster.must("root", transition("a/k", Transition::Resume));
    assert_eq!(cluster.state.due_rotations(now).count(), 1);
    let never = Change::SetRotation {
        name: key("a/k"),
        every: None,
    };
    cluster.must("root", never);
    assert_eq!(cluster.state.due_rotations(now).count(), 0);
}

/// A tick does only a limited amount of work. The next ticks do the rest, the earliest date first.
#[test]
fn near_expiry_of_many() {
    let mut cluster = Cluster::with_custody();
    let count = limits::TICK_WORK_MAX + 5;
    for n in 0..count {
        let spec = key_spec(&format!("a/{n}"), Some(9_000 - n as u64));
        cluster.must("root", create_as(spec, (n as u128).to_be_bytes()));
    }
    let waiting = |cluster: &Cluster| {
        let keys = cluster.state.keys().list("", None);
        keys.filter(|key| key.info.state == KeyState::PreActive)
            .count()
    };
    cluster.tick_at(9_000);
    assert_eq!(waiting(&cluster), 5);
    assert_eq!(
        cluster.key_state("a/0"),
        KeyState::PreActive,
        "the latest date is the last"
    );
    cluster.apply(Body::Tick);
    assert_eq!(waiting(&cluster), 0);
}

/// In the year 2099.
const FAR: u64 = 4_102_444_800_000 - DAY;

/// The clocks of most nodes were in 2099 for a while. Without a correction, keys that were used or created then could not be
/// destroyed or rotated, nothing would be forgotten, and every record would have a date in 2099.
#[test]
fn near_expiry_after_a_jump_into_the_future() {
    let mut cluster = Cluster::with_custody();
    let now = cluster.time + DAY;
    cluster.time = FAR;
    cluster.must("root", create("a/k", 1, None));
    cluster.must("root", set_rotation("a/k", 24));
    cluster.must("root", create("a/old", 2, None));
    cluster.must("root", transition("a/old", Transition::Deactivate));
    cluster.must("root", destroy("a/old", None, 1));
    cluster.time = now;
    cluster.leaves();

    let denied = cluster.write("ann", Change::CorrectTime);
    assert_eq!(
        denied,
        Err(Refusal::PermissionDenied(Permission::CorrectTime.into()))
    );
    assert_eq!(cluster.state.time(), TimeMs(FAR));
    cluster.must("root", Change::CorrectTime);
    assert_eq!(cluster.state.time(), TimeMs(now));
    let record = cluster.leaves().pop().expect("it is on the record");
    assert_eq!(
        (
            record.operation.as_str(),
            record.time_ms,
            record.detail.as_str()
        ),
        ("CorrectTime", now, "set back by 4102271999000 ms")
    );
    assert_eq!(
        cluster.write("root", Change::CorrectTime),
        Err(Refusal::TimeIsRight)
    );

    // A day later, the key is due, and the earlier requests are forgotten.
    cluster.time = now + DAY;
    let due = cluster.state.due_rotations(TimeMs(cluster.time));
    assert_eq!(due.count(), 1);
    cluster.apply(Body::Tick);
    assert!(!cluster.state.is_due(TimeMs(cluster.time)));
    // Nobody knows any more how long the destruction was to wait. So it waits for the longest period that is allowed.
    assert_eq!(cluster.key_state("a/old"), KeyState::DestroyScheduled);
    cluster.tick_at(now + 90 * DAY);
    assert_eq!(cluster.key_state("a/old"), KeyState::Destroyed);
}
