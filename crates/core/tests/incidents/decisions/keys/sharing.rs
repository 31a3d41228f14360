//! Keys in a keyring that home shares with a region.

use crate::cluster::{CUSTODIANS, Cluster, PROOF, create, custody, key, rotate, wrapped};
use conclave_core::limits::{KEY_BYTES, VERSION_BYTES, WRAPPED_BYTES_MAX};
use conclave_core::refusal::RegionRefusal;
use conclave_core::regions::{LinkEvent, Offer, RegionStep, Trust, Vote};
use conclave_core::{Body, Change, ClusterId, KeyringName, Level, RegionName};

fn offer() -> Offer {
    Offer {
        region: ClusterId([2; 16]),
        home: ClusterId([1; 16]),
        level: Level::NEWEST,
        ..Offer::default()
    }
}

fn eu() -> RegionName {
    RegionName::new("eu").expect("a good name")
}

fn share() -> Change {
    let step = RegionStep::Share {
        name: eu(),
        link: offer().fingerprint(),
        keyring: KeyringName::new("a").expect("a good name"),
        lease_ms: 2_000,
    };
    Change::Region(step.into())
}

/// A home with the key `a/k`, and its region.
fn linked() -> (Cluster, Cluster) {
    let (mut home, mut region) = (Cluster::with_custody(), Cluster::with_custody());
    let follow = RegionStep::Follow {
        home: ClusterId([3; 16]),
        web: Vec::new(),
        trust: Trust::default(),
    };
    region.must("root", Change::Region(follow.into()));
    let add = RegionStep::Add {
        name: eu(),
        offer: offer(),
        quota_percent: 10,
        has_credentials: true,
    };
    home.must("root", Change::Region(add.into()));
    for custodian in CUSTODIANS {
        let (name, link, set) = (eu(), offer().fingerprint(), custody().set);
        let vote = Vote { set, proof: PROOF };
        let approve = RegionStep::Approve { name, link, vote };
        home.must(custodian, Change::Region(approve.into()));
    }
    home.must("root", create("a/k", 1, None));
    catch_up(&mut home, &mut region);
    (home, region)
}

fn catch_up(home: &mut Cluster, region: &mut Cluster) {
    let link = offer().fingerprint();
    for _ in 0..3 {
        let (mut request, count) = region.state.request(link).expect("it follows");
        (request.wants_changes, request.round_trip_ms) = (true, 150);
        home.apply(Body::Link(LinkEvent::Renew {
            request: request.clone().into(),
            records: 0,
        }));
        let reply = home.state.reply(&request).expect("it is linked");
        let updates = region.state.updates_of(reply);
        region.apply(Body::Link(LinkEvent::Receive { count, updates }));
    }
}

#[test]
fn a_new_version_becomes_primary_when_the_region_has_it() {
    let primary = |home: &Cluster| home.state.keys().get(&key("a/k")).unwrap().info.primary.0;
    let (mut home, mut region) = linked();
    home.must("root", share());
    catch_up(&mut home, &mut region);
    home.must("root", rotate("a/k", 1, 2));
    assert_eq!(primary(&home), 1);
    catch_up(&mut home, &mut region);
    assert_eq!(primary(&home), 2);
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
    let (mut home, mut version, largest) = (linked().0, 2, VERSION_BYTES + WRAPPED_BYTES_MAX);
    let mut room = (1 << 20) - KEY_BYTES - VERSION_BYTES - wrapped().blob.len();
    while room > largest {
        grow(&mut home, version, largest);
        (version, room) = (version + 1, room - largest);
    }
    let too_large = RegionRefusal::TooLarge(key("a/k")).into();
    for (bytes, refusal) in [(room, None), (room + 1, Some(too_large))] {
        let mut home = home.clone();
        grow(&mut home, version, bytes);
        assert_eq!(home.write("root", share()).err(), refusal);
    }
}
