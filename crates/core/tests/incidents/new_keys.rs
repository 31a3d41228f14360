//! Writes that share an entry are judged, remembered and recorded one by one.

use crate::incidents::cluster::{Cluster, create, key, transition, write_of};
use conclave_core::{Body, Change, Level, Outcome, Transition};

/// The reason of each refusal, or nothing.
pub(crate) fn share(cluster: &mut Cluster, writes: Vec<(u8, &str, Change)>) -> Vec<&'static str> {
    let write = |(request, by, change)| write_of([request; 16], by, change);
    let Outcome::EachWritten(answers) =
        cluster.apply(Body::NewKeys(writes.into_iter().map(write).collect()))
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
