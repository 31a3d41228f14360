//! Bugs that are planted on purpose, to prove that the simulator finds them (docs/internals/simulation.md). They are in a patch, so
//! production code contains none of them. The patch adds all bugs at once, and the variable [`CHOICE`] switches one of them on.

use anyhow::{Context as _, Result, ensure};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The environment variable that names the bug.
pub const CHOICE: &str = "CONCLAVE_PLANTED";
/// Where a checkout has the patch.
const PATCH: &str = "chaos/sim/planted.patch";
const REPAIR: &str = "Commit your own work, and run `git apply --reject` with the patch. Plant the rejected bugs by hand. Then \
     replace the diff in the patch with the output of `git diff -U2`, and undo all edits with `git restore .`";

pub struct Bugs {
    pub names: BTreeSet<String>,
    patch: PathBuf,
}

impl Bugs {
    pub fn read(checkout: &Path) -> Result<Self> {
        let patch = checkout.join(PATCH);
        let shown = || patch.display().to_string();
        let text = fs::read_to_string(&patch).with_context(shown)?;
        let switches = text.split("planted(\"").skip(1);
        let names = switches.filter_map(|it| Some(it.split_once('"')?.0.to_owned()));
        Ok(Self {
            names: names.collect(),
            // `git` runs in another directory, so it needs the whole path.
            patch: patch.canonicalize().with_context(shown)?,
        })
    }

    /// Fails if the patch no longer applies. Changes nothing.
    pub fn check(&self, source: &Path) -> Result<()> {
        self.apply(source, &["--check"])
    }

    /// Changes the source so that it has the bugs.
    pub fn plant(&self, source: &Path) -> Result<()> {
        self.apply(source, &[])
    }

    fn apply(&self, source: &Path, options: &[&str]) -> Result<()> {
        let applied = Command::new("git")
            .arg("apply")
            .args(options)
            .arg(&self.patch)
            .current_dir(source)
            // In a folder inside a repository, git would skip the patch and report success.
            .env("GIT_DIR", "/dev/null")
            .output()
            .context("`git` does not run: install it")?;
        ensure!(
            applied.status.success(),
            "{PATCH} does not apply to {}:\n{}{REPAIR}",
            source.display(),
            String::from_utf8_lossy(&applied.stderr),
        );
        Ok(())
    }
}
