//! Opens what a user has named for a result: a file, a pipe, a device or a descriptor of the shell.

use crate::dialog::Dialog;
use crate::draft::{Content, Draft};
use crate::error::Error;
use crate::files;
use rustix::fs::OFlags;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};

/// A destination that is open for writing.
pub struct Opened {
    pub file: File,
    /// `None` for a stream. Otherwise the caller publishes the draft after the last byte.
    pub draft: Option<Draft>,
}

/// Replaces a file that the user has named, that has no secret, and that a later run reads again.
pub fn replace(path: &Path, bytes: &[u8], dialog: &dyn Dialog) -> Result<(), Error> {
    files::check_is_file(path)?;
    let Opened { mut file, draft } = open(path, Content::Public, dialog)?;
    file.write_all(bytes).map_err(Error::file("write", path))?;
    draft.map_or(Ok(()), Draft::publish)
}

/// Opens a path for writing, or standard output for `-`.
pub fn open(path: &Path, content: Content, dialog: &dyn Dialog) -> Result<Opened, Error> {
    let opened = match descriptor(path) {
        // These two are sockets under systemd, and a socket cannot be opened by its path.
        Some(1) => {
            dialog.reserve_stdout();
            io::stdout().as_fd().try_clone_to_owned().map(File::from)
        }
        Some(2) => io::stderr().as_fd().try_clone_to_owned().map(File::from),
        Some(number) if is_foreign(number) => Err(io::Error::other(
            "the shell has not opened this descriptor for writing",
        )),
        Some(_) => OpenOptions::new().append(true).open(path),
        None if is_stream(path) => OpenOptions::new().write(true).open(path),
        None => {
            let draft = Draft::create(path, content, dialog)?;
            let (file, draft) = (draft.file()?, Some(draft));
            return Ok(Opened { file, draft });
        }
    };
    let file = opened.map_err(Error::file("write", path))?;
    Ok(Opened { file, draft: None })
}

/// Whether a descriptor is one of this program's own, such as its input, or is only for reading. Linux would open its file all the same.
fn is_foreign(descriptor: u32) -> bool {
    let info = fs::read_to_string(format!("/proc/self/fdinfo/{descriptor}")).unwrap_or_default();
    let flags = info.lines().find_map(|line| line.strip_prefix("flags:"));
    let flags = flags
        .and_then(|octal| u32::from_str_radix(octal.trim(), 8).ok())
        .map(OFlags::from_bits_retain);
    flags.is_some_and(|flags| {
        flags.contains(OFlags::CLOEXEC) || !flags.intersects(OFlags::WRONLY | OFlags::RDWR)
    })
}

/// Whether the path names a descriptor, a pipe or a device.
pub fn is_stream(path: &Path) -> bool {
    descriptor(path).is_some() || fs::metadata(path).is_ok_and(|file| !file.is_file())
}

/// Whether the path is `-`, or a name of standard output.
pub fn is_stdout(path: &Path) -> bool {
    descriptor(path) == Some(1)
}

/// Returns the descriptor that a path such as /dev/stdout stands for. The shell may have opened a file there, which must not be replaced.
fn descriptor(path: &Path) -> Option<u32> {
    if path == Path::new(files::STANDARD_STREAM) {
        return Some(1);
    }
    let descriptors = fs::canonicalize("/dev/fd").ok()?;
    let is_descriptor = |link: &PathBuf| {
        fs::canonicalize(link.with_file_name(".")).is_ok_and(|parent| parent == descriptors)
    };
    files::links(path)
        .find(is_descriptor)?
        .file_name()?
        .to_str()?
        .parse()
        .ok()
}
