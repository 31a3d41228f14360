//! The table of docs/adr/0095: the values that a subject may have after a merge. There are several only where a site has made a change
//! and taken it back, which a merge need not see.

use super::picture::{State, Subject, Value};
use super::record::{Change, Intent};
use super::verdict::Merge;
use crate::world::regions::other;
use std::ops::RangeInclusive;

/// `None` means that the subject does not exist.
type Values = Vec<Option<Value>>;

impl Merge<'_> {
    pub(super) fn allowed(&self, subject: &Subject) -> Values {
        let [base, new, old] = self.before().map(|it| it.get(subject));
        let is_returned = |key: &usize| !self.new_site().has(&Subject::Key(*key));
        match subject {
            Subject::Key(_) | Subject::Version(..) => self.states(subject),
            _ if self.is_part_of_destroyed(subject) => vec![new],
            Subject::DataKey(number) => self.data_key(*number),
            Subject::Alias(name) => self.alias(name),
            Subject::Rule(text) => self.rule(text),
            Subject::Name(key) if self.has_lost_name(*key) => vec![self.merged.get(subject)],
            Subject::Name(key) | Subject::Policy(key) | Subject::Label(key, _)
                if is_returned(key) =>
            {
                vec![old]
            }
            Subject::Label(..) if new == base && self.has_changed(self.newer, subject) => {
                vec![new, old]
            }
            Subject::Label(..) if new == base => vec![old],
            Subject::Name(_) | Subject::Policy(_) | Subject::Label(..) => vec![new],
        }
    }

    /// Whether this belongs to a key that the older site has destroyed. The state of that key stands for all its parts.
    pub(super) fn is_part_of_destroyed(&self, subject: &Subject) -> bool {
        let old = self.old_site();
        let key = match self.record.base.get(subject) {
            Some(Value::Key(key)) if !old.has(subject) => Some(key),
            _ => subject.key(),
        };
        key.map(Subject::Key)
            .is_some_and(|key| key != *subject && old.has_destroyed(&key))
    }

    /// Whether only the older site has this key, and the merge has renamed it because the newer site uses its name.
    pub(super) fn has_lost_name(&self, key: usize) -> bool {
        let (new, Some(name)) = (self.new_site(), self.old_site().name(key)) else {
            return false;
        };
        // A name that the newer site has released may have stood for an erased person.
        let has_had_it = |other: usize| {
            let (subject, text) = (Subject::Name(other), Some(Value::Text(name.to_owned())));
            let mut changes = self.record.changes_of(self.newer, &subject);
            [&self.record.base, new]
                .iter()
                .any(|it| it.get(&subject) == text)
                || changes.any(|it| it.value == text)
        };
        let is_taken = new.has(&Subject::Alias(name.to_owned()))
            || (0..self.record.keys.len()).any(has_had_it);
        is_taken && !new.has(&Subject::Key(key)) && self.merged.name(key) != Some(name)
    }

    fn states(&self, subject: &Subject) -> Values {
        let [base, new, old] = self.before().map(|it| it.state(subject));
        let range = match (new, old) {
            (None, None) => return vec![None],
            (None, Some(old)) => self.returned(subject, old),
            (Some(new), None) if self.has_destroyed_namesake(subject) => {
                new.max(State::Disabled)..=new.max(State::Disabled)
            }
            (Some(new), None) => new..=new,
            (Some(State::Destroyed), Some(_)) => State::Destroyed..=State::Destroyed,
            // The key may come out only scheduled, and its versions then have the states from before its destruction.
            (Some(new), Some(_)) if self.is_part_of_destroyed(subject) => {
                let last = self.last_acknowledged(self.older(), subject).unwrap_or(new);
                self.of_both(subject, [base.unwrap_or(new), new, last])
            }
            (Some(_), Some(State::Destroyed)) => self.erased(subject),
            (Some(new), Some(old)) => {
                let range = self.of_both(subject, [base.unwrap_or(new), new, old]);
                self.spare(subject, new, range)
            }
        };
        let states = State::ALL.into_iter().filter(|it| range.contains(it));
        states.map(|it| Some(Value::State(it))).collect()
    }

    /// The last state that a caller of the site has seen, although a destruction may hide it now.
    fn last_acknowledged(&self, site: usize, subject: &Subject) -> Option<State> {
        let changes = self.record.changes_of(site, subject);
        let last = changes.filter_map(Change::state).last();
        last.or(self.record.base.state(subject))
    }

    /// Whether the older site has made a key with the name of this one, and has destroyed it. The name may stand for an erased person.
    fn has_destroyed_namesake(&self, subject: &Subject) -> bool {
        let (Subject::Key(key), new, old) = (subject, self.new_site(), self.old_site()) else {
            return false;
        };
        (0..self.record.keys.len()).any(|other| {
            old.name(other) == new.name(*key)
                && old.has_destroyed(&Subject::Key(other))
                && !new.has(&Subject::Key(other))
        })
    }

    /// What only the older site has destroyed is erased, unless this ends something that the custodians have not seen, or the
    /// newer site has cancelled a destruction.
    fn erased(&self, subject: &Subject) -> RangeInclusive<State> {
        let wraps = |(number, wrapper): (&usize, &Subject)| {
            wrapper == subject && !self.is_deleted(self.older(), *number)
        };
        let says_used = |line: &String| line.contains("Home has used it");
        let is_use_shown = self
            .lines_about(subject, &self.shown[self.newer])
            .any(says_used);
        let is_use_unseen = self.record.has_used(self.newer, subject) && !is_use_shown;
        let mut changes = self.record.changes_of(self.newer, subject);
        let has_cancelled = changes.any(|it| it.intent == Intent::Cancel);
        if is_use_unseen || has_cancelled || self.new_site().wrappers.iter().any(wraps) {
            State::Scheduled..=State::Scheduled
        } else {
            State::Destroyed..=State::Destroyed
        }
    }

    /// What only the older site has protects nothing new.
    fn returned(&self, subject: &Subject, old: State) -> RangeInclusive<State> {
        let stopped = old.max(State::Suspended);
        match subject.key() {
            Some(key) if *subject == Subject::Key(key) && self.has_lost_name(key) => {
                old.max(State::Disabled)..=old.max(State::Disabled)
            }
            // The state of its key stops it.
            Some(key)
                if *subject != Subject::Key(key) && !self.new_site().has(&Subject::Key(key)) =>
            {
                old..=stopped
            }
            Some(_) | None => stopped..=stopped,
        }
    }

    fn of_both(&self, subject: &Subject, [base, new, old]: [State; 3]) -> RangeInclusive<State> {
        use State::{Compromised, Deactivated, Disabled, Scheduled};
        let of = |site| self.record.changes_of(site, subject);
        let has_cancelled = |site| of(site).any(|it| it.intent == Intent::Cancel);
        let revoked = |site, now: State| {
            let revocations = of(site).filter(|it| it.intent == Intent::Revoke);
            let states = revocations.filter_map(Change::state);
            states
                .filter(|it| *it != Scheduled)
                .max()
                .map(|it| it.min(now))
        };
        let least = if new == Scheduled && old != Scheduled && has_cancelled(self.older()) {
            old.max(Disabled)
        } else if old == Scheduled && has_cancelled(self.newer) {
            new
        } else if old > base || (base == Scheduled && old > Disabled) {
            new.max(old)
        } else {
            new
        };
        // A destruction hides the steps before it, and its cancellation disables.
        let has_scheduled = of(self.older()).any(|it| it.state() == Some(Scheduled));
        let hidden = [
            revoked(self.older(), old),
            revoked(self.newer, new),
            has_scheduled.then_some(old.min(Disabled)),
        ];
        let most = hidden.into_iter().flatten().fold(least, State::max);
        let is_off_here = revoked(self.newer, new) == Some(Deactivated) || new == Deactivated;
        let spared = if self.record.has_compromised(self.newer, subject) || base == Compromised {
            Compromised
        } else {
            Disabled
        };
        if least != Deactivated || is_off_here || base == Deactivated {
            least..=most
        } else if self.still_needs(subject) && base != Scheduled {
            spared..=spared
        } else if self.record.may_need(self.newer, subject) {
            spared..=most
        } else {
            least..=most
        }
    }

    /// A destruction that the older site has not forced only disables what the newer site needs.
    fn spare(
        &self,
        subject: &Subject,
        new: State,
        range: RangeInclusive<State>,
    ) -> RangeInclusive<State> {
        let last = self.record.changes_of(self.older(), subject).last();
        let is_unforced = last.is_some_and(|it| it.intent == Intent::DestroyUnused);
        let disabled = new.max(State::Disabled);
        if !is_unforced || new == State::Scheduled || *range.start() != State::Scheduled {
            range
        } else if self.still_needs(subject) {
            disabled..=disabled.max(State::Compromised)
        } else if self.record.may_need(self.newer, subject) {
            disabled..=State::Scheduled
        } else {
            range
        }
    }

    /// Whether the newer site has used the key or version, or has data keys under it that the older one has not deleted.
    fn still_needs(&self, subject: &Subject) -> bool {
        let mut wrappers = self.new_site().wrappers.iter();
        self.record.has_used(self.newer, subject)
            || wrappers
                .any(|(number, it)| subject.covers(it) && !self.is_deleted(self.older(), *number))
    }

    fn is_deleted(&self, site: usize, number: usize) -> bool {
        let subject = Subject::DataKey(number);
        let mut changes = self.record.changes_of(site, &subject);
        changes.any(|it| it.value.is_none()) && !self.record.sites[site].has(&subject)
    }

    fn data_key(&self, number: usize) -> Values {
        let subject = Subject::DataKey(number);
        let is_deleted = |site| self.is_deleted(site, number);
        let sites = [self.new_site(), self.old_site()];
        // Unlike a key, a data key that is DEACTIVATED still opens for everybody.
        let state_in = |site: usize| {
            // A picture lacks the data keys under a destroyed version.
            let is_hidden = self.record.sites[other(site)].has(&subject);
            let hidden = self.last_acknowledged(site, &subject).filter(|_| is_hidden);
            self.record.sites[site].state(&subject).or(hidden)
        };
        let states = [self.newer, self.older()].into_iter().filter_map(state_in);
        let strictest = states.max_by_key(|it| (*it == State::Compromised, *it));
        if strictest.is_none() || is_deleted(self.newer) || is_deleted(self.older()) {
            return vec![None];
        }
        let wrappers = || sites.iter().filter_map(|it| it.wrappers.get(&number));
        let is_destroyed = |it: &Subject| self.merged.has_destroyed(it);
        let was_whole = |it: &Subject| !sites.iter().any(|site| site.has_destroyed(it));
        let may_be_gone = wrappers().all(is_destroyed)
            || wrappers().any(|it| is_destroyed(it) && was_whole(it))
            || (self.record.base.has(&subject) && wrappers().count() == 1);
        let kept = strictest.map(Value::State);
        if may_be_gone {
            vec![kept, None]
        } else {
            vec![kept]
        }
    }

    fn alias(&self, name: &str) -> Values {
        let subject = Subject::Alias(name.to_owned());
        let [base, new, old] = self.before().map(|it| it.get(&subject));
        let is_key = (0..self.record.keys.len()).any(|it| self.merged.name(it) == Some(name));
        if new.is_some() || is_key || old == base {
            vec![new]
        } else if self.has_changed(self.newer, &subject) {
            vec![old, None]
        } else {
            vec![old]
        }
    }

    fn rule(&self, text: &str) -> Values {
        let subject = Subject::Rule(text.to_owned());
        let restricts = text.starts_with("deny ");
        let [base, new, old] = self.before().map(|it| it.has(&subject) == restricts);
        let value = |is_strict: bool| (is_strict == restricts).then_some(Value::Present);
        let mut changes = self.record.changes_of(self.older(), &subject);
        if self.names_alias(text) {
            vec![value(new)]
        } else if new || (old && !base) || self.inherited_rules().contains(&subject) {
            vec![value(true)]
        } else if old && changes.any(|it| it.intent == Intent::Revoke) {
            vec![value(true), value(false)]
        } else {
            vec![value(false)]
        }
    }

    /// No rule can name an alias.
    fn names_alias(&self, rule: &str) -> bool {
        let place = rule.rsplit(' ').next().unwrap_or_default();
        self.new_site().has(&Subject::Alias(place.to_owned()))
    }

    /// The restricting rules of each name that a key has lost, for its new name.
    pub(super) fn inherited_rules(&self) -> Vec<Subject> {
        // The newer site may also have released the name of a key that both have, and have made it an alias.
        let is_alias_now = |key: usize| {
            let name = self.old_site().name(key);
            name.is_some_and(|name| self.names_alias(name))
        };
        let all = 0..self.record.keys.len();
        let losers = all.filter(|key| self.has_lost_name(*key) || is_alias_now(*key));
        let losers = losers.filter(|key| !self.old_site().has_destroyed(&Subject::Key(*key)));
        let names = losers.filter_map(|it| self.old_site().name(it).zip(self.merged.name(it)));
        let inherit = |(lost, given): (&str, &str), subject: &Subject| {
            let Subject::Rule(text) = subject else {
                return None;
            };
            let start = text
                .strip_suffix(lost)
                .filter(|it| it.starts_with("deny "))?;
            Some(Subject::Rule(format!("{start}{given}")))
        };
        // The merged site cannot have the rule itself if the name is an alias there.
        let is_on_alias = |subject: &&Subject| matches!(subject, Subject::Rule(text) if self.names_alias(text) && !self.record.base.has(subject));
        let rules =
            || (self.merged.facts.keys()).chain(self.old_site().facts.keys().filter(is_on_alias));
        names
            .flat_map(|names| rules().filter_map(move |it| inherit(names, it)))
            .collect()
    }

    fn has_changed(&self, site: usize, subject: &Subject) -> bool {
        self.record.changes_of(site, subject).next().is_some()
    }
}
