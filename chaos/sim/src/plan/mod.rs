//! The lowest floor: what a seed draws before a run (size, timing, calls and faults), and its streams of random numbers.
//!
//! Not every seed uses every fault or every kind of call. Seeds that leave some out reach states that the others hide
//! (Groce et al., "Swarm Testing", 2012).

mod acts;
mod draw;
mod schedule;
mod streams;
mod wish;

pub(crate) use acts::Act;
pub(crate) use schedule::{Schedule, StoreKind};
pub(crate) use streams::{Stream, rng};
pub use wish::{Disks, Profile, Wish};

use conclave_core::Level;
use std::fmt;
use std::time::Duration;

/// Length of the last phase of a run, without faults. The cluster must recover in this time.
pub(crate) const HEALING: Duration = Duration::from_secs(25);
/// How long the workload goes on in the last phase. Then the nodes must become equal.
pub(crate) const HEALING_WORK: Duration = Duration::from_secs(17);
/// How soon after the last fault the cluster must serve again.
pub(crate) const SERVICE_WITHIN: Duration = Duration::from_secs(10);

/// Longer than new keys may lack a backup.
pub(crate) const MINUTES: Duration = Duration::from_mins(15);

/// Longer than the workload's rotation period.
pub(crate) const HOURS: Duration = Duration::from_hours(2);

/// Longer than the day that destructions wait. The log's time never runs backwards, so it can be ahead of a leader's
/// clock. The clocks are wrong by three minutes together at most.
pub(crate) const A_DAY: Duration = Duration::from_mins(24 * 60 + 3);

/// Everything that a seed draws. Its `Debug` form is the first line of the trace, so a new or renamed field changes every digest.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) seed: u64,
    pub(crate) profile: Profile,
    /// Simulated time, including the phase without faults.
    pub(crate) length: Duration,
    /// All machines, including those for members that come later.
    pub(crate) nodes: u64,
    /// The first members.
    pub(crate) founders: u64,
    /// What the operator does to the members, in this order.
    pub(crate) acts: Vec<Act>,
    /// Whether custodians, the root key and the KEK are replaced.
    pub(crate) has_handovers: bool,
    /// Whether backups are taken, and the cluster is lost and restored at the end.
    pub(crate) has_disaster: bool,
    /// Whether the workloads `approvals` and `logins` run.
    pub(crate) has_officers: bool,
    pub(crate) tick: Duration,
    /// The greatest latency of a healthy link.
    pub(crate) latency_max: Duration,
    /// The latency between members, if they are far apart.
    pub(crate) distance: Option<Duration>,
    pub(crate) raft: RaftTimes,
    pub(crate) disks: Disks,
    pub(crate) sync_delay: Duration,
    pub(crate) clients: u64,
    /// The mean pause of a client between two calls.
    pub(crate) pause: Duration,
    /// Weights of the kinds of calls, in the order of `kinds`.
    pub(crate) weights: Vec<u32>,
    /// Names of keys end with a number below this.
    pub(crate) keys: usize,
    /// The number of custodians, and how many of them unseal a node.
    pub(crate) custodians: (usize, usize),
    /// Faults begin at this time. Unless it is 0, the cluster has some time to be founded in peace.
    pub(crate) faults_from: Duration,
    pub(crate) fault_every: Duration,
    /// The faults of the pool that happen, with their weights.
    pub(crate) faults: Vec<(FaultName, u32)>,
    /// The greatest error of a clock that is slightly wrong.
    pub(crate) skew_max: Duration,
    /// Earliest first.
    pub(crate) leaps: Vec<Leap>,
    /// When each node is upgraded to the next version, in the order of their ids. Empty if all nodes run the same version.
    pub(crate) upgrades: Vec<Duration>,
    /// What nodes support before their upgrade. Afterwards they support the next level (docs/adr/0024).
    pub(crate) old_level: Level,
    /// The leader raises the level this long after the last upgrade. Otherwise an administrator does.
    pub(crate) raise_level_after: Option<Duration>,
}

/// The name of a fault. It prints without quotes.
#[derive(Clone, Copy)]
pub(crate) struct FaultName(pub(crate) &'static str);

impl fmt::Debug for FaultName {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.0)
    }
}

/// One fast-forward of all clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Leap {
    /// Simulated time.
    pub(crate) at: Duration,
    /// How far the clocks move.
    pub(crate) by: Duration,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct RaftTimes {
    /// Time between heartbeats.
    pub(crate) heartbeat_ms: u64,
    /// The shortest election timeout.
    pub(crate) election_min_ms: u64,
    pub(crate) election_max_ms: u64,
    pub(crate) snapshot_every: u64,
    /// Bytes of the log that are kept behind a snapshot.
    pub(crate) keep: u64,
}

impl Plan {
    /// Whether a node stops hearing the others while it cancels an unseal attempt.
    pub(crate) fn has_deaf_cancels(&self) -> bool {
        self.seed % 10 == 5 && !self.faults.is_empty()
    }

    /// Whether nodes have a console, and a tenant works with passkeys, clouds and the states of data keys.
    pub(crate) fn has_tenant(&self) -> bool {
        self.seed % 8 == 5 && !self.is_quiet()
    }

    /// Whether only the workloads run that the profile needs.
    pub(crate) fn is_quiet(&self) -> bool {
        matches!(self.profile, Profile::Backups | Profile::Partitions)
    }

    /// The founder that is a tiebreaker.
    pub(crate) fn tiebreaker(&self) -> Option<u64> {
        let has_one = self.profile == Profile::Partitions && self.seed.is_multiple_of(2);
        has_one.then_some(self.founders)
    }

    /// Whether a cut link refuses connections, as some firewalls do. Followers then end the lease of a leader that still runs.
    pub(crate) fn cut_links_refuse(&self) -> bool {
        self.seed % 3 == 1
    }

    /// Whether the HSMs keep the KEKs while their nodes restart (token residency).
    pub(crate) fn tokens_keep_keks(&self) -> bool {
        self.seed % 7 >= 5
    }

    /// Whether a node that has lost its HSM must unseal itself. After a handover, it may need the custodians' new shares.
    pub(crate) fn has_auto_unseal(&self) -> bool {
        self.tokens_keep_keks() && !self.has_handovers
    }

    /// Whether a node that is sealed for this reason must unseal itself. Custodians then leave it alone.
    pub(crate) fn unseals_itself(&self, seal_reason: &str) -> bool {
        self.has_auto_unseal() && seal_reason.starts_with("the HSM lost its KEKs")
    }

    /// Whether the ceremony makes the cluster require its custodians' signatures.
    pub(crate) fn requires_signatures(&self) -> bool {
        !(self.seed / 2).is_multiple_of(4)
    }

    /// Whether automatic rotations wait for a backup. Only seeds with a disaster take backups.
    pub(crate) fn rotations_wait(&self) -> bool {
        self.has_disaster && self.always_has(Level::THIRD) && !self.seed.is_multiple_of(5)
    }

    /// Whether destroyed keys become tombstones at once. The checks of a restore compare the keys in two states.
    pub(crate) fn evicts(&self) -> bool {
        !self.has_disaster && self.seed % 2 == 1
    }

    /// Whether the cluster begins at this level or a higher one.
    pub(crate) fn always_has(&self, level: Level) -> bool {
        self.upgrades.is_empty() || self.old_level >= level
    }

    pub(crate) fn healing_from(&self) -> Duration {
        self.length.saturating_sub(HEALING)
    }
}
