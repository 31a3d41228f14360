//! [`Storage`]: what a repository needs of a folder or a bucket. Others change the files at any time, and any call can fail after it
//! has taken effect, or take effect after it has failed.

mod bucket;
mod folder;
mod location;

pub(crate) use bucket::Bucket;
pub use bucket::{Connector, NO_SYSTEM_AUTHORITIES};
pub use folder::machine_name;
pub use location::Location;

use conclave_core::TimeMs;
use std::io::{self, Read};
use std::os::fd::AsRawFd as _;
use tempfile::{NamedTempFile, TempPath};

pub(crate) const CHANGED_MEANWHILE: &str = "somebody else has changed this file meanwhile";

/// The files directly in one folder, or under one prefix of a bucket. All calls block.
pub trait Storage: Send + Sync {
    /// Makes the folder, unless it exists.
    fn create(&self) -> io::Result<()>;

    /// Says where the files are. Fails with `NotFound` if the folder does not exist.
    fn site(&self) -> io::Result<Site>;

    /// Lists the current files, in any order. Fails with `NotFound` if the folder does not exist.
    fn list(&self) -> io::Result<Vec<File>>;

    /// Like [`Self::list`], by another call if the store has one. For a list that has lacked a file.
    fn list_again(&self) -> io::Result<Vec<File>> {
        self.list()
    }

    /// Lists the bytes that [`Self::list`] does not show, of the files whose names begin with `prefix`. Fails if the store's answer
    /// leaves open whether there are any.
    fn list_hidden(&self, prefix: &str) -> io::Result<Vec<Hidden>>;

    /// Lists only the versions. A store may refuse to list its uploads, and still let a job delete these.
    fn list_versions(&self, prefix: &str) -> io::Result<Vec<Hidden>> {
        let mut all = self.list_hidden(prefix)?;
        all.retain(|hidden| matches!(hidden, Hidden::Version { .. }));
        Ok(all)
    }

    /// Reads the current file, or a hidden version. Also returns the file's [`File::etag`]. Fails with `NotFound` if there is none.
    fn get(&self, name: &str, version: Option<&str>) -> io::Result<(Box<dyn Read>, String)>;

    /// Makes a temporary file for [`Self::put`]. If it can outlive its process, [`Self::list`] shows it under a name with this prefix.
    fn draft(&self, prefix: &str) -> io::Result<NamedTempFile>;

    /// Stores a draft durably. Whenever this ends, the name has the whole old file or the whole new one.
    fn put(&self, name: &str, draft: NamedTempFile, mode: Put<'_>) -> io::Result<()>;

    /// Deletes the current file. A missing file is no error. A bucket with versioning only hides the file.
    fn delete(&self, name: &str) -> io::Result<()>;

    /// Deletes a version for good, or aborts an upload. Returns the lock that has prevented this, if there is one.
    fn delete_hidden(&self, hidden: &Hidden) -> io::Result<Option<Lock>>;
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Site {
    Bucket {
        /// Empty for AWS.
        endpoint: String,
    },
    Folder {
        machine: String,
        /// Without symbolic links.
        path: String,
        /// Tells this folder from all others that this machine has had.
        inode: String,
        /// Whether the folder is on a disk of this machine.
        is_local: bool,
    },
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct File {
    pub name: String,
    /// Changes when the file's bytes change. A folder leaves this and the next fields out for files of records, which are many.
    pub etag: String,
    pub bytes: u64,
    /// By the store's clock.
    pub modified: TimeMs,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Hidden {
    /// A file that was replaced or deleted in a bucket with versioning.
    Version { name: String, id: String },
    /// The parts of an upload that was neither completed nor aborted.
    Upload {
        name: String,
        id: String,
        begun: TimeMs,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Put<'a> {
    /// For a name that only this file should have. If the name is taken, a folder fails, and a bucket replaces the file.
    New,
    /// Fails unless the current file has this [`File::etag`].
    Replace(&'a str),
}

/// Why a store keeps a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lock {
    Until(TimeMs),
    LegalHold,
}

impl Hidden {
    pub fn name(&self) -> &str {
        let (Self::Version { name, .. } | Self::Upload { name, .. }) = self;
        name
    }
}

/// Makes a draft that vanishes with its process, for a store that has no drafts of its own.
pub fn unnamed_draft() -> io::Result<NamedTempFile> {
    let file = tempfile::tempfile()?;
    let mut path = TempPath::try_from_path(format!("/proc/self/fd/{}", file.as_raw_fd()))?;
    path.disable_cleanup(true);
    Ok(NamedTempFile::from_parts(file, path))
}
