//! [`Files`]: the folder or the bucket of an archive. Its files fit into memory, and are in folders.

use crate::error::BackupError;
use crate::limits::{Patience, S3_PATIENT};
use crate::storage::{Bucket, Location};
use rustix::fs::{AtFlags, CWD, Dir, Mode, OFlags, mkdirat, openat, renameat, unlinkat};
use rustix::io::Errno;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, Permissions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::thread;

#[derive(Clone)]
pub(crate) struct Files {
    location: Location,
    bucket: Option<Bucket>,
}

impl Files {
    /// Reads nothing yet.
    pub(crate) fn open(location: &str, patience: Patience) -> Result<Self, BackupError> {
        let location = Location::parse(location)?;
        let bucket = location.bucket().map(|path| Bucket::open(path, patience));
        let bucket = bucket.transpose().map_err(BackupError::at(&location))?;
        Ok(Self { location, bucket })
    }

    /// Also makes the folder.
    pub(crate) fn create(location: &str) -> Result<Self, BackupError> {
        let storage = Location::parse_for_writing(location)?.open();
        (storage.and_then(|storage| storage.create())).map_err(BackupError::at(location))?;
        Self::open(location, S3_PATIENT)
    }

    pub(crate) fn place(&self, name: &str) -> String {
        self.location.join(name)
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
            Some(bucket) => {
                (bucket.get_all(names, max + 1)).map_err(BackupError::at(&self.location))?
            }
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
                // The folder of the whole archive decides who may read.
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

    /// Opens a folder in the archive, and refuses symbolic links. With a link, an attacker could redirect our writes to other folders.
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
}

/// The folder of a name, and its last part.
fn split(name: &str) -> (&Path, &str) {
    let (above, name) = name.rsplit_once('/').unwrap_or(("", name));
    (Path::new(above), name)
}
