//! Compares the result of a merge with the table, and with the difference that the custodians have seen.

use super::picture::{Picture, State, Subject, Value, subjects};
use super::record::Record;
use crate::invariants::broken;
use crate::world::regions::other;
use conclave_checker::invariants::Violation;
use conclave_client::v1;

pub(crate) struct Merge<'a> {
    /// It has the pictures of both sites from before the merge.
    pub(crate) record: &'a Record,
    /// The site of the newer epoch.
    pub(crate) newer: usize,
    /// What both sites show afterwards.
    pub(crate) merged: &'a Picture,
    /// The last proposal that each site has shown.
    pub(crate) shown: &'a [v1::Pair; 2],
}

impl Merge<'_> {
    pub(crate) fn check(&self) -> Result<(), Violation> {
        let [base, new, old] = self.before();
        let inherited = self.inherited_rules();
        let mut all = subjects([base, new, old, self.merged]);
        all.extend(&inherited);
        for subject in all.into_iter().filter(|it| !self.is_moot(it)) {
            let (allowed, got) = (self.allowed(subject), self.merged.get(subject));
            let [base, new, old] = self.before().map(|it| it.get(subject));
            let facts = || {
                format!(
                    "{subject:?} was {base:?}, then {new:?} in the newer site and {old:?} in the older, and is {got:?}"
                )
            };
            let leads_to_it =
                |it: &&Option<Value>| **it == got || self.may_follow(subject, it.as_ref());
            let results: Vec<_> = allowed.iter().filter(leads_to_it).collect();
            if results.is_empty() {
                let detail = format!("{}. The merge must give one of {allowed:?}", facts());
                return Err(broken("merges_keep_to_their_table", "P1, P2, P6", detail));
            }
            let has_changed = old != base && !self.is_outdone(subject);
            let is_news = |it: &&Option<Value>| **it != new || (has_changed && **it != old);
            let is_needed = results.iter().all(is_news) && !inherited.contains(subject);
            let lacks = |pair: &&v1::Pair| is_needed && !self.is_listed(subject, pair);
            if let Some(pair) = self.shown.iter().find(lacks) {
                let (site, lines) = (&pair.name, &pair.differences);
                let detail = format!("{}. Site {site} has shown only {lines:#?}", facts());
                return Err(broken("merges_are_shown", "P3", detail));
            }
        }
        self.check_primaries()
    }

    pub(super) fn older(&self) -> usize {
        other(self.newer)
    }

    pub(super) fn new_site(&self) -> &Picture {
        &self.record.sites[self.newer]
    }

    pub(super) fn old_site(&self) -> &Picture {
        &self.record.sites[self.older()]
    }

    /// The base, the newer site and the older one.
    pub(super) fn before(&self) -> [&Picture; 3] {
        [&self.record.base, self.new_site(), self.old_site()]
    }

    /// Whether the older site's change needs no line of its own, although its value is gone.
    fn is_outdone(&self, subject: &Subject) -> bool {
        let (base, new, old) = (&self.record.base, self.new_site(), self.old_site());
        if self.is_part_of_destroyed(subject) {
            true
        } else if let Subject::DataKey(number) = subject {
            let is_stopped = old.state(subject) > Some(State::Active);
            let is_ended = new.state(subject).is_none_or(|it| it == State::Compromised);
            // The line is about the version.
            let has_lost_wrapper =
                (base.wrappers.get(number)).is_some_and(|it| old.has_destroyed(it));
            (is_stopped && is_ended && base.has(subject)) || (!old.has(subject) && has_lost_wrapper)
        } else if let Subject::Alias(_) = subject {
            // In neither site does it lead to its earlier key.
            !old.has(subject) && new.get(subject) != base.get(subject)
        } else {
            false
        }
    }

    fn check_primaries(&self) -> Result<(), Violation> {
        let mut primaries = self.new_site().primaries.iter();
        let has_moved = |(key, number): &(&usize, &u32)| {
            !self.is_gone(**key) && self.merged.primaries.get(key) != Some(number)
        };
        primaries.find(has_moved).map_or(Ok(()), |(key, number)| {
            let detail = format!("version {number} is no longer the primary one of key {key}");
            Err(broken("merges_keep_to_their_table", "P1", detail))
        })
    }

    fn is_gone(&self, key: usize) -> bool {
        let state = self.merged.state(&Subject::Key(key));
        state.is_none_or(|it| it == State::Destroyed)
    }

    /// Whether the subject belongs to a destroyed key. The key's own state is still judged.
    fn is_moot(&self, subject: &Subject) -> bool {
        let leads_nowhere =
            |it: &&Picture| matches!(it.get(subject), Some(Value::Key(key)) if self.is_gone(key));
        let wrapper = |it: &Picture| {
            let Subject::DataKey(number) = subject else {
                return None;
            };
            it.wrappers.get(number)?.key()
        };
        let key = (subject.key()).or_else(|| self.before().into_iter().find_map(wrapper));
        key.is_some_and(|key| *subject != Subject::Key(key) && self.is_gone(key))
            || self.before().iter().any(leads_nowhere)
    }

    /// Whether the work that has waited for the merge can have turned its `result` into the present value.
    fn may_follow(&self, subject: &Subject, result: Option<&Value>) -> bool {
        match (result, self.merged.state(subject)) {
            (Some(_), None) => {
                let Subject::DataKey(number) = subject else {
                    return false;
                };
                // Its own site had scheduled that destruction, so the merge has not ended it.
                let (new, wrapper) = (self.new_site(), self.new_site().wrappers.get(number));
                wrapper.is_some_and(|it| new.due.contains(it) && self.merged.has_destroyed(it))
            }
            (Some(Value::State(State::Scheduled)), Some(State::Destroyed)) => {
                self.before().iter().any(|it| it.due.contains(subject))
            }
            (Some(Value::State(State::Active | State::Suspended)), Some(State::Deactivated)) => {
                self.merged.is_idle(subject)
            }
            _ => false,
        }
    }

    fn is_listed(&self, subject: &Subject, pair: &v1::Pair) -> bool {
        let is_cut_short = usize::try_from(pair.difference_count) != Ok(pair.differences.len());
        is_cut_short || self.lines_about(subject, pair).next().is_some()
    }

    /// A key that only the older site has needs only one line for all its parts.
    pub(super) fn lines_about<'p>(
        &self,
        subject: &Subject,
        pair: &'p v1::Pair,
    ) -> impl Iterator<Item = &'p String> {
        let of_key = |key: usize, rest: &str| -> Vec<String> {
            let pictures = [self.merged, self.new_site(), self.old_site()];
            let names = pictures.into_iter().filter_map(|it| it.name(key));
            names.map(|name| format!("{name}{rest}")).collect()
        };
        let starts = match subject {
            Subject::Version(key, number) if self.new_site().has(&Subject::Key(*key)) => {
                of_key(*key, &format!(" version {number}:"))
            }
            Subject::Key(key)
            | Subject::Version(key, _)
            | Subject::Name(key)
            | Subject::Policy(key)
            | Subject::Label(key, _) => of_key(*key, ":"),
            Subject::DataKey(number) => {
                let id = hex::encode(&self.record.data_keys[*number]);
                vec![format!("data key {id}:")]
            }
            Subject::Alias(name) => vec![format!("alias {name}:")],
            Subject::Rule(text) => vec![format!("rule `{text}`:")],
        };
        let is_about_it = move |line: &&String| starts.iter().any(|it| line.starts_with(it));
        pair.differences.iter().filter(is_about_it)
    }
}
