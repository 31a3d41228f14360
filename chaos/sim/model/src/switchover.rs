//! Two sites that exchange their roles, one more region, and one keyring (docs/adr/0079). Like the model of the lease, it runs the real
//! types of `conclave_core::regions`, and a message can come late, twice or never. This file has the protocol, and [`world`] its state.

mod world;

use conclave_core::Revision;
use conclave_core::regions::Leases;
use stateright::{Model, Property};
use world::{
    Budget, FIRST_ENTRIES, Handover, Home, REGION, Reply, Request, SHORT_LEASE_MS, World, link_of,
};

const ONE_HOME: &str = "at most one site is home";
const NOTHING_LOST: &str = "home has each acknowledged change";
const P1: &str = "no cluster serves without an acknowledged change";
pub(crate) const PROMISES: [&str; 3] = [ONE_HOME, NOTHING_LOST, P1];

/// All events at once would be too many states. So each scene has few of some, and many of others.
const SCENES: [Budget; 4] = [
    // Leases end around one switchover, with one fault.
    Budget {
        switchovers: 1,
        changes: 1,
        ticks: 4,
        requests: 0,
        answers: 1,
        reads: 1,
        faults: 1,
    },
    // The same with two faults, and without answers.
    Budget {
        switchovers: 1,
        changes: 1,
        ticks: 3,
        requests: 0,
        answers: 0,
        reads: 1,
        faults: 2,
    },
    // Messages cross two switchovers.
    Budget {
        switchovers: 2,
        changes: 2,
        ticks: 0,
        requests: 2,
        answers: 3,
        reads: 0,
        faults: 0,
    },
    // Leases outlast two switchovers.
    Budget {
        switchovers: 2,
        changes: 1,
        ticks: 4,
        requests: 2,
        answers: 1,
        reads: 0,
        faults: 0,
    },
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    TheStandbyConfirmsAll,
    NoChangeWaits,
    SteppingDownIsAGrant,
    SteppingUpIsAGrant,
    OutwaitLongerLeases,
    CountFromBeforeTheRead,
    IgnoreOldHandovers,
    IgnoreOldReplies,
    IgnorePositionsInOldLogs,
}

impl Rule {
    pub(crate) const ALL: [Self; 9] = [
        Self::TheStandbyConfirmsAll,
        Self::NoChangeWaits,
        Self::SteppingDownIsAGrant,
        Self::SteppingUpIsAGrant,
        Self::OutwaitLongerLeases,
        Self::CountFromBeforeTheRead,
        Self::IgnoreOldHandovers,
        Self::IgnoreOldReplies,
        Self::IgnorePositionsInOldLogs,
    ];
}

pub(crate) struct SwitchoverModel {
    pub(crate) without: Option<Rule>,
}

/// A number is a cluster: 0 and 1 are the sites, and 2 is the region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    Tick,
    /// Time passes, but not for this cluster's clock.
    Drift(usize),
    Restart(usize),
    Shorten,
    Change,
    Ask(usize),
    Answer(usize),
    Receive(usize),
    /// A node of home begins a linearizable read, which takes effect at once.
    Read,
    EndRead(usize),
    StepDown,
    StepUp(usize),
}

impl SwitchoverModel {
    fn keeps(&self, rule: Rule) -> bool {
        self.without != Some(rule)
    }

    /// Home commits a request of the cluster `at`. Returns the entry.
    fn confirm(&self, world: &mut World, at: usize) -> Option<Revision> {
        let request = world.clusters[at].request?;
        let (site, home) = world.home_mut()?;
        let is_of_this_log =
            request.epoch == site.epoch || !self.keeps(Rule::IgnorePositionsInOldLogs);
        let now = home.append();
        if is_of_this_log && request.applied >= home.changed {
            home.links[link_of(at)].leases.confirm(home.changed);
        }
        Some(now)
    }

    fn answer(&self, world: &mut World, at: usize) -> Option<()> {
        let asked = world.clusters[at].request?.asked;
        let now = self.confirm(world, at)?;
        let (site, home) = world.home_mut()?;
        home.links[link_of(at)].leases.grant(now);
        world.clusters[at].reply = Some(Reply {
            asked,
            grant: home.grant_for(at),
            site,
        });
        Some(())
    }

    fn receive(&self, world: &mut World, at: usize) -> Option<()> {
        let cluster = &mut world.clusters[at];
        let Reply { asked, grant, site } = cluster.reply?;
        if site.epoch < cluster.copy.epoch && self.keeps(Rule::IgnoreOldReplies) {
            return None;
        }
        if site.epoch != cluster.copy.epoch || grant.changed > cluster.applied {
            (cluster.copy, cluster.applied) = (site, grant.changed);
        }
        cluster.lease.renew(grant, asked, cluster.applied);
        Some(())
    }

    fn end_read(&self, world: &mut World, at: usize) -> Option<()> {
        let now = world.clock_of(at);
        let cluster = &mut world.clusters[at];
        let (before, grant) = cluster.read.take()?;
        let begin = if self.keeps(Rule::CountFromBeforeTheRead) {
            before
        } else {
            now
        };
        cluster.lease.renew(grant, begin, grant.changed);
        Some(())
    }

    fn step_down(&self, world: &mut World) -> Option<()> {
        let at = world.home_site()?;
        let standby = 1 - at;
        let now = self.confirm(world, standby)?;
        let cluster = &mut world.clusters[at];
        let home = cluster.home.take()?;
        let [mut own, region] = home.links.map(|it| it.leases);
        let has_all = own.confirmed() >= home.changed
            || own.has_settled(home.changed) && !self.keeps(Rule::TheStandbyConfirmsAll);
        let is_quiet = region.has_settled(home.changed) || !self.keeps(Rule::NoChangeWaits);
        if !(has_all && is_quiet) {
            return None;
        }
        if self.keeps(Rule::SteppingDownIsAGrant) {
            own.grant(now);
        }
        (cluster.copy.epoch, cluster.applied) = (cluster.copy.epoch + 1, Revision(0));
        world.clusters[standby].handover = Some(Handover {
            epoch: cluster.copy.epoch,
            leases: [own, region],
            is_region_current: region.confirmed() >= home.changed,
        });
        // A site without regions waits for none.
        world.acknowledged |= home.waiting.iter().map(|(_, it)| it).sum::<u8>();
        Some(())
    }

    fn step_up(&self, world: &mut World, at: usize) -> Option<()> {
        let cluster = &mut world.clusters[at];
        let handover = cluster.handover?;
        let is_old = handover.epoch < cluster.copy.epoch && self.keeps(Rule::IgnoreOldHandovers);
        if is_old || cluster.home.is_some() {
            return None;
        }
        let now = FIRST_ENTRIES[usize::from(handover.epoch)];
        let [mut standby, mut region] = handover.leases.map(|it| self.hand_over(&it, now));
        standby.confirm(now);
        if handover.is_region_current {
            region.confirm(now);
        }
        cluster.copy.epoch = handover.epoch;
        cluster.home = Some(Home::new([standby, region], now));
        Some(())
    }

    fn hand_over(&self, old: &Leases, now: Revision) -> Leases {
        let mut leases = old.handed_over(now);
        if !self.keeps(Rule::OutwaitLongerLeases) && !leases.have_ended() {
            leases = Leases::new(old.length_ms(), now);
        }
        if !self.keeps(Rule::SteppingUpIsAGrant) {
            leases.expire(now);
        }
        leases
    }
}

fn ask(world: &mut World, at: usize) {
    let asked = world.clock_of(at);
    let cluster = &mut world.clusters[at];
    cluster.request = Some(Request {
        asked,
        epoch: cluster.copy.epoch,
        applied: cluster.applied,
    });
}

fn read(world: &mut World) -> Option<()> {
    let at = world.home_site()?;
    let before = world.clock_of(at);
    let cluster = &mut world.clusters[at];
    let grant = cluster.home.as_ref()?.grant_for(at);
    cluster.read = Some((before, grant));
    Some(())
}

fn shorten(world: &mut World) -> Option<()> {
    let (_, home) = world.home_mut()?;
    let now = home.append();
    for link in &mut home.links {
        link.leases.set_length(SHORT_LEASE_MS, now);
    }
    Some(())
}

fn change(world: &mut World) -> Option<()> {
    let (at, change) = (world.home_site()?, 1 << world.left.changes);
    let cluster = &mut world.clusters[at];
    let home = cluster.home.as_mut()?;
    home.changed = home.append();
    home.waiting.push((home.changed, change));
    cluster.copy.changes |= change;
    Some(())
}

impl Model for SwitchoverModel {
    type State = World;
    type Action = Event;

    fn init_states(&self) -> Vec<World> {
        SCENES.map(World::new).to_vec()
    }

    fn actions(&self, world: &World, events: &mut Vec<Event>) {
        events.extend([
            Event::Tick,
            Event::Shorten,
            Event::Change,
            Event::Read,
            Event::StepDown,
        ]);
        events.extend((0..REGION).flat_map(|at| [Event::EndRead(at), Event::StepUp(at)]));
        for (at, cluster) in world.clusters.iter().enumerate() {
            events.push(Event::Restart(at));
            events.extend(world.slow.is_none().then_some(Event::Drift(at)));
            if cluster.home.is_none() {
                events.extend([Event::Ask(at), Event::Answer(at), Event::Receive(at)]);
            }
        }
    }

    fn next_state(&self, world: &World, event: Event) -> Option<World> {
        let left = world.left.after(event)?;
        let mut world = World {
            left,
            ..world.clone()
        };
        match event {
            Event::Tick => world.tick += 1,
            Event::Drift(at) => (world.tick, world.slow) = (world.tick + 1, Some(at)),
            Event::Restart(at) => world.clusters[at].restart(),
            Event::Shorten => shorten(&mut world)?,
            Event::Change => change(&mut world)?,
            Event::Ask(at) => ask(&mut world, at),
            Event::Answer(at) => self.answer(&mut world, at)?,
            Event::Receive(at) => self.receive(&mut world, at)?,
            Event::Read => read(&mut world)?,
            Event::EndRead(at) => self.end_read(&mut world, at)?,
            Event::StepDown => self.step_down(&mut world)?,
            Event::StepUp(at) => self.step_up(&mut world, at)?,
        }
        world.look();
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(ONE_HOME, |_, world: &World| {
                world.clusters.iter().filter(|it| it.home.is_some()).count() <= 1
            }),
            Property::always(NOTHING_LOST, |_, world: &World| {
                world.home_site().is_none_or(|at| !world.is_behind(at))
            }),
            Property::always(P1, |_, world: &World| {
                !(0..=REGION).any(|at| world.has_lease(at) && world.is_behind(at))
            }),
            Property::sometimes("all serve while no site is home", |_, world: &World| {
                world.home_site().is_none() && (0..=REGION).all(|at| world.has_lease(at))
            }),
            Property::sometimes(
                "the new home acknowledges a change without the old one",
                |_, world: &World| world.home_site() == Some(1) && world.is_behind(0),
            ),
            Property::sometimes(
                "the first home is home again, with a change of the second",
                |_, world: &World| {
                    let first = &world.clusters[0];
                    first.home.is_some()
                        && first.applied > FIRST_ENTRIES[1]
                        && world.acknowledged > 0
                },
            ),
        ]
    }
}

impl Budget {
    /// `None` if the scene has no more events of this kind.
    fn after(mut self, event: Event) -> Option<Self> {
        let spend = |left: &mut u8| left.checked_sub(1).map(|it| *left = it);
        match event {
            Event::Tick => spend(&mut self.ticks)?,
            Event::Drift(_) => spend(&mut self.ticks).and(spend(&mut self.faults))?,
            Event::Restart(_) | Event::Shorten => spend(&mut self.faults)?,
            Event::Change => spend(&mut self.changes)?,
            Event::Ask(_) => spend(&mut self.requests)?,
            Event::Answer(_) => spend(&mut self.answers)?,
            Event::Read => spend(&mut self.reads)?,
            Event::StepDown => spend(&mut self.switchovers)?,
            Event::Receive(_) | Event::EndRead(_) | Event::StepUp(_) => {}
        }
        Some(self)
    }
}
