//! A file that appears under its name only when it is complete.

use crate::dialog::Dialog;
use crate::error::Error;
use crate::files;
use std::fs::{self, File, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

const OWNER_BITS: u32 = 0o700;
const GROUP_BITS: u32 = 0o070;
const ALL_BITS: u32 = 0o777;
const STICKY_BIT: u32 = 0o1000;

/// Who may read a file that replaces another one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Content {
    /// The same users as before.
    Public,
    /// The same owner and group as before, but nobody else.
    Secret,
}

/// Where the system can, the file has no name until it is published. So not even SIGKILL leaves a part of it behind.
pub struct Draft {
    file: File,
    target: PathBuf,
    temporary: PathBuf,
    /// Whether the file is at `temporary`.
    is_named: bool,
}

impl Draft {
    /// A new file has mode 600. Warns if a file that exists cannot pass on its owner and mode.
    pub fn create(target: &Path, content: Content, dialog: &dyn Dialog) -> Result<Self, Error> {
        // Follows a symbolic link, so that the link stays.
        let Some(target) = files::links(target).find(|link| !link.is_symlink()) else {
            return Err(Error::file("write", target)(rustix::io::Errno::LOOP.into()));
        };
        // The whole name must fit into 255 bytes. In a container, process ids repeat.
        let name = target.file_name().unwrap_or_default().to_string_lossy();
        let time_ns = UNIX_EPOCH.elapsed().unwrap_or_default().subsec_nanos();
        let name = format!(".{name:.50}.{}-{time_ns}.part", std::process::id());
        let temporary = target.with_file_name(name);
        let (file, is_named) = match system::create_unnamed(&target.with_file_name(".")) {
            Some(file) => (file, false),
            None => (create_named(&temporary, &target)?, true),
        };
        let draft = Self {
            file,
            target,
            temporary,
            is_named,
        };
        if let Ok(old) = fs::metadata(&draft.target) {
            let warning = draft.inherit(&old, content);
            if let Some(warning) = warning.map_err(Error::file("write", &draft.target))? {
                dialog.warn(&warning);
            }
        }
        Ok(draft)
    }

    /// A second handle, to write the content.
    pub fn file(&self) -> Result<File, Error> {
        let file = self.file.try_clone();
        file.map_err(Error::file("write", &self.target))
    }

    /// Syncs the file to the disk, and gives it its name.
    pub fn publish(mut self) -> Result<(), Error> {
        self.sync_and_rename()
            .map_err(Error::file("write", &self.target))
    }

    fn sync_and_rename(&mut self) -> io::Result<()> {
        self.file.sync_all()?;
        // A link cannot replace a file.
        if !self.is_named {
            system::link(&self.file, &self.temporary)?;
            self.is_named = true;
        }
        fs::rename(&self.temporary, &self.target)?;
        self.is_named = false;
        // A user may write to a directory without the right to read it.
        File::open(self.target.with_file_name(".")).map_or(Ok(()), |directory| directory.sync_all())
    }

    /// Takes the owner, the group and the mode of the old file. Returns a warning if one of them differs afterwards.
    fn inherit(&self, old: &Metadata, content: Content) -> io::Result<Option<String>> {
        // In a directory like /tmp, anybody could have made the old file to get the new content.
        let is_planted = old.uid() != self.file.metadata()?.uid()
            && fs::metadata(self.target.with_file_name("."))?.mode() & STICKY_BIT != 0;
        if !is_planted && fchown(&self.file, Some(old.uid()), Some(old.gid())).is_err() {
            drop(fchown(&self.file, None, Some(old.gid())));
        }
        let keeps_group = self.file.metadata()?.gid() == old.gid()
            && !is_planted
            && system::copy_acl(&self.target, &self.file).is_ok();
        let allowed = match content {
            _ if !keeps_group => OWNER_BITS,
            Content::Secret => OWNER_BITS | GROUP_BITS,
            Content::Public => ALL_BITS,
        };
        // Some file systems have no modes.
        drop(
            self.file
                .set_permissions(Permissions::from_mode(old.mode() & allowed)),
        );
        let [old, new] = [old, &self.file.metadata()?].map(|file| {
            let (user, group, mode) = (file.uid(), file.gid(), file.mode() & ALL_BITS);
            format!("owner {user}:{group} and mode {mode:03o}")
        });
        let path = conclave_input::shown(&self.target);
        Ok((old != new).then(|| format!("{path} has {old}, and the new file gets {new}")))
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        if self.is_named {
            // If this fails too, the file stays. Its name shows that it is temporary.
            drop(fs::remove_file(&self.temporary));
        }
    }
}

/// An error names the path that the user gave.
fn create_named(temporary: &Path, target: &Path) -> Result<File, Error> {
    let mut created = files::create_new(temporary);
    if let Err(Error::File { path, .. }) = &mut created {
        target.clone_into(path);
    }
    created
}

#[cfg(target_os = "linux")]
mod system {
    use rustix::fs::{AtFlags, CWD, Mode, OFlags, XattrFlags, fsetxattr, getxattr, linkat, open};
    use rustix::io::Errno;
    use std::fs::File;
    use std::io;
    use std::os::fd::AsRawFd as _;
    use std::path::{Path, PathBuf};

    const ACL: &str = "system.posix_acl_access";
    /// `XATTR_SIZE_MAX`.
    const ACL_BYTES_MAX: usize = 64 * 1024;

    /// `None` if the file system has no such files, or if /proc is not there to name the file later.
    pub(super) fn create_unnamed(directory: &Path) -> Option<File> {
        let flags = OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC;
        let file = File::from(open(directory, flags, Mode::RUSR | Mode::WUSR).ok()?);
        path_of(&file).exists().then_some(file)
    }

    pub(super) fn link(file: &File, name: &Path) -> io::Result<()> {
        Ok(linkat(
            CWD,
            path_of(file),
            CWD,
            name,
            AtFlags::SYMLINK_FOLLOW,
        )?)
    }

    pub(super) fn copy_acl(from: &Path, to: &File) -> io::Result<()> {
        let mut acl = vec![0; ACL_BYTES_MAX];
        match getxattr(from, ACL, &mut acl[..]) {
            Ok(bytes) => Ok(fsetxattr(to, ACL, &acl[..bytes], XattrFlags::empty())?),
            Err(Errno::NODATA | Errno::NOTSUP) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    fn path_of(file: &File) -> PathBuf {
        format!("/proc/self/fd/{}", file.as_raw_fd()).into()
    }
}

#[cfg(not(target_os = "linux"))]
mod system {
    use std::fs::File;
    use std::io::{self, ErrorKind};
    use std::path::Path;

    pub(super) fn create_unnamed(_: &Path) -> Option<File> {
        None
    }

    pub(super) fn link(_: &File, _: &Path) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    pub(super) fn copy_acl(_: &Path, _: &File) -> io::Result<()> {
        Ok(())
    }
}
