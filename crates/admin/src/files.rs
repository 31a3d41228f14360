//! Reads the start of a stream, and writes files that only their owner can read.

use crate::error::Error;
use rustix::fs::{Access, access};
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, chown};
use std::path::{Path, PathBuf};
use tokio::io::{AsyncRead, AsyncReadExt as _};
use zeroize::Zeroizing;

/// In place of a path, this means standard input or standard output.
pub const STANDARD_STREAM: &str = "-";

/// Reads at most one byte more than `max`, so that the caller can tell that the input is too long. `path` names the input in errors.
pub async fn read_start(
    input: impl AsyncRead + Unpin,
    path: Option<&Path>,
    max: usize,
) -> Result<Zeroizing<Vec<u8>>, Error> {
    // Large enough at once: growing would leave parts of the input behind in freed memory.
    let mut bytes = Zeroizing::new(Vec::with_capacity(max + 1));
    let read = input.take(max as u64 + 1).read_to_end(&mut bytes).await;
    read.map_err(Error::file("read", input_name(path)))?;
    Ok(bytes)
}

pub fn input_name(path: Option<&Path>) -> &Path {
    path.unwrap_or(Path::new("standard input"))
}

/// Writes a new file, mode 0600, and syncs it. Never overwrites.
pub fn write_new(path: &Path, bytes: &[u8]) -> Result<(), Error> {
    fill(create_new(path)?, path, bytes)
}

fn fill(mut file: File, path: &Path, bytes: &[u8]) -> Result<(), Error> {
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty());
    file.write_all(bytes)
        .and_then(|()| file.sync_all())
        .and_then(|()| File::open(dir.unwrap_or(Path::new(".")))?.sync_all())
        .map_err(Error::file("write", path))
}

/// Replaces a file, or makes it, mode 0600, and keeps its owner. After a crash, it is either the old or the new file.
pub fn replace(path: &Path, bytes: &[u8]) -> Result<(), Error> {
    check_is_file(path)?;
    let draft = conclave_pki::files::draft_of(path);
    drop(fs::remove_file(&draft));
    let mut written = create_new(&draft).and_then(|file| {
        conclave_pki::files::keep_owner(&file, path);
        fill(file, &draft, bytes)
    });
    if let Err(Error::File { path: named, .. }) = &mut written {
        path.clone_into(named);
    }
    written?;
    let renamed =
        fs::rename(&draft, path).and_then(|()| File::open(path.with_file_name("."))?.sync_all());
    renamed.map_err(Error::file("write", path))
}

/// Like [`replace`], but follows a link, and also keeps the file's mode, because a service may read it.
pub fn rewrite(path: &Path, text: &str) -> Result<(), Error> {
    let path = &resolve(path)?;
    let old = fs::metadata(path).map_err(Error::file("write", path))?;
    conclave_pki::files::replace(path, text)?;
    // Only root can do this, and only root needs it.
    drop(chown(path, Some(old.uid()), Some(old.gid())));
    fs::set_permissions(path, old.permissions()).map_err(Error::file("write", path))
}

/// Fails if [`rewrite`] could not make its temporary file. Changes nothing.
pub(crate) fn check_can_rewrite(path: &Path) -> Result<(), Error> {
    let dir = resolve(path)?.with_file_name(".");
    let checked = access(&dir, Access::WRITE_OK);
    checked.map_err(|error| Error::file("write", path)(error.into()))
}

fn resolve(path: &Path) -> Result<PathBuf, Error> {
    let resolved = conclave_input::locate(Path::new(""), path).canonicalize();
    resolved.map_err(Error::file("write", path))
}

pub fn with_ending(path: &Path, ending: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(ending);
    name.into()
}

/// Makes a new, empty file, mode 0600. Never overwrites.
pub fn create_new(path: &Path) -> Result<File, Error> {
    check_is_file(path)?;
    let opened = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path);
    opened.map_err(|error| {
        if error.kind() == ErrorKind::AlreadyExists {
            return Error::Exists {
                path: path.to_owned(),
            };
        }
        Error::file("create", path)(error)
    })
}

/// Fails unless a new file can be made here. Leaves no file.
pub(crate) fn check_can_create(path: &Path) -> Result<(), Error> {
    drop(create_new(path)?);
    fs::remove_file(path).map_err(Error::file("write", path))
}

/// Makes a directory and those above it, mode 0700, unless it is there.
pub fn create_dir(path: &Path) -> Result<(), Error> {
    check_is_file(path)?;
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(path)
        .map_err(Error::file("create", path))
}

/// Returns the path, and each path to which it leads as a symbolic link. The last one need not exist.
pub fn links(path: &Path) -> impl Iterator<Item = PathBuf> {
    let follow = |link: &PathBuf| Some(link.parent()?.join(fs::read_link(link).ok()?));
    std::iter::successors(Some(path.to_owned()), follow).take(crate::limits::SYMLINKS_MAX)
}

/// Refuses `-` for a result that cannot go to standard output. Nobody wants a file of this name.
pub fn check_is_file(path: &Path) -> Result<(), Error> {
    if path.starts_with(STANDARD_STREAM) || path == Path::new("/dev/stdout") {
        return Err(Error::Usage {
            problem: "this result cannot go to standard output".to_owned(),
            remedy: "give the path of a file",
        });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn a_replacement_leaves_the_files_beside_it_alone() {
        let dir = tempfile::tempdir().unwrap();
        let [share, neighbour] = ["share", "share.new"].map(|name| dir.path().join(name));
        fs::write(&neighbour, "the only copy").unwrap();
        replace(&share, b"one").unwrap();
        rewrite(&share, "two").unwrap();
        assert_eq!(fs::read(&share).unwrap(), b"two");
        assert_eq!(fs::read(&neighbour).unwrap(), b"the only copy");
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 2);
    }

    #[test]
    fn new_files_are_private_and_never_overwrite() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a/b");
        create_dir(path.parent().unwrap()).unwrap();
        write_new(&path, b"one").unwrap();
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        assert!(matches!(
            write_new(&path, b"two"),
            Err(Error::Exists { .. })
        ));
        assert_eq!(fs::read(&path).unwrap(), b"one");
    }
}
