//! Attacks on rules, closed keyrings and quotas.

use crate::incidents::cluster::{
    Cluster, HOUR, batch, create, key, permits, ring, use_record, who,
};
use crate::incidents::restore::replay;
use conclave_core::{
    Authentication, Call, Change, Direction, ExpectedAlias, KeyListing, Labels, Operation, Outcome,
    Permission, Rule, RulesChange, TimeMs, UseRecord, Verdict,
};
use proptest::prelude::*;

pub(crate) fn rule(line: &str) -> Rule {
    line.parse().unwrap_or_else(|why| panic!("{line}: {why}"))
}

pub(crate) fn add(line: &str) -> Change {
    Change::add_rule(rule(line))
}

pub(crate) fn remove(line: &str) -> Change {
    Change::remove_rule(rule(line))
}

pub(crate) fn label(name: &str, value: &str) -> Change {
    let set = Labels::new([(name.to_owned(), value.to_owned())].into()).expect("it is short");
    Change::SetLabels {
        name: key("a/k"),
        set,
        remove: [].into(),
    }
}

impl Cluster {
    /// With the keys `a/k`, `a/l` and `b/k`.
    pub(crate) fn with_rules(lines: &[&str]) -> Self {
        let mut it = Self::with_custody();
        let keys = (1..)
            .zip(["a/k", "a/l", "b/k"])
            .map(|(id, name)| create(name, id, None));
        for change in keys.chain(lines.iter().map(|it| add(it))) {
            it.must("root", change);
        }
        it
    }

    pub(crate) fn refuses(&mut self, by: &str, change: Change) -> &'static str {
        self.write(by, change)
            .expect_err("it must be refused")
            .reason()
            .as_str()
    }

    /// As a node decides that does not check quotas.
    pub(crate) fn encryption(&self, by: &str, count: u32) -> UseRecord {
        let (principal, operation) = (who(by), Operation::Encrypt);
        let permit = self.state.decide_use(
            &self
                .state
                .call(&principal, &Authentication::Certificate([1; 32]), ""),
            operation,
            Direction::Protect,
            &key("a/k"),
            None,
        );
        let key = Some(permit.expect("it is allowed").used_key());
        let mut record = UseRecord {
            principal,
            operation,
            key,
            count,
            refusal: None,
            ..use_record(&self.state, "")
        };
        self.state.note_hours(&mut record);
        record
    }

    pub(crate) fn records(&mut self, record: UseRecord) -> bool {
        matches!(self.apply(batch(1, self.index, vec![record])), Outcome::Verdicts(it) if it != [Verdict::Retry])
    }

    pub(crate) fn encrypts(&mut self, by: &str, count: u32) -> bool {
        self.records(self.encryption(by, count))
    }
}

#[test]
fn a_rule_that_would_mislead_is_refused() {
    for (line, words) in [
        (
            "allow ann admin on a when hours mon 08:00-09:00",
            "cannot have a condition",
        ),
        ("allow ann access on a/k", "cannot be on one key"),
        ("allow * all on a", "name a principal"),
        ("allow ann sign on a when context.t = 1", "have a context"),
        ("deny ann backup on a", "needs `on *`"),
        (
            "deny ann user on a when label.t = 1 and label.t = 2",
            "one rule for each",
        ),
        ("deny ann user on a/*", "may contain only"),
        ("deny ann user on a when label.t = *", "double quotes"),
        (
            "deny ann user on a when source in 10.1.0.0/8",
            "first address",
        ),
        (
            "deny ann user on a when hours mon 08:60-10:00",
            "hours, such as",
        ),
        (
            "allow ann user on a unless label.t = 1",
            "the end of the rule",
        ),
        ("allow ann unseal on *", "there is no act"),
        ("limit ann user 0/s on a", "above 0"),
        ("limit ann rotate 1/s on a", "limits count only"),
        ("require 2 of x,y,y for destroy on a", "more than M"),
        ("require 1 of x,y for destroy on a", "M from 2"),
        ("require touch for decrypt on a", "its acts are"),
        ("allow ann user on a\nallow bob user on a", "one line"),
    ] {
        let error = line.parse::<Rule>().unwrap_err().to_string();
        assert!(error.contains(words), "{line}: {error}");
    }
}

proptest! {
    #[test]
    fn a_rule_is_what_its_text_says(name in "\\PC{1,9}", value in "[a ,=\"é#]{0,9}", cut in 0_usize..140) {
        let [name, value] = [name, value].map(|it| it.replace('"', "\"\""));
        let line = format!(r#"limit * user , mac 9/day,1/s on a when label."{name}"="{value}" and hours sat-mon 22:00-06:00 -03:30"#);
        prop_assert_eq!(rule(&rule(&line).to_string()), rule(&line));
        // Any beginning of the line is a rule or an error, and no panic.
        drop(line.chars().take(cut).collect::<String>().parse::<Rule>());
    }
}

#[test]
fn conditions_end_exactly() {
    let lines = [
        "allow ann sign on a when hours thu 23:00-01:00 +02:00",
        "allow ann mac on a when source in 10.20.0.0/15",
        "allow ann mac on a when source in fd00::/8",
    ];
    let (cluster, ann) = (Cluster::with_rules(&lines), who("ann"));
    let may = |act, time, source| {
        cluster
            .state
            .access()
            .decide(
                &Call {
                    time: TimeMs(time),
                    source,
                    ..Call::of(&ann)
                },
                act,
                (&ring("a")).into(),
            )
            .is_ok()
    };
    assert_eq!(
        [
            21 * HOUR - 1,
            21 * HOUR,
            23 * HOUR - 1,
            23 * HOUR,
            45 * HOUR
        ]
        .map(|it| may(Permission::Sign, it, "")),
        [false, true, true, false, false]
    );
    assert_eq!(
        ["10.21.255.255:1", "[::ffff:10.20.0.0]:1", "fdff::1"].map(|it| may(
            Permission::Mac,
            0,
            it
        )),
        [true; 3]
    );
    assert_eq!(
        ["10.22.0.0:1", "10.19.255.255", "fe00::", ""].map(|it| may(Permission::Mac, 0, it)),
        [false; 4]
    );
}

#[test]
fn a_use_is_judged_at_the_time_of_its_entry() {
    let mut cluster = Cluster::with_rules(&["allow ann user on a when hours thu 00:00-01:00"]);
    let record = cluster.encryption("ann", 1);
    assert!(cluster.records(record.clone()));
    cluster.time = HOUR;
    assert!(!cluster.records(record));
}

#[test]
fn neither_a_label_nor_an_alias_lets_anybody_in() {
    let mut cluster = Cluster::with_rules(&[
        "allow ann label,alias on a",
        "allow ann user on * when label.env = dev",
        "allow lead admin on a",
        "deny * export on * when label.pci = yes",
        "deny ann all on a/l",
    ]);
    cluster.must("ann", label("team", "x"));
    assert_eq!(
        cluster.refuses("ann", label("env", "dev")),
        "PERMISSION_DENIED"
    );
    cluster.must("lead", label("env", "dev"));
    assert_eq!(
        cluster.refuses("lead", label("pci", "no")),
        "PERMISSION_DENIED"
    );

    let alias = |to, expected| Change::SetAlias {
        alias: key("a/now"),
        target: key(to),
        expected,
    };
    assert_eq!(
        cluster.refuses("ann", alias("a/l", ExpectedAlias::Absent)),
        "PERMISSION_DENIED"
    );
    cluster.must("lead", alias("a/l", ExpectedAlias::Absent));
    assert_eq!(
        cluster.refuses("ann", alias("a/k", ExpectedAlias::Present)),
        "PERMISSION_DENIED"
    );
    assert_eq!(
        cluster.refuses("lead", add("deny ann user on a/now")),
        "NAMED_BY_ALIAS"
    );

    let ann = who("ann");
    let page = cluster.state.keys().page(
        cluster.state.access(),
        &KeyListing::default(),
        &Call::of(&ann),
        None,
        9,
        9,
    );
    assert!(page.keys.iter().map(|it| it.info.name.as_str()).eq(["a/k"]));
    assert!(
        cluster
            .state
            .keys()
            .alias_page(cluster.state.access(), "", None, &Call::of(&ann), None, 9)
            .aliases
            .is_empty()
    );
}

#[test]
fn only_restrictions_reach_a_closed_keyring() {
    let mut cluster = Cluster::with_rules(&["allow ann user on *", "deny * export on *"]);
    let before = cluster.state.access().clone();
    for line in ["close a", "deny * access on a", "deny root all on *"] {
        assert_eq!(cluster.refuses("root", add(line)), "LAST_ADMIN");
    }
    assert_eq!(*cluster.state.access(), before);
    cluster.must("root", add("allow lead admin on a"));
    cluster.must("lead", add("close a"));
    assert_eq!(
        cluster.refuses("root", remove("close a")),
        "PERMISSION_DENIED"
    );
    assert_eq!(
        cluster.refuses("lead", remove("allow lead admin on a")),
        "LAST_ADMIN"
    );
    assert_eq!(
        [ring("a"), ring("b")].map(|it| permits(&cluster.state, "ann", Permission::Decrypt, &it)),
        [false, true]
    );
    assert!(!permits(
        &cluster.state,
        "lead",
        Permission::ExportKey,
        &ring("a")
    ));

    let both = RulesChange {
        add: [rule("allow lead user on a"), rule("allow lead user on b")].into(),
        ..RulesChange::default()
    };
    assert_eq!(cluster.refuses("lead", Change::Rules(both)), "MALFORMED");
    let late = RulesChange {
        add: [rule("allow lead user on a")].into(),
        expected: Some(before.revision_on("a")),
        ..RulesChange::default()
    };
    assert_eq!(
        cluster.refuses("lead", Change::Rules(late)),
        "RULES_CHANGED"
    );
    assert_eq!(cluster.reloaded(), cluster.state);
}

#[test]
fn the_log_counts_each_principals_items_exactly() {
    let mut cluster =
        Cluster::with_rules(&["allow * user on a", "limit * encrypt 6/s, 10/day on *"]);
    assert_eq!(
        [4, 3, 2, 1].map(|it| cluster.encrypts("ann", it)),
        [true, false, true, false]
    );
    assert!(cluster.encrypts("bob", 6));
    assert!(
        cluster
            .state
            .check_quotas(&mut cluster.encryption("ann", 1), || TimeMs(1_999))
            .is_err()
    );
    assert!(
        cluster
            .state
            .check_quotas(&mut cluster.encryption("ann", 1), || TimeMs(2_000))
            .is_ok()
    );
    cluster.state = cluster.reloaded();
    cluster.time = 2_000;
    assert_eq!(
        [5, 2, 2, 1].map(|it| cluster.encrypts("ann", it)),
        [false, true, true, false]
    );
    let alerts: Vec<_> = cluster
        .leaves()
        .into_iter()
        .filter(|it| it.operation == "QuotaNearlyUsed")
        .collect();
    assert!(matches!(&alerts[..], [one] if one.detail.starts_with("ann has used 8 of 10")));
    cluster.time = 24 * HOUR;
    assert!(cluster.encrypts("ann", 6));
}

#[test]
fn an_unusual_hour_causes_one_alert() {
    let mut cluster =
        Cluster::with_rules(&["allow ann user on a", "limit ann user 100000/day on a"]);
    let alerts = [(0, 1), (1, 160), (25, 749), (25, 1), (25, 900)].map(|(hour, items)| {
        cluster.time = hour * HOUR;
        assert!(cluster.encrypts("ann", items));
        cluster
            .leaves()
            .iter()
            .any(|it| it.operation == "UnusualRate")
    });
    assert_eq!(alerts, [false, false, false, true, false]);
}

#[test]
fn a_restore_repeats_revocations_by_rule_and_by_label() {
    let mut cluster = Cluster::with_rules(&["allow ann user on a", "allow bob user on a"]);
    let mut restored = cluster.reloaded();
    for change in [
        add("deny * user on a when label.frozen = yes"),
        remove("allow bob user on a"),
        label("frozen", "yes"),
    ] {
        cluster.must("root", change);
    }
    for record in cluster.leaves() {
        replay(&mut restored, &record);
    }
    assert!(restored.access().rules().eq(cluster.state.access().rules()));
    assert!(
        restored
            .access()
            .decide(
                &Call::of(&who("ann")),
                Permission::Decrypt,
                restored.keys().target(&key("a/k"))
            )
            .is_err()
    );
}
