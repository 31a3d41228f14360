//! The nemesis decides when each fault begins. It also starts, restarts and upgrades the nodes.

use super::Fault;
use super::injector::{Effects, Streams, Target};
use super::kinds::{Kind, OPTIONAL, POOL};
use super::partitions;
use crate::invariants::watch::Watch;
use crate::plan::{Plan, Profile, Stream, Wish, rng};
use crate::world::shared::Shared;
use conclave_checker::invariants::Violation;
use rand::{Rng as _, RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use std::collections::BTreeMap;
use std::time::Duration;
use turmoil::Sim;

/// For each time that an optional fault begins, about this many faults of the pool begin.
const OPTIONAL_PAUSES: u32 = 4;
/// The name of the injector with which the nemesis does its own work. It counts no fault.
const UPKEEP: &str = "upkeep";

pub(crate) struct Nemesis {
    shared: Shared,
    effects: Effects,
    /// First the pool's, and then one for each optional fault.
    schedules: Vec<Schedule>,
    is_over: bool,
}

/// Faults that take turns at random times. No other schedule draws from its streams.
struct Schedule {
    faults: Vec<Chosen>,
    streams: Streams,
    next: Duration,
    mean_pause: Duration,
}

struct Chosen {
    name: &'static str,
    weight: u32,
    fault: Box<dyn Fault>,
}

impl Nemesis {
    pub(crate) fn new(wish: &Wish, shared: &Shared) -> Self {
        let plan = &shared.plan;
        let chosen = plan.faults.iter().map(|(name, weight)| {
            let kind = POOL.iter().find(|kind| kind.name == name.0);
            Chosen::new(kind.expect("the plan chooses from the pool"), *weight)
        });
        let mut schedules = vec![Schedule {
            faults: chosen.collect(),
            streams: Streams {
                choices: rng(plan.seed, Stream::Nemesis),
                disks: rng(plan.seed, Stream::Disk),
            },
            next: plan.faults_from,
            mean_pause: plan.fault_every,
        }];
        if plan.profile == Profile::Partitions {
            schedules[0].faults.push(Chosen::new(&partitions::KIND, 1));
        }
        // A profile without faults has no optional ones either.
        for kind in OPTIONAL.iter().filter(|_| !plan.faults.is_empty()) {
            if let Some(rng) = wish.optional(kind.name) {
                shared
                    .trace
                    .line(Duration::ZERO, &format!("with the fault {}", kind.name));
                schedules.push(Schedule::optional(kind, plan, rng));
            }
        }
        Self {
            shared: shared.clone(),
            effects: Effects::new(plan),
            schedules,
            is_over: false,
        }
    }

    /// Runs before each step of the simulation. The order of its parts decides what a seed replays.
    pub(crate) fn step(
        &mut self,
        sim: &mut Sim<'static>,
        watch: &mut Watch,
    ) -> Result<(), Violation> {
        let (shared, effects, schedules) = (&self.shared, &mut self.effects, &mut self.schedules);
        let mut target = Target {
            sim,
            shared,
            watch,
            effects,
        };
        let mut upkeep = target.injector(UPKEEP, &mut schedules[0].streams);
        upkeep.switch_on();
        upkeep.end_faults(false);
        upkeep.notice_cuts();
        upkeep.restart(false);
        upkeep.upgrade();
        for Schedule {
            faults, streams, ..
        } in schedules.iter_mut()
        {
            for Chosen { name, fault, .. } in faults {
                fault.check(&target.injector(name, streams))?;
            }
        }
        if self.is_over {
            return Ok(());
        }
        for Schedule {
            faults, streams, ..
        } in schedules.iter_mut()
        {
            for Chosen { name, fault, .. } in faults {
                fault.step(&mut target.injector(name, streams));
            }
        }
        target
            .injector("PartitionOneWay", &mut schedules[0].streams)
            .deafen();
        for place in 0..schedules.len() {
            let mut all = schedules.iter().flat_map(|schedule| &schedule.faults);
            if target.sim.elapsed() >= schedules[place].next
                && !all.any(|chosen| chosen.fault.must_be_alone())
            {
                schedules[place].begin_one(&mut target);
            }
        }
        Ok(())
    }

    /// Ends all faults for good.
    pub(crate) fn heal(&mut self, sim: &mut Sim<'static>, watch: &mut Watch) {
        self.is_over = true;
        let (shared, effects) = (&self.shared, &mut self.effects);
        let mut target = Target {
            sim,
            shared,
            watch,
            effects,
        };
        let mut upkeep = target.injector(UPKEEP, &mut self.schedules[0].streams);
        upkeep.end_faults(true);
        for machine in upkeep.machines() {
            machine.disk.disarm();
        }
        upkeep.restart(true);
        upkeep.switch_off_damaged();
        upkeep.trace("all faults end");
    }

    /// How many faults took effect, by name.
    pub(crate) fn counts(&self) -> &BTreeMap<&'static str, u64> {
        &self.effects.counts
    }

    /// Batches of writes that power failures took.
    pub(crate) fn lost_writes(&self) -> u64 {
        self.effects.lost_writes
    }
}

impl Chosen {
    fn new(kind: &Kind, weight: u32) -> Self {
        Self {
            name: kind.name,
            weight,
            fault: (kind.new)(),
        }
    }
}

impl Schedule {
    fn optional(kind: &Kind, plan: &Plan, mut choices: ChaCha8Rng) -> Self {
        let mean_pause = plan.fault_every * OPTIONAL_PAUSES;
        Self {
            faults: vec![Chosen::new(kind, 1)],
            next: plan.faults_from + choices.random_range(Duration::ZERO..=mean_pause),
            streams: Streams {
                disks: ChaCha8Rng::seed_from_u64(choices.next_u64()),
                choices,
            },
            mean_pause,
        }
    }

    /// Draws the time of the next fault, and begins one now.
    fn begin_one(&mut self, target: &mut Target<'_>) {
        if self.faults.is_empty() {
            return;
        }
        let (rng, mean) = (&mut self.streams.choices, self.mean_pause.as_secs_f64());
        let pause = -mean * (1.0 - rng.random::<f64>()).ln();
        self.next = target.sim.elapsed() + Duration::from_secs_f64(pause.clamp(0.05, mean * 3.0));
        let total: u32 = self.faults.iter().map(|chosen| chosen.weight).sum();
        let mut ticket = rng.random_range(0..total);
        for Chosen {
            name,
            weight,
            fault,
        } in &mut self.faults
        {
            if ticket < *weight {
                return fault.begin(&mut target.injector(name, &mut self.streams));
            }
            ticket -= *weight;
        }
    }
}
