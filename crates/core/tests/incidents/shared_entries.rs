//! Writes that share an entry are judged, remembered and recorded one by one.

use crate::incidents::approvals::enrol;
use crate::incidents::cluster::{Cluster, create, destroy, key, rotate, transition, write_of};
use crate::incidents::rules::add;
use conclave_core::{Body, Change, KeyState, Level, Outcome, Transition};

/// The reason of each refusal, or nothing.
pub(crate) fn share(cluster: &mut Cluster, writes: Vec<(u8, &str, Change)>) -> Vec<&'static str> {
    let write = |(request, by, change)| write_of([request; 16], by, change);
    let Outcome::EachWritten(answers) =
        cluster.apply(Body::KeyWrites(writes.into_iter().map(write).collect()))
    else {
        return vec!["all refused"];
    };
    answers
        .iter()
        .map(|it| it.as_ref().err().map_or("", |it| it.reason().as_str()))
        .collect()
}

#[test]
fn each_write_has_its_own_outcome() {
    let mut cluster = Cluster::with_custody();
    let writes = vec![
        (1, "root", create("a/one", 1, None)),
        (2, "eve", create("a/two", 2, None)),
        (3, "root", create("a/one", 3, None)),
        (1, "root", create("a/one", 4, None)),
        (4, "root", transition("a/one", Transition::Disable)),
        (5, "root", create("a/three", 5, None)),
    ];
    assert_eq!(
        share(&mut cluster, writes),
        ["", "PERMISSION_DENIED", "KEY_EXISTS", "", "CONFLICT", ""]
    );
    assert_eq!(cluster.state.keys().get(&key("a/two")), None);
    let mut copy = cluster.clone();
    assert_eq!(copy.reloaded(), copy.state);
    let records = cluster
        .leaves()
        .into_iter()
        .filter(|it| it.operation == "CreateKey");
    assert_eq!(
        records.map(|it| it.request_id[0]).collect::<Vec<_>>(),
        [1, 2, 3, 5]
    );
}

#[test]
fn the_first_level_shares_no_entry() {
    let mut cluster = Cluster::at(Level::FIRST).joined().initialised();
    assert_eq!(
        share(&mut cluster, vec![(1, "root", create("a/one", 1, None))]),
        ["all refused"]
    );
}

fn with_three_keys(level: Level) -> Cluster {
    let mut cluster = Cluster::at(level).joined().initialised();
    for (id, name) in (1..).zip(["a/one", "a/two", "a/three"]) {
        cluster.must("root", create(name, id, None));
    }
    cluster.must("root", transition("a/three", Transition::Deactivate));
    cluster
}

#[test]
fn an_entry_rotates_and_destroys_many_keys_but_changes_each_once() {
    let mut cluster = with_three_keys(Level::FOURTH);
    let writes = vec![
        (201, "root", rotate("a/one", 1, 2)),
        (202, "root", rotate("a/one", 1, 3)),
        (201, "root", rotate("a/one", 1, 2)),
        (203, "eve", rotate("a/two", 2, 2)),
        (204, "root", rotate("a/two", 2, 2)),
        (205, "root", destroy("a/three", None, 7)),
    ];
    assert_eq!(
        share(&mut cluster, writes),
        ["", "CONFLICT", "", "PERMISSION_DENIED", "", ""]
    );
    let primary = |name| cluster.state.keys().get(&key(name)).unwrap().info.primary.0;
    assert_eq!(["a/one", "a/two"].map(primary), [2, 2]);
    assert_eq!(cluster.key_state("a/three"), KeyState::DestroyScheduled);
    assert_eq!(cluster.reloaded(), cluster.state);
}

#[test]
fn below_the_fourth_level_only_new_keys_share() {
    let mut cluster = with_three_keys(Level::THIRD);
    let writes = vec![
        (201, "root", rotate("a/one", 1, 2)),
        (202, "root", destroy("a/three", None, 7)),
        (203, "root", create("a/four", 4, None)),
    ];
    assert_eq!(share(&mut cluster, writes), ["CONFLICT", "CONFLICT", ""]);
}

#[test]
fn a_destruction_that_needs_approval_shares_no_entry_unless_it_was_done_before() {
    let mut cluster = Cluster::with_rules(&["allow lead admin on a", "close a"]);
    let first = || (201, "lead", destroy("a/k", None, 7));
    assert_eq!(share(&mut cluster, vec![first()]), [""]);
    for name in ["ciso", "dpo", "lead"] {
        cluster.must("lead", add(&enrol(name, name, "a")));
    }
    cluster.pass(add("require 2 of ciso,dpo,lead for destroy,access on a"));
    let writes = vec![first(), (202, "lead", destroy("a/l", None, 7))];
    assert_eq!(share(&mut cluster, writes), ["", "CONFLICT"]);
    assert_eq!(cluster.key_state("a/l"), KeyState::Active);
}
