//! Sets up the service that takes backups beside the node.

use crate::files::{self, HOME};
use crate::system::{self, is_installed, say, systemctl};
use crate::variables::{Variable, can_be_quoted};
use anyhow::{Result, ensure};
use std::path::{Component, Path, PathBuf};

pub(crate) const USER: &str = "conclave-backup";
const OWN_FOLDER: &str = "/var/lib/conclave-backup/";
pub(crate) const VARIABLES: &str = "/etc/conclave/backup.env";
pub(crate) const INVITATION: &str = "/etc/conclave/backup.invitation";
pub(crate) const PROFILES: &str = "/var/lib/conclave-backup/.config";
const S3_PREFIX: &str = "AWS_";

/// The backup job of a node's invitation.
pub(crate) struct Job {
    pub(crate) repository: String,
    pub(crate) options: String,
    pub(crate) invitation: String,
}

impl Job {
    /// Writes the job's files, and starts its service. Unless the node is new, the settings that the operator has changed stay.
    pub(crate) fn start(&self, s3_variables: &[Variable], is_new_node: bool) -> Result<()> {
        let repository = self.repository.as_str();
        ensure!(
            is_installed("conclave"),
            "each node takes backups. Install the package conclave, and run this command again."
        );
        // Root makes this directory, and writes its name into a file of variables.
        ensure!(
            can_be_quoted(repository)
                && can_be_quoted(&self.options)
                && !normalized(repository).starts_with(HOME),
            "the node runs, but its backups cannot go to the planned place. Schedule them yourself (manual: Backups)."
        );
        files::put(INVITATION, USER, &self.invitation)?;
        if is_new_node || !Path::new(VARIABLES).exists() {
            set(&[
                Variable::new("REPOSITORY", repository),
                Variable::new("BACKUP_MODE", &self.options),
            ])?;
        }
        let is_s3 = repository.starts_with("s3://");
        let is_foreign_folder = repository.starts_with('/') && !repository.starts_with(OWN_FOLDER);
        if is_s3 {
            set(s3_variables)?;
        } else if is_foreign_folder {
            self.make_folder()?;
        }
        systemctl(&["--quiet", "enable", "conclaved-backup"])?;
        systemctl(&["--no-block", "restart", "conclaved-backup"])?;
        if is_s3 && saved_s3_variables()?.is_empty() {
            say(&format!(
                "write the AWS_… variables for the backups into {VARIABLES}, and restart conclaved-backup."
            ))?;
        }
        let try_writing =
            || system::run("runuser", &["--user", USER, "--", "test", "-w", repository]);
        ensure!(
            !is_foreign_folder || try_writing().is_ok(),
            "the node runs, but the user {USER} (id {}) cannot write into {repository}.\n\
             Let it write there. If the nodes share this folder, give the user the same id on each (manual: Backups).",
            system::user_id(USER)?
        );
        Ok(())
    }

    fn make_folder(&self) -> Result<()> {
        let folder = Path::new(&self.repository);
        // A custodian must be able to read encrypted backups.
        let mode = if self.options.contains("--encrypt") {
            "0755"
        } else {
            "0700"
        };
        if !folder.exists() && !files::can_be_diverted(folder)? {
            // The job must start all the same, and the test of its access then says what to do.
            drop(system::run(
                "install",
                &["-d", "-o", USER, "-m", mode, &self.repository],
            ));
        }
        Ok(())
    }
}

/// Returns the `AWS_…` variables of our environment, or else those of the backup job.
pub(crate) fn s3_variables() -> Result<Vec<Variable>> {
    let mut variables = Vec::new();
    for (name, value) in std::env::vars_os() {
        let (name, value) = (name.to_string_lossy(), value.to_string_lossy());
        if name.starts_with(S3_PREFIX) && Variable::is_name(&name) {
            ensure!(
                can_be_quoted(&value),
                "{name} has a quotation mark or a line break. Set it again without them."
            );
            variables.push(Variable::new(&name, &value));
        }
    }
    if variables.is_empty() {
        return saved_s3_variables();
    }
    Ok(variables)
}

fn saved_s3_variables() -> Result<Vec<Variable>> {
    let text = files::read(VARIABLES)?;
    let lines = text.lines().filter(|line| line.starts_with(S3_PREFIX));
    Ok(lines.filter_map(Variable::parse).collect())
}

/// Sets variables of the job, and keeps the other lines of its file.
fn set(variables: &[Variable]) -> Result<()> {
    let is_set = |name: &str| variables.iter().any(|variable| variable.name == name);
    let is_replaced = |line: &str| {
        let name = line.trim_start().split('=').next().unwrap_or_default();
        // A token works only with the key that it came with.
        is_set(name) || (name == "AWS_SESSION_TOKEN" && is_set("AWS_ACCESS_KEY_ID"))
    };
    let before = files::read(VARIABLES)?;
    let kept = before.lines().filter(|line| !is_replaced(line));
    let mut text: String = kept.flat_map(|line| [line, "\n"]).collect();
    text.extend(variables.iter().map(Variable::line));
    files::put(VARIABLES, "root", &text)
}

/// Resolves `..` without a look at the disk. A relative path begins at `/`.
fn normalized(path: &str) -> PathBuf {
    let mut resolved = PathBuf::from("/");
    for component in Path::new(path).components() {
        if component == Component::ParentDir {
            resolved.pop();
        } else {
            resolved.push(component);
        }
    }
    resolved
}
