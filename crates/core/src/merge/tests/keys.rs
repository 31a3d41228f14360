//! A key that both sites have.

use super::{effects, life};
use crate::context::Labels;
use crate::ids::{KeyId, VersionNumber};
use crate::merge::{Difference, Effect, Erasure, KeyFacts, Keys, Past, merge_key};
use crate::names::KeyName;
use std::collections::{BTreeMap, BTreeSet};

const FIRST: Option<VersionNumber> = Some(VersionNumber(1));
const SCHEDULED: &str = "DESTROY_SCHEDULED/ACTIVE";
const DISABLED: &str = "DISABLED/ACTIVE";

struct Scene {
    base: KeyFacts,
    home: KeyFacts,
    returning: KeyFacts,
    destroyed: BTreeSet<Option<VersionNumber>>,
    is_signed: bool,
    is_used: bool,
    is_wrapping: bool,
}

impl Scene {
    /// Takes the state of version 1 in the base, at home, and in the returning site.
    fn new(states: [&str; 3]) -> Self {
        let [base, home, returning] = states.map(|state| KeyFacts {
            id: KeyId([2; 16]),
            name: name("a/k"),
            lives: [(None, life("ACTIVE")), (FIRST, life(state))].into(),
            pasts: BTreeMap::new(),
            labels: Labels::default(),
            aliases: BTreeSet::new(),
            settings: String::new(),
        });
        Self {
            base,
            home,
            returning,
            destroyed: BTreeSet::new(),
            is_signed: true,
            is_used: false,
            is_wrapping: false,
        }
    }

    fn merge(&self) -> Vec<Difference> {
        merge_key(&Keys {
            base: Some(&self.base),
            home: &self.home,
            returning: &self.returning,
            destroyed: &self.destroyed,
            is_signed: self.is_signed,
            is_used_at_home: &|_| self.is_used,
            is_wrapping: &|_| self.is_wrapping,
            is_free: &|alias| alias.as_str() != "a/taken",
        })
    }

    #[track_caller]
    fn assert_gives(&self, effect: Effect, words: &str) {
        let found = self.merge();
        assert!(found[0].line.contains(words), "{found:#?}");
        assert_eq!(effects(found), [effect]);
    }
}

fn name(text: &str) -> KeyName {
    KeyName::new(text).unwrap()
}

fn past(key: &mut KeyFacts) -> &mut Past {
    key.pasts.entry(FIRST).or_default()
}

fn becomes(state: &str) -> Effect {
    Effect::Life(FIRST, life(state))
}

fn destroyed(state: &str, is_used: Option<bool>) -> Effect {
    let erasure = is_used.map(|is_used| Erasure {
        key: KeyId([2; 16]),
        version: FIRST,
        is_used,
    });
    Effect::Destroyed(FIRST, life(state), erasure)
}

#[test]
fn only_a_change_of_the_returning_site_gets_a_line() {
    for states in [
        ["ACTIVE", "SUSPENDED", "ACTIVE"],
        ["ACTIVE", "SUSPENDED", "SUSPENDED"],
        ["ACTIVE", "DESTROYED", "DESTROYED"],
        ["ACTIVE", SCHEDULED, SCHEDULED],
    ] {
        assert_eq!(Scene::new(states).merge(), []);
    }
    let scene = Scene::new(["SUSPENDED", "SUSPENDED", "ACTIVE"]);
    scene.assert_gives(Effect::Listed, "It stays SUSPENDED");
    let scene = Scene::new(["ACTIVE", "SUSPENDED", DISABLED]);
    let line = "a/k version 1: SUSPENDED at home, DISABLED in the returning site. It will be DISABLED (before: SUSPENDED)";
    scene.assert_gives(becomes("DISABLED/SUSPENDED"), line);
}

#[test]
fn a_deactivation_is_final_only_if_it_is_signed_and_home_does_not_need_the_version() {
    let mut scene = Scene::new(["ACTIVE", "ACTIVE", "DEACTIVATED"]);
    scene.assert_gives(becomes("DEACTIVATED"), "");
    scene.is_used = true;
    scene.assert_gives(becomes(DISABLED), "");
    (scene.is_used, scene.is_signed) = (false, false);
    scene.assert_gives(becomes(DISABLED), "");
}

#[test]
fn a_scheduled_destruction_passes_the_guards_of_home() {
    let mut scene = Scene::new(["ACTIVE", "ACTIVE", SCHEDULED]);
    past(&mut scene.returning).is_unforced = true;
    scene.assert_gives(becomes(SCHEDULED), "It will be DESTROY_SCHEDULED");
    scene.is_used = true;
    scene.assert_gives(becomes(DISABLED), "Home has used it since the split, and");
    (past(&mut scene.returning).is_unforced, scene.is_wrapping) = (false, true);
    scene.assert_gives(becomes(SCHEDULED), "data keys under it. To keep that data");
}

#[test]
fn only_a_cancellation_in_the_split_counts() {
    let mut scene = Scene::new(["ACTIVE", SCHEDULED, "ACTIVE"]);
    for key in [&mut scene.base, &mut scene.home, &mut scene.returning] {
        past(key).cancellations = 1;
    }
    assert_eq!(scene.merge(), []);
    past(&mut scene.returning).cancellations = 2;
    scene.assert_gives(becomes(DISABLED), "");
    scene.destroyed.insert(FIRST);
    assert_eq!(scene.merge(), [], "another site has destroyed it");
}

#[test]
fn a_destruction_is_an_erasure_only_if_it_is_signed_and_not_cancelled() {
    let mut scene = Scene::new(["ACTIVE", "ACTIVE", "DESTROYED"]);
    let words = "erased at once. Home has not used it";
    scene.assert_gives(destroyed(SCHEDULED, Some(false)), words);
    (scene.is_used, scene.is_wrapping) = (true, true);
    scene.assert_gives(destroyed(SCHEDULED, Some(true)), "it is only scheduled");
    scene.is_signed = false;
    scene.assert_gives(destroyed(SCHEDULED, None), "It will be DESTROY_SCHEDULED");
    (past(&mut scene.home).cancellations, scene.is_signed) = (1, true);
    scene.assert_gives(destroyed(SCHEDULED, None), "Home has cancelled");
}

#[test]
fn the_state_before_a_destruction_counts() {
    let mut scene = Scene::new(["ACTIVE", "ACTIVE", "DESTROYED"]);
    past(&mut scene.returning).last_life = Some(life("COMPROMISED"));
    let scheduled = "DESTROY_SCHEDULED/COMPROMISED";
    scene.assert_gives(destroyed(scheduled, Some(false)), "");

    scene.returning.lives.insert(None, life("DESTROYED"));
    scene.returning.settings = "other".to_owned();
    assert_eq!(effects(scene.merge())[1..], [becomes("COMPROMISED")]);
    scene.home.lives.insert(FIRST, life("DESTROYED"));
    assert_eq!(scene.merge().len(), 1);
}

#[test]
fn a_recovery_counts_in_either_site() {
    let mut scene = Scene::new(["COMPROMISED", "ACTIVE", "COMPROMISED"]);
    scene.assert_gives(becomes("COMPROMISED"), "");
    past(&mut scene.home).recoveries = 1;
    assert_eq!(scene.merge(), []);
    scene.base.lives.insert(FIRST, life("ACTIVE"));
    scene.assert_gives(becomes("COMPROMISED"), "");

    for (states, recoveries, is_recovered) in [
        (["DEACTIVATED", "DEACTIVATED", "ACTIVE"], 1, true),
        (["DESTROY_SCHEDULED", "DEACTIVATED", DISABLED], 1, true),
        (["DEACTIVATED", "DEACTIVATED", "ACTIVE"], 0, false),
        (["DEACTIVATED", "DEACTIVATED", "COMPROMISED"], 1, false),
        (["DEACTIVATED", "SUSPENDED", "ACTIVE"], 1, false),
        // Home has deactivated it in the split.
        (["SUSPENDED", "DEACTIVATED", "ACTIVE"], 1, false),
    ] {
        let mut scene = Scene::new(states);
        past(&mut scene.returning).recoveries = recoveries;
        let recovery = is_recovered.then_some(Effect::Recovery(FIRST));
        scene.assert_gives(recovery.unwrap_or(Effect::Listed), "");
    }
}

#[test]
fn a_label_that_only_the_returning_site_has_changed_comes_if_it_fits() {
    let labels = |value: &str, more: usize| {
        let own = (!value.is_empty()).then(|| ("tier".to_owned(), value.to_owned()));
        let more = (0..more).map(|number| (format!("l{number}"), String::new()));
        Labels::of_key(own.into_iter().chain(more).collect()).unwrap()
    };
    let takes = |value: Option<&str>| Effect::Label("tier".to_owned(), value.map(str::to_owned));
    for ([base, home, theirs], more, effect) in [
        (["1", "1", "2"], 0, Some(takes(Some("2")))),
        (["1", "1", ""], 0, Some(takes(None))),
        (["1", "3", "2"], 0, Some(Effect::Listed)),
        (["", "", "2"], 64, Some(Effect::Listed)),
        (["1", "2", "2"], 0, None),
        (["1", "2", "1"], 0, None),
    ] {
        let mut scene = Scene::new(["ACTIVE"; 3]);
        (scene.base.labels, scene.home.labels) = (labels(base, 0), labels(home, more));
        scene.returning.labels = labels(theirs, 0);
        match effect {
            Some(effect) => scene.assert_gives(effect, "a/k: label \"tier\" is"),
            None => assert_eq!(scene.merge(), []),
        }
    }
}

#[test]
fn home_gets_new_aliases_and_keeps_its_own() {
    let mut scene = Scene::new(["ACTIVE"; 3]);
    scene.base.aliases = ["a/dropped-here", "a/dropped-there"].map(name).into();
    scene.home.aliases = ["a/dropped-there", "a/made-here"].map(name).into();
    scene.returning.aliases = ["a/dropped-here", "a/new", "a/taken"].map(name).into();

    let expected = [Effect::Listed, Effect::Alias(name("a/new")), Effect::Listed];
    assert_eq!(effects(scene.merge()), expected);
}

#[test]
fn other_settings_of_the_returning_site_are_listed() {
    let mut scene = Scene::new(["ACTIVE"; 3]);
    scene.home.settings = "daily".to_owned();
    assert_eq!(scene.merge(), []);
    scene.returning.settings = "daily".to_owned();
    assert_eq!(scene.merge(), []);
    scene.returning.settings = "weekly".to_owned();
    scene.assert_gives(Effect::Listed, "keeps its settings (daily)");
}
