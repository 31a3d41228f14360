//! An old state has valid signatures and tags. A node that has seen a later one does not take it back.

use crate::incidents::cluster::Cluster;
use crate::incidents::regions::{adding, eu, offer, step};
use crate::incidents::succession::{replace_secrets, requiring_signatures, unconfirmed};
use conclave_core::regions::{RegionStep, Trust};
use conclave_core::{ClusterId, Revision, State};

#[track_caller]
fn assert_only_forward(mut cluster: Cluster, change: impl Fn(&mut Cluster), undone: &str) {
    let (before, applied) = (cluster.state.clone(), Revision(cluster.index));
    change(&mut cluster);
    assert_eq!(before.undone_by(&cluster.state, applied), None);
    let why = cluster.state.undone_by(&before, Revision(cluster.index));
    assert!(
        why.as_ref().is_some_and(|it| it.contains(undone)),
        "{why:?}"
    );
}

fn remove(cluster: &mut Cluster) {
    let (name, force) = (eu(), false);
    cluster.must("root", step(RegionStep::Remove { name, force }));
}

fn with_region() -> Cluster {
    let mut cluster = requiring_signatures();
    cluster.must("root", adding(offer()));
    cluster
}

#[test]
fn a_removed_region_stays_removed() {
    assert_only_forward(with_region(), remove, "region eu");
}

#[test]
fn a_reused_name_does_not_hide_the_removal() {
    let add_again = |cluster: &mut Cluster| {
        remove(cluster);
        cluster.must("root", adding(offer()));
    };
    assert_only_forward(with_region(), add_again, "region eu");
}

#[test]
fn a_home_that_was_left_stays_left() {
    let mut cluster = requiring_signatures();
    let follow = RegionStep::Follow {
        home: ClusterId([3; 16]),
        web: Vec::new(),
        trust: Trust::default(),
    };
    cluster.must("root", step(follow));
    let leave = |cluster: &mut Cluster| cluster.must("root", step(RegionStep::Leave));
    assert_only_forward(cluster, leave, "has left");
}

#[test]
fn replaced_secrets_stay_replaced() {
    assert_only_forward(requiring_signatures(), replace_secrets, "replaced");
}

#[test]
fn signatures_stay_required() {
    let (with, without) = (requiring_signatures().state, Cluster::with_custody().state);
    assert_eq!(without.undone_by(&with, Revision(0)), None);
    for older in [without, unconfirmed().state, State::new()] {
        assert!(with.undone_by(&older, Revision(0)).is_some());
    }
}
