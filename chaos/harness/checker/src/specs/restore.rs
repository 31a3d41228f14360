//! The backup of one key, and its restore with the later audit records, which have no key material (docs/adr/0049).

use super::{Spec, failing};
use std::collections::BTreeMap;

/// The states of a version, as far as a restore tells them apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Life {
    Open,
    /// Somebody can make it open again.
    Stopped,
    /// The same, until its destruction.
    Scheduled,
    Ended,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Restore {
    /// The old cluster's versions, from 1.
    pub versions: BTreeMap<u32, Life>,
    /// The backup's versions, and whether somebody asked for their end only after a rotation that the backup lacks.
    pub backup: Option<BTreeMap<u32, bool>>,
    /// The backup's newest version, if it was open when a lost version took its place. The backup's data needs it.
    needed: Option<u32>,
    /// The restored versions, and the number of the next one.
    pub restored: Option<(BTreeMap<u32, Life>, u32)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A version is made, or changes its state.
    Set {
        version: u32,
        to: Life,
    },
    Backup,
    Restore {
        versions: BTreeMap<u32, Life>,
        next: u32,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    ReplayEachChange,
    WithholdAnEndAfterALostRotation,
    SkipLostNumbers,
}

impl Restore {
    pub fn next(&self) -> u32 {
        self.versions.keys().next_back().map_or(1, |last| last + 1)
    }

    fn set(&mut self, version: u32, to: Life) {
        let (newest, from) = (self.next() - 1, self.versions.insert(version, to));
        let Some(backup) = &mut self.backup else {
            return;
        };
        let has_all = backup.contains_key(&newest);
        if from.is_none() && has_all && self.versions[&newest] == Life::Open {
            self.needed = Some(newest);
        }
        let asks_for_the_end =
            matches!(to, Life::Scheduled | Life::Ended) && from != Some(Life::Scheduled);
        if let Some(is_late) = backup.get_mut(&version).filter(|_| asks_for_the_end) {
            *is_late = !has_all;
        }
    }
}

impl Spec for Restore {
    type Event = Event;
    type Rule = Rule;

    const PROMISE: &'static str =
        "a restore revives nothing, keeps what the backup's data needs, and gives no number twice";

    fn broken_by(&self, event: &Event) -> Vec<Rule> {
        let Event::Restore { versions, next } = event else {
            return Vec::new();
        };
        let all = |holds: fn(Life, Option<Life>, bool) -> bool| {
            let mut backup = self.backup.iter().flatten();
            backup
                .all(|(it, is_late)| holds(self.versions[it], versions.get(it).copied(), *is_late))
        };
        // A restore may withhold more ends than it must, because an alias or a re-encryption can also name a successor.
        let is_replayed = |was, is, _| match was {
            Life::Ended => matches!(is, Some(Life::Stopped | Life::Scheduled | Life::Ended)),
            Life::Open | Life::Stopped | Life::Scheduled => is == Some(was),
        };
        failing([
            (Rule::ReplayEachChange, all(is_replayed)),
            (
                Rule::WithholdAnEndAfterALostRotation,
                all(|_, is, is_late| !is_late || is != Some(Life::Ended)),
            ),
            (Rule::SkipLostNumbers, *next == self.next()),
        ])
    }

    fn apply(&mut self, event: &Event) {
        match event {
            Event::Set { version, to } => self.set(*version, *to),
            Event::Backup => {
                self.backup = Some(self.versions.keys().map(|it| (*it, false)).collect());
                self.needed = None;
            }
            Event::Restore { versions, next } => self.restored = Some((versions.clone(), *next)),
        }
    }

    fn keeps_promise(&self) -> bool {
        let Some((restored, next)) = &self.restored else {
            return true;
        };
        let is_revived = |(version, is): (&u32, &Life)| {
            *is == Life::Open && self.versions[version] != Life::Open
        };
        !restored.iter().any(is_revived)
            && self.needed.is_none_or(|it| restored[&it] != Life::Ended)
            && !self.versions.contains_key(next)
    }
}
