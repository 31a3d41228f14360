//! Standard output, and what happens when its reader goes away (docs/reference/output.md).
//!
//! A process has one standard output, so its state is global.

use crate::error::CliError;
use clap::ArgMatches;
use std::io::{self, ErrorKind, IsTerminal as _, Write as _};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// The commands whose output is all that they make, and of which a part is of use, by their last word.
const LISTINGS: &str = "completions decrypt dump export get history inventory list members passkeys public random records tail who whoami";

/// The commands whose exit code is their answer, by their last word.
const CHECKS: [&str; 6] = ["diff", "drill", "status", "test", "verify", "wait"];

static HAS_TAKEN_BYTES: AtomicBool = AtomicBool::new(false);
static HAS_LOST_BYTES: AtomicBool = AtomicBool::new(false);
static IS_RESERVED: AtomicBool = AtomicBool::new(false);

/// Whether the command has no other effect than its output, so that it may end as soon as nobody reads.
pub(crate) fn is_listing(matches: &ArgMatches) -> bool {
    match matches.subcommand() {
        Some(("key", inner)) if inner.subcommand_name() == Some("export") => false,
        Some((_, inner)) if inner.subcommand().is_some() => is_listing(inner),
        Some((name, inner)) => {
            let writes = |id| inner.try_contains_id(id).unwrap_or(false);
            LISTINGS.split(' ').any(|it| it == name) && !["cbom", "out"].into_iter().any(writes)
        }
        None => false,
    }
}

/// Writes bytes as they are. Fails with [`CliError::BrokenPipe`] if the reader has gone.
pub(crate) fn write(mut bytes: &[u8]) -> Result<(), CliError> {
    // Without the buffer of `io::stdout`, which would keep plaintext, and hide how much the reader got.
    while !bytes.is_empty() {
        match rustix::io::write(io::stdout().lock(), bytes).map_err(io::Error::from) {
            Ok(written) => {
                HAS_TAKEN_BYTES.store(true, Relaxed);
                bytes = &bytes[written..];
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) if error.kind() == ErrorKind::BrokenPipe => {
                return Err(CliError::BrokenPipe);
            }
            Err(error) => return Err(CliError::file("write", Path::new("standard output"))(error)),
        }
    }
    Ok(())
}

/// Writes a report of the command's work. The work goes on if the reader has gone.
pub(crate) fn report(text: &str) -> Result<(), CliError> {
    if IS_RESERVED.load(Relaxed) {
        drop(io::stderr().write_all(text.as_bytes()));
        return Ok(());
    }
    match write(text.as_bytes()) {
        Err(CliError::BrokenPipe) => {
            HAS_LOST_BYTES.store(true, Relaxed);
            Ok(())
        }
        written => written,
    }
}

/// Keeps standard output for the content of a file. From now on, reports go to standard error.
pub(crate) fn reserve() {
    IS_RESERVED.store(true, Relaxed);
}

/// Fails if the reader had gone before the first byte. A report can be the only copy of a signature or an id.
pub(crate) fn check_was_read(matches: &ArgMatches) -> Result<(), CliError> {
    let words = std::iter::successors(matches.subcommand(), |(_, it)| it.subcommand());
    let is_check = words.last().is_some_and(|(word, _)| CHECKS.contains(&word));
    if !is_check && HAS_LOST_BYTES.load(Relaxed) && !HAS_TAKEN_BYTES.load(Relaxed) {
        return Err(CliError::Unread);
    }
    Ok(())
}

pub(crate) fn is_terminal() -> bool {
    io::stdout().is_terminal()
}

/// Whether the content of a file goes to a terminal.
pub(crate) fn is_reserved_terminal() -> bool {
    IS_RESERVED.load(Relaxed) && is_terminal()
}
