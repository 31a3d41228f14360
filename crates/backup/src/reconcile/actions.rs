//! [`Action`]: one step of a plan. No step fails the pass: what goes wrong becomes a finding about its file.

use super::findings::{Findings, Object};
use super::{Goal, Seen};
use crate::check::Check;
use crate::erasure::Erasure;
use crate::error::BackupError;
use crate::identity::Identity;
use crate::names::{BackupName, draft_prefix, is_part, numbers_in};
use crate::repository::Repository;
use crate::storage::{CHANGED_MEANWHILE, Lock, Put};
use crate::trust::Trust;
use crate::{Pieces, file};
use conclave_core::Revision;
use std::collections::BTreeSet;
use std::io;
use std::ops::RangeInclusive;

const STILL_THERE: &str = "the store has agreed to delete this, and still lists it";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Deletes what has expired, in this order, until the first failure.
    Delete(Vec<Object>),
    /// Reads which parts a backup needs.
    ListParts(Object),
    /// Reads which due material a backup has.
    Inspect(Object),
    /// Replaces a backup by one without the due material, if it is still the file that was read.
    Rewrite(Object, RangeInclusive<Revision>),
    /// Deletes a hidden version, an upload or a draft with due material.
    Purge {
        object: Object,
        held: RangeInclusive<Revision>,
        /// The current file of this name, which must verify first.
        unless_bad: Option<Object>,
    },
}

/// A repository, with what opens and verifies its backups.
#[derive(Clone, Copy)]
pub struct Opening<'a> {
    pub repository: &'a Repository,
    pub trust: &'a Trust,
    pub identity: &'a Identity,
    /// A backup of an earlier release does not name its readers. It keeps the one that has opened it, and gets these.
    pub recipients: &'a [String],
}

/// What the actions of a pass have done, for its log.
#[derive(Debug, Default)]
pub struct Done {
    pub rewritten: usize,
    pub purged: usize,
    /// The backups that had a reader whom the job does not know.
    pub lost_readers: Vec<String>,
}

impl Action {
    pub fn run(
        &self,
        opening: Opening<'_>,
        (seen, goal): (&Seen, &Goal<'_>),
        findings: &mut Findings,
        done: &mut Done,
    ) {
        let mut actor = Actor {
            opening,
            seen,
            findings,
            done,
        };
        let (object, ended) = match (self, goal.erasure) {
            (Self::Delete(group), _) => {
                _ = group.iter().all(|object| actor.delete(object));
                return;
            }
            (Self::ListParts(object), _) => (object, actor.list_parts(object)),
            (Self::Inspect(object), Some(erasure)) => (object, actor.inspect(object, erasure)),
            (Self::Rewrite(object, _), Some(erasure)) => (object, actor.rewrite(object, erasure)),
            (
                Self::Purge {
                    object, unless_bad, ..
                },
                _,
            ) => (object, actor.purge(object, unless_bad.as_ref())),
            (Self::Inspect(_) | Self::Rewrite(..), None) => return,
        };
        if let Err(error) = ended {
            actor.fail(object, &error);
        }
    }

    pub(super) fn first_held(&self) -> Option<Revision> {
        match self {
            Self::Rewrite(_, held) | Self::Purge { held, .. } => Some(*held.start()),
            Self::Delete(_) | Self::ListParts(_) | Self::Inspect(_) => None,
        }
    }
}

fn is_gone(error: Option<io::Error>) -> bool {
    error.is_some_and(|error| error.kind() == io::ErrorKind::NotFound)
}

struct Actor<'a> {
    opening: Opening<'a>,
    seen: &'a Seen,
    findings: &'a mut Findings,
    done: &'a mut Done,
}

impl Actor<'_> {
    /// Returns whether the store has agreed. If the next look still shows the object, its finding says why.
    fn delete(&mut self, object: &Object) -> bool {
        let storage = &self.opening.repository.storage;
        let deleted = match object {
            Object::File { name, .. } => storage.delete(name).map(|()| None),
            Object::Hidden(hidden) => storage.delete_hidden(hidden),
        };
        match &deleted {
            Ok(None) => self.fail(object, &STILL_THERE),
            Ok(Some(Lock::LegalHold)) => self.fail(object, &"it is under a legal hold"),
            Ok(Some(Lock::Until(until))) => {
                self.findings.of(object).locked_until = Some(*until);
                // This shows only if the store's clock is behind ours.
                self.fail(object, &"it is still locked");
            }
            Err(error) => self.fail(object, error),
        }
        matches!(deleted, Ok(None))
    }

    fn purge(&mut self, object: &Object, current: Option<&Object>) -> Result<(), BackupError> {
        let Opening {
            repository,
            trust,
            identity,
            ..
        } = self.opening;
        let listing = &self.seen.listing;
        if let Some(current) = current.filter(|current| !self.findings.of(current).is_verified)
            && let Some(backup) = BackupName::parse(current.name(), &listing.tag)
        {
            match repository.verify((listing, backup), trust, identity) {
                Ok(_) => self.findings.of(current).is_verified = true,
                // SeaweedFS can still list a file that it has deleted.
                Err(_) if is_gone(repository.storage.get(backup.name, None).err()) => {}
                Err(error) => return Err(error),
            }
        }
        self.done.purged += usize::from(self.delete(object));
        Ok(())
    }

    fn list_parts(&mut self, object: &Object) -> Result<(), BackupError> {
        let mut parts = BTreeSet::new();
        for piece in self.read(object)? {
            parts.extend(Some(piece?.segment_file).filter(|reference| is_part(reference)));
        }
        self.findings.of(object).parts = Some(parts);
        Ok(())
    }

    fn inspect(&mut self, object: &Object, erasure: Erasure<'_>) -> Result<(), BackupError> {
        let records = numbers_in(object.name()).map_or(0, |(_, records)| records);
        let held = erasure.held_by(self.read(object)?, records)?;
        let found = self.findings.of(object);
        (found.read_through, found.held) = (erasure.through(), held);
        Ok(())
    }

    fn rewrite(&mut self, object: &Object, erasure: Erasure<'_>) -> Result<(), BackupError> {
        let Object::File { name, etag } = object else {
            return Ok(());
        };
        let Opening {
            repository,
            trust,
            identity,
            ..
        } = self.opening;
        let mut old = self.read(object)?.peekable();
        let named = old
            .peek()
            .and_then(|first| Some(first.as_ref().ok()?.readers.clone()));
        let (readers, loses_one) = self.readers(name, named.unwrap_or_default())?;
        let records = numbers_in(name).map_or(0, |(_, records)| records);
        let target = repository.clone().encrypting(&readers);
        let mut writer = target.writer_in(&draft_prefix(&trust.tag, records))?;
        let mut readers = Some(readers);
        let pieces = erasure.apply(Box::new(old)).map(|piece| {
            let mut piece = piece?;
            piece.readers = readers.take().unwrap_or_default();
            writer.push(&piece).map(|()| piece)
        });
        let verified = Check::without_segments(pieces, trust, |reference| {
            let part = || repository.shared_file(&self.seen.listing, reference, name);
            is_part(reference)
                .then(|| repository.read(part()?, identity))
                .transpose()
        })?;
        let stored = target.put(|_| name.clone(), writer, Put::Replace(etag))?;
        self.done.rewritten += 1;
        self.done
            .lost_readers
            .extend(loses_one.then(|| repository.place(name)));
        let (name, etag) = (name.clone(), stored.etag);
        let found = self.findings.of(&Object::File { name, etag });
        (found.read_through, found.held) = (erasure.through(), None);
        found.is_verified = verified.state.audit().size() == records;
        found.parts = Some(
            verified
                .references
                .into_iter()
                .filter(|name| is_part(name))
                .collect(),
        );
        Ok(())
    }

    /// Returns the recipients for the new file, and whether the old one has had more.
    fn readers(&self, name: &str, named: Vec<String>) -> Result<(Vec<String>, bool), BackupError> {
        let Opening {
            repository,
            identity,
            recipients,
            ..
        } = self.opening;
        let Some(header) = repository.age_header(name)? else {
            return Ok((Vec::new(), false));
        };
        let own = identity.recipient_for(&header);
        let own = own.ok_or_else(|| BackupError::at(repository.place(name))(CHANGED_MEANWHILE))?;
        let readers = if named.contains(&own) {
            named
        } else {
            [&[own], recipients].concat()
        };
        let loses_one = file::count_recipients(&header) > readers.len();
        Ok((readers, loses_one))
    }

    /// Fails if the file is no longer the one that was listed.
    fn read(&self, object: &Object) -> Result<Pieces, BackupError> {
        let (place, storage) = (self.place(object), &self.opening.repository.storage);
        let opened = storage.get(object.name(), object.version());
        let (bytes, found) = opened.map_err(BackupError::at(&place))?;
        if matches!(object, Object::File { etag, .. } if *etag != found) {
            return Err(BackupError::at(place)(CHANGED_MEANWHILE));
        }
        file::read(bytes, self.opening.identity, place)
    }

    fn fail(&mut self, object: &Object, why: &dyn ToString) {
        let (place, why) = (self.place(object), why.to_string());
        let why = why
            .strip_prefix(&place)
            .unwrap_or(&why)
            .trim_start_matches(": ");
        self.findings.of(object).failure = Some(format!("{place}: {why}"));
    }

    fn place(&self, object: &Object) -> String {
        let file = self.opening.repository.place(object.name());
        match (object, object.version()) {
            (Object::File { .. }, _) => file,
            (Object::Hidden(_), Some(version)) => format!("{file}, version {version}"),
            (Object::Hidden(_), None) => format!("{file}, unfinished upload"),
        }
    }
}
