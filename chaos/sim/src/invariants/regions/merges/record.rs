//! Each change that a site of a pair has acknowledged, and the checks that need no merge.

use super::picture::{Picture, State, Subject, Value, subjects};
use crate::invariants::broken;
use conclave_checker::invariants::Violation;
use std::collections::BTreeSet;

/// What the caller wanted. The resulting value does not always show it: a cancellation also makes a key DISABLED.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Intent {
    Create,
    Revoke,
    /// A destruction without force.
    DestroyUnused,
    Cancel,
    Other,
}

pub(super) struct Change {
    pub(super) site: usize,
    pub(super) subject: Subject,
    pub(super) value: Option<Value>,
    pub(super) intent: Intent,
    /// A restore or a merge has turned this deactivation into a step that can be undone, as its rules allow.
    is_softened: bool,
}

/// A ciphertext of a version, or a registered data key.
#[derive(Clone)]
pub(crate) struct Secret {
    pub(crate) subject: Subject,
    /// Empty for a data key.
    pub(crate) ciphertext: Vec<u8>,
    pub(crate) plaintext: Vec<u8>,
}

#[derive(Default)]
pub(crate) struct Record {
    /// The ids of keys and of data keys, by their numbers.
    pub(crate) keys: Vec<Vec<u8>>,
    pub(crate) data_keys: Vec<Vec<u8>>,
    pub(crate) secrets: Vec<Secret>,
    /// The last picture of each site, with the changes that the site has acknowledged since.
    pub(crate) sites: [Picture; 2],
    /// What both sites had before the split.
    pub(super) base: Picture,
    changes: Vec<Change>,
    /// The versions that each site has used for a caller in this split.
    uses: [BTreeSet<Subject>; 2],
    /// The number of changes before the split.
    split_from: usize,
    /// The number of changes before each site has taken over, or was restored.
    knows_from: [Option<usize>; 2],
    /// The site that was the standby, unless it has been restored since.
    heir: Option<usize>,
    /// An old home that has replaced its secrets. This ends the pair there, so its policy waits for no standby.
    lone_home: Option<usize>,
}

impl Record {
    /// Notes an acknowledged change. Fails if it makes a version that some site has made before.
    pub(crate) fn note(
        &mut self,
        site: usize,
        (subject, value): (Subject, Option<Value>),
        intent: Intent,
    ) -> Result<(), Violation> {
        if intent == Intent::Create && self.changes.iter().any(|it| it.subject == subject) {
            let detail = format!("site {site} has made {subject:?}, which was made before");
            return Err(broken("versions_are_given_once", "P2", detail));
        }
        let facts = &mut self.sites[site].facts;
        match &value {
            Some(value) => facts.insert(subject.clone(), value.clone()),
            None => facts.remove(&subject),
        };
        self.changes.push(Change {
            site,
            subject,
            value,
            intent,
            is_softened: false,
        });
        Ok(())
    }

    /// Both sites show this picture, so all earlier splits are over.
    pub(crate) fn agree(&mut self, picture: Picture) {
        self.sites = [picture.clone(), picture.clone()];
        self.base = picture;
        self.split_from = self.changes.len();
        self.knows_from = [None; 2];
        (self.uses, self.lone_home) = Default::default();
    }

    pub(crate) fn note_new_secrets(&mut self, site: usize) {
        self.lone_home = Some(site).filter(|it| !self.knows(*it));
    }

    pub(crate) fn note_use(&mut self, site: usize, version: Subject) {
        self.uses[site].insert(version);
    }

    pub(crate) fn note_takeover(&mut self, site: usize) {
        if self.knows_from == [None; 2] {
            self.heir = Some(site);
        }
        self.knows_from[site].get_or_insert(self.changes.len());
    }

    /// A restore loses later material and aliases, and withholds some endings. Other invariants judge this.
    pub(crate) fn note_restore(&mut self, site: usize, picture: Picture) {
        self.note_takeover(site);
        self.heir = self.heir.filter(|it| *it != site);
        for change in &mut self.changes[self.split_from..] {
            change.is_softened |=
                change.site == site && picture.state(&change.subject) != Some(State::Deactivated);
        }
        self.sites[site] = picture;
    }

    /// The merge does not deactivate what the newer site needs.
    pub(crate) fn note_merge(&mut self, newer: usize) {
        for index in self.split_from..self.changes.len() {
            let Change { site, subject, .. } = &self.changes[index];
            let is_kept = self.may_need(newer, subject);
            self.changes[index].is_softened |= *site != newer && is_kept;
        }
    }

    /// Whether both sites had this before the split, so that one site's counts are not whole.
    pub(crate) fn is_common(&self, subject: &Subject) -> bool {
        self.base.has(subject)
    }

    /// Whether the site knows that it is in a split.
    pub(crate) fn knows(&self, site: usize) -> bool {
        self.knows_from[site].is_some()
    }

    /// In a split, a site must have what it has acknowledged, and must have ended nothing by itself.
    pub(crate) fn check_site(&mut self, site: usize, seen: Picture) -> Result<(), Violation> {
        let noted = &self.sites[site];
        for subject in subjects([noted, &seen]) {
            let (was, is) = (noted.get(subject), seen.get(subject));
            if was == is || self.is_own_work(site, subject, &seen) {
                continue;
            }
            let detail = format!("site {site} has turned {subject:?} from {was:?} into {is:?}");
            let has_ended = seen.state(subject) >= Some(State::Deactivated);
            return Err(if has_ended {
                broken("splits_end_nothing", "P2", detail)
            } else {
                broken("acknowledged_changes_stay", "P2", detail)
            });
        }
        let is_off =
            |it: &Picture, subject: &Subject| it.state(subject) == Some(State::Deactivated);
        let all = seen.facts.keys();
        let by_policy = all.filter(|it| is_off(&seen, it) && !is_off(noted, it));
        for subject in by_policy.cloned().collect::<Vec<_>>() {
            let value = seen.get(&subject);
            self.note(site, (subject, value), Intent::Revoke)?;
        }
        self.sites[site] = seen;
        Ok(())
    }

    /// After all destructions are cancelled and all is enabled, the states that these have hidden must be right, too.
    pub(crate) fn check_uncovered(&self, seen: &Picture) -> Result<(), Violation> {
        let fail = |detail| Err(broken("merges_keep_to_their_table", "P1", detail));
        for change in &self.changes {
            let (subject, is) = (&change.subject, seen.state(&change.subject));
            let least = match change.state() {
                Some(State::Deactivated) if !change.is_softened => State::Deactivated,
                Some(State::Compromised) => State::Compromised,
                Some(_) | None => continue,
            };
            if subject.key().is_some() && is.is_some_and(|is| is < least) {
                return fail(format!("{subject:?} was {least:?}, and is {is:?} again"));
            }
        }
        for subject in seen.facts.keys().filter(|it| it.key().is_some()) {
            let is_off = |it: &Picture| it.state(subject) == Some(State::Deactivated);
            let has_asked =
                |it: &Change| it.subject == *subject && it.state() == Some(State::Deactivated);
            let has_cause =
                is_off(&self.base) || seen.is_idle(subject) || self.changes.iter().any(has_asked);
            if is_off(seen) && !has_cause {
                return fail(format!("nobody has deactivated {subject:?}"));
            }
        }
        Ok(())
    }

    /// Whether the site has used this key or version for a caller in this split.
    pub(super) fn has_used(&self, site: usize, subject: &Subject) -> bool {
        self.uses[site].iter().any(|it| subject.covers(it))
    }

    /// Whether the site has used this key or version in this split, or has data keys under it.
    pub(super) fn needs(&self, site: usize, subject: &Subject) -> bool {
        let mut wrappers = self.sites[site].wrappers.values();
        self.has_used(site, subject) || wrappers.any(|it| subject.covers(it))
    }

    /// The same, but also if the site cannot tell a use in the split from an earlier one, or may have re-wrapped data keys by itself.
    pub(super) fn may_need(&self, site: usize, subject: &Subject) -> bool {
        let is_of_key = |it: &Subject| it.key() == subject.key();
        let mut earlier = self.secrets.iter().map(|it| &it.subject);
        let was_used = earlier.any(|it| subject.covers(it) || matches!(it, Subject::DataKey(_)));
        self.needs(site, subject)
            || self.base.wrappers.values().any(is_of_key)
            || self.sites[site].wrappers.values().any(is_of_key)
            || (was_used && self.heir != Some(site))
    }

    pub(super) fn has_deleted(&self, subject: &Subject) -> bool {
        let mut changes = self.changes.iter();
        changes.any(|change| change.subject == *subject && change.value.is_none())
    }

    pub(super) fn has_compromised(&self, site: usize, subject: &Subject) -> bool {
        let mut changes = self.changes_of(site, subject);
        changes.any(|it| it.state() == Some(State::Compromised))
    }

    /// What the site has done with the subject in this split.
    pub(super) fn changes_of(
        &self,
        site: usize,
        subject: &Subject,
    ) -> impl Iterator<Item = &Change> {
        let all = self.changes[self.split_from..].iter();
        all.filter(move |it| it.site == site && it.subject == *subject)
    }

    /// Whether the site may have changed the subject without a call.
    fn is_own_work(&self, site: usize, subject: &Subject, seen: &Picture) -> bool {
        let noted = &self.sites[site];
        let is_destroyed = |key| seen.has_destroyed(&Subject::Key(key));
        match (subject, noted.state(subject), seen.state(subject)) {
            (Subject::DataKey(number), _, None) => {
                (noted.wrappers.get(number)).is_some_and(|it| seen.has_destroyed(it))
            }
            (Subject::Alias(_), ..) => {
                matches!(noted.get(subject), Some(Value::Key(key)) if is_destroyed(key))
            }
            (Subject::Version(key, _) | Subject::Label(key, _) | Subject::Policy(key), ..)
                if is_destroyed(*key) =>
            {
                true
            }
            (_, Some(State::Scheduled), Some(State::Destroyed)) => self.knows_from[site]
                .is_none_or(|from| {
                    let mut later = self.changes[from..].iter();
                    later.any(|it| it.site == site && it.subject == *subject)
                }),
            // The other site wraps no new data key under a version that was old before the split.
            (Subject::Version(key, number), _, Some(State::Deactivated)) => {
                let was_old =
                    self.base.has(subject) && self.base.primaries.get(key) != Some(number);
                !self.knows(site)
                    && seen.is_idle(subject)
                    && (was_old || self.lone_home == Some(site))
            }
            _ => false,
        }
    }
}

impl Change {
    pub(super) fn state(&self) -> Option<State> {
        let Some(Value::State(state)) = self.value else {
            return None;
        };
        Some(state)
    }
}
