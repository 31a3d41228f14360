//! One home, two regions, one keyring and one revocation. The model runs the real types of `conclave_core::regions`, and stands in for the
//! nodes around them. Each Raft group is a log that loses nothing. A message stays in the network until a newer one replaces it, so it can
//! come late, twice or never. Home looks at its timers after every step, because a later look only delays an acknowledgement.

use conclave_core::limits::LEASE_MARGIN_PARTS;
use conclave_core::regions::{Grant, Lease, Leases, Timer};
use conclave_core::{Revision, UptimeMs};
use stateright::{Model, Property};

pub(crate) const P1: &str = "no region serves after the acknowledgement";

const TICK_MS: u64 = 8;
/// With these lengths, the margin ends a lease one tick before home does. So a region's clock may lose one tick.
const LEASE_MS: u64 = 2 * TICK_MS + 1;
const SHORT_LEASE_MS: u64 = TICK_MS + 1;
const WAIT_TICKS: u8 = 3;
const TICKS_MAX: u8 = 4;
/// For the first region. The second has one request, and one answer.
const REQUESTS_MAX: u8 = 2;
const ANSWERS_MAX: u8 = 2;
const SHARED: Revision = Revision(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    CountFromTheRequest,
    ApplyBeforeTheLease,
    KeepAMargin,
    NewLeaderWaits,
    CommitEachGrant,
    ConfirmOnlyWhatIsCommitted,
    OutwaitLongerLeases,
}

impl Rule {
    pub(crate) const ALL: [Self; 7] = [
        Self::CountFromTheRequest,
        Self::ApplyBeforeTheLease,
        Self::KeepAMargin,
        Self::NewLeaderWaits,
        Self::CommitEachGrant,
        Self::ConfirmOnlyWhatIsCommitted,
        Self::OutwaitLongerLeases,
    ];
}

pub(crate) struct LeaseModel {
    pub(crate) without: Option<Rule>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct World {
    tick: u8,
    /// The last entry of home's log.
    revision: Revision,
    /// The revocation, and the tick since which home's leader knows of it.
    revoked: Option<(Revision, u8)>,
    is_acknowledged: bool,
    has_new_leader: bool,
    requests: u8,
    answers: u8,
    regions: [Region; 2],
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Region {
    /// At home.
    leases: Leases,
    timer: Timer,
    /// When the node asked, and what the region had then.
    request: Option<(UptimeMs, Revision)>,
    reply: Option<(UptimeMs, Grant)>,
    /// In the region.
    applied: Revision,
    lease: Lease,
    is_slow: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Tick,
    /// Time passes, but not for this region's clock.
    Drift(usize),
    Ask(usize),
    Answer(usize),
    Receive(usize),
    /// The region has a new leader, so the node cannot commit the changes of the reply.
    ReceiveWithoutLeader(usize),
    Revoke,
    Shorten(usize),
    NewHomeLeader,
}

impl World {
    fn changed(&self) -> Revision {
        self.revoked.map_or(SHARED, |(revision, _)| revision)
    }

    fn append(&mut self) -> Revision {
        self.revision.0 += 1;
        self.revision
    }

    fn clock_of(&self, region: usize) -> UptimeMs {
        UptimeMs(u64::from(self.tick - u8::from(self.regions[region].is_slow)) * TICK_MS)
    }

    fn serves_unrevoked(&self, region: usize) -> bool {
        let Region { lease, applied, .. } = &self.regions[region];
        lease.left_ms(self.clock_of(region)) > 0 && *applied < self.changed()
    }

    fn look(&mut self) {
        let (changed, now) = (self.changed(), UptimeMs(u64::from(self.tick) * TICK_MS));
        for Region { leases, timer, .. } in &mut self.regions {
            let through = timer.observe(leases, changed, now);
            if leases.awaits(through, changed) {
                leases.expire(through);
            }
        }
        let has_settled = self.regions.iter().all(|it| it.leases.has_settled(changed));
        self.is_acknowledged |= self.revoked.is_some() && has_settled;
    }
}

impl LeaseModel {
    fn keeps(&self, rule: Rule) -> bool {
        self.without != Some(rule)
    }

    fn answer(&self, world: &mut World, at: usize) -> Option<()> {
        let (now, changed) = (world.append(), world.changed());
        let region = &mut world.regions[at];
        let (asked, applied) = region.request?;
        if self.keeps(Rule::CommitEachGrant) {
            region.leases.grant(now);
        }
        let has_all = applied >= changed || !self.keeps(Rule::ConfirmOnlyWhatIsCommitted);
        region.leases.confirm(if has_all { now } else { applied });
        let mut length_ms = region.leases.length_ms();
        if !self.keeps(Rule::KeepAMargin) {
            length_ms += length_ms.div_ceil(LEASE_MARGIN_PARTS);
        }
        region.reply = Some((asked, Grant { length_ms, changed }));
        Some(())
    }

    fn receive(&self, world: &mut World, at: usize, commits: bool) -> Option<()> {
        let now = world.clock_of(at);
        let region = &mut world.regions[at];
        let (asked, grant) = region.reply?;
        if commits {
            region.applied = region.applied.max(grant.changed);
        }
        let begin = if self.keeps(Rule::CountFromTheRequest) {
            asked
        } else {
            now
        };
        let applied = if self.keeps(Rule::ApplyBeforeTheLease) {
            region.applied
        } else {
            grant.changed
        };
        region.lease.renew(grant, begin, applied);
        Some(())
    }

    fn shorten(&self, world: &mut World, at: usize) {
        let now = world.append();
        let region = &mut world.regions[at];
        if self.keeps(Rule::OutwaitLongerLeases) {
            region.leases.set_length(SHORT_LEASE_MS, now);
        } else {
            region.leases = Leases::new(SHORT_LEASE_MS, now);
        }
    }

    fn elect(&self, world: &mut World) {
        world.has_new_leader = true;
        world.revoked = world.revoked.map(|(revision, _)| (revision, world.tick));
        for region in &mut world.regions {
            region.timer = Timer::default();
            if !self.keeps(Rule::NewLeaderWaits) {
                region.leases.expire(world.revision);
            }
        }
    }
}

impl Model for LeaseModel {
    type State = World;
    type Action = Step;

    fn init_states(&self) -> Vec<World> {
        let region = Region {
            leases: Leases::new(LEASE_MS, SHARED),
            timer: Timer::default(),
            request: Some((UptimeMs(0), SHARED)),
            reply: None,
            applied: SHARED,
            lease: Lease::default(),
            is_slow: false,
        };
        let mut world = World {
            tick: 0,
            revision: SHARED,
            revoked: None,
            is_acknowledged: false,
            has_new_leader: false,
            requests: 1,
            answers: 0,
            regions: [region.clone(), region],
        };
        world.look();
        vec![world]
    }

    fn actions(&self, world: &World, steps: &mut Vec<Step>) {
        let has_time = world.tick < TICKS_MAX;
        let [first, _] = &world.regions;
        let is_undisturbed = first.leases.length_ms() == LEASE_MS && !world.has_new_leader;
        // The regions are alike, so one of them has the faults that cost many states.
        let mut all = vec![
            (has_time, Step::Tick),
            (has_time && !first.is_slow, Step::Drift(0)),
            (world.revoked.is_none(), Step::Revoke),
            (is_undisturbed, Step::Shorten(0)),
            (is_undisturbed, Step::NewHomeLeader),
        ];
        all.extend([
            (world.requests < REQUESTS_MAX, Step::Ask(0)),
            (world.answers < ANSWERS_MAX, Step::Answer(0)),
            (true, Step::Receive(0)),
            (true, Step::ReceiveWithoutLeader(0)),
        ]);
        let [_, second] = &world.regions;
        all.extend([
            (second.reply.is_none(), Step::Answer(1)),
            (true, Step::Receive(1)),
        ]);
        steps.extend(
            all.into_iter()
                .filter_map(|(may, step)| may.then_some(step)),
        );
    }

    fn next_state(&self, world: &World, step: Step) -> Option<World> {
        let mut world = world.clone();
        match step {
            Step::Tick => world.tick += 1,
            Step::Drift(at) => (world.tick, world.regions[at].is_slow) = (world.tick + 1, true),
            Step::Ask(at) => {
                world.requests += 1;
                world.regions[at].request = Some((world.clock_of(at), world.regions[at].applied));
            }
            Step::Answer(at) => {
                world.answers += u8::from(at == 0);
                self.answer(&mut world, at)?;
            }
            Step::Receive(at) => self.receive(&mut world, at, true)?,
            Step::ReceiveWithoutLeader(at) => self.receive(&mut world, at, false)?,
            Step::Revoke => world.revoked = Some((world.append(), world.tick)),
            Step::Shorten(at) => self.shorten(&mut world, at),
            Step::NewHomeLeader => self.elect(&mut world),
        }
        world.look();
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(P1, |_, world: &World| {
                !world.is_acknowledged
                    || !(0..world.regions.len()).any(|it| world.serves_unrevoked(it))
            }),
            Property::always(
                "a revocation waits for at most one lease",
                |_, world: &World| {
                    world.is_acknowledged
                        || world
                            .revoked
                            .is_none_or(|(_, tick)| world.tick - tick < WAIT_TICKS)
                },
            ),
            Property::sometimes(
                "a region serves while a revocation waits",
                |_, world: &World| world.serves_unrevoked(0),
            ),
            Property::sometimes(
                "a revocation is acknowledged without a region",
                |_, world: &World| {
                    world.is_acknowledged && world.regions[0].applied < world.changed()
                },
            ),
            Property::sometimes("a region confirms a revocation", |_, world: &World| {
                world
                    .revoked
                    .is_some_and(|(revision, _)| world.regions[0].leases.confirmed() >= revision)
            }),
        ]
    }
}
