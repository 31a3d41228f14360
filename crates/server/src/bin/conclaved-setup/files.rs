//! The files of the package, and how root reads and writes them.

use crate::system;
use anyhow::{Context as _, Result, bail};
use conclave_input::{Input, Kind};
use conclave_server::config::Outline;
use rustix::fs::{AtFlags, Mode, OFlags, openat, renameat, unlinkat};
use rustix::io::Errno;
use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown};
use std::path::Path;

pub(crate) const USER: &str = "conclave";
pub(crate) const HOME: &str = "/var/lib/conclave";
pub(crate) const CONFIG: &str = "/etc/conclave/node.toml";
pub(crate) const VARIABLES: &str = "/etc/conclave/node.env";
/// `cluster.id` in the configuration that the package installs.
pub(crate) const EXAMPLE_ID: &str = "REPLACE";

pub(crate) fn read_config() -> Result<Outline> {
    parse_config(&Input::read(CONFIG.as_ref(), Kind::SETTINGS)?.text()?)
}

pub(crate) fn parse_config(text: &str) -> Result<Outline> {
    Ok(Outline::parse(text, CONFIG.as_ref(), HOME.as_ref())?)
}

/// Reads a file of root. A missing file counts as empty.
pub(crate) fn read(path: &str) -> Result<String> {
    match fs::read(path) {
        Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
        Err(error) => Err(error).with_context(|| format!("cannot read {path}")),
    }
}

/// Replaces a file with one that root can write, and the group of `reader` can read. Follows no link that the node's user can plant.
pub(crate) fn put(path: impl AsRef<Path>, reader: &str, text: &str) -> Result<()> {
    let (path, group) = (path.as_ref(), system::group_id(reader)?);
    let folder = open_folder(path.parent().unwrap_or(path), system::user_id(USER)?);
    let written = folder.and_then(|folder| replace(&folder, path, group, text));
    written.with_context(|| format!("cannot write {}", path.display()))
}

/// Opens a folder step by step, so that `user` cannot put a link in the way meanwhile. Fails at a link in a folder of this user.
fn open_folder(path: &Path, user: u32) -> Result<File> {
    let mut folder = File::open("/")?;
    for name in path {
        let mut flags = OFlags::DIRECTORY | OFlags::CLOEXEC;
        let is_users = folder.metadata()?.uid() == user;
        flags.set(OFlags::NOFOLLOW, is_users);
        folder = match openat(&folder, name, flags, Mode::empty()) {
            Err(Errno::LOOP | Errno::NOTDIR) if is_users => bail!(
                "the user {USER} can replace {}, and it is no folder. Root follows no such link, so write this file yourself.",
                name.display()
            ),
            opened => opened?.into(),
        };
    }
    Ok(folder)
}

/// Replaces the file in `folder` that has the last name of `path`.
fn replace(folder: &File, path: &Path, group: u32, text: &str) -> Result<()> {
    let name = path.file_name().context("this is no name of a file")?;
    let mut draft = name.to_owned();
    draft.push(".new");
    let _ = unlinkat(folder, &draft, AtFlags::empty());
    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
    let mut file = File::from(openat(folder, &draft, flags, Mode::RUSR | Mode::WUSR)?);
    fchown(&file, None, Some(group))?;
    file.set_permissions(Permissions::from_mode(0o640))?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    Ok(renameat(folder, &draft, folder, name)?)
}

/// Whether the node's user owns a folder above `path`, and so can put a link in its way.
pub(crate) fn can_be_diverted(path: &Path) -> Result<bool> {
    let user = system::user_id(USER)?;
    let mut above = path.ancestors().skip(1);
    Ok(above.any(|folder| folder.metadata().is_ok_and(|folder| folder.uid() == user)))
}

/// Whether all users can read or write the file.
pub(crate) fn is_public(path: &Path) -> bool {
    path.metadata().is_ok_and(|file| file.mode() & 0o006 != 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    #[test]
    fn a_file_goes_into_a_folder_below_the_users_but_through_no_link_there() {
        let dir = tempfile::tempdir().unwrap();
        let (home, owner) = (
            dir.path().canonicalize().unwrap(),
            dir.path().metadata().unwrap(),
        );
        let (secrets, link) = (home.join("secrets"), home.join("link"));
        fs::create_dir(&secrets).unwrap();
        symlink(&secrets, &link).unwrap();
        let (pin, other) = (secrets.join("pin"), home.join("other"));
        symlink(&other, secrets.join("pin.new")).unwrap();

        let folder = open_folder(&secrets, owner.uid()).unwrap();
        replace(&folder, &pin, owner.gid(), "1234").unwrap();
        assert_eq!(fs::read(&pin).unwrap(), b"1234");
        assert_eq!(pin.metadata().unwrap().mode() & 0o777, 0o640);
        assert!(!other.exists());

        let refusal = open_folder(&link, owner.uid()).unwrap_err();
        assert!(refusal.to_string().contains("follows no such link"));
        open_folder(&link, owner.uid() + 1).unwrap();
    }
}
