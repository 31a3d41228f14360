//! Finds the programs under test. Cargo builds no other package's programs for a test, so a test builds them itself.

use anyhow::{Context as _, Result, anyhow, ensure};
use std::collections::BTreeMap;
use std::env;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError};

/// Names a directory with programs that are built already.
const BIN_DIR: &str = "CONCLAVE_BIN_DIR";
/// One build makes these, the client's examples and the PKCS#11 module. Any other program is built when a test asks for it.
const USUAL: [&str; 3] = ["conclaved", "conclave", "conclave-kms-plugin"];
/// Cargo sets these for a test. Build scripts such as ring's watch them, and would run again.
const TEST_VARIABLE_PREFIXES: [&str; 3] = ["CARGO_MANIFEST_", "CARGO_PKG_", "OUT_DIR"];

/// The path of a program, such as `conclaved`. Fails if the program is missing or does not compile.
///
/// Unless `CONCLAVE_BIN_DIR` is set, the first call in a test's process runs cargo, which can take minutes.
pub fn binary(name: &str) -> Result<PathBuf> {
    let path = directory_of(name)?.join(name);
    ensure!(
        path.is_file(),
        "{} is missing: build it, or set {BIN_DIR} to its directory",
        path.display()
    );
    Ok(path)
}

fn directory_of(name: &str) -> Result<PathBuf> {
    static BUILT: Mutex<BTreeMap<Option<String>, Result<()>>> = Mutex::new(BTreeMap::new());
    if let Some(dir) = env::var_os(BIN_DIR) {
        return Ok(dir.into());
    }
    let this = env::current_exe().context("the path of this program")?;
    let here = this.parent().context("a program is in a directory")?;
    // Tests are in TARGET/PROFILE/build/PACKAGE/HASH/out. A program such as `havoc` uses the programs beside it.
    let is_test = here.ends_with("out")
        && here
            .ancestors()
            .nth(3)
            .is_some_and(|dir| dir.ends_with("build"));
    let Some(dir) = here.ancestors().nth(4).filter(|_| is_test) else {
        return Ok(here.to_owned());
    };
    let extra = (!USUAL.contains(&name)).then_some(name);
    let mut built = BUILT.lock().unwrap_or_else(PoisonError::into_inner);
    let outcome = built.entry(extra.map(str::to_owned));
    match outcome.or_insert_with(|| build_into(dir, extra)) {
        Ok(()) => Ok(dir.to_owned()),
        Err(error) => Err(anyhow!("cannot build the programs: {error:#}")),
    }
}

fn build_into(dir: &Path, extra: Option<&str>) -> Result<()> {
    let parts = dir.parent().zip(dir.file_name());
    let (target, profile) = parts.context("the test is not in a target directory")?;
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    // With --workspace, the dependencies have the same features as for `make up`.
    cargo
        .args(["build", "--workspace", "--locked", "--lib", "--examples"])
        .args(
            USUAL
                .into_iter()
                .chain(extra)
                .map(|name| format!("--bin={name}")),
        )
        .arg("--target-dir")
        .arg(target);
    if profile != "debug" {
        cargo.arg("--profile").arg(profile);
    }
    for (name, _) in env::vars_os() {
        let has_prefix = |prefix| name.to_string_lossy().starts_with(prefix);
        if TEST_VARIABLE_PREFIXES.into_iter().any(has_prefix) {
            cargo.env_remove(name);
        }
    }
    let status = cargo.stdin(Stdio::null()).status();
    let status = status.context("cargo does not start")?;
    ensure!(status.success(), "cargo ended with {status}");
    Ok(())
}
