//! The moments of a switchover and of a takeover that a test of nodes cannot hold, and their restores. The tests play the nodes.

mod differences;

use crate::incidents::cluster::{
    CUSTODIANS, Cluster, PROOF, create, custody, key, ring, transition,
};
use crate::incidents::regions::{Pair, offer, step};
use conclave_core::merge::Summary;
use conclave_core::refusal::PairRefusal;
use conclave_core::regions::{
    Comparison, Contact, LinkEvent, Offer, PairEvent, PairWish, Proof, RegionStep, Update, Vote,
};
use conclave_core::rules::Scope;
use conclave_core::{Body, ClusterId, Refusal, RegionName, Revision, Transition};

/// The first home, and its region.
const MAIN: usize = 0;
const EU: usize = 1;

fn offer_of(site: usize) -> Offer {
    let main = Offer {
        region: ClusterId([3; 16]),
        ..offer()
    };
    if site == MAIN { main } else { offer() }
}

fn name_of(site: usize) -> RegionName {
    RegionName::new(["main", "eu"][site]).expect("a name")
}

fn vote() -> Vote {
    Vote {
        set: custody().set,
        proof: PROOF,
    }
}

fn is_home(site: &Cluster) -> bool {
    let key = site.state.keys().get(&key("a/k")).expect("it is there");
    !key.info.is_of_home()
}

fn suspend(site: &mut Cluster) -> Result<(), Refusal> {
    let change = transition("a/k", Transition::Suspend);
    site.write("root", change).map(drop)
}

fn tell(site: &mut Cluster, event: PairEvent) {
    site.apply(Body::Link(LinkEvent::Pair(event.into())));
}

fn receive(site: &mut Cluster, updates: Vec<Update>) {
    let count = site.state.regions().home().expect("it has one").count;
    site.apply(Body::Link(LinkEvent::Receive { count, updates }));
}

struct Sites([Cluster; 2]);

impl Sites {
    fn paired() -> Self {
        let mut linked = Pair::linked(Cluster::with_custody());
        linked.home.must("root", create("a/k", 1, None));
        linked.share("a");
        let mut sites = Self([linked.home, linked.region]);
        sites.pair(EU);
        sites
    }

    fn pair(&mut self, region: usize) {
        let wish = PairWish {
            other_name: Some(name_of(1 - region)),
            offer: offer_of(region),
            ..PairWish::default()
        };
        self.0[region].must("root", step(RegionStep::ProposePair(wish.into())));
        self.announce(region);
        for (site, cluster) in self.0.iter_mut().enumerate() {
            let other = offer_of(1 - site).fingerprint();
            for custodian in CUSTODIANS {
                let approval = RegionStep::ApprovePair(other, Proof::Unsigned(vote()));
                cluster.must(custodian, step(approval));
            }
        }
        self.announce(region);
        self.renew(region);
        assert!(self.0.iter().all(|it| it.state.is_paired()));
    }

    fn announce(&mut self, from: usize) {
        let said = self.0[from].state.announcement().expect("it has news");
        let (link, other) = (offer_of(from).fingerprint(), &mut self.0[1 - from]);
        if let Some(claim) = said.claim {
            tell(other, PairEvent::Claimed(link, claim));
        }
        let since = said.site.as_ref().map(|it| it.since);
        if let Some(theirs) = said.site {
            let proposed = PairEvent::Proposed {
                theirs,
                approved: said.approved,
                offer: offer_of(1 - from),
                salt: Revision(1),
                contact: Contact::default(),
            };
            tell(other, proposed);
        }
        let answer = other.state.answer_to(link, link);
        let pair = self.0[from].state.regions().partner().map(|it| it.id);
        tell(
            &mut self.0[from],
            PairEvent::Answered((pair, since), answer),
        );
    }

    /// Three requests of the standby. They end early if home steps down.
    fn renew(&mut self, standby: usize) {
        let (link, home) = (offer_of(standby).fingerprint(), 1 - standby);
        for _ in 0..3 {
            let (mut request, _) = self.0[standby].state.request(link).expect("it follows");
            let (state, regions) = (&self.0[home].state, self.0[home].state.regions());
            if let Some(moved) = regions.moved(offer_of(home).region, &request) {
                receive(&mut self.0[standby], vec![Update::Moved(moved)]);
                continue;
            }
            let (_, served) = regions.link(link).expect("it is linked");
            request.later.origin_of_keys = regions.origin_of_keys(state.cluster(), served);
            (request.wants_changes, request.round_trip_ms) = (true, 1);
            self.0[home].apply(Body::Link(LinkEvent::Renew {
                request: request.clone().into(),
                records: 0,
            }));
            let Ok(reply) = self.0[home].state.reply(&request) else {
                return;
            };
            let updates = self.0[standby].state.updates_of(reply);
            receive(&mut self.0[standby], updates);
        }
    }

    /// Returns the message for the standby.
    fn step_down(&mut self, home: usize) -> Update {
        self.0[home].must("root", step(RegionStep::SwitchOver(name_of(1 - home))));
        self.renew(1 - home);
        let partner = self.0[home].state.regions().partner().expect("a pair");
        Update::StepUp(
            partner
                .handover
                .clone()
                .expect("it has stepped down")
                .into(),
        )
    }

    /// Returns the message that has made the standby step up.
    fn switch_over(&mut self, home: usize) -> Update {
        let handover = self.step_down(home);
        receive(&mut self.0[1 - home], vec![handover.clone()]);
        self.renew(home);
        handover
    }

    fn take_over(&mut self, site: usize) {
        for custodian in CUSTODIANS {
            self.0[site].must(custodian, step(RegionStep::TakeOver(vote())));
        }
    }

    fn homes(&self) -> [bool; 2] {
        self.0.each_ref().map(is_home)
    }

    /// Also checks that each state loads from its rows.
    #[track_caller]
    fn assert_homes(&self, homes: [bool; 2]) {
        assert_eq!(self.homes(), homes);
        self.0.iter().for_each(Cluster::check_reload);
    }
}

#[test]
fn a_late_handover_makes_no_second_home() {
    let mut sites = Sites::paired();
    let first = sites.switch_over(MAIN);
    sites.assert_homes([false, true]);
    sites.switch_over(EU);
    receive(&mut sites.0[EU], vec![first]);
    sites.assert_homes([true, false]);
}

#[test]
fn between_the_steps_no_site_changes_a_key_and_the_old_home_keeps_its_copy() {
    let mut sites = Sites::paired();
    sites.step_down(MAIN);
    sites.assert_homes([false, false]);
    for site in &mut sites.0 {
        suspend(site).unwrap_err();
    }
    let left = sites.0[MAIN].write("root", step(RegionStep::Leave));
    assert_eq!(left, Err(PairRefusal::SteppedDown.into()));
}

#[test]
fn a_takeover_between_the_steps_leaves_one_home_when_the_sites_have_talked() {
    for (takers, is_delivered, homes) in [
        (&[MAIN][..], false, [true, false]),
        (&[MAIN], true, [true, false]),
        (&[EU], false, [false, true]),
        (&[MAIN, EU], false, [true, false]),
    ] {
        let mut sites = Sites::paired();
        let handover = sites.step_down(MAIN);
        for site in takers {
            sites.take_over(*site);
        }
        if is_delivered {
            receive(&mut sites.0[EU], vec![handover]);
        }
        for site in [EU, MAIN] {
            sites.announce(site);
        }
        sites.assert_homes(homes);
    }
}

/// A region would take the revisions of one home for those of the other.
#[test]
fn a_second_pair_repeats_no_epoch() {
    let mut sites = Sites::paired();
    sites.switch_over(MAIN);
    let epoch = |it: &Sites| it.0[EU].state.regions().partner().map(|it| it.epoch);
    let first = epoch(&sites);
    let (name, link) = (|| name_of(MAIN), offer_of(MAIN).fingerprint());
    let remove = RegionStep::Remove {
        name: name(),
        force: false,
    };
    sites.0[EU].must("root", step(remove));
    sites.announce(MAIN);
    sites.renew(MAIN);
    let add = RegionStep::Add {
        name: name(),
        offer: offer_of(MAIN),
        quota_percent: 10,
        has_credentials: true,
    };
    sites.0[EU].must("root", step(add));
    for custodian in CUSTODIANS {
        let (name, vote) = (name(), vote());
        sites.0[EU].must(custodian, step(RegionStep::Approve { name, link, vote }));
    }
    sites.pair(MAIN);
    assert!(epoch(&sites) > first);
    let share = RegionStep::Share {
        name: name(),
        link,
        keyring: conclave_core::KeyringName::new("a").expect("a name"),
        lease_ms: 60_000,
    };
    sites.0[EU].must("root", step(share));
    sites.renew(MAIN);
    sites.switch_over(EU);
    sites.assert_homes([true, false]);
}

#[test]
fn a_home_that_was_fenced_or_has_stepped_down_is_fenced_after_a_restore() {
    for (is_planned, until) in [
        (true, None),
        (true, Some(0)),
        (false, None),
        (false, Some(0)),
    ] {
        let mut sites = Sites::paired();
        let mut restored = sites.0[MAIN].backup();
        if is_planned {
            sites.switch_over(MAIN);
        } else {
            sites.take_over(EU);
            sites.announce(EU);
        }
        restored.restore(&mut sites.0[MAIN], until);
        assert!(restored.state.regions().fence().is_some() && !is_home(&restored));
        suspend(&mut restored).unwrap_err();
    }
}

#[test]
fn a_restore_without_the_later_records_is_fenced_by_the_next_announcement() {
    let mut sites = Sites::paired();
    let mut restored = sites.0[MAIN].backup();
    sites.switch_over(MAIN);
    crate::incidents::restore::reincarnate(&mut restored.state);
    sites.0[MAIN] = restored;
    assert_eq!(sites.homes(), [true, true]);
    sites.announce(EU);
    assert_eq!(sites.homes(), [false, true]);
}

/// A region asks for the rules only if their revision differs from that of its copy, and a new copy has revision 0.
#[test]
fn the_rules_of_a_restored_takeover_have_a_revision() {
    let mut sites = Sites::paired();
    let mut restored = sites.0[EU].backup();
    sites.take_over(EU);
    restored.restore(&mut sites.0[EU], None);
    assert!(restored.state.access().revision(&Scope::All) > Revision(0));
}

#[test]
fn a_restored_new_home_waits_for_the_leases_that_it_has_inherited() {
    let mut sites = Sites::paired();
    let mut restored = sites.0[EU].backup();
    sites.switch_over(MAIN);
    restored.restore(&mut sites.0[EU], None);
    assert!(is_home(&restored));
    let (regions, scope) = (restored.state.regions(), ring("a"));
    let waiting = regions.unsettled(&scope, Revision(u64::MAX));
    let waiting: Vec<_> = waiting.map(|(name, ..)| name.clone()).collect();
    assert_eq!(waiting, [name_of(MAIN)]);
}

#[test]
fn a_site_that_answers_with_other_keys_is_compared_again_before_anybody_can_sign() {
    let mut sites = Sites::paired();
    sites.take_over(EU);
    sites.announce(EU);
    let comparison = Comparison {
        pair: sites.0[EU].state.regions().partner().map(|it| it.id),
        difference: Summary::default(),
        offer: offer_of(EU),
        contact: Contact::default(),
    };
    let pair = comparison.pair;
    tell(&mut sites.0[EU], PairEvent::Compared(comparison.into()));
    sites.announce(EU);
    let [returning, home] = &mut sites.0;
    let proposal = |home: &Cluster| home.state.pair_proposal().cloned().expect("it is there");
    assert!(proposal(home).decision().is_some());

    let link = offer_of(EU).fingerprint();
    let mut answer = returning.state.answer_to(link, link);
    answer.site.as_mut().expect("it answers").offer.region = ClusterId([9; 16]);
    let since = Some(proposal(home).ours.since);
    tell(home, PairEvent::Answered((pair, since), answer));
    assert_eq!(proposal(home).decision(), None);
    assert_eq!(home.state.announcement().and_then(|it| it.site), None);
}
