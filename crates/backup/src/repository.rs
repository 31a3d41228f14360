//! [`Repository`]: a directory or an S3 prefix with backups, the segments that they share, and the records after each backup.
//! Its files never change.

use crate::Pieces;
use crate::error::BackupError;
use crate::file::{self, Writer};
use crate::identity::Identity;
use crate::limits::{Patience, S3_HASTY, S3_PATIENT};
use crate::s3::Bucket;
use crate::trust::{Trust, tag};
use rustix::fs::{AtFlags, CWD, Dir, Mode, OFlags, mkdirat, openat, renameat, unlinkat};
use rustix::io::Errno;
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Read, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::thread;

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

    /// For a reader whose callers wait.
    pub(crate) fn open_hasty(location: &str) -> Result<Self, BackupError> {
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
        })
    }

    /// The place of a file, and its name there.
    pub(crate) fn around(file: &str, recipients: &[String]) -> Result<(Self, String), BackupError> {
        let (dir, name) = file.rsplit_once('/').unwrap_or((".", file));
        Ok((Self::open(&format!("{dir}/"), recipients)?, name.to_owned()))
    }

    pub fn writer(&self) -> Result<Writer, BackupError> {
        let dir = if self.bucket.is_some() {
            std::env::temp_dir()
        } else {
            self.place("").into()
        };
        Writer::new(&dir, &self.recipients)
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

    /// Stores a file durably, and reads it back. `name` gets the file's digest. Returns the file's size.
    pub(crate) fn put(
        &self,
        name: impl FnOnce(&[u8]) -> String,
        writer: Writer,
    ) -> Result<u64, BackupError> {
        let put = || {
            let file = writer.finish()?;
            let written = digest(file.reopen()?)?;
            let name = name(&written.1);
            if let Some(bucket) = &self.bucket {
                bucket.put(&name, &file.reopen()?)?;
            } else {
                file.as_file().sync_all()?;
                file.persist_noclobber(self.place(&name))?;
                File::open(self.place(""))?.sync_all()?;
            }
            if digest(self.get(&name)?)? != written {
                drop(self.delete(&name));
                return Err(io::Error::other(
                    "a stored file differed from what was written: check the storage",
                ));
            }
            Ok(written.0)
        };
        put().map_err(BackupError::at(&self.location))
    }

    /// A whole file of at most `max` bytes. `None` if there is no such file.
    pub(crate) fn get_small(&self, name: &str, max: u64) -> Result<Option<Vec<u8>>, BackupError> {
        Ok(self.get_all_small(&[name.to_owned()], max)?.pop().flatten())
    }

    /// From S3, the files come at the same time.
    pub(crate) fn get_all_small(
        &self,
        names: &[String],
        max: u64,
    ) -> Result<Vec<Option<Vec<u8>>>, BackupError> {
        let read = |name: &String| {
            // Otherwise a named pipe would block for ever.
            let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
            let file = File::from(rustix::fs::open(self.place(name), flags, Mode::empty())?);
            if !file.metadata()?.is_file() {
                return Err(io::Error::other("it is not a plain file"));
            }
            let mut bytes =
                Vec::with_capacity(file.metadata()?.len().min(max).try_into().unwrap_or(0));
            file.take(max + 1).read_to_end(&mut bytes).map(|_| bytes)
        };
        let all = match &self.bucket {
            Some(bucket) => bucket.get_all(names, max + 1),
            None => names.iter().map(read).collect(),
        };
        let found = names.iter().zip(all).map(|(name, file)| match file {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Ok(bytes) if bytes.len() as u64 > max => {
                Err(BackupError::at(self.place(name))("the file is too large"))
            }
            read => read.map(Some).map_err(BackupError::at(self.place(name))),
        });
        found.collect()
    }

    /// Stores files durably, each whole or not at all. Replaces files with the same names. The names may have folders.
    pub(crate) fn put_small(&self, files: Vec<(String, Vec<u8>)>) -> Result<(), BackupError> {
        let put = || {
            if let Some(bucket) = &self.bucket {
                return bucket.put_all(files);
            }
            let (root, mut folders) = (PathBuf::from(self.place("")), BTreeMap::new());
            let above = files
                .iter()
                .flat_map(|(name, _)| Path::new(name).ancestors().skip(1));
            for path in above.collect::<BTreeSet<_>>() {
                folders.insert(path, self.folder(path, true)?);
            }
            let write = |(_, bytes): &(String, Vec<u8>)| {
                // The folder of the whole repository decides who may read.
                let mut draft = tempfile::Builder::new()
                    .prefix(".unfinished-")
                    .permissions(Permissions::from_mode(0o644))
                    .tempfile_in(&root)?;
                draft.write_all(bytes)?;
                draft.as_file().sync_all().map(|()| draft)
            };
            // Syncs that wait at the same time share their work.
            let drafts: Vec<_> = thread::scope(|scope| {
                let threads: Vec<_> = files
                    .iter()
                    .map(|it| scope.spawn(move || write(it)))
                    .collect();
                threads
                    .into_iter()
                    .map(|it| it.join().expect("writing does not panic"))
                    .collect()
            });
            for ((name, _), draft) in files.iter().zip(drafts) {
                let (above, name) = split(name);
                renameat(CWD, draft?.path(), &folders[above], name)?;
            }
            folders.values().try_for_each(File::sync_all)
        };
        put().map_err(BackupError::at(&self.location))
    }

    /// Opens a folder in the repository, and refuses symbolic links. With a link, an attacker could redirect our writes to other folders.
    fn folder(&self, path: &Path, may_create: bool) -> io::Result<File> {
        let mut folder = File::open(self.place(""))?;
        for name in path {
            if may_create {
                match mkdirat(&folder, name, Mode::from_raw_mode(0o777)) {
                    Ok(()) | Err(Errno::EXIST) => {}
                    Err(error) => return Err(error.into()),
                }
            }
            let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
            folder = match openat(&folder, name, flags, Mode::empty()) {
                Err(Errno::LOOP | Errno::NOTDIR) => {
                    let path = path.display();
                    return Err(io::Error::other(format!(
                        "{path} is a link or a file: replace it with a folder"
                    )));
                }
                opened => opened?.into(),
            };
        }
        Ok(folder)
    }

    /// The folder must have no folders in it.
    pub(crate) fn delete_folder(&self, name: &str) -> Result<(), BackupError> {
        let local = || {
            let folder = self.folder(Path::new(name), false)?;
            for entry in Dir::read_from(&folder)?.collect::<Result<Vec<_>, _>>()? {
                if ![c".", c".."].contains(&entry.file_name()) {
                    unlinkat(&folder, entry.file_name(), AtFlags::empty())?;
                }
            }
            let (above, name) = split(name);
            Ok(unlinkat(
                self.folder(above, false)?,
                name,
                AtFlags::REMOVEDIR,
            )?)
        };
        let deleted = self
            .bucket
            .as_ref()
            .map_or_else(local, |it| it.delete_folder(name));
        match deleted {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            deleted => deleted.map_err(BackupError::at(self.place(name))),
        }
    }

    fn get(&self, name: &str) -> io::Result<Box<dyn Read>> {
        Ok(match &self.bucket {
            Some(bucket) => Box::new(bucket.get(name)?),
            None => Box::new(File::open(self.place(name))?),
        })
    }
}

/// The folder of a name, and its last part.
fn split(name: &str) -> (&Path, &str) {
    let (above, name) = name.rsplit_once('/').unwrap_or(("", name));
    (Path::new(above), name)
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

fn digest(mut file: impl Read) -> io::Result<(u64, [u8; 32])> {
    let mut hash = Sha256::new();
    Ok((io::copy(&mut file, &mut hash)?, hash.finalize().into()))
}
