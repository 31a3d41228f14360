//! The files of the package, and how root reads and writes them.

use crate::system;
use anyhow::{Context as _, Result, ensure};
use conclave_input::{Input, Kind};
use conclave_server::config::Outline;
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
    let path = path.as_ref();
    ensure!(
        !can_be_diverted(path.parent().unwrap_or(path))?,
        "the user {USER} can replace a folder above {}, so root does not write there. Write this file yourself.",
        path.display()
    );
    let (mut draft, group) = (path.as_os_str().to_owned(), system::group_id(reader)?);
    draft.push(".new");
    let write = || {
        drop(fs::remove_file(&draft));
        let mut file = File::create_new(&draft)?;
        fchown(&file, None, Some(group))?;
        file.set_permissions(Permissions::from_mode(0o640))?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&draft, path)
    };
    write().with_context(|| format!("cannot write {}", path.display()))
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
