//! The faults of a run with regions: cut and stalled links, paused and crashed nodes, new leaders, and clocks with different rates.

use crate::plan::{Stream, rng};
use crate::world::hosts::host;
use crate::world::machine::switch_off;
use crate::world::orders::Order;
use crate::world::regions::{CALLERS, Cut, HOME, STANDBY, Site, World};
use conclave_env::Clock as _;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, RngExt as _};
use rand_chacha::ChaCha8Rng;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::slice;
use std::time::Duration;
use turmoil::Sim;

/// In thousandths. The slowest clock is almost 5 % slower than the fastest, which is all that a lease allows.
const RATES: [u64; 3] = [976, 1_000, 1_024];
const UPGRADE_TAKES: Duration = Duration::from_millis(300);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    CutRegion,
    /// Requests reach home, and its replies are lost.
    CutReplies,
    /// The region gets the last lease that home grants, so home has the least time to spare.
    CutRequests,
    /// Messages between a region and home arrive when the fault ends.
    StallLink,
    /// The same for all messages of one node. Its clock goes on.
    PauseNode,
    CrashNode,
    NewLeader,
}

const KINDS: [Kind; 8] = [
    Kind::CutRegion,
    Kind::CutRequests,
    Kind::CutRequests,
    Kind::CutReplies,
    Kind::StallLink,
    Kind::PauseNode,
    Kind::CrashNode,
    Kind::NewLeader,
];

enum Undo {
    Repair(Vec<(String, String)>),
    Release(Vec<(String, String)>),
    Start(u64),
}

pub(crate) struct Faults {
    rng: ChaCha8Rng,
    rates: Vec<u64>,
    next: Duration,
    /// At most one for each link, and one for the nodes of each site.
    active: BTreeMap<(usize, bool), (Duration, Undo)>,
    /// Whether the [`Cut`] is in effect, and which site ran on the spare machine when it was made.
    cut: (bool, Option<usize>),
    pub(crate) counts: BTreeMap<String, u64>,
}

impl Faults {
    pub(crate) fn new(world: &World, sim: &Sim<'_>) -> Self {
        let mut rng = rng(world.plan.seed, Stream::Nemesis);
        for region in 1..world.sites.len() {
            let latency = Duration::from_millis(rng.random_range(5..=75));
            for (home, there) in links(world, region) {
                sim.set_link_latency(home.as_str(), there.as_str(), latency);
                sim.set_link_max_message_latency(home, there, latency + latency / 4);
            }
        }
        let is_worst = rng.random_ratio(1, 2);
        let at_home = world.sites[HOME].machines.len();
        let rate = |place| match (is_worst, place < at_home) {
            (true, true) => RATES[2],
            (true, false) => RATES[0],
            (false, _) => RATES[rng.random_range(0..RATES.len())],
        };
        // The spare machine is like one of home.
        let rates = (0..world.machines().count()).chain([0]).map(rate).collect();
        let (next, active, counts) = Default::default();
        Self {
            rng,
            rates,
            next,
            active,
            cut: (false, None),
            counts,
        }
    }

    /// Without `is_on`, all faults end.
    pub(crate) fn step(&mut self, world: &World, sim: &mut Sim<'_>, is_on: bool) {
        let at = sim.elapsed();
        for (machine, rate) in world.machines_and_spare().zip(&self.rates) {
            let uptime_ms = u64::try_from(at.as_millis()).unwrap_or(0) * rate / 1_000;
            machine
                .clock
                .advance_uptime_ms(uptime_ms - machine.clock.uptime().0);
        }
        self.active.retain(|(site, _), (until, undo)| {
            let lasts = is_on && at < *until;
            if !lasts {
                world
                    .trace
                    .line(at, &format!("a fault of {} ends", world.sites[*site].name));
                undo.run(sim);
            }
            lasts
        });
        let lost = world.notes.lock().lost.take();
        for machine in lost.iter().flat_map(|it| &world.sites[*it].machines) {
            switch_off(sim, machine, self.rng.next_u64());
        }
        if is_on && at >= self.next {
            self.next = at + Duration::from_millis(self.rng.random_range(500..=4_000));
            self.begin(world, sim);
        }
    }

    /// Begins a fault in the middle of some switchovers, and cuts the first home off for a takeover.
    pub(crate) fn aim_at_pair(&mut self, world: &World, sim: &Sim<'_>) {
        let (roles, mut notes) = (world.roles.lock(), world.notes.lock());
        if roles.have_changed && self.rng.random_ratio(1, 3) {
            self.next = Duration::ZERO;
        }
        if notes.cut == Cut::AtStepDown && roles.has_no_home() {
            notes.cut = Cut::Now;
        }
        let wanted = (notes.cut == Cut::Now, notes.restored);
        drop(notes);
        if std::mem::replace(&mut self.cut, wanted) == wanted {
            return;
        }
        let is_cut = wanted.0;
        let line = format!("the first home is cut off: {is_cut}");
        world.trace.line(sim.elapsed(), &line);
        let others = (STANDBY..world.sites.len()).flat_map(|it| world.machines_of(it));
        for there in others.map(|it| host(it.id)) {
            for home in world.machines_of(HOME).iter().map(|it| host(it.id)) {
                if is_cut {
                    sim.partition(home, there.as_str());
                } else {
                    sim.repair(home, there.as_str());
                }
            }
        }
    }

    /// Restarts the nodes that must be upgraded, one at a time in each site.
    pub(crate) fn upgrade(&mut self, world: &World, sim: &mut Sim<'_>) {
        let at = sim.elapsed();
        for (place, site) in world.sites.iter().enumerate() {
            if let Some(machine) = site.machines.iter().find(|it| it.awaits_upgrade(at))
                && let Entry::Vacant(fault) = self.active.entry((place, false))
            {
                let line = format!("node {} is upgraded", machine.id);
                world.trace.line(at, &line);
                switch_off(sim, machine, self.rng.next_u64());
                fault.insert((at + UPGRADE_TAKES, Undo::Start(machine.id)));
            }
        }
    }

    fn begin(&mut self, world: &World, sim: &mut Sim<'_>) {
        let kind = *KINDS.choose(&mut self.rng).expect("there are some");
        let is_link = !matches!(kind, Kind::PauseNode | Kind::CrashNode | Kind::NewLeader);
        let site = self
            .rng
            .random_range(usize::from(is_link)..world.sites.len());
        // The end of a link's fault would also end the cut.
        if self.active.contains_key(&(site, is_link)) || (is_link && self.cut.0) {
            return;
        }
        let machine = world.sites[site]
            .machines
            .choose(&mut self.rng)
            .expect("a site has nodes");
        let undo = match kind {
            Kind::CutRegion | Kind::CutReplies | Kind::CutRequests => {
                for (home, there) in links(world, site) {
                    if kind != Kind::CutRequests {
                        sim.partition_oneway(home.as_str(), there.as_str());
                    }
                    if kind != Kind::CutReplies {
                        sim.partition_oneway(there, home);
                    }
                }
                Undo::Repair(links(world, site))
            }
            Kind::StallLink => hold(sim, links(world, site)),
            Kind::PauseNode => {
                let others = world.sites[site]
                    .machines
                    .iter()
                    .filter(|it| it.id != machine.id);
                let others = others.map(|it| host(it.id)).chain([CALLERS.to_owned()]);
                hold(sim, others.map(|it| (host(machine.id), it)).collect())
            }
            Kind::CrashNode => {
                switch_off(sim, machine, self.rng.next_u64());
                Undo::Start(machine.id)
            }
            Kind::NewLeader => {
                for machine in &world.sites[site].machines {
                    machine.order(Order::Transfer);
                }
                Undo::Repair(Vec::new())
            }
        };
        let longest = if is_link {
            2 * world.lease
        } else {
            world.lease / 2
        };
        let length = self.rng.random_range(Duration::from_millis(200)..=longest);
        let (at, name) = (sim.elapsed(), world.sites[site].name);
        world.trace.line(
            at,
            &format!("{kind:?} in {name} (node {}) for {length:?}", machine.id),
        );
        *self.counts.entry(format!("{kind:?}")).or_default() += 1;
        self.active.insert((site, is_link), (at + length, undo));
    }
}

impl Undo {
    fn run(&self, sim: &mut Sim<'_>) {
        match self {
            Self::Repair(links) => links
                .iter()
                .for_each(|(one, other)| sim.repair(one.as_str(), other.as_str())),
            Self::Release(links) => links
                .iter()
                .for_each(|(one, other)| sim.release(one.as_str(), other.as_str())),
            Self::Start(id) => sim.bounce(host(*id)),
        }
    }
}

fn hold(sim: &Sim<'_>, links: Vec<(String, String)>) -> Undo {
    for (one, other) in &links {
        sim.hold(one.as_str(), other.as_str());
    }
    Undo::Release(links)
}

/// From each node of home to each node of the region. In a pair, [`STANDBY`] means the site that is not home, and both sites are
/// home to the other region.
fn links(world: &World, region: usize) -> Vec<(String, String)> {
    let site = |place: usize| slice::from_ref(&world.sites[place]);
    if region == STANDBY {
        between(site(world.home()), site(world.standby()))
    } else if world.has_pair {
        between(&world.sites[..=STANDBY], site(region))
    } else {
        between(site(HOME), site(region))
    }
}

fn between(homes: &[Site], regions: &[Site]) -> Vec<(String, String)> {
    let hosts = |sites: &[Site]| -> Vec<String> {
        let machines = sites.iter().flat_map(|it| &it.machines);
        machines.map(|it| host(it.id)).collect()
    };
    let from = |one: String| hosts(regions).into_iter().map(move |it| (one.clone(), it));
    hosts(homes).into_iter().flat_map(from).collect()
}
