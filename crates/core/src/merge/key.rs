//! Merges a key that both sites have.

use super::difference::{Difference, Effect};
use super::facts::KeyFacts;
use super::life::{Side, merge_life};
use super::split::Erasure;
use crate::context::Labels;
use crate::ids::VersionNumber;
use crate::lifecycle::{KeyState, Life, Transition};
use crate::names::KeyName;
use std::collections::{BTreeMap, BTreeSet};

type Part = Option<VersionNumber>;

const KEEP: &str = "To keep that data, cancel the destruction before its date";

/// One key in both sites.
pub(crate) struct Keys<'a> {
    pub(crate) base: Option<&'a KeyFacts>,
    pub(crate) home: &'a KeyFacts,
    pub(crate) returning: &'a KeyFacts,
    /// The parts that a site has destroyed which has returned before. No later site cancels that.
    pub(crate) destroyed: &'a BTreeSet<Part>,
    /// Whether home's custodians sign the difference. Otherwise no effect is final.
    pub(crate) is_signed: bool,
    pub(crate) is_used_at_home: &'a dyn Fn(Part) -> bool,
    pub(crate) is_wrapping: &'a dyn Fn(Part) -> bool,
    pub(crate) is_free: &'a dyn Fn(&KeyName) -> bool,
}

/// Home has not destroyed the key.
pub(crate) fn merge_key(keys: &Keys<'_>) -> Vec<Difference> {
    let (ours, theirs) = (keys.home, keys.returning);
    let is_gone = |it: &KeyFacts| it.state(None) == Some(KeyState::Destroyed);
    let of_part = |(part, life): (&Part, &Life)| match part {
        // The line of the key stands for the destruction of its versions.
        Some(_) if is_gone(theirs) => {
            let is_left = ours.state(*part) != Some(KeyState::Destroyed);
            keys.life(*part, theirs.past(*part).last_life.filter(|_| is_left)?)
        }
        Some(_) | None => keys.life(*part, *life),
    };
    let mut found: Vec<_> = theirs.lives.iter().filter_map(of_part).collect();
    // They lead to the key again if home cancels its destruction.
    found.extend(keys.aliases());
    if !is_gone(theirs) {
        found.extend(keys.labels());
        found.extend(keys.listed("name", |it| it.name.as_str()));
        found.extend(keys.listed("settings", |it| &it.settings));
    }
    found
}

impl Keys<'_> {
    fn life(&self, part: Part, theirs: Life) -> Option<Difference> {
        let count = |site: &KeyFacts| site.past(part).cancellations;
        let all = [self.home, self.returning].into_iter().chain(self.base);
        let common = all.map(count).min().unwrap_or(0);
        let side = |life, site| Side {
            life,
            has_cancelled: count(site) > common,
        };
        let ours = *self.home.lives.get(&part)?;
        let base = self.base.and_then(|it| it.lives.get(&part)).copied();
        let recoveries = |site: &KeyFacts| site.past(part).recoveries;
        if base == Some(theirs) && recoveries(self.home) > recoveries(self.returning) {
            return None;
        }
        let is_needed = !self.is_signed || self.need(part).is_some();
        let stays_scheduled =
            ours.state == KeyState::DestroyScheduled && self.destroyed.contains(&part);
        let counted = if stays_scheduled {
            Life::DESTROYED
        } else {
            theirs
        };
        let (home, returning) = (side(ours, self.home), side(counted, self.returning));
        // A destruction hides the steps before it.
        let last = self
            .returning
            .past(part)
            .last_life
            .filter(|_| theirs.state == KeyState::Destroyed);
        let before = last.map_or(ours, |last| {
            merge_life(base, home, side(last, self.returning), is_needed)
        });
        let merged = merge_life(base, side(before, self.home), returning, is_needed);
        let is_scheduled = |life: Life| life.state == KeyState::DestroyScheduled;
        let (result, effect) = if theirs.state == KeyState::Destroyed && ours != theirs {
            self.destroyed(part, merged, home.has_cancelled)
        } else if is_scheduled(merged) && !is_scheduled(ours) {
            self.scheduled(part, merged)
        } else if recoveries(self.returning) > recoveries(self.home)
            && is_undone(base, merged, theirs)
        {
            let result = "The custodians of that site have recovered it. It will be DISABLED";
            (result.to_owned(), Effect::Recovery(part))
        } else if merged != ours {
            let result = format!("It will be {}", words(merged));
            (result, Effect::Life(part, merged))
        } else if base != Some(theirs) && theirs != ours {
            (format!("It stays {}", words(ours)), Effect::Listed)
        } else {
            return None;
        };
        let (ours, theirs) = (words(ours), words(theirs));
        let words = format!("{ours} at home, {theirs} in the returning site. {result}");
        Some(self.of_key(part, &words, effect))
    }

    /// Only the returning site has destroyed the part.
    fn destroyed(&self, part: Part, merged: Life, has_cancelled: bool) -> (String, Effect) {
        let scheduled = |words| (words, Effect::Destroyed(part, merged, None));
        if has_cancelled {
            let words = "Home has cancelled this destruction, so it is only scheduled again";
            return scheduled(words.to_owned());
        } else if !self.is_signed {
            return scheduled(self.warning(part, merged));
        }
        let erasure = Erasure {
            key: self.home.id,
            version: part,
            is_used: (self.is_used_at_home)(part),
        };
        let has = if erasure.is_used { "has" } else { "has not" };
        let fate = match (part, (self.is_wrapping)(part)) {
            (Some(_), true) => format!(
                "Home has data keys under it, so it is only scheduled for destruction. {KEEP}"
            ),
            (None, true) => {
                "It will be erased at once, with all data keys that home has under it".to_owned()
            }
            (_, false) => "It will be erased at once".to_owned(),
        };
        let words = format!("{fate}. Home {has} used it since the split");
        (words, Effect::Destroyed(part, merged, Some(erasure)))
    }

    /// Only the returning site has scheduled the part's destruction. Without force, it must pass home's counts, too.
    fn scheduled(&self, part: Part, merged: Life) -> (String, Effect) {
        let is_unforced = self.returning.past(part).is_unforced;
        let spared = merged.after(Transition::CancelDestruction);
        match self.need(part).zip(spared).filter(|_| is_unforced) {
            Some((need, spared)) => (
                format!(
                    "{need}, and nobody has forced the destruction. It will be {}",
                    words(spared)
                ),
                Effect::Life(part, spared),
            ),
            None => (self.warning(part, merged), Effect::Life(part, merged)),
        }
    }

    fn warning(&self, part: Part, scheduled: Life) -> String {
        let need = self.need(part).map(|need| format!(". {need}. {KEEP}"));
        format!(
            "It will be {}{}",
            words(scheduled),
            need.unwrap_or_default()
        )
    }

    /// Why home may still need the part.
    fn need(&self, part: Part) -> Option<&'static str> {
        if (self.is_wrapping)(part) {
            Some("Home has data keys under it")
        } else {
            (self.is_used_at_home)(part).then_some("Home has used it since the split")
        }
    }

    fn labels(&self) -> Vec<Difference> {
        let (ours, theirs) = (&self.home.labels, &self.returning.labels);
        let names: BTreeSet<_> = ours.iter().chain(theirs.iter()).map(|it| it.0).collect();
        let (mut merged, mut found) = (BTreeMap::from(ours.clone()), Vec::new());
        for name in names {
            let (here, there) = (ours.get(name), theirs.get(name));
            let base = self.base.map(|it| it.labels.get(name));
            if here == there || base == Some(there) {
                continue;
            }
            let mut changed = merged.clone();
            match there {
                Some(value) => changed.insert(name.to_owned(), value.to_owned()),
                None => changed.remove(name),
            };
            let fits = Labels::of_key(changed.clone()).is_ok();
            let (result, effect) = if fits && base == Some(here) {
                merged = changed;
                let effect = Effect::Label(name.to_owned(), there.map(str::to_owned));
                ("Home takes that", effect)
            } else {
                ("Home keeps its own", Effect::Listed)
            };
            let [here, there] = [here, there].map(|it| it.map_or("unset".into(), quoted));
            let name = quoted(name);
            let words =
                format!("label {name} is {here} at home, {there} in the returning site. {result}");
            found.push(self.of_key(None, &words, effect));
        }
        found
    }

    fn aliases(&self) -> Vec<Difference> {
        let (ours, theirs) = (self.home, self.returning);
        let different = ours.aliases.symmetric_difference(&theirs.aliases);
        let difference = |alias: &KeyName| {
            let has_it = theirs.aliases.contains(alias);
            if self
                .base
                .is_some_and(|it| it.aliases.contains(alias) == has_it)
            {
                return None;
            }
            let (words, effect) = match (has_it, (self.is_free)(alias)) {
                (true, true) => (
                    "only in the returning site. Home gets it",
                    Effect::Alias(alias.clone()),
                ),
                (true, false) => (
                    "only in the returning site. Home keeps its own use of the name",
                    Effect::Listed,
                ),
                (false, _) => ("only at home. It stays", Effect::Listed),
            };
            let words = format!("leads to {} {words}", ours.name);
            Some(Difference::new(
                &format!("alias {alias}"),
                &words,
                Some(ours.id),
                effect,
            ))
        };
        different.filter_map(difference).collect()
    }

    fn listed(&self, what: &str, of: impl Fn(&KeyFacts) -> &str) -> Option<Difference> {
        let (here, there) = (of(self.home), of(self.returning));
        let is_news = here != there && self.base.is_none_or(|it| of(it) != there);
        let words = || {
            format!("home keeps its {what} ({here}), and not that of the returning site ({there})")
        };
        is_news.then(|| self.of_key(None, &words(), Effect::Listed))
    }

    fn of_key(&self, part: Part, words: &str, effect: Effect) -> Difference {
        let ours = self.home;
        Difference::new(&ours.subject(part), words, Some(ours.id), effect)
    }
}

/// Whether only a deactivation from before the split is left, which the returning site no longer has.
fn is_undone(base: Option<Life>, merged: Life, theirs: Life) -> bool {
    let is_deactivated = |life: Life| {
        let cancelled = life.after(Transition::CancelDestruction).unwrap_or(life);
        cancelled.state == KeyState::Deactivated
    };
    merged.state == KeyState::Deactivated
        && base.is_none_or(is_deactivated)
        && (theirs.state.processes() || theirs.state == KeyState::Disabled)
}

/// Also names a way back that is not the usual one.
fn words(life: Life) -> String {
    match life.earlier.filter(|it| *it != KeyState::Active) {
        Some(earlier) => format!("{} (before: {earlier})", life.state),
        None => life.state.to_string(),
    }
}

fn quoted(text: &str) -> String {
    format!("{text:?}")
}
