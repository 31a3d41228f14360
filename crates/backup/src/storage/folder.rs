//! [`Folder`]: a directory, on this machine or on a file server.

use super::{File, Hidden, Lock, Put, Site, Storage};
use crate::names::RECORDS;
use conclave_core::TimeMs;
use rustix::io::Errno;
use std::fs::{self, DirBuilder, Metadata};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::PathBuf;
use std::time::UNIX_EPOCH;
use tempfile::NamedTempFile;

/// From statfs(2) and the sources of these file systems: NFS, SMB, CIFS, SMB2, FUSE, Ceph, 9P, Lustre and GPFS.
const NETWORK_FILE_SYSTEMS: [i128; 9] = [
    0x6969,
    0x517B,
    0xFF53_4D42,
    0xFE53_4D42,
    0x6573_5546,
    0x00C3_6400,
    0x0102_1997,
    0x0BD0_0BD0,
    0x4750_4653,
];

pub(super) struct Folder(pub(super) PathBuf);

impl Storage for Folder {
    fn create(&self) -> io::Result<()> {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&self.0)
    }

    fn site(&self) -> io::Result<Site> {
        let path = fs::canonicalize(&self.0)?;
        let (folder, kind) = (fs::metadata(&path)?, rustix::fs::statfs(&path)?.f_type);
        let born = folder.created().ok();
        let born = born.and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        Ok(Site::Folder {
            machine: machine_name(),
            path: path.to_string_lossy().into_owned(),
            inode: format!("{} {born:?}", folder.ino()),
            is_local: !NETWORK_FILE_SYSTEMS.contains(&(i128::from(kind) & 0xFFFF_FFFF)),
        })
    }

    fn list(&self) -> io::Result<Vec<File>> {
        let mut files = Vec::new();
        for entry in fs::read_dir(&self.0)? {
            let entry = entry?;
            let mut file = File {
                name: entry.file_name().to_string_lossy().into_owned(),
                ..File::default()
            };
            let is_plain = entry.file_type().is_ok_and(|kind| kind.is_file());
            if !(is_plain && file.name.ends_with(RECORDS))
                && let Ok(found) = fs::metadata(entry.path())
            {
                // A named pipe would block its reader for ever.
                if !found.is_file() {
                    continue;
                }
                let seconds = u64::try_from(found.mtime()).unwrap_or(0);
                let rest_ms = u64::try_from(found.mtime_nsec()).unwrap_or(0) / 1_000_000;
                file.modified = TimeMs(seconds.saturating_mul(1_000)).plus(rest_ms);
                (file.etag, file.bytes) = (etag(&found), found.len());
            }
            files.push(file);
        }
        Ok(files)
    }

    fn list_hidden(&self, _: &str) -> io::Result<Vec<Hidden>> {
        Ok(Vec::new())
    }

    fn get(&self, name: &str, version: Option<&str>) -> io::Result<(Box<dyn Read>, String)> {
        if version.is_some() {
            return Err(ErrorKind::NotFound.into());
        }
        let file = fs::File::open(self.0.join(name))?;
        let etag = etag(&file.metadata()?);
        Ok((Box::new(file), etag))
    }

    fn draft(&self, prefix: &str) -> io::Result<NamedTempFile> {
        NamedTempFile::with_prefix_in(prefix, &self.0)
    }

    fn put(&self, name: &str, draft: NamedTempFile, mode: Put<'_>) -> io::Result<()> {
        let path = self.0.join(name);
        draft.as_file().sync_all()?;
        match mode {
            Put::New => {
                if let Err(refusal) = draft.persist_noclobber(&path) {
                    // Some mounts have neither hard links nor `RENAME_NOREPLACE`.
                    if !is_unsupported(&refusal.error) || fs::exists(&path)? {
                        return Err(refusal.error);
                    }
                    refusal.file.persist(&path)?;
                }
            }
            Put::Replace(expected) => {
                // A file system cannot rename on a condition. The job's next look finds what slips in between.
                let old = fs::metadata(&path)?;
                if etag(&old) != expected {
                    return Err(io::Error::other(super::CHANGED_MEANWHILE));
                }
                if path.is_symlink() {
                    return Err(io::Error::other(
                        "this is a link, and its target would keep the old bytes: move the file here",
                    ));
                }
                // Who could read the old file can read the new one, as far as the file system lets us say so.
                drop(std::os::unix::fs::fchown(
                    &draft,
                    Some(old.uid()),
                    Some(old.gid()),
                ));
                drop(draft.as_file().set_permissions(old.permissions()));
                draft.persist(&path)?;
            }
        }
        // Some mounts cannot sync a folder.
        let synced = fs::File::open(&self.0)?.sync_all();
        synced.or_else(|error| is_unsupported(&error).then_some(()).ok_or(error))
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        match fs::remove_file(self.0.join(name)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            deleted => deleted,
        }
    }

    fn delete_hidden(&self, _: &Hidden) -> io::Result<Option<Lock>> {
        Ok(None)
    }
}

pub fn machine_name() -> String {
    let name = fs::read_to_string("/proc/sys/kernel/hostname");
    name.map_or_else(|_| "localhost".to_owned(), |name| name.trim().to_owned())
}

/// Without the inode, which some mounts do not keep.
fn etag(file: &Metadata) -> String {
    format!("{}-{}.{}", file.len(), file.mtime(), file.mtime_nsec())
}

fn is_unsupported(error: &io::Error) -> bool {
    let unsupported = [Errno::INVAL, Errno::NOTSUP, Errno::NOSYS, Errno::PERM];
    Errno::from_io_error(error).is_some_and(|errno| unsupported.contains(&errno))
}
