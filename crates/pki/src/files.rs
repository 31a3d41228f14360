//! Writes files that only their owner can read, so that a crash leaves the old or the new content.

use crate::error::PkiError;
use std::ffi::OsString;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

/// Also makes the directories above the file.
pub fn replace(path: &Path, bytes: impl AsRef<[u8]>) -> Result<(), PkiError> {
    let dir = path.with_file_name(".");
    let draft = draft_of(path);
    let write = || {
        make_dir(path.parent().unwrap_or(&dir))?;
        drop(fs::remove_file(&draft));
        let mut file = File::options()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&draft)?;
        file.write_all(bytes.as_ref())?;
        file.sync_all()?;
        fs::rename(&draft, path)?;
        File::open(&dir)?.sync_all()
    };
    write().map_err(failed(path))
}

/// Names the temporary file that becomes `path`. The name is fixed, so that the next write removes what a crash has left. So it must be a
/// name that no person gives to a file: people do keep a new share as `share.new`.
pub fn draft_of(path: &Path) -> PathBuf {
    let mut name = OsString::from(".");
    name.push(path.file_name().unwrap_or_default());
    name.push(".conclave-draft");
    path.with_file_name(name)
}

pub(crate) fn make_dir(dir: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)
}

pub(crate) fn failed(path: &Path) -> impl FnOnce(io::Error) -> PkiError {
    let path = path.to_owned();
    move |source| PkiError::Write { path, source }
}
