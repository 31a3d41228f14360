//! Runs the system's own tools as root, and talks to the operator.

use anyhow::{Context as _, Result};
use std::io::{self, Write as _};
use std::os::unix::process::ExitStatusExt as _;
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

/// A program has failed, and has said why. We end with its exit code, and add nothing.
#[derive(Debug, thiserror::Error)]
#[error("a program has ended with the exit code {0}")]
pub(crate) struct Exited(pub(crate) u8);

/// Fails with [`Exited`] unless the program has succeeded. A signal counts as in a shell.
pub(crate) fn require_success(status: ExitStatus) -> Result<()> {
    match status.code().or(status.signal().map(|signal| 128 + signal)) {
        Some(0) => Ok(()),
        code => Err(Exited(code.and_then(|code| code.try_into().ok()).unwrap_or(1)).into()),
    }
}

/// Runs a tool, and returns its output without the last line feed. Its errors go to the operator.
pub(crate) fn run(tool: &str, arguments: &[&str]) -> Result<String> {
    let mut command = Command::new(tool);
    let output = command.args(arguments).stderr(Stdio::inherit()).output();
    let output = output.with_context(|| format!("{tool} does not start"))?;
    require_success(output.status)?;
    Ok(String::from_utf8_lossy(&output.stdout).trim_end().into())
}

pub(crate) fn is_installed(program: &str) -> bool {
    let folders = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&folders).any(|folder| folder.join(program).is_file())
}

pub(crate) fn user_id(user: &str) -> Result<u32> {
    Ok(run("id", &["--user", user])?.parse()?)
}

pub(crate) fn group_id(user: &str) -> Result<u32> {
    Ok(run("id", &["--group", user])?.parse()?)
}

pub(crate) fn systemctl(arguments: &[&str]) -> Result<()> {
    run("systemctl", arguments).map(drop)
}

pub(crate) fn property(unit: &str, name: &str) -> Result<String> {
    run("systemctl", &["show", "--value", "--property", name, unit])
}

/// Shows what systemd has said about the unit in the last `age`, and the lines that `more` matches.
pub(crate) fn show_journal(unit: &str, age: Duration, more: &[&str]) -> Result<()> {
    let since = format!("--since=-{}s", age.as_secs() + 1);
    // `journalctl --unit` can miss the last line of a process that has ended.
    let unit = format!("UNIT={unit}");
    let options = [
        "--quiet",
        "--lines=10",
        "--output=cat",
        &since,
        &unit,
        "_UID=0",
    ];
    run("journalctl", &["--sync"])?;
    let lines = run("journalctl", &[&options, more].concat())?;
    Ok(writeln!(io::stderr(), "{lines}")?)
}

pub(crate) fn say(line: &str) -> Result<()> {
    Ok(writeln!(io::stdout(), "conclaved-setup: {line}")?)
}

pub(crate) fn warn(line: &str) {
    // There is nowhere left to say that standard error is closed.
    drop(writeln!(io::stderr(), "conclaved-setup: {line}"));
}
