//! The report of who can do what agrees with the meaning of the rules.

use super::rules;
use crate::incidents::cluster::key;
use crate::incidents::rules::rule;
use conclave_core::{Labels, Permission, Target};

/// Asks about the key `a/k`, which has the label `env = dev`, and then about its keyring.
fn on_key_and_keyring<T>(ask: impl Fn(Target<'_>) -> T) -> [T; 2] {
    let labels = Labels::new([("env".to_owned(), "dev".to_owned())].into()).expect("it is short");
    [
        Target::key(&key("a/k"), Some(&labels)),
        Target::keyring("a"),
    ]
    .map(ask)
}

#[test]
fn a_power_comes_from_an_allow_rule_that_reaches_the_target() {
    #[rustfmt::skip]
    let cases = [
        ("allow ann sign on *",                         ["sign", "sign"]),
        ("allow ann sign on *; close a",                ["", ""]),
        ("allow ann sign on a; close a",                ["sign", "sign"]),
        ("allow ann sign on b",                         ["", ""]),
        ("allow ann sign on a/K",                       ["sign", "sign"]),
        ("allow ann sign on a/l",                       ["", "sign"]),
        ("allow ann sign on a when label.env = dev",    ["sign", "sign"]),
        ("allow ann sign on a when label.env = prod",   ["", "sign"]),
        ("allow ann user on a when context.tenant = 1", ["encrypt,decrypt"; 2]),
        ("allow ann read,access,audit,backup on *",     ["read,access", "read,access,audit"]),
        ("limit ann sign 1/s on a",                     ["", ""]),
    ];
    for (lines, expected) in cases {
        let access = rules(lines);
        let acts = on_key_and_keyring(|target| {
            let powers = access.powers(target);
            let acts: Vec<_> = powers.iter().map(|power| power.act.as_str()).collect();
            acts.join(",")
        });
        assert_eq!(acts, expected, "{lines}");
    }
}

#[test]
fn a_denial_of_all_calls_removes_a_power_and_other_restrictions_are_exceptions() {
    enum Left {
        Whole,
        Part,
        Nothing,
    }
    use Left::{Nothing, Part, Whole};
    #[rustfmt::skip]
    let cases = [
        ("ann sign on a",   "deny ann sign on *",                            [Nothing, Nothing]),
        ("ann sign on a",   "deny * sign on a",                              [Nothing, Nothing]),
        ("ann sign on a",   "deny bob sign on a",                            [Whole, Whole]),
        ("* sign on a",     "deny bob sign on a",                            [Part, Part]),
        ("ann sign on a",   "deny ann verify on a",                          [Whole, Whole]),
        ("ann sign on a",   "limit ann sign 1/s on a",                       [Part, Part]),
        ("ann sign on a",   "deny ann sign on a/k",                          [Nothing, Part]),
        ("ann sign on a/k", "deny ann sign on a/K",                          [Nothing, Nothing]),
        ("ann sign on a/k", "deny ann sign on a/l",                          [Whole, Whole]),
        ("ann sign on *",   "deny ann sign on a",                            [Nothing, Nothing]),
        ("ann sign on a",   "deny ann user on a when context.tenant = 1",    [Whole, Whole]),
        ("ann sign on a",   "deny ann sign on a when label.env = dev",       [Nothing, Part]),
        ("ann sign on a",   "deny ann sign on a when label.env = prod",      [Whole, Part]),
        ("ann sign on a",   "deny ann sign on a when hours mon 08:00-09:00", [Part, Part]),
        ("ann sign on a when label.env = dev", "deny ann sign on a when label.env = dev", [Nothing, Nothing]),
    ];
    for (allowed, restriction, left) in cases {
        let access = rules(&format!("allow {allowed}; {restriction}"));
        let restriction = rule(restriction);
        let expected = left.map(|left| match left {
            Whole => vec![(Permission::Sign, vec![])],
            Part => vec![(Permission::Sign, vec![&restriction])],
            Nothing => vec![],
        });
        let powers: [Vec<_>; 2] = on_key_and_keyring(|target| {
            let powers = access.powers(target).into_iter();
            powers.map(|power| (power.act, power.except)).collect()
        });
        assert_eq!(powers, expected, "allow {allowed}; {restriction}");
    }
}
