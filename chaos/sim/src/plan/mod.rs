//! Everything that a seed draws before a run: size, timing, workload and faults.
//!
//! Not every seed uses every fault or every kind of call. Seeds that leave some out reach states that the others hide
//! (Groce et al., "Swarm Testing", 2012).

use super::faults::FaultKind;
use super::leap::{A_DAY, HOURS};
use super::operator::Act;
use conclave_checker::calls::worker::{Kind, kinds};
use conclave_core::Level;
use rand::seq::SliceRandom as _;
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use std::time::Duration;

/// Length of the last phase of a run, without faults. The cluster must recover in this time.
pub const HEALING: Duration = Duration::from_secs(25);
/// How long the workload goes on in the last phase. Then the nodes must become equal.
pub const HEALING_WORK: Duration = Duration::from_secs(17);
/// How soon after the last fault the cluster must serve again.
pub const SERVICE_WITHIN: Duration = Duration::from_secs(10);

/// A purpose of random numbers. Each purpose has its own stream, so that one more draw for one purpose does not change
/// the others.
#[derive(Clone, Copy, Debug)]
pub enum Stream {
    Plan,
    /// Which faults happen, and when.
    Nemesis,
    Client(u64),
    /// The custodians who unseal nodes.
    Custodians,
    /// Entropy of a node's operating system and HSM, by node and life.
    Node(u64, u64),
    /// Entropy of a client's operating system.
    ClientEntropy(u64),
    /// The client that checks whether the cluster serves again.
    Prober,
    /// The choice between the kinds of [`Disks`].
    Disks,
    /// Which unsynced writes a disk keeps in a power failure.
    Disk,
    /// The thief who speaks in the name of other nodes.
    Liar,
    /// Whether and when nodes are upgraded.
    Upgrades,
    Officers,
    Visitors,
    /// How the members are changed.
    Acts,
    Operator,
    /// When backups are taken.
    Backups,
    /// Whether the cluster is lost at the end, and how it comes back.
    Disaster,
    Lender,
    /// The sizes of a home and its regions, and their lease.
    Regions,
    Clerk,
    /// How far the members are apart.
    Distance,
    /// When the sites of a pair exchange their roles.
    Switchovers,
    /// The keys that only these sites have.
    Ledger,
}

pub fn rng(seed: u64, stream: Stream) -> ChaCha8Rng {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let number = match stream {
        Stream::Plan => 1,
        Stream::Nemesis => 2,
        Stream::Custodians => 3,
        Stream::Disk => 4,
        Stream::Prober => 5,
        Stream::Disks => 6,
        Stream::Liar => 7,
        Stream::Upgrades => 8,
        Stream::Acts => 9,
        Stream::Operator => 10,
        Stream::Backups => 11,
        Stream::Disaster => 12,
        Stream::Officers => 13,
        Stream::Visitors => 14,
        Stream::Lender => 15,
        Stream::Regions => 16,
        Stream::Clerk => 17,
        Stream::Distance => 18,
        Stream::Switchovers => 19,
        Stream::Ledger => 20,
        Stream::Client(client) => 1_000 + client,
        Stream::ClientEntropy(client) => 2_000 + client,
        Stream::Node(node, life) => 10_000 + node * 100_000 + life,
    };
    rng.set_stream(number);
    rng
}

/// The choices that the caller of a run makes.
#[derive(Clone, Debug)]
pub struct Wish {
    pub seed: u64,
    /// Simulated time.
    pub length: Duration,
    pub profile: Profile,
    /// `None`: the seed draws them.
    pub disks: Option<Disks>,
}

impl Wish {
    /// One seed in eight has regions.
    pub(crate) fn has_regions(&self) -> bool {
        let is_drawn = self.profile == Profile::Drawn && self.disks.is_none() && self.seed % 8 == 6;
        is_drawn || matches!(self.profile, Profile::Regions | Profile::Pair)
    }

    /// A third of the runs with regions have a pair.
    pub(crate) fn has_pair(&self) -> bool {
        self.profile == Profile::Pair || (self.seed / 8).is_multiple_of(3)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disks {
    /// A model of a disk.
    Memory,
    /// The model and RocksDB side by side. Their contents are compared.
    RocksDb,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Profile {
    /// The seed draws the faults.
    #[default]
    Drawn,
    /// No faults at all.
    Calm,
    Everything,
    /// A home and two regions, with the faults of their links.
    Regions,
    /// The same, and home and one region switch over.
    Pair,
    /// Members that are 300 to 400 ms apart, with the `[raft]` settings of the manual, and without faults.
    Far,
}

/// Everything that a seed draws.
#[derive(Clone, Debug)]
pub struct Plan {
    pub seed: u64,
    /// Simulated time, including the phase without faults.
    pub length: Duration,
    /// All machines, including those for members that come later.
    pub nodes: u64,
    /// The first members.
    pub founders: u64,
    /// What the operator does to the members, in this order.
    pub acts: Vec<Act>,
    /// Whether custodians, the root key and the KEK are replaced.
    pub has_handovers: bool,
    /// Whether backups are taken, and the cluster is lost and restored at the end.
    pub has_disaster: bool,
    /// Whether conditions, denials, limits and approvals are drawn.
    pub has_officers: bool,
    pub tick: Duration,
    /// The greatest latency of a healthy link.
    pub latency_max: Duration,
    /// The latency between members, if they are far apart.
    pub distance: Option<Duration>,
    pub raft: RaftTimes,
    pub disks: Disks,
    pub sync_delay: Duration,
    pub clients: u64,
    /// The mean pause of a client between two calls.
    pub pause: Duration,
    /// Weights of the kinds of calls, in the order of `kinds`.
    pub weights: Vec<u32>,
    /// Names of keys end with a number below this.
    pub keys: usize,
    /// The number of custodians, and how many of them unseal a node.
    pub custodians: (usize, usize),
    /// Faults begin at this time. Unless it is 0, the cluster has some time to be founded in peace.
    pub faults_from: Duration,
    pub fault_every: Duration,
    /// The kinds of faults that happen, with their weights.
    pub faults: Vec<(FaultKind, u32)>,
    /// The greatest error of a clock that is slightly wrong.
    pub skew_max: Duration,
    /// Earliest first.
    pub leaps: Vec<Leap>,
    /// When each node is upgraded to the next version, in the order of their ids. Empty if all nodes run the same version.
    pub upgrades: Vec<Duration>,
    /// What nodes support before their upgrade. Afterwards they support the next level (docs/adr/0024).
    pub old_level: Level,
    /// The leader raises the level this long after the last upgrade. Otherwise an administrator does.
    pub raise_level_after: Option<Duration>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leap {
    /// Simulated time.
    pub at: Duration,
    /// How far the clocks move.
    pub by: Duration,
}

#[derive(Clone, Copy, Debug)]
pub struct RaftTimes {
    /// Time between heartbeats.
    pub heartbeat_ms: u64,
    /// The shortest election timeout.
    pub election_min_ms: u64,
    pub election_max_ms: u64,
    pub snapshot_every: u64,
    /// Bytes of the log that are kept behind a snapshot.
    pub keep: u64,
}

/// The approximate length of a log entry.
const ENTRY_BYTES: u64 = 400;

fn pick<T: Copy>(rng: &mut ChaCha8Rng, choices: &[(T, u32)]) -> T {
    let total: u32 = choices.iter().map(|(_, weight)| weight).sum();
    let mut at = rng.random_range(0..total);
    for (choice, weight) in choices {
        if at < *weight {
            return *choice;
        }
        at -= weight;
    }
    choices[0].0
}

fn millis(rng: &mut ChaCha8Rng, range: std::ops::RangeInclusive<u64>) -> Duration {
    Duration::from_millis(rng.random_range(range))
}

impl Plan {
    /// Regions need level 3, and links that are quick enough for short leases. An upgrade takes the nine machines in turn, those of home
    /// first, so that home could rise before its regions. The spare machine has the new version. A pair needs level 4.
    pub(crate) fn for_regions(self, has_pair: bool) -> Self {
        let upgrades = if has_pair || self.upgrades.is_empty() || self.old_level < Level::THIRD {
            Vec::new()
        } else {
            let seconds = [4, 5, 6, 12, 13, 14, 15, 16, 17, 0];
            seconds.map(Duration::from_secs).into()
        };
        Self {
            founders: 0,
            upgrades,
            latency_max: self.latency_max.min(Duration::from_millis(10)),
            sync_delay: self.sync_delay.min(Duration::from_millis(5)),
            ..self
        }
    }

    pub fn draw(wish: &Wish) -> Self {
        let plan = Self::draw_near(wish);
        if wish.profile == Profile::Far {
            plan.far_apart()
        } else {
            plan
        }
    }

    /// Each step takes many times as long, so a run has no time for the long stories.
    fn far_apart(self) -> Self {
        let round_trip_ms = rng(self.seed, Stream::Distance).random_range(300..=400);
        let heartbeat_ms = 2 * round_trip_ms;
        Self {
            distance: Some(Duration::from_millis(round_trip_ms / 2)),
            raft: RaftTimes {
                heartbeat_ms,
                election_min_ms: 3 * heartbeat_ms,
                election_max_ms: 6 * heartbeat_ms,
                ..self.raft
            },
            nodes: self.founders,
            acts: Vec::new(),
            has_handovers: false,
            has_disaster: false,
            leaps: Vec::new(),
            upgrades: Vec::new(),
            ..self
        }
    }

    fn draw_near(wish: &Wish) -> Self {
        // The disks have their own stream, so that a seed draws the same world on both kinds.
        let disks = pick(
            &mut rng(wish.seed, Stream::Disks),
            &[(Disks::Memory, 9), (Disks::RocksDb, 1)],
        );
        let rng = &mut rng(wish.seed, Stream::Plan);
        let founders = pick(rng, &[(3, 84), (5, 12), (7, 4)]);
        let acts = draw_acts(wish);
        let nodes = founders
            + acts
                .iter()
                .map(|it| u64::from(it.needs_machine()))
                .sum::<u64>();
        let tick = pick(rng, &[(1, 1), (2, 3), (5, 8)]);
        let custodians = rng.random_range(2..=5);
        Self {
            seed: wish.seed,
            length: wish.length,
            nodes,
            founders,
            acts,
            has_handovers: wish.seed.is_multiple_of(3),
            has_officers: self::rng(wish.seed, Stream::Officers).random(),
            has_disaster: self::rng(wish.seed, Stream::Disaster).random(),
            tick: Duration::from_millis(tick),
            latency_max: millis(rng, 5..=25),
            distance: None,
            raft: RaftTimes::draw(rng),
            disks: wish.disks.unwrap_or(disks),
            sync_delay: millis(rng, 1..=6),
            clients: rng.random_range(3..=6),
            pause: millis(rng, 100..=350),
            weights: draw_weights(rng),
            keys: rng.random_range(3..=9),
            custodians: (custodians, rng.random_range(2..=custodians)),
            faults_from: pick(rng, &[(Duration::ZERO, 1), (Duration::from_secs(6), 4)]),
            fault_every: millis(rng, 1_500..=4_500),
            faults: draw_faults(rng, wish.profile),
            skew_max: millis(rng, 0..=60_000),
            leaps: draw_leaps(rng, wish.length),
            upgrades: draw_upgrades(wish, nodes),
            old_level: old_level(wish.seed),
            raise_level_after: wish
                .seed
                .is_multiple_of(2)
                .then_some(Duration::from_secs(3)),
        }
    }

    /// Whether a node stops hearing the others while it cancels an unseal attempt.
    pub fn has_deaf_cancels(&self) -> bool {
        self.seed % 10 == 5 && !self.faults.is_empty()
    }

    /// Whether nodes have a console, and somebody works with passkeys, clouds and the lives of data keys.
    pub fn has_clerk(&self) -> bool {
        self.seed % 8 == 5
    }

    /// Whether a cut link refuses connections, as some firewalls do. Followers then end the lease of a leader that still runs.
    pub fn cut_links_refuse(&self) -> bool {
        self.seed % 3 == 1
    }

    /// Whether the HSMs keep the KEKs while their nodes restart (token residency).
    pub fn tokens_keep_keks(&self) -> bool {
        self.seed % 7 >= 5
    }

    /// Whether a node that is sealed for this reason must unseal itself. Custodians then leave it alone. After a handover, it may
    /// need their new shares.
    pub fn unseals_itself(&self, seal_reason: &str) -> bool {
        self.tokens_keep_keks()
            && !self.has_handovers
            && seal_reason.starts_with("the HSM lost its KEKs")
    }

    /// Whether automatic rotations wait for a backup. Only seeds with a disaster take backups.
    pub fn rotations_wait(&self) -> bool {
        self.has_disaster && self.always_has(Level::THIRD) && !self.seed.is_multiple_of(5)
    }

    /// Whether destroyed keys become tombstones at once. The checks of a restore compare the keys in two states.
    pub fn evicts(&self) -> bool {
        !self.has_disaster && self.seed % 2 == 1
    }

    /// Whether the cluster begins at this level or a higher one.
    pub(crate) fn always_has(&self, level: Level) -> bool {
        self.upgrades.is_empty() || self.old_level >= level
    }

    pub fn healing_from(&self) -> Duration {
        self.length.saturating_sub(HEALING)
    }
}

/// Leaps happen while clients work under faults, and early enough for more faults after each leap. A later leap lets
/// nodes erase what was destroyed after an earlier one. In between, nodes restart and receive snapshots.
fn draw_leaps(rng: &mut ChaCha8Rng, length: Duration) -> Vec<Leap> {
    let count: u32 = pick(rng, &[(0, 3), (1, 2), (2, 3), (3, 2)]);
    let draw = |number| {
        let percent = 15 + (70 * number + rng.random_range(0..70)) / count;
        Leap {
            at: length.saturating_sub(HEALING) * percent / 100,
            by: pick(rng, &[(HOURS, 1), (A_DAY, 2)]),
        }
    };
    (0..count).map(draw).collect()
}

/// Nodes are upgraded one by one in half of the seeds, while clients work under faults.
fn draw_upgrades(wish: &Wish, nodes: u64) -> Vec<Duration> {
    let rng = &mut rng(wish.seed, Stream::Upgrades);
    if wish.profile == Profile::Calm || rng.random_ratio(1, 2) {
        return Vec::new();
    }
    let phase = wish.length.saturating_sub(HEALING);
    let draw = |_| phase * rng.random_range(5..=85) / 100;
    (0..nodes).map(draw).collect()
}

/// The levels below the newest take turns, each for 32 seeds. Levels from 3 on share two turns in eight. So a new level leaves the
/// other turns as they are, and with them the seeds in `seeds.txt` that found bugs.
fn old_level(seed: u64) -> Level {
    let highest = Level::NEWEST.number() - 1;
    let number = match seed / 32 % 8 {
        _ if cfg!(feature = "next-level") => highest,
        0 | 4 | 6 => 1,
        1 | 3 | 5 => 2,
        _ => 3 + u32::try_from(seed / 256 % u64::from(highest - 2)).expect("less than a level"),
    };
    Level::new(number).expect("levels begin at 1")
}

/// Members change in half of the seeds. Some of these exchange three voters twice, and then add and remove two.
fn draw_acts(wish: &Wish) -> Vec<Act> {
    use Act::{
        AddLearner, AddVoter, Demote, Promote, Regret, Replace, ReplaceByTiebreaker, Shrink,
        TransferLeader,
    };
    let rng = &mut rng(wish.seed, Stream::Acts);
    let to_five_and_back: &[Act] = &[AddLearner, AddLearner, Promote, Shrink];
    let stories: [(&[Act], u32); 7] = [
        (&[Replace], 4),
        (&[ReplaceByTiebreaker], 3),
        (&[Regret], 2),
        (&[AddLearner], 1),
        (&[AddVoter, Demote, Promote, Shrink], 2),
        (to_five_and_back, 1),
        (&[TransferLeader], 2),
    ];
    let mut acts = match rng.random_range(0..10) {
        0 => [&[Replace; 6], to_five_and_back].concat(),
        count @ 1..=4 => (0..=count)
            .flat_map(|_| pick(rng, &stories))
            .copied()
            .collect(),
        _ => Vec::new(),
    };
    for _ in 0..pick(rng, &[(0, 6), (1, 3), (2, 1)]) {
        acts.insert(rng.random_range(0..=acts.len()), Act::Move);
    }
    acts
}

impl RaftTimes {
    fn draw(rng: &mut ChaCha8Rng) -> Self {
        let heartbeat_ms = rng.random_range(80..=200);
        let election_min_ms = heartbeat_ms * rng.random_range(3..=5) + 100;
        let snapshot_every = pick(rng, &[(40, 2), (150, 3), (500, 2), (5_000, 1)]);
        Self {
            heartbeat_ms,
            election_min_ms,
            election_max_ms: election_min_ms + rng.random_range(200..=1_000),
            snapshot_every,
            keep: rng.random_range(0..=snapshot_every / 2) * ENTRY_BYTES,
        }
    }
}

/// Any kind of call can be missing, except those without which a run has nothing to do.
fn draw_weights(rng: &mut ChaCha8Rng) -> Vec<u32> {
    let draw = |(kind, _): (Kind, u32)| match pick(rng, &[(0, 1), (2, 3), (5, 3), (12, 1)]) {
        0 if kind.is_indispensable() => 2,
        weight => weight,
    };
    kinds().map(draw).collect()
}

fn draw_faults(rng: &mut ChaCha8Rng, profile: Profile) -> Vec<(FaultKind, u32)> {
    let mut kinds = FaultKind::ALL.to_vec();
    kinds.shuffle(rng);
    let count = match profile {
        Profile::Drawn => rng.random_range(kinds.len() / 3..=kinds.len()),
        Profile::Calm | Profile::Regions | Profile::Pair | Profile::Far => 0,
        Profile::Everything => kinds.len(),
    };
    kinds.truncate(count);
    // Sorted, so that the order does not depend on the shuffle.
    kinds.sort_unstable();
    kinds
        .into_iter()
        .map(|kind| (kind, rng.random_range(1..=4)))
        .collect()
}
