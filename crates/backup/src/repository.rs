//! [`Repository`]: a directory or an S3 prefix with backups, the files that they share, and the records after each backup. Only an
//! erasure changes a file.

use crate::Pieces;
use crate::check::{Check, Verified};
use crate::error::BackupError;
use crate::file::{self, Writer};
use crate::identity::Identity;
use crate::limits::{AGE_HEADER_BYTES_MAX, MARKER_BYTES_MAX};
use crate::listing::{Listing, records_name};
use crate::names::{
    BackupName, EARLY, OwnerName, PART, RECORDS, SEGMENT, SMALL_DRAFT, digest_suffix, is_part,
};
use crate::storage::{File, Location, Put, Site, Storage};
use crate::trust::Trust;
use conclave_core::{ClusterId, PlaceId, sha256};
use sha2::{Digest as _, Sha256};
use std::fs::Permissions;
use std::io::{self, ErrorKind, Read, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::sync::Arc;
use tempfile::NamedTempFile;

const DIFFERS: &str = "a stored file differed from what was written: check the storage";
const SHARED_MISSING: &str =
    "a .segment or .part file of this backup is missing: copy the whole repository, with its names";

#[derive(Clone)]
pub struct Repository {
    pub(crate) location: Location,
    pub(crate) storage: Arc<dyn Storage>,
    /// New files are encrypted to these age recipients, if there are any.
    pub(crate) recipients: Vec<String>,
    is_readable_by_all: bool,
}

/// How the cluster knows a repository.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RepositoryId {
    pub id: PlaceId,
    /// For people. A folder begins with the name of this machine.
    pub name: String,
    pub is_bucket: bool,
    /// Whether this is a folder on a disk of this machine.
    pub is_local: bool,
}

/// A file as it was read back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    pub bytes: u64,
    /// SHA-256.
    pub digest: [u8; 32],
    pub etag: String,
}

impl Repository {
    pub fn new(location: Location, storage: Arc<dyn Storage>) -> Self {
        Self {
            location,
            storage,
            recipients: Vec::new(),
            is_readable_by_all: false,
        }
    }

    /// `location` is a directory, or `s3://BUCKET/PREFIX`. Reads nothing yet.
    pub fn open(location: &str) -> Result<Self, BackupError> {
        let location = Location::parse(location)?;
        let storage = location.open().map_err(BackupError::at(&location))?;
        Ok(Self::new(location, storage))
    }

    /// Returns the folder of a file, and its name there.
    pub(crate) fn around(file: &str) -> Result<(Self, String), BackupError> {
        let (dir, name) = file.rsplit_once('/').unwrap_or((".", file));
        Ok((Self::open(&format!("{dir}/"))?, name.to_owned()))
    }

    /// Encrypts the new files to these recipients.
    #[must_use]
    pub fn encrypting(mut self, recipients: &[String]) -> Self {
        self.recipients = recipients.to_vec();
        self.recipients.sort();
        self
    }

    /// Lets all who may enter the folder read the new files. They must be encrypted. Jobs and restores run as different users.
    #[must_use]
    pub fn readable_by_all(mut self) -> Self {
        self.is_readable_by_all = true;
        self
    }

    pub fn location(&self) -> &Location {
        &self.location
    }

    pub fn list(&self, trust: &Trust) -> Result<Listing, BackupError> {
        let files = self.storage.list().map_err(self.failed())?;
        self.whole(trust, files)
    }

    /// Like [`Self::list`], but `None` if the folder does not exist.
    pub fn list_if_there(&self, trust: &Trust) -> Result<Option<Listing>, BackupError> {
        match self.storage.list() {
            Err(error)
                if error.kind() == ErrorKind::NotFound && self.location.bucket().is_none() =>
            {
                Ok(None)
            }
            files => self.whole(trust, files.map_err(self.failed())?).map(Some),
        }
    }

    /// Some stores cut a list off, and do not say so. The marker comes after all backups, so a list that has it has them all.
    fn whole(&self, trust: &Trust, files: Vec<File>) -> Result<Listing, BackupError> {
        let listing = Listing::new(trust, files);
        let marker = listing.marker();
        if listing.has_marker() || self.storage.get(&marker, None).is_err() {
            return Ok(listing);
        }
        let again = self
            .storage
            .list_again()
            .map(|files| Listing::new(trust, files));
        match again {
            Ok(listing) if listing.has_marker() => Ok(listing),
            again => Err(BackupError::at(&self.location)(format!(
                "the store's list is cut off: it lacks {marker}, although this file exists. Remove old delete markers, or upgrade the \
                 store{}",
                again
                    .err()
                    .map_or_default(|why| format!(". The list of versions has failed, too: {why}"))
            ))),
        }
    }

    /// Finds out which repository this is. A folder keeps its id when it gets its marker.
    pub fn identify(&self, listing: &Listing) -> Result<RepositoryId, BackupError> {
        let site = self.storage.site().map_err(self.failed())?;
        let id_of = |path: &str, marker: &[u8]| {
            let digest = sha256(&[&sha256(marker), path.as_bytes()].concat());
            PlaceId(*digest.first_chunk().expect("it has 32 bytes"))
        };
        Ok(match &site {
            Site::Bucket { endpoint } => RepositoryId {
                id: id_of(&self.place(""), endpoint.as_bytes()),
                name: self.location.to_string(),
                is_bucket: true,
                is_local: false,
            },
            Site::Folder {
                machine,
                path,
                is_local,
                ..
            } => {
                let read = || self.get_small(&listing.marker(), MARKER_BYTES_MAX);
                let marker = listing.has_marker().then(read).transpose()?;
                RepositoryId {
                    id: id_of(path, &marker.unwrap_or_else(|| new_marker(&site))),
                    name: format!("{machine}:{path}"),
                    is_bucket: false,
                    is_local: *is_local,
                }
            }
        })
    }

    /// Makes this place a repository of the cluster: makes the folder, and writes the marker.
    pub fn init(&self, trust: &Trust) -> Result<(), BackupError> {
        self.storage.create().map_err(self.failed())?;
        let site = self.storage.site().map_err(self.failed())?;
        self.put_once(
            &Listing::new(trust, Vec::new()).marker(),
            &new_marker(&site),
        )
    }

    /// Makes this incarnation the owner. `is_inherited` says that another has written here, even if it has left no owner's file.
    pub fn take_over(
        &self,
        listing: &Listing,
        incarnation: ClusterId,
        is_inherited: bool,
    ) -> Result<(), BackupError> {
        let last = listing.owners().map(|owner| owner.generation).max();
        let owner = OwnerName {
            generation: last.unwrap_or(is_inherited.into()) + 1,
            serial: listing.next_serial(),
            incarnation,
        };
        self.put_once(&owner.format(&listing.tag), &[])
    }

    /// Marks a backup that a schedule has taken out of turn.
    pub fn mark_early(&self, backup: &str) -> Result<(), BackupError> {
        self.put_once(&format!("{backup}{EARLY}"), &[])
    }

    /// Begins a file without key material.
    pub fn writer(&self) -> Result<Writer, BackupError> {
        self.writer_in(SMALL_DRAFT)
    }

    /// Stores records that came after a backup. `size` is the size of the log with them.
    pub fn put_records(&self, backup: &str, size: u64, records: Writer) -> Result<(), BackupError> {
        let name = |_: &[u8]| records_name(backup, size);
        self.put(name, records, Put::New).map(drop)
    }

    /// Verifies a backup, and that it is the one that its name says. Of its segments, checks only that they are there.
    pub fn verify(
        &self,
        (listing, backup): (&Listing, BackupName<'_>),
        trust: &Trust,
        identity: &Identity,
    ) -> Result<Verified, BackupError> {
        let pieces = self.read(backup.name, identity)?;
        let verified = Check::without_segments(pieces, trust, |reference| {
            let name = self.shared_file(listing, reference, backup.name)?;
            is_part(reference)
                .then(|| self.read(name, identity))
                .transpose()
        })?;
        if verified.state.audit().size() != backup.records {
            let why = "somebody has put another backup in its place";
            return Err(BackupError::at(self.place(backup.name))(why));
        }
        Ok(verified)
    }

    /// Reads a whole file, and returns its size and its digest.
    pub fn hash(&self, name: &str) -> Result<Stored, BackupError> {
        let stored = self.storage.get(name, None).and_then(|(file, etag)| {
            let (bytes, digest) = digest(file)?;
            Ok(Stored {
                bytes,
                digest,
                etag,
            })
        });
        stored.map_err(BackupError::at(self.place(name)))
    }

    /// Returns the first bytes of a file, which have its whole age header. `None` if the file is in clear.
    pub(crate) fn age_header(&self, name: &str) -> Result<Option<Vec<u8>>, BackupError> {
        let beginning = self.get_small(name, AGE_HEADER_BYTES_MAX)?;
        Ok(beginning.starts_with(file::AGE_MAGIC).then_some(beginning))
    }

    /// Returns the recipient of the identity that opens this file. `None` if the file is in clear.
    pub fn recipient_of(
        &self,
        name: &str,
        identity: &Identity,
    ) -> Result<Option<String>, BackupError> {
        let other =
            || BackupError::at(self.place(name))("the file is encrypted for another identity");
        let opener = |header: Vec<u8>| identity.recipient_for(&header).ok_or_else(other);
        self.age_header(name)?.map(opener).transpose()
    }

    /// Whether a backup is encrypted, and new files would not be. In doubt, false.
    pub fn drops_encryption(&self, backup: &str) -> bool {
        self.recipients.is_empty() && matches!(self.age_header(backup), Ok(Some(_)))
    }

    /// Returns the readers of a backup who cannot open new files, other than `identity`. In doubt, none.
    pub fn dropped_readers(&self, backup: &str, identity: &Identity) -> Vec<String> {
        let first = self
            .read(backup, identity)
            .ok()
            .and_then(|mut pieces| pieces.next()?.ok());
        let mut readers = first.map_or_default(|piece| piece.readers);
        let own: Vec<_> = identity.recipients().collect();
        readers.retain(|reader| !self.recipients.contains(reader) && !own.contains(reader));
        readers
    }

    pub(crate) fn place(&self, name: &str) -> String {
        self.location.join(name)
    }

    pub(crate) fn read(&self, name: &str, identity: &Identity) -> Result<Pieces, BackupError> {
        let opened = self.storage.get(name, None);
        let (file, _) = opened.map_err(BackupError::at(self.place(name)))?;
        file::read(file, identity, self.place(name))
    }

    /// Finds the file that a backup refers to. Nobody has signed `reference`, so it is only looked up, and never used as a path. A
    /// second file stands in for one that is damaged or cannot be read.
    pub(crate) fn shared_file<'a>(
        &self,
        listing: &'a Listing,
        reference: &str,
        backup: &str,
    ) -> Result<&'a str, BackupError> {
        let all: Vec<_> = listing.beginning_with(reference).collect();
        let is_good =
            |name: &&&str| all.len() == 1 || self.check_shared(name).is_ok_and(|is_good| is_good);
        let found = all.iter().find(is_good).or(all.first()).copied();
        found.ok_or_else(|| BackupError::at(self.place(backup))(SHARED_MISSING))
    }

    /// Returns whether the bytes of a segment or a part match its name.
    pub(crate) fn check_shared(&self, name: &str) -> Result<bool, BackupError> {
        let digest = self.hash(name)?.digest;
        let suffixes = [SEGMENT, PART].map(|extension| digest_suffix(&digest, extension));
        Ok(suffixes.iter().any(|suffix| name.ends_with(suffix)))
    }

    /// Returns at most the first `max` bytes of a file.
    pub(crate) fn get_small(&self, name: &str, max: u64) -> Result<Vec<u8>, BackupError> {
        let (mut bytes, file) = (Vec::new(), self.storage.get(name, None));
        let read = file.and_then(|(file, _)| file.take(max).read_to_end(&mut bytes));
        read.map_err(BackupError::at(self.place(name)))?;
        Ok(bytes)
    }

    /// Begins a file whose draft has this prefix.
    pub(crate) fn writer_in(&self, prefix: &str) -> Result<Writer, BackupError> {
        Writer::new(
            self.draft(prefix, self.is_readable_by_all)?,
            &self.recipients,
        )
    }

    /// Stores a file durably, and reads it back. `name` gets the file's digest.
    pub(crate) fn put(
        &self,
        name: impl FnOnce(&[u8]) -> String,
        writer: Writer,
        mode: Put<'_>,
    ) -> Result<Stored, BackupError> {
        self.put_draft(name, writer.finish().map_err(self.failed())?, mode)
    }

    /// Stores a small file without a secret. It is no error if another job was faster.
    pub(crate) fn put_once(&self, name: &str, bytes: &[u8]) -> Result<(), BackupError> {
        let mut draft = self.draft(SMALL_DRAFT, true)?;
        draft.write_all(bytes).map_err(self.failed())?;
        let put = self.storage.put(name, draft, Put::New);
        let found = self.storage.get(name, None).map(drop);
        found
            .or_else(|missing| put.and(Err(missing)))
            .map_err(self.failed())
    }

    fn put_draft(
        &self,
        name: impl FnOnce(&[u8]) -> String,
        draft: NamedTempFile,
        mode: Put<'_>,
    ) -> Result<Stored, BackupError> {
        let (_, written) = draft.reopen().and_then(digest).map_err(self.failed())?;
        let name = name(&written);
        self.storage
            .put(&name, draft, mode)
            .map_err(self.failed())?;
        let stored = self.hash(&name)?;
        if stored.digest != written {
            // Another job may have saved the same records.
            if mode == Put::New && !name.ends_with(RECORDS) {
                drop(self.storage.delete(&name));
            }
            return Err(BackupError::at(self.place(&name))(DIFFERS));
        }
        Ok(stored)
    }

    fn draft(&self, prefix: &str, is_readable: bool) -> Result<NamedTempFile, BackupError> {
        let draft = self.storage.draft(prefix).map_err(self.failed())?;
        if is_readable {
            // Some shared file systems have no modes, and their mount decides who may read.
            drop(
                draft
                    .as_file()
                    .set_permissions(Permissions::from_mode(0o644)),
            );
        }
        Ok(draft)
    }

    fn failed(&self) -> impl Fn(io::Error) -> BackupError {
        BackupError::at(&self.location)
    }
}

/// A bucket is known by its address, so the number in its marker means nothing.
fn new_marker(site: &Site) -> Vec<u8> {
    let own = match site {
        Site::Bucket { endpoint } => endpoint.clone(),
        Site::Folder { machine, inode, .. } => format!("{machine} {inode}"),
    };
    format!("{}\n", hex::encode(&sha256(own.as_bytes())[..16])).into()
}

fn digest(mut file: impl Read) -> io::Result<(u64, [u8; 32])> {
    let (mut hash, mut length, mut buffer) = (Sha256::new(), 0, [0; 8 * 1024]);
    loop {
        match file.read(&mut buffer) {
            Ok(0) => return Ok((length, hash.finalize().into())),
            Ok(count) => {
                hash.update(&buffer[..count]);
                length += count as u64;
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}
