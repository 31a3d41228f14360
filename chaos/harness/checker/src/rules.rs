//! The access rules, told a second time: from their text, word by word, as docs/security/access-control.md explains them. It shares no code with the
//! product. Also draws random rules.

use crate::named::keyring_of;
use rand::seq::IndexedRandom as _;
use rand::{Rng, RngExt as _};
use std::collections::{BTreeMap, BTreeSet};

const USER: &str = "encrypt decrypt sign verify mac agree random read";
const OPERATOR: &str =
    "read rotate state deactivate compromise label change-data-key audit seal leader backup";
const ADMIN: &str = "create import export alias destroy delete-data-key access ceremony custody time level forget members";
const DAYS: [&str; 7] = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];
const DAY_MINUTES: u64 = 1_440;

#[derive(Clone, Debug, Default)]
pub struct Rules(pub BTreeSet<String>);

#[derive(Clone, Debug, Default)]
pub struct Question<'a> {
    pub principal: &'a str,
    pub act: &'a str,
    /// A key, a keyring or `*`.
    pub key: &'a str,
    pub labels: BTreeMap<String, String>,
    pub context: BTreeMap<String, String>,
    pub source: &'a str,
    pub time_ms: u64,
}

/// The words from which rules are drawn.
pub struct Words<'a> {
    pub subjects: &'a [&'a str],
    pub acts: &'a [&'a str],
    pub scopes: &'a [&'a str],
    pub conditions: &'a [&'a str],
}

impl Rules {
    pub fn allow(&self, asked: &Question<'_>) -> bool {
        if asked.act == "random" {
            let mut keyrings = self
                .0
                .iter()
                .filter_map(|line| line.split(" on ").nth(1)?.split([' ', '/']).next());
            return keyrings.any(|key| {
                self.allow_there(&Question {
                    key,
                    labels: BTreeMap::new(),
                    ..asked.clone()
                })
            });
        }
        self.allow_there(asked)
    }

    /// The lines with this verb that match.
    pub fn matching(&self, verb: &str, asked: &Question<'_>) -> Vec<&str> {
        self.0
            .iter()
            .map(String::as_str)
            .filter(|line| line.starts_with(verb) && matches(line, asked))
            .collect()
    }

    fn allow_there(&self, asked: &Question<'_>) -> bool {
        let is_closed = self.0.contains(&format!("close {}", keyring_of(asked.key)));
        self.matching("allow", asked)
            .iter()
            .any(|line| !(is_closed && line.contains(" on *")))
            && self.matching("deny", asked).is_empty()
    }
}

impl Words<'_> {
    /// A rule that the product accepts. `rate` is empty, except for a limit.
    pub fn draw(&self, rng: &mut impl Rng, verb: &str, rate: &str) -> String {
        loop {
            let [subject, act, other, scope, first, second] = [
                self.subjects,
                self.acts,
                self.acts,
                self.scopes,
                self.conditions,
                self.conditions,
            ]
            .map(|it| *it.choose(rng).expect("there are words"));
            let acts = if rng.random() {
                act.to_owned()
            } else {
                format!("{act},{other}")
            };
            let when = [
                String::new(),
                format!(" when {first}"),
                format!(" when {first} and {second}"),
            ];
            let when = &when[rng.random_range(0..5) / 2];
            if let Ok(rule) = format!("{verb} {subject} {acts} {rate} on {scope}{when}")
                .parse::<conclave_core::Rule>()
            {
                return rule.to_string();
            }
        }
    }
}

/// A condition that holds for some minutes, from the minute of `time_ms` on.
pub fn hours_from(time_ms: u64, minutes: u64) -> String {
    let first = time_ms / 60_000;
    format!(
        "hours {} {}-{}",
        weekday(first),
        clock(first),
        clock(first + minutes)
    )
}

fn matches(line: &str, asked: &Question<'_>) -> bool {
    let (head, when) = line.split_once(" when ").unwrap_or((line, ""));
    let [_, subject, acts, .., scope] = head.split(' ').collect::<Vec<_>>()[..] else {
        return false;
    };
    let has = |list: &str| list.split(' ').any(|it| it == asked.act);
    let means = |word| match word {
        "all" => true,
        "admin" => has(ADMIN) || has(OPERATOR),
        "operator" => has(OPERATOR),
        "user" => has(USER),
        "state" => has("state deactivate compromise"),
        act => has(act),
    };
    ["*", asked.principal].contains(&subject)
        && acts.split(',').any(means)
        && ["*", keyring_of(asked.key), asked.key].contains(&scope)
        && when.split_terminator(" and ").all(|it| holds(it, asked))
}

fn holds(condition: &str, asked: &Question<'_>) -> bool {
    match condition.split([' ', '-']).collect::<Vec<_>>()[..] {
        ["source", "in", network] => asked.source.starts_with(
            network
                .strip_suffix("0.0/16")
                .expect("tests use no other networks"),
        ),
        ["hours", ref days @ .., begin, end] => {
            let is_named = |day| {
                let from_first = DAYS.iter().cycle().skip_while(|it| **it != days[0]);
                days.contains(&day)
                    || from_first
                        .take_while(|it| Some(*it) != days.last())
                        .any(|it| *it == day)
            };
            let (minute, now) = (asked.time_ms / 60_000, &*clock(asked.time_ms / 60_000));
            let (today, yesterday) = (
                is_named(weekday(minute)),
                is_named(weekday(minute + 6 * DAY_MINUTES)),
            );
            if begin < end {
                today && begin <= now && now < end
            } else {
                (today && begin <= now) || (yesterday && now < end)
            }
        }
        [name, "=", value] => {
            let is_bound = ["encrypt", "decrypt", "use-compromised"].contains(&asked.act);
            let context = name
                .strip_prefix("context.")
                .filter(|_| is_bound)
                .and_then(|it| asked.context.get(it));
            context
                .or_else(|| asked.labels.get(name.strip_prefix("label.")?))
                .is_some_and(|it| it == value)
        }
        _ => panic!("no test draws {condition}"),
    }
}

fn weekday(minute: u64) -> &'static str {
    ["thu", "fri", "sat", "sun", "mon", "tue", "wed"][(minute / DAY_MINUTES % 7) as usize]
}

fn clock(minute: u64) -> String {
    format!("{:02}:{:02}", minute / 60 % 24, minute % 60)
}
