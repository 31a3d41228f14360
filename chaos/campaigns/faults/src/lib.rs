//! Trials with real nodes: they are killed, frozen, switched off, cut off, damaged, and given full disks and wrong clocks while
//! clients work. After each trial, everything that was promised must still hold. The program `havoc` runs them.
//!
//! The random choices of a trial (victims, instants, files, bits) repeat from a seed. What the machine's scheduler
//! makes of them does not. [`conclave_checker::invariants`] judges the clients' answers and the audit log.

mod arena;
mod clock;
mod damage;
mod disk_full;
mod draws;
mod freeze;
mod kill;
mod ledger;
mod namespaces;
mod partition;
mod power;
mod race;
mod report;
mod workload;

pub use namespaces::World;
pub use report::Report;

use anyhow::Result;
use arena::Arena;
use draws::Draws;
use race::Race;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::Instant;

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
    fn number(self) -> u64 {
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
    fn snapshots_every(&self, entries: u64) -> (u64, u64) {
        let keep_log_bytes = if self.racers == 0 { 100 } else { 128 << 10 };
        (entries, keep_log_bytes)
    }
}

/// After this many trials, all invariants are applied to the whole run.
const JUDGE_EVERY: u64 = 40;

/// Runs trials of one kind. An error means that they cannot run at all. What a trial finds is in the report.
pub async fn run(kind: Kind, settings: Settings) -> Result<Report> {
    let begun = Instant::now();
    let mut report = match kind {
        Kind::Kill => kill::run(settings).await,
        Kind::Freeze => freeze::run(settings).await,
        Kind::Damage => damage::run(settings).await,
        Kind::DiskFull => disk_full::run(settings).await,
        Kind::Partition => partition::run(settings).await,
        Kind::Clock => clock::run(settings).await,
        Kind::Power => power::run(settings).await,
    }?;
    report.took(begun.elapsed());
    Ok(report)
}

/// Runs trials of one kind on one cluster, until one of them finds something.
async fn trials(
    kind: Kind,
    settings: Settings,
    mut arena: Arena,
    mut one: impl AsyncFnMut(&mut Arena, &mut Draws, &mut Report) -> Result<Vec<String>>,
) -> Result<Report> {
    let mut report = Report::new(kind, settings.seed);
    let end = settings.first + settings.trials;
    let mut leader = None;
    arena.rest().await;
    let race = Race::begin(&arena.cluster, &settings, arena.work.gate()).await?;
    for trial in settings.first..end {
        let begun = Instant::now();
        let mut draws = Draws::of_trial(settings.seed, kind, trial);
        race.make_keys(&arena.cluster, trial).await?;
        let mut broken = settle(one(&mut arena, &mut draws, &mut report).await);
        if broken.is_empty() && settings.calls > 0 && settings.racers > 0 {
            arena.go();
            broken = settle(race.reaches(settings.calls).await.map(|()| Vec::new()));
        }
        if broken.is_empty() {
            broken = settle(arena.check(&mut draws).await);
        }
        arena.rest().await;
        broken.extend(race.judge(&mut report)?);
        if broken.is_empty() {
            note_leader(&mut arena, &mut report, &mut leader).await;
        }
        if broken.is_empty() && (trial + 1 == end || trial % JUDGE_EVERY == JUDGE_EVERY - 1) {
            broken = arena.judge();
        }
        report.trials += 1;
        progress(kind, trial, end, begun.elapsed());
        report.blame(trial, broken);
        if !report.is_well() {
            break;
        }
    }
    let (calls, acknowledged) = arena.counts();
    report.count_many("calls", u64::try_from(calls)?);
    report.count_many("calls acknowledged", u64::try_from(acknowledged)?);
    report.count_many("audit records", arena.records());
    race.end(&mut report);
    arena.close(report.is_well()).await?;
    Ok(report)
}

/// Counts changes of the leader, which show that the trials have an effect.
async fn note_leader(arena: &mut Arena, report: &mut Report, last: &mut Option<u64>) {
    let now = arena.cluster.leader().await.ok();
    if last.is_some() && now != *last {
        report.count("trials that began and ended with different leaders");
    }
    *last = now;
}

/// A trial that cannot be completed is a violation, too.
fn settle(found: Result<Vec<String>>) -> Vec<String> {
    found.unwrap_or_else(|error| vec![format!("{error:#}")])
}

fn progress(kind: Kind, trial: u64, end: u64, took: Duration) {
    eprintln!(
        "{kind}: trial {trial}, {} left, took {} ms",
        end - trial - 1,
        took.as_millis()
    );
}
