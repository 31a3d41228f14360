//! A name that is used again gives nobody the old key, and takes no guard away from it.

use crate::incidents::cluster::{Cluster, create, destroy, key};
use crate::incidents::rules::{add, remove};
use conclave_core::{Change, KeyId, KeyState, Level};
use conclave_record::released_name;

fn release() -> Change {
    Change::ReleaseName { name: key("a/k") }
}

#[test]
fn only_the_unguarded_name_of_a_deleted_key_is_released() {
    let mut it = Cluster::with_rules(&["allow ann user on a"]);
    assert_eq!(it.refuses("root", release()), "KEY_STATE");
    it.must("root", destroy("a/k", None, 30));
    assert_eq!(it.refuses("ann", release()), "PERMISSION_DENIED");
    it.must("root", add("deny ann decrypt on a/k"));
    assert_eq!(it.refuses("root", release()), "KEY_IN_USE");
    it.must("root", remove("deny ann decrypt on a/k"));
    it.must("root", release());
    it.must("root", create("a/k", 9, None));
    assert_eq!(
        it.state.keys().get(&key("a/k")).unwrap().info.id,
        KeyId([9; 16])
    );
    assert_eq!(
        it.key_state(&released_name("a/k", &[1; 16])),
        KeyState::DestroyScheduled
    );
    it.check_reload();
}

#[test]
fn a_restore_does_not_take_the_new_key_for_the_old_one() {
    let mut it = Cluster::with_rules(&[]);
    let mut restored = it.backup();
    for change in [
        destroy("a/k", None, 30),
        release(),
        create("a/k", 9, None),
        destroy("a/k", None, 7),
    ] {
        it.must("root", change);
    }
    restored.restore(&mut it, None);
    let old = released_name("a/k", &[1; 16]);
    assert_eq!(restored.key_state(&old), KeyState::DestroyScheduled);
    restored.tick_at(8 * 24 * crate::incidents::cluster::HOUR);
    assert_eq!(restored.key_state(&old), KeyState::DestroyScheduled);
}

#[test]
fn older_levels_keep_their_names() {
    let mut it = Cluster::at(Level::SECOND).joined().initialised();
    it.must("root", create("a/k", 1, None));
    it.must("root", destroy("a/k", None, 30));
    assert_eq!(it.refuses("root", release()), "ABOVE_LEVEL");
}
