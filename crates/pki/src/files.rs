//! Writes files that only their owner can read, so that a crash leaves the old or the new content.

use crate::error::PkiError;
use rustix::fs::{Mode, OFlags, open};
use std::ffi::OsString;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, fchown};
use std::path::{Path, PathBuf};

const STICKY_BIT: u32 = 0o1000;
const GROUP_AND_OTHERS_BITS: u32 = 0o077;

/// Also makes the directories above the file, and [keeps its owner](keep_owner).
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
        keep_owner(&file, path);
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

/// Gives a draft the owner of the file at `path`. A new file in a private directory gets the owner of this directory. So root, who works
/// with a user's profile or authority, does not lock the user out.
pub fn keep_owner(draft: &File, path: &Path) {
    give_to_owner(draft, path, fs::symlink_metadata(path).ok());
}

fn give_to_owner(new: &File, path: &Path, old: Option<fs::Metadata>) {
    let Ok(dir) = fs::metadata(path.with_file_name(".")) else {
        return;
    };
    // In a directory like /tmp, anybody could have made the old file to get the new content.
    let old = old.filter(|_| dir.mode() & STICKY_BIT == 0);
    let private = Some(dir).filter(|dir| dir.mode() & GROUP_AND_OTHERS_BITS == 0);
    if let Some(model) = old.or(private) {
        // Only root can do this, and only root needs it.
        drop(fchown(new, Some(model.uid()), Some(model.gid())));
    }
}

/// Also makes the directories above it. They get their owners as new files do.
pub(crate) fn make_dir(dir: &Path) -> io::Result<()> {
    let is_missing = |path: &&Path| !path.as_os_str().is_empty() && !path.is_dir();
    let missing: Vec<_> = dir.ancestors().take_while(is_missing).collect();
    for path in missing.into_iter().rev() {
        match DirBuilder::new().mode(0o700).create(path) {
            Err(_) if path.is_dir() => continue,
            made => made?,
        }
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        give_to_owner(&open(path, flags, Mode::empty())?.into(), path, None);
    }
    Ok(())
}

pub(crate) fn failed(path: &Path) -> impl FnOnce(io::Error) -> PkiError {
    let path = path.to_owned();
    move |source| PkiError::Write { path, source }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::{PermissionsExt as _, chown};

    /// Only root can give files away. For any other user, both owners here are this user.
    #[test]
    fn files_stay_with_their_owner_unless_anybody_could_have_made_them() {
        let dir = tempfile::tempdir().unwrap();
        let owner = |path: &Path| path.metadata().unwrap().uid();
        let writer = owner(dir.path());
        for (mode, gets_old, gets_new) in [
            (0o700, true, true),
            (0o755, true, false),
            (0o1777, false, false),
        ] {
            let folder = dir.path().join(mode.to_string());
            let (old, new) = (folder.join("old"), folder.join("below/new"));
            replace(&old, "one").unwrap();
            fs::set_permissions(&folder, fs::Permissions::from_mode(mode)).unwrap();
            for path in [&old, &folder] {
                drop(chown(path, Some(61_414), None));
            }
            let user = owner(&folder);
            for (path, is_users) in [(old, gets_old), (new, gets_new)] {
                replace(&path, "two").unwrap();
                assert_eq!(
                    owner(&path),
                    if is_users { user } else { writer },
                    "{mode:o}"
                );
            }
        }
    }
}
