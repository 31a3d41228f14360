//! The lines that the custodians see before a merge.

use super::{EU, MAIN, Sites};
use crate::incidents::aliases::set;
use crate::incidents::cluster::{Cluster, DAY, create, destroy, rotate, transition, transition_of};
use crate::incidents::data_key_lives::{ONE, change, is_recorded, registration};
use crate::incidents::logins::{BINDING, ISSUER, refresh};
use crate::incidents::regions::Pair;
use crate::incidents::rules::{add, remove};
use conclave_core::Transition::{Deactivate, Disable, MarkCompromised, Suspend};
use conclave_core::regions::StatesCursor;
use conclave_core::{Change, ExpectedAlias, LifeStep, Pairs};

const ANN: &str = "allow ann user on a";
const PERSON: &str = "a/0123456789abcdef0123456789abcdef";

/// A pair in which `home` has taken over from `returning`. Both have the key `a/k`, and [`ANN`].
struct Split {
    home: Cluster,
    returning: Cluster,
}

impl Split {
    fn new() -> Self {
        Self::after(|_| ())
    }

    fn after(shared: impl FnOnce(&mut Cluster)) -> Self {
        let mut sites = Sites::paired();
        sites.0[MAIN].make([add(ANN)]);
        shared(&mut sites.0[MAIN]);
        sites.renew(EU);
        sites.0.iter_mut().for_each(|site| site.wait(1_000));
        sites.take_over(EU);
        sites.0.iter_mut().for_each(|site| site.wait(1_000));
        let [returning, home] = sites.0;
        Self { home, returning }
    }

    #[track_caller]
    fn assert_lines(&self, expected: &[&str]) {
        let mut sites = Sites([self.returning.clone(), self.home.clone()]);
        sites.announce(EU);
        assert_lines(&sites.0[EU], &sites.0[MAIN], expected);
    }
}

/// In an expected line, `…` stands for any words.
#[track_caller]
fn assert_lines(home: &Cluster, returning: &Cluster, expected: &[&str]) {
    let (mut lines, mut cursor) = (Vec::new(), Some(StatesCursor::START));
    while let Some((page, next)) = cursor.and_then(|at| returning.state.states_page(&at)) {
        lines.extend(home.state.preview(&page).into_iter().map(|it| it.line));
        cursor = next;
    }
    let fits = |(line, pattern): (&String, &&str)| match pattern.split_once('…') {
        Some((start, end)) => line.starts_with(start) && line.ends_with(end),
        None => line == pattern,
    };
    let is_right = lines.len() == expected.len() && lines.iter().zip(expected).all(fits);
    assert!(is_right, "{lines:#?}");
}

impl Cluster {
    #[track_caller]
    fn make(&mut self, changes: impl IntoIterator<Item = Change>) {
        for change in changes {
            self.write("root", change).expect("it is allowed");
        }
    }

    fn wait(&mut self, ms: u64) {
        self.tick_at(self.time + ms);
    }

    fn schedule(&mut self, name: &str, version: Option<u32>) {
        let mut scheduling = destroy(name, version, 1);
        if let Change::ScheduleDestruction { unused_for_ms, .. } = &mut scheduling {
            *unused_for_ms = None;
        }
        self.make([transition_of(name, version, Disable), scheduling]);
    }

    fn destroy(&mut self, name: &str, version: Option<u32>) {
        self.schedule(name, version);
        self.wait(2 * DAY);
        self.wait(2 * DAY);
    }

    fn register(&mut self) {
        assert!(is_recorded(self, registration(self, ONE, Pairs::default())));
    }

    fn delete_data_key(&mut self) {
        let deactivation = change(ONE, Some(LifeStep::Deactivate(None)));
        self.make([
            Change::DataKey(deactivation.into()),
            Change::DeleteDataKey { id: ONE },
        ]);
    }
}

fn alias(alias: &str, target: &str) -> Change {
    set(alias, target, ExpectedAlias::Absent)
}

#[test]
fn what_only_home_has_changed_gets_no_line() {
    let mut split = Split::new();
    split
        .home
        .make([create("a/new", 2, None), transition("a/k", Suspend)]);
    split.home.make([
        remove(ANN),
        add("allow bea user on a"),
        add("deny cem user on a"),
    ]);
    split.assert_lines(&[]);
}

#[test]
fn a_key_of_the_returning_site_comes_back_with_its_free_aliases() {
    let mut split = Split::new();
    split.returning.make([
        create("a/new", 2, None),
        alias("a/free", "a/new"),
        alias("a/taken", "a/new"),
    ]);
    split.home.make([alias("a/taken", "a/k")]);
    split.assert_lines(&[
        "a/new: only the returning site has it. It comes back SUSPENDED",
        "alias a/free: …Home gets it",
        "alias a/taken: …Home keeps its own use of the name",
    ]);
    split.home.make([create("a/new", 3, None)]);
    split.assert_lines(&[
        "a/new: each site has its own key of this name. That of the returning site comes back DISABLED, as a/released/02…",
        "alias a/free: …",
        "alias a/taken: …",
    ]);
}

#[test]
fn the_destruction_of_a_key_that_home_lacks_disables_its_namesake() {
    const NAMESAKE: &str = "…Home's will be DISABLED";
    for (name, is_destroyed, has_namesake, lines) in [
        (
            "a/new",
            false,
            false,
            &["…It comes back DESTROY_SCHEDULED"][..],
        ),
        ("a/new", true, false, &["…It comes back DESTROYED"]),
        ("a/new", false, true, &["a/new: each site has its own key…"]),
        (
            "a/new",
            true,
            true,
            &["a/new: each site has its own key…", NAMESAKE],
        ),
        (PERSON, false, true, &["…erase them again", NAMESAKE]),
    ] {
        let mut split = Split::new();
        split.returning.make([create(name, 2, None)]);
        split.home.make(has_namesake.then(|| create(name, 3, None)));
        if is_destroyed {
            split.returning.destroy(name, None);
        } else {
            split.returning.schedule(name, None);
        }
        split.assert_lines(lines);
    }
}

#[test]
fn a_version_of_the_returning_site_comes_back_and_protects_nothing() {
    let mut split = Split::new();
    split
        .returning
        .make([rotate("a/k", 1, 2), rotate("a/k", 1, 3)]);
    let third = "a/k version 3: only the returning site has it. It comes back SUSPENDED";
    split.assert_lines(&["a/k version 2: …It comes back SUSPENDED", third]);
    split.returning.schedule("a/k", Some(2));
    split.assert_lines(&["a/k version 2: …It comes back DESTROY_SCHEDULED", third]);
    split.returning.wait(2 * DAY);
    split.assert_lines(&["a/k version 2: …It comes back DESTROYED", third]);
    split
        .returning
        .make([transition_of("a/k", Some(1), MarkCompromised)]);
    split.assert_lines(&[
        "a/k version 1: …It will be COMPROMISED",
        "a/k version 2: …",
        third,
        "a/k: its primary version will no longer protect data…",
    ]);
}

#[test]
fn a_key_that_home_has_destroyed_says_what_the_returning_site_loses() {
    let mut split = Split::after(|site| site.destroy("a/k", None));
    split.assert_lines(&[]);

    // A standby that has missed the destruction.
    let mut sites = Sites::paired();
    sites.0[MAIN].make([rotate("a/k", 1, 2)]);
    let mut home = sites.0[MAIN].clone();
    sites.0[MAIN].make([rotate("a/k", 1, 3)]);
    sites.renew(EU);
    home.destroy("a/k", None);
    split.returning = sites.0[EU].clone();
    assert_lines(
        &home,
        &split.returning,
        &[
            "a/k: DESTROYED at home, ACTIVE in the returning site. That copy will be erased, with 1 version(s) that only it has. That site has never used it",
        ],
    );
}

#[test]
fn of_an_outdated_copy_only_material_and_compromises_count() {
    let mut sites = Sites::paired();
    sites.0[MAIN].make([
        add(ANN),
        create("a/l", 2, None),
        create("a/m", 3, None),
        create("a/n", 4, None),
    ]);
    sites.0[MAIN].register();
    sites.0[MAIN].make([transition("a/n", MarkCompromised)]);
    let home = sites.0[MAIN].clone();
    sites.0[MAIN].delete_data_key();
    sites.0[MAIN].make([
        remove(ANN),
        rotate("a/k", 1, 2),
        transition("a/l", MarkCompromised),
        transition("a/m", Deactivate),
    ]);
    sites.renew(EU);
    assert_lines(
        &home,
        &sites.0[EU],
        &[
            "a/k version 2: only the returning site has it…",
            "a/l: only the returning site knows that it is COMPROMISED. Home takes that",
        ],
    );
}

#[test]
fn a_data_key_of_the_returning_site_comes_back() {
    let mut split = Split::new();
    split.returning.register();
    split.assert_lines(&["data key …only the returning site has it. It comes back"]);
    let mut home = split.home.clone();
    split.home.make([transition("a/k", Deactivate)]);
    split
        .assert_lines(&["data key …is DEACTIVATED at home. It opens only if home takes that back"]);

    // A repeated request gives the same id to another data key.
    home.wait(1);
    home.register();
    split.home = home;
    let id = ONE.to_string();
    split.assert_lines(&[&format!(
        "data key {id}: each site has its own under this id…"
    )]);
    split.returning.delete_data_key();
    split.assert_lines(&["data key …Home has made this one in the split, and keeps it"]);
}

#[test]
fn a_data_key_that_either_site_has_deleted_stays_deleted() {
    let mut split = Split::after(Cluster::register);
    split.assert_lines(&[]);
    split.home.delete_data_key();
    split.assert_lines(&[]);

    let mut split = Split::after(Cluster::register);
    let compromise = change(ONE, Some(LifeStep::MarkCompromised));
    split.returning.make([Change::DataKey(compromise.into())]);
    split.assert_lines(&["data key …marked it as compromised. Home does the same"]);
    split.returning.make([Change::DeleteDataKey { id: ONE }]);
    split.assert_lines(&["data key …has deleted it. Home does the same"]);
}

#[test]
fn a_region_knows_of_a_deletion_from_before_its_first_copy() {
    let mut pair = Pair::linked(Cluster::with_custody());
    pair.home.make([create("a/k", 1, None), add(ANN)]);
    pair.home.register();
    pair.home.delete_data_key();
    pair.share("a");
    let [home, region] = [&pair.home, &pair.region].map(|it| it.state.erasures().spent.get(ONE));
    assert!(home.is_some());
    assert_eq!(region, home);
    pair.region.check_reload();
}

#[test]
fn home_takes_the_rules_that_restrict() {
    let mut split = Split::after(|site| site.make([add("deny dan user on a")]));
    split.returning.make([
        remove(ANN),
        remove("deny dan user on a"),
        add("allow bea user on a"),
        add("deny cem user on a"),
    ]);
    split.assert_lines(&[
        "rule `deny dan user on a`: the returning site lacks it. Home keeps it",
        "rule `deny cem user on a`: only the returning site has it. Home gets it",
        "rule `allow bea user on a`: only the returning site has it. Home does not get it",
        "rule `allow ann user on a`: the returning site has removed it. Home does the same",
    ]);
}

#[test]
fn an_edit_does_not_bring_back_a_right_that_the_returning_site_has_removed() {
    for (edit, lines) in [
        (
            "allow ann decrypt on a/k",
            &["rule `allow ann decrypt on a/k`: …Home removes it"][..],
        ),
        ("allow ann decrypt on a/new", &[]),
        ("allow bea decrypt on a", &[]),
        (
            "allow ann decrypt on *",
            &["rule `allow ann user on a`: both sites have removed it…"],
        ),
    ] {
        let mut split = Split::new();
        split.returning.make([remove(ANN)]);
        split
            .home
            .make([create("a/new", 2, None), remove(ANN), add(edit)]);
        split.assert_lines(lines);
    }
}

#[test]
fn a_merge_leaves_home_an_administrator() {
    const ROOT: &str = "allow root admin on *";
    let others = [
        "allow bea user on *",
        "allow cem admin on a",
        "deny dan admin on *",
    ];
    let mut split = Split::after(|site| site.make(others.map(add)));
    split
        .returning
        .make([add("allow eva admin on *"), remove(ROOT)]);
    let eva = "rule `allow eva admin on *`: …Home does not get it";
    split.assert_lines(&[
        "rule `allow root admin on *`: …and then remove this one",
        eva,
    ]);
    split.home.make([add("allow fay admin on *")]);
    split.assert_lines(&["rule `allow root admin on *`: …Home does the same", eva]);
}

#[test]
fn a_denial_on_a_name_that_is_an_alias_at_home_follows_its_key() {
    let mut split = Split::new();
    split.home.make([alias("a/new", "a/k")]);
    split
        .returning
        .make([add("deny ann user on a/new"), add("deny ann user on a/k")]);
    let plain = "rule `deny ann user on a/k`: only the returning site has it. Home gets it";
    split.assert_lines(&["…the name is an alias at home. Home does not get it", plain]);
    split.returning.make([create("a/new", 2, None)]);
    split.assert_lines(&[
        "rule `deny ann user on a/new`: only the returning site has it, and the name is an alias at home. Home gets it for a/released/02…",
        plain,
        "a/new: each site has its own key of this name…",
    ]);
}

#[test]
fn other_keys_of_an_issuer_are_listed() {
    let mut split = Split::after(|site| {
        site.make([
            add("allow root refresh on *"),
            add(ISSUER),
            add(BINDING),
            refresh("one"),
        ]);
    });
    split.assert_lines(&[]);
    split.returning.make([refresh("two")]);
    split.assert_lines(&["issuer https://i.example: the sites have different keys of it…"]);
    split.returning.make([remove(BINDING), remove(ISSUER)]);
    split.assert_lines(&[
        "rule `bind ann…Home does the same",
        "rule `issuer…Home does the same",
    ]);
}

#[test]
fn an_enrolment_comes_only_if_a_rule_needs_it() {
    let enrolment = format!("enrol ann SHA256:{} on *", "0".repeat(43));
    let mut split = Split::new();
    split.returning.make([add(&enrolment)]);
    split.assert_lines(&["rule `enrol ann…Home does not get it"]);
}

#[test]
fn a_new_key_whose_export_is_denied_is_listed_before_the_other_site_gets_it() {
    let mut split = Split::new();
    split
        .home
        .make([create("a/new", 2, None), add("deny * export on a/new")]);
    split.assert_lines(&["a/new: the returning site gets a copy…denies its export"]);
    split.home.destroy("a/new", None);
    split.assert_lines(&[]);
}

#[test]
fn an_outdated_copy_changes_no_data_key() {
    let mut sites = Sites::paired();
    sites.0[MAIN].make([add(ANN)]);
    sites.0[MAIN].register();
    let home = sites.0[MAIN].clone();
    let deactivation = change(ONE, Some(LifeStep::Deactivate(None)));
    sites.0[MAIN].make([Change::DataKey(deactivation.into())]);
    sites.renew(EU);
    assert_lines(&home, &sites.0[EU], &[]);
}

/// Home has taken its keyrings back, and does not know when the other site took them.
#[test]
fn a_deletion_counts_if_the_time_of_the_split_is_unknown() {
    let mut sites = Sites::paired();
    sites.0[MAIN].make([add(ANN)]);
    sites.0[MAIN].register();
    sites.renew(EU);
    sites.take_over(EU);
    sites.0[EU].delete_data_key();
    sites.announce(EU);
    sites.take_over(MAIN);
    sites.announce(MAIN);
    let line = "data key …has deleted it. Home does the same";
    assert_lines(&sites.0[MAIN], &sites.0[EU], &[line]);
}
