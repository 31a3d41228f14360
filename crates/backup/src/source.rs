//! [`Source`]: finds the backup that an operator names, with its segments and the records after it.

use crate::Pieces;
use crate::check::{Check, Verified};
use crate::error::BackupError;
use crate::identity::Identity;
use crate::limits::are_incarnations_apart;
use crate::listing::Listing;
use crate::manifest::Manifest;
use crate::names::{BACKUP, BackupName, RECORDS, is_part, numbers_in};
use crate::repository::Repository;
use crate::trust::{Trust, tag};
use conclave_crypto::CryptoError;
use conclave_crypto::age_file::decrypting;
use conclave_proto::v1::BackupPiece;
use std::iter::once;
use std::path::Path;
use std::sync::Arc;

#[derive(Clone)]
pub struct Source {
    repository: Repository,
    name: String,
    /// Empty for a single file.
    listing: Arc<Listing>,
    /// Whether the operator has named only the repository, so that we have chosen the backup.
    is_chosen: bool,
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
        if is_repository {
            return Self::in_repository(Repository::open(location)?, identity, trust, record);
        }
        let (repository, name) = Repository::around(location)?;
        // A single file needs no permission to list its directory.
        let listing = numbers_in(&name)
            .map(|_| repository.list(trust))
            .transpose()?;
        let listing = listing.unwrap_or_default().with_first_tag();
        Ok(Self {
            identity: repository.unlock(&listing, identity),
            repository,
            name,
            listing: Arc::new(listing),
            is_chosen: false,
        })
    }

    fn in_repository(
        repository: Repository,
        identity: Identity,
        trust: &Trust,
        record: Option<u64>,
    ) -> Result<Self, BackupError> {
        let listing = repository.list(trust)?.with_first_tag();
        let abandoned = listing.abandoned();
        let is_older = |backup: &BackupName<'_>| {
            let is_ours = || {
                !abandoned
                    .iter()
                    .any(|serials| serials.contains(&backup.serial))
            };
            record.is_none_or(|record| backup.records <= record && is_ours())
        };
        let first_own = listing.taken_over_at().unwrap_or(0);
        let is_overtaken = |backup: &BackupName<'_>| {
            // Backups of another incarnation may have another log and another clock.
            let own = listing.backups().filter(|other| other.serial >= first_own);
            let mut others = own.filter(is_older);
            record.is_some() && others.any(|other| other.is_later_than(backup))
        };
        let newest = listing
            .backups()
            .rfind(|backup| is_older(backup) && !is_overtaken(backup))
            .or(listing.backups().next());
        let Some(name) = newest.map(|backup| backup.name.to_owned()) else {
            let has_backups = listing.files.keys().any(|name| name.ends_with(BACKUP));
            return Err(BackupError::at(repository.location())(if has_backups {
                "found no repository with a backup for this verifier key: the backups here are of another cluster"
            } else {
                "found no repository with a backup for this verifier key: check the path and the key, or name a backup file"
            }));
        };
        Ok(Self {
            identity: repository.unlock(&listing, identity),
            repository,
            name,
            listing: Arc::new(listing),
            is_chosen: true,
        })
    }

    pub fn repository(&self) -> &Repository {
        &self.repository
    }

    pub fn listing(&self) -> &Listing {
        &self.listing
    }

    pub fn place_of(&self, backup: BackupName<'_>) -> String {
        self.repository.place(backup.name)
    }

    /// Verifies any backup of the same repository. Of its segments, checks only that they are there.
    pub fn verify_other(
        &self,
        backup: BackupName<'_>,
        trust: &Trust,
    ) -> Result<Verified, BackupError> {
        self.repository
            .verify((&self.listing, backup), trust, &self.identity)
    }

    /// Adds the newest older backup that verifies to an error about this one, if there is such a backup.
    pub fn with_last_good(&self, why: BackupError, trust: &Trust) -> BackupError {
        let mut older =
            (self.listing.backups().rev()).filter(|backup| backup.name < self.name.as_str());
        match older.find(|backup| self.verify_other(*backup, trust).is_ok()) {
            Some(good) => BackupError::OlderIsGood {
                why: Box::new(why),
                file: self.place_of(good),
            },
            None => why,
        }
    }

    /// Fails, with the cause, if this backup of a repository is encrypted for none of our identities. Other faults show when it is read.
    pub(crate) fn check_identity(&self, trust: &Trust) -> Result<(), BackupError> {
        let header = self.repository.age_header(&self.name).ok().flatten();
        let is_closed = (self.identity.text().zip(header)).is_some_and(|(identity, header)| {
            matches!(
                decrypting(identity, header.as_slice()),
                Err(CryptoError::AgeOtherRecipient)
            )
        });
        if !is_closed || self.listing.newest().is_none() {
            return Ok(());
        }
        let has_own_file = self.identity.recipients().any(|recipient| {
            let prefix = format!("{}-{}-", self.listing.tag, tag(&recipient));
            (self.listing.identity_files()).any(|file| file.name.starts_with(&prefix))
        });
        let cause = match (self.has_identity_files(), has_own_file) {
            (false, _) => BackupError::NoIdentityFiles,
            (true, false) => BackupError::NoOwnIdentityFile,
            (true, true) => BackupError::LaterIdentity,
        };
        Err(self.with_last_good(cause(self.place()), trust))
    }

    /// Fails if we have chosen this backup, and the one before it is of another incarnation and has records that this one lacks. Only
    /// the operator knows which of them is the cluster, and which a rehearsal or a node that came back. A take-over has said so.
    pub(crate) fn check_one_history(&self, trust: &Trust) -> Result<(), BackupError> {
        let mut older = self
            .listing
            .backups()
            .rev()
            .skip_while(|backup| backup.name != self.name);
        let (Some(own), Some(other), true) = (older.next(), older.next(), self.is_chosen) else {
            return Ok(());
        };
        if self
            .listing
            .owners()
            .any(|owner| owner.generation > 1 && owner.serial == own.serial)
        {
            return Ok(());
        }
        // A file that cannot be read is no history that a restore could take.
        let Some(((theirs, signed), (ours, _))) =
            self.manifest(other, trust).zip(self.manifest(own, trust))
        else {
            return Ok(());
        };
        let (theirs_at, ours_at) = (theirs.backup.index.0, ours.backup.index.0);
        let is_prefix = || {
            let mut trust = trust.clone();
            let pieces = self.repository.read(own.name, &self.identity);
            trust.follow(&signed.succession);
            trust.add_checkpoint(&signed.checkpoint)?;
            Check::without_segments(pieces?, &trust, |reference| {
                Ok(is_part(reference).then(|| or_error(self.segment(reference))))
            })
        };
        let is_fork = are_incarnations_apart(theirs_at, ours_at)
            && (theirs.log.0 > ours.log.0
                || matches!(is_prefix(), Err(BackupError::Contradicts(_))));
        if is_fork {
            let [one, other] = [own, other].map(|backup| self.repository.place(backup.name));
            return Err(BackupError::TwoHistories(one, other));
        }
        Ok(())
    }

    /// Returns a backup's manifest and its last piece, without loading its state.
    fn manifest(&self, backup: BackupName<'_>, trust: &Trust) -> Option<(Manifest, BackupPiece)> {
        let pieces = self.repository.read(backup.name, &self.identity).ok()?;
        let (last, mut trust) = (pieces.map_while(Result::ok).last()?, trust.clone());
        trust.follow(&last.succession);
        let signer = trust.verify(&last.checkpoint).ok()?.key;
        Some((Manifest::verify(signer, &last.checkpoint).ok()?, last))
    }

    /// The given identities, and those that they have opened in the repository.
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// Whether the cluster encrypts this repository for its custodians.
    pub fn has_identity_files(&self) -> bool {
        self.listing.has_identity_files()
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
        let own = serial(&self.name);
        // What another owner has written is another history.
        let is_first =
            (self.listing.owners()).any(|owner| owner.generation > 1 && Some(owner.serial) == own);
        let before = own.filter(|_| !is_first).and_then(|own| own.checked_sub(1));
        let mut abandoned = self.listing.abandoned();
        abandoned.retain(|serials| !own.is_some_and(|own| serials.contains(&own)));
        (self.listing.beginning_with(&self.listing.tag))
            .filter(move |it| {
                *it > self.name.as_str() || (it.ends_with(RECORDS) && serial(it) == before)
            })
            .filter_map(move |name| {
                let (serial, size) = numbers_in(name)?;
                (!abandoned.iter().any(|serials| serials.contains(&serial))).then_some((name, size))
            })
    }

    /// The pieces of a file, with those of its segments and parts.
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

    fn segment(&self, reference: &str) -> Result<Pieces, BackupError> {
        let name = self
            .repository
            .shared_file(&self.listing, reference, &self.name)?;
        self.repository.read(name, &self.identity)
    }
}

fn or_error(pieces: Result<Pieces, BackupError>) -> Pieces {
    pieces.unwrap_or_else(|error| Box::new(once(Err(error))))
}
