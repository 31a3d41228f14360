//! The world of a run with a home and two regions, and the record that its parts share.

pub(crate) mod keys;
pub(crate) mod roles;

use super::folders::Folders;
use super::hosts::api;
use super::machine::Machine;
use super::network::SimNetwork;
use super::scratch::Scratch;
use super::trace::Trace;
use super::wires::Wires;
use crate::plan::{HEALING, Plan, Stream, Wish, rng};
use conclave_checker::invariants::Violation;
use conclave_client::{Client, ClientConfig};
use conclave_core::{ClusterId, Level, PrincipalName};
use conclave_env::RemoteIdentity;
use conclave_mem::MemEntropy;
use parking_lot::Mutex;
use rand::RngExt as _;
use roles::Roles;
use std::collections::BTreeMap;
use std::slice;
use std::sync::Arc;
use std::time::Duration;

pub(crate) const CALLERS: &str = "callers";
/// The first home.
pub(crate) const HOME: usize = 0;
/// The region that forms a pair with it.
pub(crate) const STANDBY: usize = 1;
/// The machine after those of the three clusters.
const SPARE: u64 = 10;
/// After the last fault, all changes must be acknowledged, a key must be destroyed, and a lost cluster must be restored in this time.
const ENDING_MAX: Duration = Duration::from_secs(150);
/// The same with a pair, which splits and merges up to twice. Each step of this has its own limit.
const ENDING_OF_PAIR_MAX: Duration = Duration::from_mins(15);

/// One cluster.
pub(crate) struct Site {
    pub(crate) name: &'static str,
    pub(crate) cluster: ClusterId,
    pub(crate) machines: Vec<Machine>,
    pub(crate) folders: Folders,
}

/// What the callers and the run share.
pub(crate) struct World {
    pub(crate) plan: Plan,
    /// Home first.
    pub(crate) sites: Vec<Site>,
    /// A lost cluster is restored on it.
    pub(crate) spare: Machine,
    pub(crate) lease: Duration,
    pub(crate) has_pair: bool,
    pub(crate) wires: Wires,
    pub(crate) trace: Trace,
    pub(crate) notes: Mutex<Notes>,
    pub(crate) roles: Mutex<Roles>,
}

/// Whether the first home is cut off from both other sites.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Cut {
    #[default]
    None,
    AtStepDown,
    Now,
}

#[derive(Default)]
pub(crate) struct Notes {
    pub(crate) is_founded: bool,
    pub(crate) is_healed: bool,
    pub(crate) is_done: bool,
    /// The site whose machines fail for good at the next step.
    pub(crate) lost: Option<usize>,
    /// The site that runs on the spare machine since it was lost.
    pub(crate) restored: Option<usize>,
    pub(crate) cut: Cut,
    /// Faults happen again until this time, although the run has healed.
    pub(crate) faults_until: Duration,
    /// How far all clocks of the day have leapt.
    pub(crate) leap: Duration,
    /// The highest level that a node of each site has had.
    pub(crate) levels: [Level; 3],
    pub(crate) clients: u64,
    /// How often somebody has sat down at a terminal.
    pub(crate) sittings: u64,
    pub(crate) calls: u64,
    /// The request ids of the uses that have succeeded, with their sites.
    pub(crate) uses: Vec<(usize, [u8; 16])>,
    /// One ciphertext of each version that has encrypted anywhere, by key and number.
    pub(crate) ciphertexts: BTreeMap<(String, u32), Vec<u8>>,
    pub(crate) seen: BTreeMap<String, u64>,
    pub(crate) violation: Option<Violation>,
}

impl World {
    pub(crate) fn draw(
        wish: &Wish,
        pool: &[&'static str],
        trace: Trace,
        scratch: &Scratch,
    ) -> Self {
        let has_pair = wish.has_pair();
        let plan = Plan::draw(wish, pool).for_regions(has_pair);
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
                folders: Folders::new(scratch.people(name)),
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

    pub(crate) fn healing_from(&self) -> Duration {
        self.plan.length.saturating_sub(HEALING / 2)
    }

    pub(crate) fn deadline(&self) -> Duration {
        let ending = if self.has_pair {
            ENDING_OF_PAIR_MAX
        } else {
            ENDING_MAX
        };
        self.healing_from() + ending
    }

    /// The site that is home, or that was home last.
    pub(crate) fn home(&self) -> usize {
        self.roles.lock().home
    }

    /// Without a pair, the first region.
    pub(crate) fn standby(&self) -> usize {
        other(self.home())
    }

    pub(crate) fn machines(&self) -> impl Iterator<Item = &Machine> {
        self.sites.iter().flat_map(|it| &it.machines)
    }

    /// Where the site runs now.
    pub(crate) fn machines_of(&self, site: usize) -> &[Machine] {
        if self.notes.lock().restored == Some(site) {
            slice::from_ref(&self.spare)
        } else {
            &self.sites[site].machines
        }
    }

    pub(crate) fn machines_and_spare(&self) -> impl Iterator<Item = &Machine> {
        self.machines().chain([&self.spare])
    }

    /// With a certificate of the first home.
    pub(crate) fn caller(&self, principal: &str, site: usize) -> Client {
        self.client(principal, self.machines_of(site), site != HOME)
    }

    pub(crate) fn client(&self, principal: &str, machines: &[Machine], is_of_home: bool) -> Client {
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

    pub(crate) fn is_healed(&self) -> bool {
        self.notes.lock().is_healed
    }

    pub(crate) fn count(&self, what: &str) {
        *self.notes.lock().seen.entry(what.to_owned()).or_default() += 1;
    }

    pub(crate) fn fail(&self, invariant: &'static str, promise: &'static str, detail: String) {
        self.notes.lock().violation.get_or_insert(Violation {
            invariant,
            promise,
            detail,
        });
    }
}

/// The other site of the pair.
pub(crate) fn other(site: usize) -> usize {
    if site == HOME { STANDBY } else { HOME }
}
