//! What home's rules and home's callers can do in a region.

use crate::incidents::cluster::{Cluster, create, who, write_of};
use crate::incidents::logins::{BINDING, refresh};
use crate::incidents::rules::rule;
use conclave_core::access::ConsoleStep;
use conclave_core::limits::RULES_PER_CHANGE_MAX;
use conclave_core::regions::{RegionStep, Reply, Trust, Update};
use conclave_core::rules::Why;
use conclave_core::{
    Actor, Authentication, Body, Change, ClusterId, Command, KeyringName, Level, NodeId, Refusal,
    TimeMs,
};
use std::collections::BTreeSet;

const OF_HOME: Authentication = Authentication::HomeCertificate([7; 32]);

fn region() -> Cluster {
    let mut region = Cluster::with_custody();
    let follow = RegionStep::Follow {
        home: ClusterId([3; 16]),
        web: Vec::new(),
        trust: Trust::default(),
    };
    region.must("root", Change::Region(follow.into()));
    region
}

#[test]
fn a_region_takes_rights_away_before_it_grants_any() {
    let grants =
        BTreeSet::from(["allow ann user on *", "issuer https://i.example", BINDING].map(rule));
    let revocation = format!("revoke certificate {:064}", 1);
    let above = [
        "deny bob all on *",
        "limit ann encrypt 1/s on *",
        &revocation,
    ]
    .map(rule);
    // The restrictions fill exactly one step.
    let denials =
        (above.len()..RULES_PER_CHANGE_MAX).map(|n| rule(&format!("deny p{n} read on a")));
    let (above, denials) = (BTreeSet::from(above), denials.collect::<BTreeSet<_>>());
    let expected = [&above | &denials, grants.clone()].map(|add| Update::Rules {
        add,
        remove: BTreeSet::new(),
    });
    let reply = Reply {
        rules: vec![
            (None, &grants | &above),
            (KeyringName::new("a").ok(), denials),
        ],
        ..Reply::default()
    };
    assert_eq!(region().state.updates_of(reply), expected);
}

#[test]
fn a_region_sends_the_callers_of_home_back_for_every_write_but_a_login() {
    let mut region = region();
    for (change, expected) in [
        (create("own/k", 1, None), true),
        (Change::Console(ConsoleStep::Invite { code: [1; 32] }), true),
        (refresh("keys"), true),
        (region.login(BINDING), false),
    ] {
        let answer = region.write_by(("root", OF_HOME), change.clone());
        let is_sent_back = matches!(&answer, Err(Refusal::PermissionDenied(refusal)) if matches!(refusal.why, Why::AskHome(_)));
        assert_eq!(is_sent_back, expected, "{change:?}: {answer:?}");
    }
    region.must("root", create("own/k", 1, None));
}

#[test]
fn a_certificate_of_home_needs_the_level_of_regions() {
    for (proof, level) in [
        (Authentication::Certificate([7; 32]), Level::FIRST),
        (OF_HOME, Level::THIRD),
    ] {
        let mut write = write_of([1; 16], "ann", Change::CorrectTime);
        write.actor = Actor::Principal(who("ann"), proof);
        let command = Command {
            node: NodeId(1),
            time: TimeMs(0),
            seed: [0; 32],
            body: Body::Write(write),
        };
        assert_eq!(command.since(), level);
    }
}
