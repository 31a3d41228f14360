//! How a file gets into a repository: it is written as a draft, and gets its name only when it is whole.

use super::{Repository, digest};
use crate::error::BackupError;
use crate::file::Writer;
use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::PermissionsExt as _;
use std::time::Duration;
use tempfile::{NamedTempFile, TempPath};

const DRAFT: &str = ".unfinished-";
const DRAFT_OF_ERASURE: &str = ".unfinished-erasure-";
const DIFFERS: &str = "a stored file differed from what was written: check the storage";

/// The size of a file, and its SHA-256.
pub(crate) type Stored = (u64, [u8; 32]);

impl Repository {
    pub fn writer(&self) -> Result<Writer, BackupError> {
        Writer::new(
            self.draft(DRAFT, self.is_readable_by_all)?,
            &self.recipients,
        )
    }

    /// For [`Self::replace`].
    pub(crate) fn rewriter(&self, recipients: &[String]) -> Result<Writer, BackupError> {
        Writer::new(self.draft(DRAFT_OF_ERASURE, false)?, recipients)
    }

    /// Stores a file durably, and reads it back. `name` gets the file's digest.
    pub(crate) fn put(
        &self,
        name: impl FnOnce(&[u8]) -> String,
        writer: Writer,
    ) -> Result<Stored, BackupError> {
        let put = writer.finish().and_then(|it| self.put_draft(name, it));
        put.map_err(BackupError::at(&self.location))
    }

    /// Like [`Self::put`], for a small file without a secret.
    pub(crate) fn put_new(&self, name: &str, bytes: &[u8]) -> Result<(), BackupError> {
        let mut draft = self.draft(DRAFT, true)?;
        let written = draft.write_all(bytes);
        let put = written.and_then(|()| self.put_draft(|_| name.to_owned(), draft));
        put.map(drop).map_err(BackupError::at(&self.location))
    }

    /// Whenever this ends, the name has the whole old file or the whole new one.
    pub(crate) fn replace(&self, name: &str, writer: Writer) -> Result<(), BackupError> {
        let replace = || {
            let draft = writer.finish()?;
            let written = digest(draft.reopen()?)?;
            if let Some(bucket) = &self.bucket {
                bucket.put(name, &draft.reopen()?)?;
            } else {
                // Who could read the old file can read the new one, as far as its mode decides this.
                let old = fs::metadata(self.place(name))?;
                drop(draft.as_file().set_permissions(old.permissions()));
                draft.as_file().sync_all()?;
                draft.persist(self.place(name))?;
                File::open(self.place(""))?.sync_all()?;
            }
            let is_same = digest(self.get(name)?)? == written;
            is_same
                .then_some(())
                .ok_or_else(|| io::Error::other(DIFFERS))
        };
        replace().map_err(BackupError::at(self.place(name)))
    }

    /// Killed commands leave drafts with key material behind. Deletes those of erasures, and all others of this age.
    pub(crate) fn delete_drafts(&self, age: Duration) -> Result<(), BackupError> {
        let names = self.list()?;
        for name in names.iter().filter(|it| it.starts_with(DRAFT)) {
            let changed = fs::symlink_metadata(self.place(name)).and_then(|it| it.modified());
            let is_old = changed.is_ok_and(|it| it.elapsed().is_ok_and(|it| it >= age));
            if self.bucket.is_none() && (is_old || name.starts_with(DRAFT_OF_ERASURE)) {
                self.delete(name)?;
            }
        }
        Ok(())
    }

    fn draft(&self, prefix: &str, is_readable: bool) -> Result<NamedTempFile, BackupError> {
        if self.bucket.is_some() {
            return unnamed().map_err(BackupError::at(std::env::temp_dir().display()));
        }
        let dir = self.place("");
        let draft = NamedTempFile::with_prefix_in(prefix, &dir).map_err(BackupError::at(&dir))?;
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

    fn put_draft(
        &self,
        name: impl FnOnce(&[u8]) -> String,
        draft: NamedTempFile,
    ) -> io::Result<Stored> {
        let written = digest(draft.reopen()?)?;
        let name = name(&written.1);
        if let Some(bucket) = &self.bucket {
            bucket.put(&name, &draft.reopen()?)?;
        } else {
            draft.as_file().sync_all()?;
            draft.persist_noclobber(self.place(&name))?;
            File::open(self.place(""))?.sync_all()?;
        }
        if digest(self.get(&name)?)? != written {
            drop(self.delete(&name));
            return Err(io::Error::other(DIFFERS));
        }
        Ok(written)
    }
}

/// A draft that vanishes with its process, because no erasure would find it later.
fn unnamed() -> io::Result<NamedTempFile> {
    let file = tempfile::tempfile()?;
    let mut path = TempPath::try_from_path(format!("/proc/self/fd/{}", file.as_raw_fd()))?;
    path.disable_cleanup(true);
    Ok(NamedTempFile::from_parts(file, path))
}
