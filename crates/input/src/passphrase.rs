//! Opens files that have a passphrase. The passphrase belongs to the process, so that it reaches every file.

use crate::{Input, InputError, Kind, Problem, variable};
use std::path::Path;
use std::sync::OnceLock;
use zeroize::Zeroizing;

static GIVEN: OnceLock<Zeroizing<String>> = OnceLock::new();
/// A pipe can be read only once.
static PIPED: OnceLock<Zeroizing<String>> = OnceLock::new();

/// Tries the passphrase in this file on all files of this process, before the one that `CONCLAVE_PASSPHRASE_FILE` names. Only the first
/// call counts.
pub fn use_passphrase_file(path: &Path) -> Result<(), InputError> {
    read(path).map(use_passphrase)
}

/// The same for a passphrase that somebody has typed.
pub fn use_passphrase(passphrase: Zeroizing<String>) {
    GIVEN.get_or_init(|| passphrase);
}

/// The passphrase that this process tries first, if it has one.
pub fn passphrase() -> Result<Option<Zeroizing<String>>, InputError> {
    GIVEN.get().cloned().map(Ok).or_else(named).transpose()
}

/// Tries each passphrase with and without white space at its end, and the empty one.
pub(crate) fn open<T>(
    what: &'static str,
    attempt: impl Fn(&str) -> Result<Option<T>, Problem>,
) -> Result<T, Problem> {
    let named = named();
    let readable = named.iter().flatten();
    let given: Vec<_> = GIVEN.get().into_iter().chain(readable).collect();
    let mut all: Vec<_> = given.iter().flat_map(|it| [it, it.trim_end()]).collect();
    all.push("");
    all.dedup();
    for passphrase in all {
        if let Some(opened) = attempt(passphrase)? {
            return Ok(opened);
        }
    }
    Err(match &named {
        Some(Err(error)) => Problem::Passphrase(error.clone().into()),
        _ if given.is_empty() => Problem::NoPassphrase(what),
        _ => Problem::WrongPassphrase(what),
    })
}

fn named() -> Option<Result<Zeroizing<String>, InputError>> {
    variable("CONCLAVE_PASSPHRASE_FILE").map(|path| {
        let path = Path::new(&path);
        if path.is_file() {
            return read(path);
        }
        if let Some(piped) = PIPED.get() {
            return Ok(piped.clone());
        }
        read(path).inspect(|it| drop(PIPED.set(it.clone())))
    })
}

/// The first line that is not empty.
fn read(path: &Path) -> Result<Zeroizing<String>, InputError> {
    let text = Input::read(path, Kind::PASSPHRASE)?.text()?;
    let line = text.lines().find(|it| !it.trim().is_empty());
    Ok(line.unwrap_or_default().to_owned().into())
}
