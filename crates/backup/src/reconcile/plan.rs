//! [`Plan`]: what a repository needs now, and what it still has of destroyed material.

use super::actions::Action;
use super::findings::{Finding, Findings, Object};
use super::{Goal, Seen};
use crate::erasure::Erasure;
use crate::limits::{DRAFT_AGE_MS_MAX, UPLOAD_AGE_MS_MAX, WRITING_MS_MAX};
use crate::names::{BackupName, DRAFT, SMALL_DRAFT, part_in, records_in_draft};
use crate::storage::{File, Hidden};
use conclave_core::limits::LEFTOVERS_MAX;
use conclave_core::places::Leftover;
use conclave_core::{Revision, TimeMs};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

#[derive(Debug, Default)]
pub struct Plan {
    pub actions: Vec<Action>,
    /// Each names a file that the job cannot delete, and the remedy.
    pub undeletable: Vec<String>,
    /// Each names a file that may have due material, and why the job cannot erase it.
    pub unerasable: Vec<String>,
    /// Whether some leftovers are only what the job has not read, or could not list.
    pub is_unknown: bool,
    /// The size of the audit log in the oldest backup, also among the hidden ones. 0 if unknown.
    pub oldest_records: u64,
    /// The end of the lock, by the first and the last destruction that the files still have.
    left: BTreeMap<(Revision, Revision), Option<TimeMs>>,
}

struct Planner<'a> {
    seen: &'a Seen,
    findings: &'a Findings,
    goal: &'a Goal<'a>,
    /// Files that this plan deletes anyway.
    expired: BTreeSet<String>,
    /// Backups whose audit log may not be the cluster's. The size in their names says nothing about our destructions.
    other_histories: BTreeSet<&'a str>,
    plan: Plan,
}

impl Plan {
    pub fn of(seen: &Seen, findings: &Findings, goal: &Goal<'_>) -> Self {
        let hidden = seen.hidden.iter();
        let hidden =
            hidden.filter_map(|hidden| BackupName::parse(hidden.name(), &seen.listing.tag));
        let mut all: Vec<_> = seen.listing.backups().chain(hidden).collect();
        all.sort_by_key(|backup| backup.name);
        all.dedup();
        let mut planner = Planner {
            other_histories: other_histories(&all, seen.listing.taken_over_at()),
            seen,
            findings,
            goal,
            expired: BTreeSet::new(),
            plan: Self::default(),
        };
        planner.expire_backups();
        planner.expire_parts();
        planner.expire_drafts();
        if let Some(erasure) = goal.erasure {
            planner.erase(erasure);
        }
        let oldest = all
            .iter()
            .map(|backup| planner.as_trusted(*backup).records)
            .min();
        let is_known = seen.unclear.is_none() && seen.listing.strays().next().is_none();
        planner.plan.oldest_records = oldest.filter(|_| is_known).unwrap_or(0);
        planner.plan
    }

    /// Merges neighbours if there are too many for the cluster. This can only make a certificate more cautious.
    pub fn leftovers(&self) -> Vec<Leftover> {
        let all = Vec::from_iter(&self.left);
        let merged = all.chunks(all.len().div_ceil(LEFTOVERS_MAX).max(1));
        let merged = merged.filter_map(|part| {
            Some(Leftover {
                first: part.iter().map(|((first, _), _)| *first).min()?,
                last: part.iter().map(|((_, last), _)| *last).max()?,
                locked_until: part.iter().map(|(_, until)| **until).reduce(later)?,
            })
        });
        merged.collect()
    }

    /// Whether the job has found due material that was destroyed up to this revision, and is about to erase it.
    pub fn erases_any_through(&self, revision: Revision) -> bool {
        let mut firsts = self.actions.iter().filter_map(Action::first_held);
        firsts.any(|first| first <= revision)
    }

    fn leave(&mut self, held: RangeInclusive<Revision>, until: Option<TimeMs>) {
        let known = self.left.entry(held.into_inner()).or_insert(until);
        *known = later(*known, until);
    }
}

impl Planner<'_> {
    fn expire_backups(&mut self) {
        let Goal { newest, now, .. } = *self.goal;
        for group in self.goal.retention.expired(&self.seen.listing, newest, now) {
            self.delete(&group);
        }
    }

    /// Deletes the parts that no backup needs. A part of the newest serial may be for a backup that is on its way.
    fn expire_parts(&mut self) {
        let listing = &self.seen.listing;
        let serial =
            BackupName::parse(self.goal.newest, &listing.tag).map_or(0, |newest| newest.serial);
        let parts = listing.beginning_with(&format!("{}-part-", listing.tag));
        let parts = parts.filter_map(|name| Some((name, part_in(name)?)));
        let mut spare: Vec<_> = parts.filter(|(_, (_, own))| *own < serial).collect();
        let mut unread = Vec::new();
        for backup in listing.backups() {
            let object = Object::of(&listing.files[backup.name]);
            match self
                .findings
                .get(&object)
                .and_then(|found| found.parts.as_ref())
            {
                Some(needed) => spare.retain(|(_, (reference, _))| !needed.contains(*reference)),
                None => unread.push(object),
            }
        }
        if unread.is_empty() {
            for (name, _) in spare {
                self.delete(&[name.to_owned()]);
            }
        } else if !spare.is_empty() {
            // In doubt, the parts stay: a backup that cannot be read now may need them.
            unread.retain(|object| {
                self.findings.failure(object).is_none() && !self.expired.contains(object.name())
            });
            (self.plan.actions).extend(unread.into_iter().map(Action::ListParts));
        }
    }

    /// Killed commands leave drafts and uploads behind.
    fn expire_drafts(&mut self) {
        let (listing, now) = (&self.seen.listing, self.goal.now.earliest());
        // The store's clock dates its files. If it is behind, a draft that is being written seems old.
        let newest = listing.file(self.goal.newest);
        let now = newest.map_or(now, |newest| newest.modified.min(now));
        for name in listing.beginning_with(DRAFT) {
            if listing.files[name].modified.plus(DRAFT_AGE_MS_MAX) <= now {
                self.delete(&[name.to_owned()]);
            }
        }
        for hidden in &self.seen.hidden {
            let object = Object::Hidden(hidden.clone());
            if let Hidden::Upload { begun, .. } = hidden
                && begun.plus(UPLOAD_AGE_MS_MAX) <= now
                && self.findings.failure(&object).is_none()
            {
                self.plan.actions.push(Action::Delete(vec![object]));
            }
        }
    }

    fn delete(&mut self, names: &[String]) {
        let files = names
            .iter()
            .map(|name| Object::of(&self.seen.listing.files[name]));
        let group: Vec<_> = files.collect();
        if let Some(why) = group
            .iter()
            .find_map(|object| self.findings.failure(object))
        {
            let remedy =
                "The job no longer needs this file: let it delete the file, or delete it yourself";
            self.plan.undeletable.push(format!("{why}. {remedy}"));
            return;
        }
        self.expired.extend(names.first().cloned());
        self.plan.actions.push(Action::Delete(group));
    }

    fn erase(&mut self, erasure: Erasure<'_>) {
        let (seen, listing) = (self.seen, &self.seen.listing);
        for backup in listing.backups() {
            self.erase_file(
                erasure,
                self.as_trusted(backup),
                &listing.files[backup.name],
            );
        }
        for file in listing
            .strays()
            .filter(|file| !file.name.starts_with(DRAFT))
        {
            self.erase_file(erasure, BackupName::unknown(&file.name), file);
        }
        for name in listing.beginning_with(DRAFT) {
            let file = &listing.files[name];
            self.erase_draft(erasure, &Object::of(file), file.modified);
        }
        for hidden in &seen.hidden {
            if let Some(backup) = BackupName::parse(hidden.name(), &listing.tag) {
                self.erase_hidden(erasure, self.as_trusted(backup), hidden);
            } else if hidden.name().starts_with(DRAFT) {
                self.erase_draft(erasure, &Object::Hidden(hidden.clone()), TimeMs(0));
            } else if listing.is_stray(hidden.name()) {
                self.erase_hidden(erasure, BackupName::unknown(hidden.name()), hidden);
            }
        }
        if let Some(why) = &seen.unclear {
            self.plan.unerasable.push(why.clone());
            self.leave_unknown(Revision(0)..=erasure.through());
        }
    }

    fn as_trusted<'a>(&self, backup: BackupName<'a>) -> BackupName<'a> {
        if self.other_histories.contains(backup.name) && backup.name != self.goal.newest {
            return BackupName::unknown(backup.name);
        }
        backup
    }

    fn erase_file(&mut self, erasure: Erasure<'_>, backup: BackupName<'_>, file: &File) {
        // A file that was written long after its time may be another backup than its name says.
        let is_late = (backup.before).is_none_or(|time| time.plus(WRITING_MS_MAX) < file.modified);
        let doubted = BackupName::unknown(backup.name);
        let is_doubted =
            (is_late || self.findings.has_changed(file)) && backup.name != self.goal.newest;
        let object = Object::of(file);
        if let Some(held) = self.held(erasure, if is_doubted { doubted } else { backup }, &object) {
            self.act(&object, held.clone(), Action::Rewrite(object.clone(), held));
        }
    }

    fn erase_hidden(&mut self, erasure: Erasure<'_>, backup: BackupName<'_>, hidden: &Hidden) {
        let object = Object::Hidden(hidden.clone());
        let held = match hidden {
            Hidden::Version { .. } => self.held(erasure, backup, &object),
            // Nobody can read the parts of an upload.
            Hidden::Upload { .. } => erasure.may_be_in(backup, Revision(0)),
        };
        let Some(held) = held else { return };
        let lock = self
            .findings
            .get(&object)
            .and_then(|found| found.locked_until);
        if let Some(until) = lock.filter(|until| *until > self.goal.now.machine) {
            return self.plan.leave(held, Some(until));
        }
        // If versioning is suspended, a rewrite takes the place of this version, and its id. The next look shows what is left.
        let is_rewritten = |action: &Action| matches!(action, Action::Rewrite(file, _) if file.name() == backup.name);
        if object.version() == Some("null") && self.plan.actions.iter().any(is_rewritten) {
            return self.plan.leave(held, None);
        }
        // A version may be the only good copy of a backup that somebody has overwritten.
        let current = self
            .seen
            .listing
            .file(backup.name)
            .filter(|_| object.version().is_some());
        let action = Action::Purge {
            object: object.clone(),
            held: held.clone(),
            unless_bad: current.map(Object::of),
        };
        self.act(&object, held, action);
    }

    fn erase_draft(&mut self, erasure: Erasure<'_>, object: &Object, modified: TimeMs) {
        let records = records_in_draft(object.name(), &self.seen.listing.tag);
        if object.name().starts_with(SMALL_DRAFT)
            || records.is_some_and(|records| erasure.is_before(records))
        {
            return;
        }
        // The draft of another cluster, or of an earlier release. It may still grow, or be an old one with a new date.
        let age_ms = self.goal.grace_ms.unwrap_or(0);
        if records.is_none()
            && self.goal.now.earliest() < modified.plus(age_ms)
            && !object.name().starts_with(".unfinished-erasure-")
        {
            let tag = object.name()[DRAFT.len()..].split('-').next();
            if records_in_draft(object.name(), tag.unwrap_or_default()).is_none() {
                self.leave_unknown(Revision(0)..=erasure.through());
            }
            return;
        }
        let held = Revision(0)..=erasure.through();
        let action = Action::Purge {
            object: object.clone(),
            held: held.clone(),
            unless_bad: None,
        };
        self.act(object, held, action);
    }

    /// Returns the due destructions that a backup is known to have. Plans to read it if this is not known.
    fn held(
        &mut self,
        erasure: Erasure<'_>,
        backup: BackupName<'_>,
        object: &Object,
    ) -> Option<RangeInclusive<Revision>> {
        let unread = Finding::default();
        let found = self.findings.get(object).unwrap_or(&unread);
        let Some(possible) = erasure.may_be_in(backup, found.read_through) else {
            return found
                .held
                .clone()
                .filter(|held| *held.start() <= erasure.through());
        };
        let first = found
            .held
            .as_ref()
            .map_or(*possible.start(), |held| *held.start());
        self.leave_unknown(first..=*possible.end());
        match &found.failure {
            Some(why) => self.plan.unerasable.push(why.clone()),
            None if object.version().is_none() && self.expired.contains(object.name()) => {}
            None => self.plan.actions.push(Action::Inspect(object.clone())),
        }
        None
    }

    /// Until the next look shows that the action has worked, the material counts as left.
    fn act(&mut self, object: &Object, held: RangeInclusive<Revision>, action: Action) {
        self.plan.leave(held, None);
        match self.findings.failure(object) {
            Some(why) => self.plan.unerasable.push(why.clone()),
            None if matches!(object, Object::File { name, .. } if self.expired.contains(name)) => {}
            None => self.plan.actions.push(action),
        }
    }

    fn leave_unknown(&mut self, possible: RangeInclusive<Revision>) {
        self.plan.is_unknown = true;
        self.plan.leave(possible, None);
    }
}

/// In one history, each serial has one backup, and the log only grows. Takes the backups in order.
fn other_histories<'a>(all: &[BackupName<'a>], taken_over_at: Option<u64>) -> BTreeSet<&'a str> {
    let (mut found, mut shortest_later) = (BTreeSet::new(), u64::MAX);
    for same in all.chunk_by(|one, next| one.serial == next.serial).rev() {
        for backup in same {
            if same.len() > 1
                || backup.records > shortest_later
                || Some(backup.serial) < taken_over_at
            {
                found.insert(backup.name);
            }
        }
        shortest_later =
            (same.iter()).fold(shortest_later, |size, backup| size.min(backup.records));
    }
    found
}

/// An unknown date is the latest.
fn later(one: Option<TimeMs>, other: Option<TimeMs>) -> Option<TimeMs> {
    one.zip(other).map(|(one, other)| one.max(other))
}

#[cfg(test)]
mod tests;
