//! [`Repository`]: a directory or an S3 prefix with backups, the segments that they share, and the records after each backup.
//! Only an erasure changes a file.

mod drafts;
mod small_files;

use crate::Pieces;
use crate::error::BackupError;
use crate::file::{self, Writer};
use crate::identity::Identity;
use crate::limits::{AGE_HEADER_BYTES_MAX, Patience, S3_HASTY, S3_PATIENT};
use crate::s3::Bucket;
use crate::trust::{Trust, tag};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Read};
use std::os::unix::fs::DirBuilderExt as _;

pub(crate) const BACKUP: &str = ".backup";
pub(crate) const RECORDS: &str = ".records";
const EARLY: &str = ".early";
/// An empty file `FIRST-LATER.key` says under which tag the backups of a later key are.
pub(crate) const KEY: &str = ".key";

#[derive(Clone)]
pub struct Repository {
    location: String,
    bucket: Option<Bucket>,
    /// New files are encrypted to these age recipients, if there are any.
    recipients: Vec<String>,
    is_readable_by_all: bool,
}

impl Repository {
    /// `location` is a directory, or `s3://BUCKET/PREFIX`.
    pub fn create(location: &str, recipients: &[String]) -> Result<Self, BackupError> {
        let repository = Self::open(location, recipients)?;
        if repository.bucket.is_none() {
            DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(location)
                .map_err(BackupError::at(location))?;
        }
        Ok(repository)
    }

    pub(crate) fn open(location: &str, recipients: &[String]) -> Result<Self, BackupError> {
        Self::open_with(location, recipients, S3_PATIENT)
    }

    /// Opens the repository with short timeouts, for interactive callers.
    pub(crate) fn open_interactive(location: &str) -> Result<Self, BackupError> {
        Self::open_with(location, &[], S3_HASTY)
    }

    fn open_with(
        location: &str,
        recipients: &[String],
        patience: Patience,
    ) -> Result<Self, BackupError> {
        let bucket = match location.split_once("://") {
            // `s3:/BUCKET` is a typing mistake, not a directory.
            None if !location.is_empty() && !location.to_lowercase().starts_with("s3:") => None,
            Some(("s3", path)) => {
                Some(Bucket::open(path, patience).map_err(BackupError::at(location))?)
            }
            _ => {
                return Err(BackupError::at(format!("{location:?}"))(
                    "name a directory, or s3://BUCKET/PREFIX",
                ));
            }
        };
        let mut recipients = recipients.to_vec();
        recipients.sort();
        Ok(Self {
            location: location.trim_end_matches('/').to_owned(),
            bucket,
            recipients,
            is_readable_by_all: false,
        })
    }

    /// The place of a file, and its name there.
    pub(crate) fn around(file: &str, recipients: &[String]) -> Result<(Self, String), BackupError> {
        let (dir, name) = file.rsplit_once('/').unwrap_or((".", file));
        Ok((Self::open(&format!("{dir}/"), recipients)?, name.to_owned()))
    }

    /// Lets all who may enter the folder read the new files. They must be encrypted. Jobs and restores run as different users.
    #[must_use]
    pub fn readable_by_all(self) -> Self {
        Self {
            is_readable_by_all: true,
            ..self
        }
    }

    pub(crate) fn bucket(&self) -> Option<&Bucket> {
        self.bucket.as_ref()
    }

    pub(crate) fn location(&self) -> &str {
        &self.location
    }

    /// Stores records that came after a backup. `size` is the size of the log with them.
    pub fn put_records(&self, backup: &str, size: u64, records: Writer) -> Result<(), BackupError> {
        self.put(|_| format!("{backup}-{size:020}{RECORDS}"), records)
            .map(drop)
    }

    /// The name of the cluster's newest backup, and the size of the audit log with the records after it. Files that claim
    /// more than `size_max` records do not count.
    pub fn end(&self, trust: &Trust, size_max: u64) -> Result<Option<(String, u64)>, BackupError> {
        let names = self.list()?;
        Ok(backups(&names, trust).next_back().and_then(|backup| {
            let files = records_after(&names, backup).chain([backup]);
            let sizes = files.filter_map(|it| Some(numbers_in(it)?.1));
            Some((
                backup.clone(),
                sizes.filter(|it| (1..=size_max).contains(it)).max()?,
            ))
        }))
    }

    /// Marks a backup that a schedule has taken out of turn.
    pub fn mark_early(&self, backup: &str) -> Result<(), BackupError> {
        self.put(|_| format!("{backup}{EARLY}"), self.writer()?)
            .map(drop)
    }

    /// Its records stay, because they continue the backup before it.
    pub fn delete_early(&self, backup: &str) -> Result<(), BackupError> {
        self.delete(backup)?;
        self.delete(&format!("{backup}{EARLY}"))
    }

    /// Keeps `count` regular backups up to `newest`, and as many early ones between them. Deletes this cluster's older backups and
    /// their records, but no segments.
    pub fn keep(&self, count: usize, newest: &str, trust: &Trust) -> Result<(), BackupError> {
        let names = self.list()?;
        let is_early = |backup: &&String| names.contains(&format!("{backup}{EARLY}"));
        let all = || {
            backups(&names, trust)
                .rev()
                .filter(|it| it.as_str() <= newest)
        };
        let oldest = all()
            .filter(|it| !is_early(it))
            .nth(count.saturating_sub(1));
        for backup in all()
            .filter(|it| is_early(it) && Some(*it) > oldest)
            .skip(count)
        {
            self.delete_early(backup)?;
        }
        for backup in all().filter(|it| Some(*it) < oldest) {
            // A longer log is from another incarnation, and may have keys that this one lacks.
            if numbers_in(backup).map(|it| it.1) > numbers_in(newest).map(|it| it.1) {
                continue;
            }
            // The backup goes first, so that no backup is ever left without its records.
            let next = backups(&names, trust)
                .find(|it| *it > backup)
                .map_or(newest, String::as_str);
            // These also have the records of early backups that were replaced.
            let records = names.iter().filter(|it| {
                (it.ends_with(RECORDS) || it.ends_with(EARLY)) && *it > backup && it.as_str() < next
            });
            for name in [backup].into_iter().chain(records) {
                self.delete(name)?;
            }
        }
        Ok(())
    }

    fn delete(&self, name: &str) -> Result<(), BackupError> {
        let deleted = self
            .bucket
            .as_ref()
            .map_or_else(|| fs::remove_file(self.place(name)), |it| it.delete(name));
        deleted.map_err(BackupError::at(self.place(name)))
    }

    /// Deletes a segment whose bytes do not match its name, so that it is written again. Returns whether it did.
    pub(crate) fn drop_if_damaged(&self, segment: &str) -> Result<bool, BackupError> {
        let (_, found) = self
            .get(segment)
            .and_then(digest)
            .map_err(BackupError::at(self.place(segment)))?;
        let is_damaged = !segment.ends_with(&segment_suffix(&found));
        if is_damaged {
            self.delete(segment)?;
        }
        Ok(is_damaged)
    }

    pub(crate) fn place(&self, name: &str) -> String {
        format!("{}/{name}", self.location)
    }

    /// Only backups for the same recipients can share a segment.
    pub(crate) fn segments_prefix(&self, trust: &Trust) -> String {
        format!("{}-audit-{}-", trust.tag, tag(&self.recipients.concat()))
    }

    pub(crate) fn segment_prefix(&self, number: u64, trust: &Trust) -> String {
        format!("{}{number:010}-", self.segments_prefix(trust))
    }

    pub(crate) fn list(&self) -> Result<BTreeSet<String>, BackupError> {
        let local = || {
            fs::read_dir(self.place(""))?
                .map(|it| Ok(it?.file_name().to_string_lossy().into_owned()))
                .collect()
        };
        let names = self.bucket.as_ref().map_or_else(local, Bucket::list);
        names
            .map(BTreeSet::from_iter)
            .map_err(BackupError::at(&self.location))
    }

    pub(crate) fn read(&self, name: &str, identity: &Identity) -> Result<Pieces, BackupError> {
        file::read(
            self.get(name).map_err(BackupError::at(self.place(name)))?,
            identity,
            self.place(name),
        )
    }

    /// The recipient of the identity that opens this file. `None` if the file is in clear.
    pub(crate) fn recipient_of(
        &self,
        name: &str,
        identity: &Identity,
    ) -> Result<Option<String>, BackupError> {
        let (mut beginning, place) = (Vec::new(), self.place(name));
        let file = self.get(name);
        file.and_then(|it| it.take(AGE_HEADER_BYTES_MAX).read_to_end(&mut beginning))
            .map_err(BackupError::at(&place))?;
        let found = beginning.starts_with(file::AGE_MAGIC).then(|| {
            let other = || BackupError::at(&place)("the file is encrypted for another identity");
            identity.recipient_for(&beginning).ok_or_else(other)
        });
        found.transpose()
    }

    pub(crate) fn get(&self, name: &str) -> io::Result<Box<dyn Read>> {
        Ok(match &self.bucket {
            Some(bucket) => Box::new(bucket.get_version(name, None)?),
            None => Box::new(File::open(self.place(name))?),
        })
    }
}

/// Lets somebody who knows only a later key find the cluster's files.
pub(crate) fn with_tag_in(names: &BTreeSet<String>, trust: &Trust) -> Trust {
    let (mut trust, suffix) = (trust.clone(), format!("-{}{KEY}", trust.tag));
    let first = names.iter().find_map(|it| it.strip_suffix(&suffix));
    if let Some(first) = first.filter(|_| backups(names, &trust).next().is_none()) {
        first.clone_into(&mut trust.tag);
    }
    trust
}

/// The oldest first.
pub(crate) fn backups<'a>(
    names: &'a BTreeSet<String>,
    trust: &Trust,
) -> impl DoubleEndedIterator<Item = &'a String> {
    let tag = format!("{}-", trust.tag);
    names
        .iter()
        .filter(move |it| it.starts_with(&tag) && it.ends_with(BACKUP) && numbers_in(it).is_some())
}

fn records_after<'a>(
    names: &'a BTreeSet<String>,
    backup: &str,
) -> impl Iterator<Item = &'a String> {
    names
        .iter()
        .filter(move |it| it.starts_with(backup) && it.ends_with(RECORDS))
}

/// For a backup, or the records after it: the serial number of the backup, and the size of the audit log with this file. Neither
/// times nor indexes put backups in order, because both can go back.
pub(crate) fn numbers_in(name: &str) -> Option<(u64, u64)> {
    let stem = name.strip_suffix(BACKUP).or(name.strip_suffix(RECORDS))?;
    let mut parts = stem
        .split('-')
        .filter(|_| name.bytes().all(|it| it.is_ascii_graphic()));
    Some((
        parts.nth(1).filter(|it| it.len() == 9)?.parse().ok()?,
        parts.next_back()?.parse().ok()?,
    ))
}

/// With this digest, a writer can check an encrypted segment without the identity.
pub(crate) fn segment_suffix(digest: &[u8]) -> String {
    format!("-{}.segment", hex::encode(&digest[..8]))
}

pub(crate) fn beginning_with<'a>(names: &'a BTreeSet<String>, prefix: &str) -> Option<&'a String> {
    names
        .range(prefix.to_owned()..)
        .next()
        .filter(|it| it.starts_with(prefix))
}

pub(crate) fn digest(mut file: impl Read) -> io::Result<(u64, [u8; 32])> {
    let mut hash = Sha256::new();
    Ok((io::copy(&mut file, &mut hash)?, hash.finalize().into()))
}
