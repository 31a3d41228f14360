//! A run with a home and two regions. Callers use keys everywhere, while an admin at home takes rights away, and links and nodes fail.
//! In some runs, home and one region are a pair, and exchange their roles.

mod admin;
mod disaster;
mod faults;
mod founding;
mod hsm;
mod keys;
mod ledger;
mod levels;
mod names;
mod opening;
mod pair;
mod parting;
mod roles;
mod takeover;
mod verdict;
mod votes;
mod workload;

use crate::invariants::broken;
use crate::machine::{Machine, api, host};
use crate::network::{SimNetwork, Wires};
use crate::plan::{HEALING, Plan, Stream, Wish, rng};
use crate::report::Report;
use crate::run::{build, right_time};
use crate::trace::Trace;
use conclave_checker::invariants::Violation;
use conclave_client::{Client, ClientConfig};
use conclave_core::{ClusterId, Level, PrincipalName};
use conclave_env::RemoteIdentity;
use conclave_mem::MemEntropy;
use faults::Faults;
use futures::future::join;
use parking_lot::Mutex;
use rand::Rng as _;
use roles::Roles;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;
use turmoil::Sim;

/// How a report says that its run had regions.
pub const WITH_REGIONS: &str = "run with regions";

const CALLERS: &str = "callers";
/// The first home.
const HOME: usize = 0;
/// The region that forms a pair with it.
const STANDBY: usize = 1;
/// The machine after those of the three clusters.
const SPARE: u64 = 10;
/// After the last fault, all changes must be acknowledged, a key must be destroyed, and a lost cluster must be restored in this time.
const ENDING_MAX: Duration = Duration::from_secs(150);
/// So long before a run fails for this, the nodes are asked what they wait for.
const LAST_WORDS: Duration = Duration::from_secs(2);

/// One cluster.
struct Site {
    name: &'static str,
    cluster: ClusterId,
    machines: Vec<Machine>,
}

/// What the callers and the run share.
struct World {
    plan: Plan,
    /// Home first.
    sites: Vec<Site>,
    /// A lost cluster is restored on it.
    spare: Machine,
    lease: Duration,
    has_pair: bool,
    wires: Wires,
    trace: Trace,
    notes: Mutex<Notes>,
    roles: Mutex<Roles>,
}

/// Whether the first home is cut off from both other sites.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Cut {
    #[default]
    None,
    AtStepDown,
    Now,
}

#[derive(Default)]
struct Notes {
    is_founded: bool,
    is_healed: bool,
    is_done: bool,
    /// The site whose machines fail for good at the next step.
    lost: Option<usize>,
    cut: Cut,
    /// How far all clocks of the day have leapt.
    leap: Duration,
    /// The highest level that a node of each site has had.
    levels: [Level; 3],
    clients: u64,
    calls: u64,
    /// The request ids of the uses that have succeeded, with their sites.
    uses: Vec<(usize, [u8; 16])>,
    /// One ciphertext of each version that has encrypted anywhere, by key and number.
    ciphertexts: BTreeMap<(String, u32), Vec<u8>>,
    seen: BTreeMap<String, u64>,
    violation: Option<Violation>,
}

pub(crate) fn simulate(wish: &Wish, trace: &Trace, freeze: fn(Duration)) -> Report {
    let world = Arc::new(World::draw(wish, trace.clone()));
    let mut sim = build(&world.plan);
    add_hosts(&world, &mut sim);
    let mut faults = Faults::new(&world, &sim);
    let violation = run(&world, &mut sim, &mut faults, freeze).err();
    let report = world.report(sim.elapsed(), faults.counts, violation);
    for machine in world.machines_and_spare() {
        machine.forget_node();
        sim.crash(host(machine.id));
    }
    trace.flush();
    report
}

fn add_hosts(world: &Arc<World>, sim: &mut Sim<'_>) {
    for machine in world.machines_and_spare().cloned() {
        sim.host(host(machine.id), move || {
            let machine = machine.clone();
            async move {
                machine.live_when_used().await;
                Ok(())
            }
        });
    }
    let world = world.clone();
    sim.host(CALLERS, move || {
        let world = world.clone();
        async move {
            let last_words = async {
                sleep(world.deadline().saturating_sub(LAST_WORDS)).await;
                pair::trace_status(&world).await;
            };
            join(Box::pin(workload::run(&world)), Box::pin(last_words)).await;
            Ok(())
        }
    });
}

fn run(
    world: &World,
    sim: &mut Sim<'_>,
    faults: &mut Faults,
    freeze: fn(Duration),
) -> Result<(), Violation> {
    let healing_from = world.healing_from();
    loop {
        let at = sim.elapsed();
        freeze(at);
        let (is_founded, leap) = {
            let mut notes = world.notes.lock();
            notes.is_healed = notes.is_founded && at >= healing_from;
            match (notes.violation.take(), notes.is_done) {
                (Some(violation), _) => return Err(violation),
                (None, true) => return Ok(()),
                (None, false) => (notes.is_founded, notes.leap),
            }
        };
        if at > world.deadline() {
            let detail =
                "a change, a use, a destruction or a restore did not end after the last fault"
                    .to_owned();
            return Err(broken("regions_serve_again", "P8", detail));
        }
        for machine in world.machines_and_spare() {
            machine.set_clock(right_time(at + leap));
        }
        if is_founded {
            levels::check(world)?;
            faults.upgrade(world, sim);
        }
        if is_founded && world.has_pair {
            roles::check(world, at)?;
            faults.aim_at_pair(world, sim);
        }
        faults.step(world, sim, is_founded && at < healing_from);
        sim.step()
            .map_err(|error| broken("nodes_go_on", "P2", format!("a host failed: {error}")))?;
    }
}

impl World {
    fn draw(wish: &Wish, trace: Trace) -> Self {
        let has_pair = wish.has_pair();
        let plan = Plan::draw(wish).for_regions(has_pair);
        // No seed decides the randomness of ML-KEM.
        let (mut rng, wires) = (rng(plan.seed, Stream::Regions), Wires::new(&plan, false));
        let site = |(name, number): (&'static str, u8)| {
            let (cluster, first) = (ClusterId([number + 1; 16]), u64::from(number) * 3 + 1);
            let ids = first..=first + if rng.random_ratio(2, 3) { 2 } else { 0 };
            let found = |id| Machine::founding(&plan, id, &wires, (cluster, ids.clone()));
            let machines = ids.clone().map(found).collect();
            Site {
                name,
                cluster,
                machines,
            }
        };
        let sites: Vec<_> = ["home", "eu", "us"]
            .into_iter()
            .zip(0..)
            .map(site)
            .collect();
        let lease = Duration::from_secs(rng.random_range(3..=8));
        let counts: Vec<_> = sites.iter().map(|it| it.machines.len()).collect();
        trace.line(
            Duration::ZERO,
            &format!(
                "regions: nodes {counts:?}, lease {lease:?}, {:?}",
                plan.raft
            ),
        );
        let (spare, notes) = (Machine::new(&plan, SPARE, &wires, None), Mutex::default());
        Self {
            plan,
            sites,
            spare,
            lease,
            has_pair,
            wires,
            trace,
            notes,
            roles: Mutex::default(),
        }
    }

    fn healing_from(&self) -> Duration {
        self.plan.length.saturating_sub(HEALING / 2)
    }

    fn deadline(&self) -> Duration {
        self.healing_from() + ENDING_MAX
    }

    /// The site that is home, or that was home last.
    fn home(&self) -> usize {
        self.roles.lock().home
    }

    /// Without a pair, the first region.
    fn standby(&self) -> usize {
        pair::other(self.home())
    }

    fn machines(&self) -> impl Iterator<Item = &Machine> {
        self.sites.iter().flat_map(|it| &it.machines)
    }

    fn machines_and_spare(&self) -> impl Iterator<Item = &Machine> {
        self.machines().chain([&self.spare])
    }

    /// With a certificate of the first home.
    fn caller(&self, principal: &str, site: usize) -> Client {
        self.client(principal, &self.sites[site].machines, site != HOME)
    }

    fn client(&self, principal: &str, machines: &[Machine], is_of_home: bool) -> Client {
        let name = PrincipalName::new(principal).expect("our own names are valid");
        let network = SimNetwork::new(RemoteIdentity::Principal(name), self.wires.clone())
            .of_home(is_of_home);
        let number = {
            let mut notes = self.notes.lock();
            notes.clients += 1;
            notes.clients
        };
        let mut endpoints: Vec<_> = machines.iter().map(|it| api(it.id)).collect();
        endpoints.rotate_left(usize::try_from(number).unwrap_or(0) % machines.len());
        let entropy = Arc::new(MemEntropy::new(self.plan.seed.rotate_left(32) ^ number));
        let config = ClientConfig {
            learns_members: false,
            ..ClientConfig::new(endpoints, Arc::new(network), entropy)
        };
        Client::connect(config).expect("our own addresses are valid")
    }

    fn is_healed(&self) -> bool {
        self.notes.lock().is_healed
    }

    fn count(&self, what: &str) {
        *self.notes.lock().seen.entry(what.to_owned()).or_default() += 1;
    }

    fn fail(&self, invariant: &'static str, promise: &'static str, detail: String) {
        self.notes
            .lock()
            .violation
            .get_or_insert(broken(invariant, promise, detail));
    }

    fn report(
        &self,
        at: Duration,
        faults: BTreeMap<String, u64>,
        violation: Option<Violation>,
    ) -> Report {
        self.count(WITH_REGIONS);
        if let Some(violation) = &violation {
            roles::trace_links(self, at);
            self.trace.line(at, &format!("VIOLATION {violation}"));
        }
        let notes = self.notes.lock();
        let replicas = self
            .sites
            .iter()
            .filter_map(|it| it.machines.iter().find_map(Machine::replica));
        Report {
            seed: self.plan.seed,
            nodes: self.machines().count() as u64,
            simulated_ms: u64::try_from(at.as_millis()).unwrap_or(u64::MAX),
            calls: notes.calls,
            acknowledged: notes.uses.len() as u64,
            records: replicas
                .map(|it| it.with_state(|state| state.audit().size()))
                .sum(),
            faults,
            seen: notes.seen.clone(),
            operations: crate::report::operations(self.machines_and_spare()),
            trace: hex::encode(self.trace.digest()),
            wire: hex::encode(self.wires.digest().1),
            tail: violation.iter().flat_map(|_| self.trace.tail()).collect(),
            violations: violation.into_iter().map(Into::into).collect(),
            ..Report::default()
        }
    }
}
