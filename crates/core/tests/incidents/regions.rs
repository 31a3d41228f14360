//! What a region must not miss while it is away, and what a restored home must not forget. The tests play the nodes between the states.

use crate::incidents::cluster::{
    CUSTODIANS, Cluster, PROOF, create, custody, key, ring, transition,
};
use crate::incidents::data_key_lives::change;
use crate::incidents::logins::{BINDING, LOGIN};
use crate::incidents::restore::DATA_KEY;
use crate::incidents::rules::{add, remove};
use conclave_core::refusal::RegionRefusal;
use conclave_core::regions::{LinkEvent, LinkState, Offer, RegionStep, Timer, Trust, Update, Vote};
use conclave_core::{
    Body, Change, ClusterId, KeyState, KeyringName, Level, LifeStep, Outcome, Permission, Refusal,
    RegionName, Revision, Transition, UptimeMs,
};

pub(crate) fn offer() -> Offer {
    Offer {
        region: ClusterId([2; 16]),
        home: ClusterId([1; 16]),
        level: Level::NEWEST,
        ..Offer::default()
    }
}

pub(crate) fn eu() -> RegionName {
    RegionName::new("eu").expect("a name")
}

fn keyring(name: &str) -> KeyringName {
    KeyringName::new(name).expect("a name")
}

pub(crate) fn step(step: RegionStep) -> Change {
    Change::Region(step.into())
}

pub(crate) fn adding(offer: Offer) -> Change {
    step(RegionStep::Add {
        name: eu(),
        offer,
        quota_percent: 10,
        has_credentials: true,
    })
}

pub(crate) fn sharing(name: &str, lease_ms: u64) -> Change {
    step(RegionStep::Share {
        name: eu(),
        link: offer().fingerprint(),
        keyring: keyring(name),
        lease_ms,
    })
}

pub(crate) struct Pair {
    pub(crate) home: Cluster,
    pub(crate) region: Cluster,
}

impl Pair {
    /// With 150 ms between them.
    pub(crate) fn linked(mut home: Cluster) -> Self {
        let mut region = Cluster::with_custody();
        region.must(
            "root",
            step(RegionStep::Follow {
                home: ClusterId([3; 16]),
                web: Vec::new(),
                trust: Trust::default(),
            }),
        );
        home.must("root", adding(offer()));
        for custodian in CUSTODIANS {
            let vote = Vote {
                set: custody().set,
                proof: PROOF,
            };
            home.must(
                custodian,
                step(RegionStep::Approve {
                    name: eu(),
                    link: offer().fingerprint(),
                    vote,
                }),
            );
        }
        let mut pair = Self { home, region };
        pair.catch_up();
        pair
    }

    pub(crate) fn share(&mut self, name: &str) {
        self.home.must("root", sharing(name, 2_000));
        self.catch_up();
    }

    pub(crate) fn catch_up(&mut self) {
        for _ in 0..3 {
            assert!(matches!(self.ask(|_| ()), Outcome::Written(Ok(_))));
        }
    }

    fn ask(&mut self, mut damage: impl FnMut(&mut Update)) -> Outcome {
        let (mut request, count) = self
            .region
            .state
            .request(offer().fingerprint())
            .expect("it follows");
        (request.wants_changes, request.round_trip_ms) = (true, 150);
        self.home.apply(Body::Link(LinkEvent::Renew {
            request: request.clone().into(),
            records: 0,
        }));
        let reply = self.home.state.reply(&request).expect("it is linked");
        let mut updates = self.region.state.updates_of(reply);
        updates.iter_mut().for_each(&mut damage);
        self.region
            .apply(Body::Link(LinkEvent::Receive { count, updates }))
    }
}

#[test]
fn a_lower_level_and_a_short_lease_are_refused() {
    let old = adding(Offer {
        level: Level::SECOND,
        ..offer()
    });
    let refusal = Cluster::with_custody().write("root", old);
    assert!(matches!(
        refusal,
        Err(Refusal::Region(RegionRefusal::LowerLevel { .. }))
    ));
    let refusal = Pair::linked(Cluster::with_custody())
        .home
        .write("root", sharing("a", 1_199));
    assert_eq!(
        refusal,
        Err(RegionRefusal::LeaseTooShort(eu(), 1_200).into())
    );
}

#[test]
fn a_binding_that_was_removed_and_added_again_ends_its_logins_in_a_region_that_was_away() {
    let other = "bind bob to https://i.example when sub = 2";
    let mut pair = Pair::linked(Cluster::with_issuer());
    pair.home.must("root", add(other));
    pair.share("a");
    let keys = pair
        .region
        .state
        .logins()
        .key_set("home https://i.example")
        .expect("it has come")
        .revision;
    let login = conclave_core::access::LoginStep::LogIn {
        binding: crate::incidents::rules::rule(BINDING).into(),
        audience: Some(ClusterId([1; 16]).to_string()),
        keys,
        authority: [9; 32],
    };
    pair.region
        .write_by(("ann", LOGIN), Change::Login(login))
        .unwrap();

    pair.home.must("root", remove(other));
    pair.catch_up();
    assert!(pair.region.may(LOGIN, Permission::Encrypt, "a/k"));
    pair.home.must("root", remove(BINDING));
    pair.home.must("root", add(BINDING));
    pair.catch_up();
    assert!(!pair.region.may(LOGIN, Permission::Encrypt, "a/k"));
    pair.home.check_reload();
    pair.region.check_reload();
}

#[test]
fn a_key_that_does_not_fit_holds_up_only_its_own_keyring() {
    let mut pair = Pair::linked(Cluster::with_custody());
    for (id, name) in [(1, "a"), (2, "b")] {
        pair.home
            .must("root", create(&format!("{name}/k"), id, None));
        pair.share(name);
    }
    for name in ["a/k", "b/k"] {
        pair.home
            .must("root", transition(name, Transition::Suspend));
    }
    let damage = |update: &mut Update| {
        if let Update::Key(copy) = update
            && copy.info.name == key("a/k")
        {
            copy.versions.clear();
        }
    };
    for _ in 0..2 {
        assert!(matches!(pair.ask(damage), Outcome::Written(Err(_))));
    }
    assert_eq!(pair.region.key_state("b/k"), KeyState::Suspended);
    let waits = |name| {
        pair.home
            .state
            .regions()
            .unsettled(&ring(name), Revision(u64::MAX))
            .count()
    };
    assert_eq!((waits("a"), waits("b")), (1, 0));
}

#[test]
fn a_restored_home_waits_for_the_leases_that_only_its_later_records_know() {
    for until in [None, Some(0)] {
        let mut home = Cluster::with_custody();
        let mut restored = home.backup();
        let mut pair = Pair::linked(home);
        pair.share("b");
        pair.home.must("root", sharing("a", 160_000));
        pair.share("a");
        restored.restore(&mut pair.home, until);

        let regions = restored.state.regions();
        let link = &regions.links()[&eu()];
        assert_eq!(link.state, LinkState::Broken);
        assert_ne!(link.shares[&keyring("a")].id, link.shares[&keyring("b")].id);
        let (scope, through) = (ring("a"), Revision(u64::MAX));
        let (.., share, change) = regions
            .unsettled(&scope, through)
            .next()
            .expect("a change waits");
        assert_eq!(
            Timer::default().left_ms(&share.leases, change, UptimeMs(0)),
            160_000
        );
        assert_eq!(regions.unerased("a", through), [eu()]);
    }
}

#[test]
fn a_restored_region_revives_no_data_key() {
    for step in [LifeStep::Deactivate(None), LifeStep::MarkCompromised] {
        let mut pair = Pair::linked(Cluster::with_data_key(Level::NEWEST));
        pair.share("a");
        let state = |it: &Cluster| Some(it.state.keys().data_key(DATA_KEY)?.life()?.reached);
        for change in [
            Change::DataKey(change(DATA_KEY, Some(step)).into()),
            Change::DeleteDataKey { id: DATA_KEY },
        ] {
            pair.region.time = pair.home.time + 1_000;
            let mut restored = pair.region.backup();
            pair.home.must("root", change);
            pair.catch_up();
            assert_ne!(state(&restored), state(&pair.home));
            restored.time = pair.region.time;
            restored.restore(&mut pair.region, None);
            assert_eq!(state(&restored), state(&pair.home));
        }
    }
}
