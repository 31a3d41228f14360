//! A restore destroys no key that somebody may have saved.

use crate::cluster::{Cluster, DAY, create, destroy, key, transition};
use conclave_core::backup::Replayed;
use conclave_core::{Change, KeyState, RewrapPolicy, TimeMs, Transition};

#[test]
fn a_cancellation_is_replayed_or_can_be_made_again() {
    let mut old = Cluster::with_custody();
    for change in [
        create("a/one", 1, None),
        transition("a/one", Transition::Deactivate),
        destroy("a/one", None, 1),
    ] {
        old.must("root", change);
    }
    old.leaves();
    let (mut whole, mut lossy) = (old.clone(), old.clone());
    old.must("root", transition("a/one", Transition::CancelDestruction));

    let record = old.leaves().remove(0);
    assert_eq!(
        whole.state.replay(&record, record.to_leaf(), None),
        Replayed::Done
    );
    lossy.state.postpone_destructions(TimeMs(9 * DAY));
    let at = |cluster: &mut Cluster, time| {
        cluster.tick_at(time);
        cluster.key_state("a/one")
    };
    assert_eq!(at(&mut whole, 10 * DAY), KeyState::Deactivated);
    assert_eq!(at(&mut lossy, 10 * DAY - 1), KeyState::DestroyScheduled);
    assert_eq!(at(&mut lossy, 10 * DAY), KeyState::Destroyed);
}

#[test]
fn a_policy_that_was_changed_after_the_backup_deactivates_nothing() {
    let set = |deactivate_old| Change::SetRewrap {
        name: key("a/one"),
        policy: RewrapPolicy {
            by_hand: true,
            deactivate_old,
        },
    };
    let mut old = Cluster::with_custody();
    old.must("root", create("a/one", 1, None));
    old.must("root", set(true));
    old.leaves();
    let mut new = old.state.clone();
    old.must("root", set(false));

    let record = old.leaves().remove(0);
    assert_eq!(
        new.replay(&record, record.to_leaf(), None),
        Replayed::ToRepeat
    );
    assert!(!new.key(&key("a/one")).unwrap().info.rewrap.deactivate_old);
}
