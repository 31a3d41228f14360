//! Keys in a keyring that home shares with a region.

use crate::incidents::cluster::{Cluster, create, key, rotate, wrapped};
use crate::incidents::regions::{Pair, sharing};
use conclave_core::Change;
use conclave_core::limits::{KEY_BYTES, VERSION_BYTES, WRAPPED_BYTES_MAX};
use conclave_core::refusal::RegionRefusal;

/// A home with the key `a/k`, and its region.
fn linked() -> Pair {
    let mut pair = Pair::linked(Cluster::with_custody());
    pair.home.must("root", create("a/k", 1, None));
    pair
}

#[test]
fn a_new_version_becomes_primary_when_the_region_has_it() {
    let primary = |home: &Cluster| home.state.keys().get(&key("a/k")).unwrap().info.primary.0;
    let mut pair = linked();
    pair.share("a");
    pair.home.must("root", rotate("a/k", 1, 2));
    assert_eq!(primary(&pair.home), 1);
    pair.catch_up();
    assert_eq!(primary(&pair.home), 2);
}

#[test]
fn a_shared_key_takes_at_most_one_mebibyte() {
    let grow = |home: &mut Cluster, version, bytes: usize| {
        let mut rotation = rotate("a/k", 1, version);
        if let Change::RotateKey { material, .. } = &mut rotation {
            material.wrapped.blob = vec![1; bytes - VERSION_BYTES];
        }
        home.must("root", rotation);
    };
    let (mut home, mut version, largest) = (linked().home, 2, VERSION_BYTES + WRAPPED_BYTES_MAX);
    let mut room = (1 << 20) - KEY_BYTES - VERSION_BYTES - wrapped().blob.len();
    while room > largest {
        grow(&mut home, version, largest);
        (version, room) = (version + 1, room - largest);
    }
    let too_large = RegionRefusal::TooLarge(key("a/k")).into();
    for (bytes, refusal) in [(room, None), (room + 1, Some(too_large))] {
        let mut home = home.clone();
        grow(&mut home, version, bytes);
        assert_eq!(home.write("root", sharing("a", 2_000)).err(), refusal);
    }
}
