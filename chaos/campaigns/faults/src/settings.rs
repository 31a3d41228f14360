//! Which trials to run: their kind and their settings.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::path::PathBuf;

/// What is done to nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// SIGKILL.
    Kill,
    /// SIGSTOP, and later SIGCONT.
    Freeze,
    /// While a node is down, bits flip, or files are cut short or removed.
    Damage,
    DiskFull,
    /// Nodes do not reach each other. This needs network namespaces.
    Partition,
    /// A node's wall clock jumps.
    Clock,
    /// All nodes lose their power, and with it their unsynced writes. This needs loop devices.
    Power,
}

impl Kind {
    pub const ALL: [Self; 7] = [
        Self::Kill,
        Self::Freeze,
        Self::Damage,
        Self::DiskFull,
        Self::Partition,
        Self::Clock,
        Self::Power,
    ];

    /// The name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::Freeze => "freeze",
            Self::Damage => "damage",
            Self::DiskFull => "disk-full",
            Self::Partition => "partition",
            Self::Clock => "clock",
            Self::Power => "power",
        }
    }

    /// Gives each kind its own random choices. The numbers must not change, or old seeds would draw other trials.
    pub(super) fn number(self) -> u64 {
        match self {
            Self::Kill => 1,
            Self::Freeze => 2,
            Self::Damage => 3,
            Self::DiskFull => 4,
            Self::Partition => 5,
            Self::Clock => 6,
            Self::Power => 7,
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[derive(Clone, Debug)]
pub struct Settings {
    /// The same seed repeats the same random choices.
    pub seed: u64,
    /// The number of the first trial.
    pub first: u64,
    pub trials: u64,
    /// For [`Kind::Damage`]: damages only files whose kind contains this text.
    pub file: String,
    /// Callers who race for a few keys, beside the usual clients.
    pub racers: u64,
    /// After its fault, a trial goes on until the racers have made this many calls in it.
    pub calls: usize,
    /// The racers' calls are appended to this file.
    pub history: Option<PathBuf>,
}

impl Settings {
    /// Frequent snapshots and a short log, so that trials meet checkpoints, purges and transfers. A leader keeps at most 32 times this log
    /// for a follower. If racers write more during one transfer, the follower needs one snapshot after the other.
    pub(super) fn snapshots_every(&self, entries: u64) -> (u64, u64) {
        let keep_log_bytes = if self.racers == 0 { 100 } else { 128 << 10 };
        (entries, keep_log_bytes)
    }
}
