//! What a fault works with: the world, random numbers, and the means to end and to report the fault.

mod hardware;
mod links;
mod processes;

use crate::invariants::watch::Watch;
use crate::plan::Plan;
use crate::world::hosts::{CLIENT_HOSTS, client_host};
use crate::world::links::Links;
use crate::world::machine::Machine;
use crate::world::shared::Shared;
use processes::Down;
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;
use std::collections::BTreeMap;
use std::time::Duration;
use turmoil::Sim;

/// The world, as one fault sees it in one step.
pub(super) struct Injector<'a> {
    /// Simulated time.
    pub(super) at: Duration,
    pub(super) sim: &'a mut Sim<'static>,
    pub(super) shared: &'a Shared,
    pub(super) watch: &'a mut Watch,
    /// For all choices of the fault.
    pub(super) rng: &'a mut ChaCha8Rng,
    /// Decides what a disk loses.
    pub(super) disk_rng: &'a mut ChaCha8Rng,
    name: &'static str,
    effects: &'a mut Effects,
}

/// The part of an [`Injector`] that is the same for all faults.
pub(super) struct Target<'a> {
    pub(super) sim: &'a mut Sim<'static>,
    pub(super) shared: &'a Shared,
    pub(super) watch: &'a mut Watch,
    pub(super) effects: &'a mut Effects,
}

pub(super) struct Streams {
    pub(super) choices: ChaCha8Rng,
    pub(super) disks: ChaCha8Rng,
}

/// What the faults of a run have done so far.
pub(super) struct Effects {
    active: Vec<Active>,
    /// The machines that have a node.
    in_use: Vec<u64>,
    down: BTreeMap<u64, Down>,
    /// The fault for which a node's disk waits.
    armed: BTreeMap<u64, &'static str>,
    links: Links,
    pub(super) counts: BTreeMap<&'static str, u64>,
    pub(super) lost_writes: u64,
}

struct Active {
    name: &'static str,
    until: Duration,
    undo: Box<dyn FnOnce(&mut Injector<'_>)>,
}

impl Effects {
    pub(super) fn new(plan: &Plan) -> Self {
        let clients: Vec<String> = (0..CLIENT_HOSTS).map(client_host).collect();
        Self {
            active: Vec::new(),
            in_use: (1..=plan.founders).collect(),
            down: BTreeMap::new(),
            armed: BTreeMap::new(),
            links: Links::new(plan.nodes, &clients),
            counts: BTreeMap::new(),
            lost_writes: 0,
        }
    }
}

impl Target<'_> {
    pub(super) fn injector<'a>(
        &'a mut self,
        name: &'static str,
        streams: &'a mut Streams,
    ) -> Injector<'a> {
        Injector {
            at: self.sim.elapsed(),
            sim: self.sim,
            shared: self.shared,
            watch: self.watch,
            rng: &mut streams.choices,
            disk_rng: &mut streams.disks,
            name,
            effects: self.effects,
        }
    }
}

impl<'a> Injector<'a> {
    pub(super) fn plan(&self) -> &'a Plan {
        &self.shared.plan
    }

    /// All machines, including those that have no node now.
    pub(super) fn machines(&self) -> &'a [Machine] {
        &self.shared.machines
    }

    pub(super) fn machine(&self, node: u64) -> &'a Machine {
        &self.shared.machines[place(node)]
    }

    /// Draws the number of a machine that has a node. The node may be down.
    pub(super) fn any_node(&mut self) -> u64 {
        let count = u64::try_from(self.effects.in_use.len()).expect("few nodes");
        self.effects.in_use[place(self.rng.random_range(1..=count))]
    }

    /// Draws a time between these bounds.
    pub(super) fn millis(&mut self, from: u64, to: u64) -> Duration {
        Duration::from_millis(self.rng.random_range(from..=to))
    }

    /// Counts the fault for the report, and writes it into the trace.
    pub(super) fn took_effect(&mut self, what: &str) {
        *self.effects.counts.entry(self.name).or_default() += 1;
        self.trace(&format!("fault {}: {what}", self.name));
    }

    pub(super) fn trace(&self, line: &str) {
        self.shared.trace.line(self.at, line);
    }

    /// Calls `undo` after this time, or earlier when all faults end.
    pub(super) fn undo_after(
        &mut self,
        length: Duration,
        undo: impl FnOnce(&mut Injector<'_>) + 'static,
    ) {
        let (name, until, undo) = (self.name, self.at + length, Box::new(undo));
        self.effects.active.push(Active { name, until, undo });
    }

    /// Whether an earlier fault of this kind still waits for its `undo`.
    pub(super) fn is_active(&self) -> bool {
        self.effects
            .active
            .iter()
            .any(|active| active.name == self.name)
    }

    /// Whether only one fault of this kind, and no other fault, waits for its `undo`.
    pub(super) fn is_alone(&self) -> bool {
        self.is_active() && self.effects.active.len() == 1
    }

    /// For a part of a fault that counts as another fault.
    pub(super) fn counted_as(&mut self, name: &'static str) -> Injector<'_> {
        Injector {
            at: self.at,
            sim: self.sim,
            shared: self.shared,
            watch: self.watch,
            rng: self.rng,
            disk_rng: self.disk_rng,
            name,
            effects: self.effects,
        }
    }

    /// Ends the faults whose time is over, or `all`.
    pub(super) fn end_faults(&mut self, all: bool) {
        let at = self.at;
        let is_over = |active: &mut Active| all || active.until <= at;
        let over: Vec<Active> = self.effects.active.extract_if(.., is_over).collect();
        for Active { name, undo, .. } in over {
            undo(&mut self.counted_as(name));
            self.trace(&format!("{name} ends"));
        }
    }
}

/// Where a node is in the lists of machines and hosts.
fn place(node: u64) -> usize {
    usize::try_from(node - 1).expect("ids are small")
}
