//! The state knows which keys come near a limit, also after a restart.

use crate::incidents::cluster::{Cluster, rotate};
use conclave_core::limits::{CLOUD_VERSIONS_MAX, WORN_USES};

#[test]
fn a_key_is_worn_until_it_rotates() {
    let mut it = Cluster::with_rules(&["allow ann user on a"]);
    for (uses, worn) in [(WORN_USES - 1, 0), (1, 1)] {
        assert!(it.records(it.encryption("ann", uses.try_into().unwrap())));
        assert_eq!(it.state.keys().worn().count(), worn);
    }
    assert_eq!(it.reloaded().keys().worn().count(), 1);
    it.must("root", rotate("a/k", 1, 2));
    assert_eq!(it.state.keys().worn().count(), 0);
}

#[test]
fn a_copy_in_a_cloud_counts_down_its_last_fifth() {
    let (mut it, mut counts) = (Cluster::with_copy(), Vec::new());
    let name = it.copy().key.clone();
    for version in 3..=CLOUD_VERSIONS_MAX {
        it.must(
            "root",
            rotate(name.as_str(), 9, version.try_into().unwrap()),
        );
        let target = &it.state.clouds().targets().values().next().unwrap().target;
        counts.extend(
            it.copy()
                .last_versions(target, it.state.keys().get(&name).unwrap()),
        );
    }
    assert_eq!(
        counts,
        (0..CLOUD_VERSIONS_MAX / 5).rev().collect::<Vec<_>>()
    );
}
