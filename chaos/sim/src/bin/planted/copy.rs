//! A copy of the source, in which bugs are planted. The user's own files stay as they are.

use anyhow::{Context as _, Result, ensure};
use conclave_sim::planted::Bugs;
use rustix::fs::{FlockOperation, flock};
use std::env;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const FIRST_BUILD: &str = "planted: the first build compiles RocksDB: 12 to 30 minutes on two cores. To save this \
     time, copy a target directory that you have, and name the copy with --target";

pub(crate) struct Copy {
    source: PathBuf,
    target: PathBuf,
    /// Keeps other processes from changing the copy.
    _lock: File,
}

/// The output of `git` in this directory.
fn git(directory: &Path, arguments: &[&str]) -> Result<Vec<u8>> {
    let output = Command::new("git")
        .args(arguments)
        .current_dir(directory)
        .stderr(Stdio::inherit())
        .output()
        .context("`git` does not run: install it")?;
    ensure!(
        output.status.success(),
        "run this in a git checkout of Conclave"
    );
    Ok(output.stdout)
}

/// The checkout that the user is in.
pub(crate) fn checkout() -> Result<PathBuf> {
    let path = git(Path::new("."), &["rev-parse", "--show-toplevel"])?;
    Ok(OsStr::from_bytes(path.trim_ascii_end()).into())
}

/// The folder for the copy. It is in the target directory, because git ignores that one, and `cargo clean` removes it.
pub(crate) fn folder() -> Result<PathBuf> {
    let program = env::current_exe().context("this program's own path")?;
    let target = program.parent().and_then(Path::parent);
    let target = target.context("this program is not in a target directory")?;
    Ok(target.join("planted"))
}

/// Refuses the target directory in which this program was built. Cargo tells crates apart by their place in the checkout,
/// so it would use the crates with planted bugs in the user's next build.
pub(crate) fn check_target(target: &Path) -> Result<PathBuf> {
    let shown = || format!("--target {}", target.display());
    let found = target.canonicalize().with_context(shown)?;
    let program = env::current_exe().context("this program's own path")?;
    ensure!(
        !program.starts_with(&found),
        "{}: your next build would use crates with planted bugs from there. Name a copy of this directory",
        shown()
    );
    Ok(found)
}

impl Copy {
    /// Copies the files that git tracks, with the changes that are not committed.
    pub(crate) fn make(checkout: &Path, folder: &Path, target: Option<PathBuf>) -> Result<Self> {
        fs::create_dir_all(folder).with_context(|| folder.display().to_string())?;
        let lock = File::create(folder.join("lock")).context("the lock of the copy")?;
        flock(&lock, FlockOperation::NonBlockingLockExclusive)
            .context("another `planted` is at work: wait until it ends")?;
        let source = folder.join("source");
        if source.exists() {
            fs::remove_dir_all(&source).context("the copy of an earlier run")?;
        }
        let tracked = git(checkout, &["ls-files", "-z"])?;
        for name in tracked.split(|byte| *byte == 0) {
            let name = Path::new(OsStr::from_bytes(name));
            let (from, to) = (checkout.join(name), source.join(name));
            // Git also names files that were deleted but not committed, and a submodule's directory.
            if from.is_file()
                && let Some(parent) = to.parent()
            {
                let copied = fs::create_dir_all(parent).and_then(|()| fs::copy(&from, &to));
                copied.with_context(|| format!("copying {}", from.display()))?;
            }
        }
        Ok(Self {
            source,
            target: target.unwrap_or_else(|| folder.join("target")),
            _lock: lock,
        })
    }

    /// Builds the simulator with the bugs, and returns the program's path.
    pub(crate) fn build(&self, bugs: &Bugs) -> Result<PathBuf> {
        if !self.target.join("debug").exists() {
            eprintln!("{FIRST_BUILD}");
        }
        bugs.plant(&self.source)?;
        let built = Command::new("cargo")
            .args(["build", "--locked", "--workspace"])
            .args(["--bin", "simulate"])
            .current_dir(&self.source)
            .env("CARGO_TARGET_DIR", &self.target)
            // These would replace the flags in .cargo/config.toml.
            .env_remove("RUSTFLAGS")
            .env_remove("CARGO_ENCODED_RUSTFLAGS")
            .env_remove("CARGO_BUILD_RUSTFLAGS")
            .stdin(Stdio::null())
            .status()
            .context("`cargo` does not run")?;
        ensure!(
            built.success(),
            "the source does not build with chaos/sim/planted.patch. Correct the patch, or `git add` new files that the \
             source needs"
        );
        let simulate = self.target.join("debug/simulate");
        ensure!(simulate.is_file(), "{} is missing", simulate.display());
        Ok(simulate)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_has_the_tracked_files_as_they_are_now() -> Result<()> {
        let (checkout, work) = (tempfile::tempdir()?, tempfile::tempdir()?);
        let file = |name: &str| checkout.path().join(name);
        fs::create_dir(file("src"))?;
        for name in ["src/changed", "deleted"] {
            fs::write(file(name), "committed")?;
        }
        git(checkout.path(), &["init", "--quiet"])?;
        git(checkout.path(), &["add", "."])?;
        fs::write(file("src/changed"), "now")?;
        fs::write(file("untracked"), "")?;
        fs::remove_file(file("deleted"))?;

        let copy = Copy::make(checkout.path(), work.path(), None)?;
        assert_eq!(fs::read_to_string(copy.source.join("src/changed"))?, "now");
        assert!(!copy.source.join("untracked").exists());
        assert!(!copy.source.join("deleted").exists());
        assert!(Copy::make(checkout.path(), work.path(), None).is_err());
        Ok(())
    }
}
