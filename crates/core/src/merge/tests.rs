//! The table of docs/adr/0095, row by row. A state is written as `STATE` or `STATE/EARLIER`.

mod base;
mod keys;

use super::*;
use crate::ids::{DataKeyId, KeyId, TimeMs, VersionNumber};
use crate::lifecycle::{KeyState, Life};
use crate::limits::{DIFFERENCE_BYTES_MAX, DIFFERENCE_LINE_BYTES_MAX};
use crate::rules::Rule;

fn life(text: &str) -> Life {
    let mut states = text.split('/').map(|name| KeyState::parse(name).unwrap());
    Life {
        state: states.next().unwrap(),
        earlier: states.next(),
    }
}

fn rule(text: &str) -> Rule {
    text.parse().unwrap()
}

/// The base, home, the returning site, the result, and what else has happened.
const LIVES: &str = "
    ACTIVE                    ACTIVE                    SUSPENDED                 SUSPENDED
    ACTIVE                    SUSPENDED                 ACTIVE                    SUSPENDED
    SUSPENDED                 ACTIVE                    SUSPENDED                 ACTIVE
    SUSPENDED                 SUSPENDED                 ACTIVE                    SUSPENDED
    unknown                   ACTIVE                    SUSPENDED                 SUSPENDED
    ACTIVE                    ACTIVE                    DISABLED/ACTIVE           DISABLED/ACTIVE
    ACTIVE                    DISABLED/ACTIVE           SUSPENDED                 DISABLED/SUSPENDED
    DISABLED/ACTIVE           ACTIVE                    DISABLED/ACTIVE           ACTIVE
    ACTIVE                    ACTIVE                    DEACTIVATED               DEACTIVATED
    ACTIVE                    ACTIVE                    DEACTIVATED               DISABLED/ACTIVE            needed
    ACTIVE                    ACTIVE                    COMPROMISED               COMPROMISED                needed
    COMPROMISED               ACTIVE                    COMPROMISED               COMPROMISED
    ACTIVE                    COMPROMISED               DEACTIVATED               DEACTIVATED
    ACTIVE                    DEACTIVATED               COMPROMISED               DEACTIVATED
    PRE_ACTIVE                PRE_ACTIVE                ACTIVE                    SUSPENDED
    PRE_ACTIVE                ACTIVE                    ACTIVE                    ACTIVE
    PRE_ACTIVE                PRE_ACTIVE                COMPROMISED               COMPROMISED
    PRE_ACTIVE                PRE_ACTIVE                DEACTIVATED               DISABLED/SUSPENDED         needed
    ACTIVE                    ACTIVE                    DESTROY_SCHEDULED/ACTIVE  DESTROY_SCHEDULED/ACTIVE
    ACTIVE                    ACTIVE                    DESTROY_SCHEDULED/ACTIVE  DISABLED/ACTIVE            home-cancelled
    ACTIVE                    DESTROY_SCHEDULED/ACTIVE  ACTIVE                    DESTROY_SCHEDULED/ACTIVE
    ACTIVE                    DESTROY_SCHEDULED/ACTIVE  ACTIVE                    DISABLED/ACTIVE            other-cancelled
    unknown                   DESTROY_SCHEDULED/ACTIVE  ACTIVE                    DISABLED/ACTIVE
    DISABLED/ACTIVE           ACTIVE                    DESTROY_SCHEDULED/ACTIVE  DISABLED/ACTIVE            home-cancelled
    DESTROY_SCHEDULED/ACTIVE  DESTROY_SCHEDULED/ACTIVE  DISABLED/ACTIVE           DISABLED/ACTIVE            other-cancelled
    DESTROY_SCHEDULED/ACTIVE  ACTIVE                    DESTROY_SCHEDULED/ACTIVE  ACTIVE                     home-cancelled
    DEACTIVATED               DEACTIVATED               DESTROY_SCHEDULED         DESTROY_SCHEDULED
    ACTIVE                    SUSPENDED                 DESTROYED                 DESTROY_SCHEDULED/SUSPENDED
    ACTIVE                    DESTROYED                 ACTIVE                    DESTROYED";

#[test]
fn a_right_that_either_site_has_taken_away_stays_away() {
    for row in LIVES.trim().lines() {
        let cells: Vec<_> = row.split_whitespace().collect();
        let side = |index: usize, word| Side {
            life: life(cells[index]),
            has_cancelled: cells.contains(&word),
        };
        let base = (cells[0] != "unknown").then(|| life(cells[0]));
        let (home, other) = (side(1, "home-cancelled"), side(2, "other-cancelled"));
        let merged = merge_life(base, home, other, cells.contains(&"needed"));
        assert_eq!(merged, life(cells[3]), "{row}");
    }
}

#[test]
fn only_a_change_that_restricts_comes_from_the_returning_site() {
    let enrolment = format!("enrol ann SHA256:{} on *", "0".repeat(43));
    let permitting = ["allow ann user on a", &enrolment].map(rule);
    let denial = rule("deny ann encrypt on a");
    // The base, home, the returning site, and the results for a permitting rule and for a denial.
    for (base, home, other, permits, denies) in [
        (Some(true), true, false, false, true),
        (Some(true), false, true, false, false),
        (Some(false), false, true, false, true),
        (Some(false), true, false, true, true),
        (None, false, true, false, true),
        (None, true, false, true, true),
    ] {
        for rule in &permitting {
            assert_eq!(merge_rule(rule, base, home, other), permits, "{rule}");
        }
        assert_eq!(merge_rule(&denial, base, home, other), denies);
    }
}

#[test]
fn an_edit_replaces_a_rule_if_it_gives_the_same_caller_some_of_its_rights() {
    let credential = |name: &str, id: &str, year: u32| {
        let id = id.repeat(16);
        format!("credential {name} {id} for a until {year}-01-01T00:00:00Z")
    };
    let binding = |issuer: &str, sub: u32| format!("bind ann to https://{issuer} when sub = {sub}");
    let (api_key, login) = (credential("ann", "11", 2030), binding("i.example", 1));
    let old = "allow ann encrypt,decrypt on a/k";
    for (old, new, is_edit) in [
        (old, "allow ann decrypt on a/k", true),
        (old, "allow ann decrypt on a", true),
        (old, "allow ann decrypt on a/other", false),
        (old, "allow ann sign on a/k", false),
        (old, "allow bea decrypt on a/k", false),
        (old, "deny ann decrypt on a/k", false),
        (&api_key, &credential("ann", "11", 2031), true),
        (&api_key, &credential("ann", "22", 2030), false),
        (&api_key, &credential("bea", "11", 2030), false),
        (&api_key, &login, false),
        (&login, &format!("{login} and job = x"), true),
        (&login, &binding("i.example", 2), false),
        (&login, &binding("other.example", 1), false),
    ] {
        assert_eq!(replaces(&rule(new), &rule(old)), is_edit, "{new}");
    }
}

fn data_key(state: KeyState, deactivate_at: Option<u64>) -> DataKeyFacts {
    DataKeyFacts {
        id: DataKeyId([1; 16]),
        key: KeyId([2; 16]),
        version: VersionNumber(1),
        is_destroyed: false,
        created_at: TimeMs(1),
        state: Some(state),
        deactivate_at: deactivate_at.map(TimeMs),
        changed_at: None,
        labels: [0; 16],
        recoveries: 0,
    }
}

fn effects(found: Vec<Difference>) -> Vec<Effect> {
    found.into_iter().map(|found| found.effect).collect()
}

#[test]
fn the_state_of_a_data_key_only_moves_on() {
    use DataKeyStep::{Activate, Deactivate, MarkCompromised};
    use KeyState::{Active, Compromised, Deactivated, PreActive};
    let ends = |at| Some(Deactivate(TimeMs(at)));
    for (ours, theirs, step) in [
        ((PreActive, None), (Active, None), Some(Activate)),
        ((PreActive, None), (PreActive, None), None),
        ((Active, None), (Active, None), None),
        ((Active, None), (Deactivated, None), ends(0)),
        ((Active, None), (Active, Some(5)), ends(5)),
        ((Active, Some(6)), (Active, Some(5)), ends(5)),
        ((Active, Some(5)), (Active, Some(5)), None),
        ((Active, Some(4)), (Active, Some(5)), None),
        ((Deactivated, Some(6)), (Deactivated, Some(5)), None),
        (
            (Deactivated, None),
            (Compromised, None),
            Some(MarkCompromised),
        ),
        ((Compromised, None), (Compromised, None), None),
    ] {
        let [ours, theirs] = [ours, theirs].map(|(state, end)| data_key(state, end));
        let expected = Vec::from_iter(step.map(|step| Effect::DataKey(ours.id, step)));
        let found = effects(merge_data_key(&ours, &theirs));
        assert_eq!(found, expected, "{ours:?} and {theirs:?}");
    }
}

#[test]
fn later_labels_of_a_data_key_are_listed() {
    for (labels, changed_at, count) in [(1, 6, 1), (1, 5, 0), (1, 4, 0), (0, 6, 0)] {
        let [mut ours, mut theirs] = [(); 2].map(|()| data_key(KeyState::Active, None));
        ours.changed_at = Some(TimeMs(5));
        (theirs.labels, theirs.changed_at) = ([labels; 16], Some(TimeMs(changed_at)));
        assert_eq!(merge_data_key(&ours, &theirs).len(), count);
    }
}

#[test]
fn a_data_key_that_only_one_site_has_rewrapped_is_listed_if_its_old_version_is_gone() {
    for (gone, version, words) in [
        ([true, false], 2, Some("and hands that back")),
        ([false, true], 2, Some("and keeps it")),
        ([true, false], 1, None),
        ([false, true], 1, None),
        ([false, false], 2, None),
    ] {
        let [ours, mut theirs] = gone.map(|is_destroyed| DataKeyFacts {
            is_destroyed,
            ..data_key(KeyState::Active, None)
        });
        theirs.version = VersionNumber(version);
        let found = merge_data_key(&ours, &theirs);
        let ending = found
            .first()
            .and_then(|found| found.line.rsplit(", ").next());
        assert_eq!(ending, words);
    }
}

fn difference(subject: &str, effect: Effect) -> Difference {
    Difference::new(subject, "x", None, effect)
}

#[test]
fn a_line_is_short_and_has_nothing_that_a_terminal_obeys() {
    assert_eq!(difference("a\u{1b}", Effect::Listed).line, "a\\u{1b}: x");
    let long = difference(&"a".repeat(2 * DIFFERENCE_LINE_BYTES_MAX), Effect::Listed);
    assert_eq!(long.line, "a".repeat(DIFFERENCE_LINE_BYTES_MAX) + "…");
}

#[test]
fn custodians_see_what_is_final_first_and_nothing_else_is_erased() {
    let erasure = |number| Erasure {
        key: KeyId([2; 16]),
        version: Some(VersionNumber(number)),
        is_used: false,
    };
    let erased = |number| Effect::Destroyed(None, Life::DEACTIVATED, Some(erasure(number)));
    let mut summary = Summary::default();
    summary.add(vec![
        difference("a", Effect::Returns),
        difference("b", Effect::Listed),
        difference("c", Effect::Life(None, life("SUSPENDED"))),
        difference("d", Effect::Life(None, Life::DEACTIVATED)),
        difference("e", erased(0)),
    ]);
    assert_eq!(summary.lines(), ["e: x", "d: x", "c: x", "b: x", "a: x"]);

    let long = |number: u32| difference(&format!("f{number:0>900}"), erased(number));
    summary.add((1..=100).map(long).collect());
    let shown = summary.lines().len();
    assert!(summary.is_bounded() && summary.count == 105);
    assert_eq!(shown, 1 + DIFFERENCE_BYTES_MAX / 904);
    assert_eq!(summary.erasures(), (0..).take(shown).map(erasure).collect());
}

#[test]
fn a_list_that_could_mislead_a_terminal_is_not_bounded() {
    for line in ["", "a\nb"] {
        let (mut summary, mut found) = (Summary::default(), difference("a", Effect::Listed));
        found.line = line.to_owned();
        summary.add(vec![found]);
        assert!(!summary.is_bounded(), "{line:?}");
    }
}

#[test]
fn a_home_that_has_gone_back_lists_each_change_but_a_compromise() {
    let step = |step| Effect::DataKey(DataKeyId([1; 16]), step);
    for (effect, is_listed) in [
        (Effect::Life(None, Life::DEACTIVATED), true),
        (Effect::Life(None, Life::COMPROMISED), false),
        (step(DataKeyStep::Delete(0)), true),
        (step(DataKeyStep::MarkCompromised), false),
        (Effect::Returns, false),
    ] {
        let left_out = difference("a", effect).left_out();
        let expected = is_listed.then_some(Effect::Lost);
        assert_eq!(left_out.map(|found| found.effect), expected);
    }
}

#[test]
fn the_decision_of_the_custodians_names_the_count_and_the_digest_of_the_lines() {
    // printf 'a: x\nb: y' | sha256sum
    let digest = "b98320cf051c6f39b14148b578407187dc743f1bb892f5873d78eebd17a6fb96";
    assert_eq!(
        Summary::words(&["a: x".to_owned(), "b: y".to_owned()], 3),
        format!(", merge 3 differences whose list has SHA-256 {digest}")
    );
}

#[test]
fn a_final_change_is_repeated_for_each_site_that_brings_it() {
    let destroyed = Effect::Destroyed(None, Life::DEACTIVATED, None);
    assert!(!destroyed.is_made_once() && !Effect::Lost.is_made_once());
    assert!(Effect::Life(None, life("SUSPENDED")).is_made_once());
}
