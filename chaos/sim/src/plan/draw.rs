//! Draws a plan. Most choices share one stream, so one more draw here changes every seed.

use super::{
    A_DAY, Act, Disks, FaultName, HEALING, HOURS, Leap, MINUTES, Plan, Profile, RaftTimes, Stream,
    Wish, rng,
};
use conclave_checker::calls::worker::{Kind, kinds};
use conclave_core::Level;
use rand::RngExt as _;
use rand::seq::SliceRandom as _;
use rand_chacha::ChaCha8Rng;
use std::time::Duration;

/// The approximate length of a log entry.
const ENTRY_BYTES: u64 = 400;
/// A run with regions is so much longer: its people need this time for three ceremonies and two links, before any fault begins.
const FOUNDING: Duration = Duration::from_secs(8);

impl Plan {
    /// Regions need level 3, and links that are quick enough for short leases. An upgrade takes the nine machines in turn, those of home
    /// first, so that home could rise before its regions. The spare machine has the new version. A pair needs level 4.
    pub(crate) fn for_regions(self, has_pair: bool) -> Self {
        let upgrades = if has_pair || self.upgrades.is_empty() || self.old_level < Level::THIRD {
            Vec::new()
        } else {
            let times = [4, 5, 6, 12, 13, 14, 15, 16, 17]
                .map(|seconds| FOUNDING + Duration::from_secs(seconds));
            times.into_iter().chain([Duration::ZERO]).collect()
        };
        Self {
            length: self.length + FOUNDING,
            founders: 0,
            upgrades,
            latency_max: self.latency_max.min(Duration::from_millis(10)),
            sync_delay: self.sync_delay.min(Duration::from_millis(5)),
            ..self
        }
    }

    /// `pool` has the names of the faults from which the seed chooses.
    pub(crate) fn draw(wish: &Wish, pool: &[&'static str]) -> Self {
        let plan = Self::draw_near(wish, pool);
        match wish.profile {
            Profile::Far => plan.far_apart(),
            Profile::Backups => plan.for_backups(),
            Profile::Partitions => plan.for_partitions(),
            Profile::Drawn
            | Profile::Calm
            | Profile::Everything
            | Profile::Regions
            | Profile::Pair => plan,
        }
    }

    /// Few calls, few faults and long ticks make a simulated minute cheap.
    fn for_backups(self) -> Self {
        let rng = &mut rng(self.seed, Stream::Named("profile backups"));
        let (mut leaps, mut at) = (Vec::new(), Duration::ZERO);
        while at < self.healing_from() {
            at += millis(rng, 20_000..=100_000);
            let by = pick(rng, &[(MINUTES, 2), (HOURS, 1), (A_DAY, 3)]);
            leaps.push(Leap { at, by });
        }
        Self {
            nodes: 3,
            founders: 3,
            acts: Vec::new(),
            has_handovers: rng.random(),
            has_officers: false,
            has_disaster: true,
            tick: Duration::from_millis(10),
            disks: Disks::Memory,
            clients: 1,
            pause: Duration::from_secs(3),
            faults_from: Duration::from_secs(10),
            fault_every: millis(rng, 15_000..=60_000),
            leaps,
            upgrades: Vec::new(),
            ..self
        }
    }

    /// Only the prober calls. Two seeds of three have the default timeouts, for which the manual gives its promise.
    fn for_partitions(self) -> Self {
        let rng = &mut rng(self.seed, Stream::Named("profile partitions"));
        let voters = pick(rng, &[(3, 1), (5, 2)]);
        let defaults = RaftTimes {
            heartbeat_ms: 100,
            election_min_ms: 500,
            election_max_ms: 1_000,
            ..self.raft
        };
        Self {
            nodes: voters,
            founders: voters,
            acts: Vec::new(),
            has_handovers: false,
            has_officers: false,
            has_disaster: false,
            tick: Duration::from_millis(10),
            raft: pick(rng, &[(defaults, 2), (self.raft, 1)]),
            disks: Disks::Memory,
            clients: 0,
            custodians: (2, 2),
            fault_every: Duration::from_millis(100),
            leaps: Vec::new(),
            upgrades: Vec::new(),
            ..self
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

    fn draw_near(wish: &Wish, pool: &[&'static str]) -> Self {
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
            profile: wish.profile,
            length: wish.length,
            nodes,
            founders,
            acts,
            has_handovers: wish.seed.is_multiple_of(3),
            has_officers: self::rng(wish.seed, Stream::Approvals).random(),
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
            faults: draw_faults(rng, wish.profile, pool),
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
}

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

fn draw_faults(
    rng: &mut ChaCha8Rng,
    profile: Profile,
    pool: &[&'static str],
) -> Vec<(FaultName, u32)> {
    let mut kinds: Vec<usize> = (0..pool.len()).collect();
    kinds.shuffle(rng);
    let count = match profile {
        Profile::Drawn | Profile::Backups => rng.random_range(kinds.len() / 3..=kinds.len()),
        Profile::Calm | Profile::Regions | Profile::Pair | Profile::Far | Profile::Partitions => 0,
        Profile::Everything => kinds.len(),
    };
    kinds.truncate(count);
    // Sorted, so that the order does not depend on the shuffle.
    kinds.sort_unstable();
    kinds
        .into_iter()
        .map(|kind| (FaultName(pool[kind]), rng.random_range(1..=4)))
        .collect()
}
