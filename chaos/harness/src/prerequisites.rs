//! Finds the tools that tests need, in the same way as the Makefile.

use anyhow::{Context as _, Result, ensure};
use std::env;
use std::process::Command;

const SCRIPT: &str = "cluster/dev/prerequisites.sh";

/// The path of a Python that has this module. `CONCLAVE_PYTHON` is tried first.
pub fn python_with(module: &str) -> Result<String> {
    prerequisite(&["python", module])
}

/// The path that `cluster/dev/prerequisites.sh` prints for these arguments. The error says what to install.
pub fn prerequisite(arguments: &[&str]) -> Result<String> {
    let here = env::current_dir()?;
    let mut scripts = here.ancestors().map(|dir| dir.join(SCRIPT));
    let script = scripts.find(|path| path.is_file());
    let script = script.context("tests must run inside the checkout")?;
    let found = Command::new(script).args(arguments).output()?;
    let said = String::from_utf8_lossy(&found.stderr);
    ensure!(found.status.success(), "{said}");
    Ok(String::from_utf8(found.stdout)?.trim().to_owned())
}
