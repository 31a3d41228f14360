//! A drill: restores a backup into a throwaway node, and finds out what a disaster would lose now.

use super::identity;
use super::verify::{self, Checked, Opened};
use crate::audit::log::{ask_for_root, page};
use crate::context::Context;
use crate::dialog::Dialog;
use crate::error::Error;
use conclave_backup::{BackupError, Identity, Report, pieces_of_entries};
use conclave_client::{Client, v1};
use conclave_core::SetId;
use conclave_core::audit::Replayed;
use std::io::{self, PipeReader, Write as _};
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};
use tokio::process::Command;

pub struct Drilled {
    pub checked: Checked,
    /// How long the node took to be restored, and to commit an entry.
    pub restore_time: Duration,
    /// The records that the cluster has, and the repository lacks.
    pub unsaved_records: u64,
    /// What a restore makes of the saved records.
    pub stored: Report,
    /// What it would make of the unsaved records.
    pub live: Report,
}

impl Drilled {
    pub fn changes_lost(&self) -> usize {
        self.stored.count(Replayed::Lost) + self.live.count(Replayed::Lost)
    }

    pub fn changes_to_repeat(&self) -> usize {
        self.stored.count(Replayed::ToRepeat)
            + self.live.count(Replayed::ToRepeat)
            + self.live.count(Replayed::Done)
            + self.live.count(Replayed::Withheld)
    }
}

/// Drills the backup at `location`, or the newest one of a repository. `program` is `conclaved`.
pub async fn run(
    location: &str,
    identity_file: Option<&Path>,
    program: &Path,
    context: Context<'_>,
) -> Result<Drilled, Error> {
    let client = context.client()?;
    let (root, trust) = ask_for_root(&client).await?;
    let keys = trust.keys().to_string();
    let identity = identity::find(location, identity_file, &trust, context).await?;
    let Opened {
        checked,
        set,
        mut replay,
    } = verify::open(location, trust, identity.clone(), context.clock.now())?;
    if let Some(set) = set {
        check_shares(&client, set, context.dialog).await?;
    }
    let restore_time = restore(program, &checked.backup.location, &identity, &keys).await?;

    let (stored, unsaved_records) = (replay.report(), root.size.saturating_sub(replay.size()));
    replay.forget_changes();
    while replay.size() < root.size {
        let pieces = pieces_of_entries(page(&client, replay.size()..root.size).await?);
        replay.read(Box::new(pieces.into_iter().map(Ok)), &mut |_| Ok(()))?;
    }
    if replay.size() == root.size && root.root_hash != replay.root() {
        return Err(BackupError::Contradicts(root.size).into());
    }
    let live = replay.report();
    Ok(Drilled {
        checked,
        restore_time,
        unsaved_records,
        stored,
        live,
    })
}

/// Refuses a backup that nobody can unseal any more, by the word of the custodians.
async fn check_shares(client: &Client, set: SetId, dialog: &dyn Dialog) -> Result<(), Error> {
    // Unlike the audit records of the backup, this knows of every later rekey.
    let status = client
        .custody_status(v1::CustodyStatusRequest::default())
        .await?;
    if status.set_id == set.as_bytes() {
        return Ok(());
    }
    let old = status
        .old_sets
        .iter()
        .find(|old| old.set_id == set.as_bytes());
    let Some(old) = old.filter(|old| old.kept_by.len() >= old.threshold as usize) else {
        let why = format!(
            "it needs the shares of set {set}, and their custodians have discarded them. Take a new backup to this place"
        );
        return Err(BackupError::at("nobody can unseal this backup")(why).into());
    };
    dialog.warn(&format!(
        "this backup opens only with the old shares of set {set}, which {} still keep: replace it before they discard them",
        old.kept_by.join(", ")
    ));
    Ok(())
}

async fn restore(
    program: &Path,
    location: &str,
    identity: &Identity,
    verifier_key: &str,
) -> Result<Duration, BackupError> {
    let mut command = Command::new(program);
    // A succession can be too long for an argument.
    let keys = tempfile::NamedTempFile::new()
        .and_then(|file| std::fs::write(&file, verifier_key).map(|()| file))
        .map_err(BackupError::at("a temporary file"))?;
    command
        .args(["drill", "--file", location, "--verifier-key"])
        .arg(keys.path());
    // Through a pipe, so that no file has the secret.
    let identity = identity.text().map(pipe_with).transpose();
    if let Some(pipe) = identity.map_err(BackupError::at("a pipe"))? {
        command.args(["--identity", "/dev/stdin"]).stdin(pipe);
    }
    // In a group of its own, the program outlives a Ctrl-C, and deletes its files.
    command
        .process_group(0)
        .stdout(Stdio::null())
        .stderr(Stdio::piped());
    let begun = Instant::now();
    let ended = async { command.spawn()?.wait_with_output().await }.await;
    let ended = ended.map_err(BackupError::at(
        "a drill needs the program conclaved, which does not start",
    ))?;
    if !ended.status.success() {
        return Err(BackupError::at("the restore failed")(
            String::from_utf8_lossy(&ended.stderr).trim().to_owned(),
        ));
    }
    Ok(begun.elapsed())
}

/// Returns a pipe that has the text. An identity file fits into the buffer of a pipe.
fn pipe_with(text: &str) -> io::Result<PipeReader> {
    let (reader, mut writer) = io::pipe()?;
    writer.write_all(text.as_bytes()).map(|()| reader)
}
