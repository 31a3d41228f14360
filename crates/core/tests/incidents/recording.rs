//! Logs of commands, with a digest of all that `apply` made of each. A release records the logs of these tests, and every later version
//! must make the same of them (docs/start/compatibility.md).

use conclave_core::{Command, LogIndex, Outcome, RowChange, State, Verify, sha256};
use std::path::Path;
use std::sync::LazyLock;

/// Longer logs only fill something up, and would fill the repository.
const LOG_BYTES_MAX: usize = 40_000;

static FOLDER: LazyLock<Option<String>> =
    LazyLock::new(|| std::env::var("CONCLAVE_FREEZE_INTO").ok());

/// Applies a command, and returns its results and their digest.
pub(crate) fn replay(
    state: &mut State,
    index: u64,
    command: Command,
    verify: Verify,
) -> (Outcome, Vec<RowChange>, String) {
    let outcome = state.apply(LogIndex(index), command, verify);
    let mut rows = state.take_changes();
    // Only the last write of each row reaches the disk, and their order does not count.
    rows.reverse();
    rows.sort_by(|a, b| (a.table.name(), &a.key).cmp(&(b.table.name(), &b.key)));
    rows.dedup_by(|a, b| (a.table, &a.key) == (b.table, &b.key));
    let written = rows.iter().map(|it| (it.table.name(), &it.key, &it.value));
    let all = postcard::to_vec(&(outcome.encode(), written.collect::<Vec<_>>()));
    let digest = hex::encode(&sha256(&all.expect("plain data"))[..8]);
    (outcome, rows, digest)
}

/// Collects a cluster's commands while a release is frozen, and saves them when the cluster is dropped.
#[derive(Clone)]
pub(crate) struct Recording {
    commands: Vec<(u64, Command)>,
    bytes: usize,
    verify: Verify,
}

impl Recording {
    pub(crate) fn new(verify: Verify) -> Self {
        Self {
            commands: Vec::new(),
            bytes: 0,
            verify,
        }
    }

    pub(crate) fn add(&mut self, index: u64, command: &Command) {
        if FOLDER.is_some() && self.bytes <= LOG_BYTES_MAX {
            self.bytes += command.encoded_bytes();
            self.commands.push((index, command.clone()));
        }
    }
}

impl Drop for Recording {
    fn drop(&mut self) {
        let Some(folder) = FOLDER.as_ref() else {
            return;
        };
        let mut state = State::new();
        let lines = self.commands.drain(..).map(|(index, command)| {
            let bytes = hex::encode(command.encode());
            let (.., digest) = replay(&mut state, index, command, self.verify);
            format!("{index} {digest} {bytes}")
        });
        let text = lines.collect::<Vec<_>>().join("\n");
        let name = format!("{}.log", hex::encode(sha256(text.as_bytes())));
        std::fs::write(Path::new(folder).join(name), text).expect("the folder exists");
    }
}
