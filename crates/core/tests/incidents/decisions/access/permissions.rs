//! What a set of rules allows, and which changes of rules a cluster accepts.

use super::rules;
use crate::incidents::cluster::{Cluster, ring, who};
use crate::incidents::logins::credential;
use crate::incidents::rules::{add, remove};
use conclave_core::{Call, Level, Permission, Standing, Target};

#[test]
fn a_denial_counts_only_while_its_condition_holds() {
    let access = rules("allow ann user on a; deny ann user on a when source in 10.0.0.0/8");
    let ann = who("ann");
    for (source, is_allowed) in [("10.0.0.1", false), ("192.0.2.1", true)] {
        let call = Call {
            source,
            ..Call::of(&ann)
        };
        let decision = access.decide(&call, Permission::Encrypt, Target::keyring("a"));
        assert_eq!(decision.is_ok(), is_allowed, "{source}");
    }
}

#[test]
fn random_bytes_need_a_keyring_and_an_unknown_id_needs_any_key() {
    let (ann, scope) = (who("ann"), ring("a"));
    let (certificate, api_key) = (Standing::Certified, Standing::Credential(&scope));
    for (lines, standing, expected) in [
        ("allow ann user on b", certificate, [true, true]),
        ("allow ann user on a/k", certificate, [false, true]),
        ("allow ann sign on a", certificate, [false, false]),
        ("deny ann user on a", certificate, [false, false]),
        ("allow ann user on *", api_key, [true, true]),
        ("allow ann user on a/k", api_key, [false, true]),
        ("allow ann random on b", api_key, [false, false]),
    ] {
        let call = Call {
            standing,
            ..Call::of(&ann)
        };
        let may = |act| rules(lines).decide_anywhere(&call, act).is_ok();
        let allowed = [Permission::Random, Permission::Decrypt].map(may);
        assert_eq!(allowed, expected, "{lines} {standing:?}");
    }
}

#[test]
fn a_keyring_admits_by_its_own_rules_and_while_open_by_those_above() {
    for (lines, expected) in [
        ("allow ann read on a/k", true),
        ("allow ann read on *", true),
        ("allow ann read on a; close a", true),
        ("allow ann read on *; close a", false),
        ("allow ann read on b; allow bob read on a", false),
        ("deny ann read on a", false),
    ] {
        assert_eq!(rules(lines).admits(&who("ann"), "a"), expected, "{lines}");
    }
}

#[test]
fn only_a_denial_of_everything_everywhere_shuts_a_principal_out() {
    for (line, expected) in [
        ("deny ann all on *", true),
        ("deny ann all on a", false),
        ("deny ann admin,user,bridge,refresh on *", false),
        ("allow ann all on *", false),
    ] {
        assert_eq!(rules(line).is_shut_out(&who("ann")), expected, "{line}");
    }
}

#[test]
fn each_rule_is_counted_once() {
    for (lines, count) in [("", 0), ("close a; allow ann user on *; close a", 2)] {
        let access = rules(lines);
        assert_eq!((access.len(), access.is_empty()), (count, count == 0));
    }
}

#[test]
fn a_node_restarts_after_a_keyring_has_lost_its_last_rule() {
    let mut cluster = Cluster::with_rules(&["allow ann user on a"]);
    cluster.must("root", remove("allow ann user on a"));
    cluster.check_reload();
}

#[test]
fn an_api_key_has_one_rule_also_at_the_first_level() {
    let mut cluster = Cluster::at(Level::FIRST);
    cluster.must("root", add(&credential("a")));
    let reason = cluster.refuses("root", add(&credential("b")));
    assert_eq!(reason, "CREDENTIAL_EXISTS");
}
