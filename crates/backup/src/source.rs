//! [`Source`]: finds the backup that an operator names, with its segments and the records after it.

use crate::Pieces;
use crate::error::BackupError;
use crate::identity::Identity;
use crate::identity_files::IDENTITY;
use crate::repository::{
    BACKUP, RECORDS, Repository, backups, beginning_with, numbers_in, with_tag_in,
};
use crate::trust::Trust;
use std::collections::BTreeSet;
use std::iter::once;
use std::path::Path;
use std::sync::Arc;

#[derive(Clone)]
pub struct Source {
    repository: Repository,
    name: String,
    /// All files of this cluster in the repository.
    names: Arc<BTreeSet<String>>,
    identity: Identity,
}

impl Source {
    /// `location` is a file. Or it is a repository, and stands for the newest backup of the cluster there.
    pub fn find(location: &str, identity: Identity, trust: &Trust) -> Result<Self, BackupError> {
        Self::find_before(location, identity, trust, None)
    }

    /// Like [`Source::find`]. Of a repository, takes the newest backup that is older than `record`. If none is, takes the oldest.
    pub(crate) fn find_before(
        location: &str,
        identity: Identity,
        trust: &Trust,
        record: Option<u64>,
    ) -> Result<Self, BackupError> {
        let is_repository = Path::new(location).is_dir()
            || (location.contains("://") && !location.ends_with(BACKUP));
        let (repository, name) = if is_repository {
            let repository = Repository::open(location, &[])?;
            let names = repository.list()?;
            let trust = &with_tag_in(&names, trust);
            let is_older = |name: &&String| {
                record.is_none() || numbers_in(name).map(|(_, size)| size) <= record
            };
            let newest = backups(&names, trust)
                .rfind(is_older)
                .or(backups(&names, trust).next())
                .cloned();
            let none = || {
                BackupError::at(location)(if names.iter().any(|it| it.ends_with(BACKUP)) {
                    "found no repository with a backup for this verifier key: the backups here are of another cluster"
                } else {
                    "found no repository with a backup for this verifier key: check the path and the key, or name a backup file"
                })
            };
            (repository, newest.ok_or_else(none)?)
        } else {
            Repository::around(location, &[])?
        };
        // A single file needs no permission to list its directory.
        let mut names = if numbers_in(&name).is_some() {
            repository.list()?
        } else {
            BTreeSet::new()
        };
        let tag = with_tag_in(&names, trust).tag;
        names.retain(|it| it.starts_with(&tag));
        Ok(Self {
            identity: repository.unlock(&names, &tag, identity),
            repository,
            name,
            names: Arc::new(names),
        })
    }

    /// The given identities, and those that they have opened in the repository.
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// Whether the cluster encrypts this repository for its custodians.
    pub fn has_identity_files(&self) -> bool {
        self.names.iter().any(|it| it.ends_with(IDENTITY))
    }

    pub fn is_encrypted(&self) -> bool {
        !matches!(
            self.repository.recipient_of(&self.name, &self.identity),
            Ok(None)
        )
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub fn place(&self) -> String {
        self.repository.place(&self.name)
    }

    pub fn pieces(&self) -> Pieces {
        self.read(&self.name)
    }

    /// Follows the successions in the backup and in the later files. Skips a damaged file: reading its records reports it.
    pub(crate) fn lead(&self, trust: &mut Trust) {
        for name in once(self.name.as_str()).chain(self.later_files().map(|(name, _)| name)) {
            for piece in or_error(self.repository.read(name, &self.identity)).map_while(Result::ok)
            {
                trust.follow(&piece.succession);
            }
        }
    }

    /// The later records and the later backups, with the size of the audit log that their names claim. Records that were saved
    /// while this backup was taken are named after the backup before it.
    pub(crate) fn later_files(&self) -> impl Iterator<Item = (&str, u64)> {
        let serial = |name: &str| numbers_in(name).map(|(serial, _)| serial);
        let before = serial(&self.name).and_then(|it| it.checked_sub(1));
        self.names
            .iter()
            .filter(move |it| **it > self.name || (it.ends_with(RECORDS) && serial(it) == before))
            .filter_map(|it| Some((it.as_str(), numbers_in(it)?.1)))
    }

    /// The pieces of a file, with those of its segments.
    pub(crate) fn read(&self, name: &str) -> Pieces {
        let source = self.clone();
        Box::new(
            or_error(self.repository.read(name, &self.identity)).flat_map(
                move |piece| match piece {
                    Ok(it) if !it.segment_file.is_empty() => {
                        or_error(source.segment(&it.segment_file))
                    }
                    other => Box::new(once(other)),
                },
            ),
        )
    }

    /// Nobody has signed `prefix`, so it is only looked up, and never used as a path.
    fn segment(&self, prefix: &str) -> Result<Pieces, BackupError> {
        let missing = || {
            BackupError::at(self.place())(
                "a .segment file of this backup is missing: copy the whole repository, with its names",
            )
        };
        self.repository.read(
            beginning_with(&self.names, prefix).ok_or_else(missing)?,
            &self.identity,
        )
    }
}

fn or_error(pieces: Result<Pieces, BackupError>) -> Pieces {
    pieces.unwrap_or_else(|error| Box::new(once(Err(error))))
}
