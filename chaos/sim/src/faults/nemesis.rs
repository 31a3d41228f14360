//! The nemesis: begins and ends the faults that a seed draws.

mod crashes;
mod partitions;
mod parts;
mod transfers;
mod wall;

pub(crate) use parts::CLOCK_JUMP;

use super::custodians::Desk;
use super::faults::FaultKind;
use super::links::{LinkFault, Links};
use super::machine::{Machine, Order, host};
use super::network::Wires;
use super::plan::{Plan, Stream, rng};
use super::trace::Trace;
use super::watch::{Watch, leader};
use conclave_checker::invariants::Violation;
use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use turmoil::Sim;

/// The parts of the run that a step of the nemesis works on.
pub(crate) struct Field<'a, 'b> {
    pub(crate) at: Duration,
    pub(crate) sim: &'a mut Sim<'b>,
    /// In the order of their ids.
    pub(crate) machines: &'a [Machine],
    pub(crate) watch: &'a mut Watch,
}

/// How to end a fault.
enum Undo {
    Links(LinkFault),
    Slow(usize, usize),
    Lossy(usize, usize),
    Clock(u64),
    Disk(u64),
    DiskSpeed(u64),
    Hsm(u64),
    Plug(u64),
    Narrow,
    Wall,
    Hang(u64),
}

struct Active {
    kind: FaultKind,
    until: Duration,
    undo: Undo,
}

struct Down {
    until: Duration,
    /// When the node was asked to stop. It may still run.
    stopping_since: Option<Duration>,
}

pub(crate) struct Nemesis {
    plan: Arc<Plan>,
    rng: ChaCha8Rng,
    disk_rng: ChaCha8Rng,
    next: Duration,
    active: Vec<Active>,
    /// The machines that have a node.
    in_use: Vec<u64>,
    down: BTreeMap<u64, Down>,
    /// The kind of crash for which a node's disk waits.
    armed: BTreeMap<u64, FaultKind>,
    waits_for_ceremony: bool,
    /// The connections of this node become late as soon as it is unsealed.
    waits_for_unseal: Option<u64>,
    /// Set while the nemesis waits for a transfer to break: how many bytes of snapshots each node had received when the
    /// wait began.
    waits_for_transfer: Option<BTreeMap<u64, u64>>,
    walled: Option<wall::Walled>,
    /// A node whose connections are late, and when its process ends.
    doomed: Option<(u64, Duration)>,
    links: Links,
    wires: Wires,
    desk: Desk,
    trace: Trace,
    /// How many faults took effect, by kind.
    pub(crate) counts: BTreeMap<FaultKind, u64>,
    /// Batches of writes that power failures took.
    pub(crate) lost_writes: u64,
    is_over: bool,
}

impl Nemesis {
    /// `others` are the hosts that run no node.
    pub(crate) fn new(
        plan: Arc<Plan>,
        others: &[String],
        wires: Wires,
        desk: Desk,
        trace: Trace,
    ) -> Self {
        Self {
            rng: rng(plan.seed, Stream::Nemesis),
            disk_rng: rng(plan.seed, Stream::Disk),
            next: plan.faults_from,
            links: Links::new(plan.nodes, others),
            in_use: (1..=plan.founders).collect(),
            plan,
            active: Vec::new(),
            down: BTreeMap::new(),
            armed: BTreeMap::new(),
            waits_for_ceremony: false,
            waits_for_unseal: None,
            waits_for_transfer: None,
            walled: None,
            doomed: None,
            wires,
            desk,
            trace,
            counts: BTreeMap::new(),
            lost_writes: 0,
            is_over: false,
        }
    }

    pub(crate) fn step(&mut self, field: &mut Field<'_, '_>) -> Result<(), Violation> {
        self.switch_on(field);
        self.end_what_is_over(field, false);
        self.keep_disks_hanging(field);
        self.notice_cuts(field);
        self.restart(field, false);
        self.upgrade(field);
        self.check_wall(field)?;
        if self.is_over {
            return Ok(());
        }
        if self.waits_for_ceremony
            && let Some(node) = self.desk.busy().first().copied()
        {
            self.waits_for_ceremony = false;
            let down = self.millis(100, 3_000);
            self.crash(field, node, FaultKind::CrashAtCeremony, down);
        }
        self.break_transfer(field);
        self.follow_late_connections(field);
        self.deafen(field);
        if field.at >= self.next && self.walled.is_none() && !self.plan.faults.is_empty() {
            let mean = self.plan.fault_every.as_secs_f64();
            let pause = -mean * (1.0 - self.rng.random::<f64>()).ln();
            self.next = field.at + Duration::from_secs_f64(pause.clamp(0.05, mean * 3.0));
            let kind = self.draw_kind();
            self.begin(field, kind);
        }
        Ok(())
    }

    /// Ends all faults. Nodes whose bytes at rest were changed are switched off, as an operator would do: a node that
    /// has lost durable data must not come back under its id.
    pub(crate) fn heal(&mut self, field: &mut Field<'_, '_>) {
        self.is_over = true;
        self.end_what_is_over(field, true);
        for machine in field.machines {
            machine.disk.disarm();
        }
        self.restart(field, true);
        for machine in field.machines.iter().filter(|machine| machine.is_damaged()) {
            self.power_off(field, machine.id, true);
            self.down.remove(&machine.id);
        }
        self.trace.line(field.at, "all faults end");
    }

    /// Starts the machines of new members.
    fn switch_on(&mut self, field: &mut Field<'_, '_>) {
        for machine in field.machines {
            if !machine.is_in_use() {
                self.in_use.retain(|id| *id != machine.id);
            } else if !self.in_use.contains(&machine.id) {
                self.in_use.push(machine.id);
                field.sim.bounce(host(machine.id).as_str());
                self.trace.line(
                    field.at,
                    &format!(
                        "node {} joins with the id {}",
                        machine.id,
                        machine.node_id()
                    ),
                );
            }
        }
    }

    fn draw_kind(&mut self) -> FaultKind {
        let total: u32 = self.plan.faults.iter().map(|(_, weight)| weight).sum();
        let mut at = self.rng.random_range(0..total);
        for (kind, weight) in &self.plan.faults {
            if at < *weight {
                return *kind;
            }
            at -= weight;
        }
        self.plan.faults[0].0
    }

    fn node(&mut self) -> u64 {
        let count = u64::try_from(self.in_use.len()).expect("few nodes");
        self.in_use[usize::try_from(self.rng.random_range(1..=count) - 1).expect("few nodes")]
    }

    fn millis(&mut self, from: u64, to: u64) -> Duration {
        Duration::from_millis(self.rng.random_range(from..=to))
    }

    fn took_effect(&mut self, at: Duration, kind: FaultKind, what: &str) {
        *self.counts.entry(kind).or_default() += 1;
        self.trace.line(at, &format!("fault {kind:?}: {what}"));
    }

    fn begin(&mut self, field: &mut Field<'_, '_>, kind: FaultKind) {
        use FaultKind as F;
        match kind {
            F::CrashShort | F::CrashLong | F::CrashAll => self.begin_crash(field, kind),
            F::CrashBetweenWrites | F::CrashAtSnapshot | F::CrashAtInstall => {
                self.arm(field, kind);
            }
            F::CrashAtCeremony => self.waits_for_ceremony = true,
            F::Stop => self.stop(field),
            F::PartitionPair
            | F::PartitionOneWay
            | F::PartitionGroups
            | F::IsolateNode
            | F::IsolateLeader
            | F::Pause => self.begin_partition(field, kind),
            F::SlowLink | F::LossyLink => self.begin_bad_link(field, kind),
            F::Reset => {
                let rng = &mut self.rng;
                let one_in = rng.random_range(1..=4);
                let count = self.wires.reset(|| rng.random_ratio(1, one_in));
                self.took_effect(field.at, kind, &format!("{count} ends of connections"));
            }
            F::ClockSkew | F::ClockJump | F::ClockFar => self.begin_clock(field, kind),
            F::SlowDisk | F::FullDisk | F::BrokenDisk | F::Damage => self.begin_disk(field, kind),
            F::FailingHsm | F::LostSession | F::UnpluggedHsm => self.begin_hsm(field, kind),
            F::NarrowLinks => self.begin_narrow_links(field),
            F::BreakTransfer => self.wait_for_transfer(field),
            F::LateConnections => self.begin_late_connections(field),
            F::HangingDisk => self.hang_disk(field),
            F::WallLeader => self.wall_leader(field),
            F::TransferLeader => {
                if let Some(node) = leader(field.machines)
                    && self.machine(field, node).order(Order::Transfer)
                {
                    self.took_effect(field.at, kind, &format!("from node {node}"));
                }
            }
            F::Seal => {
                let node = self.node();
                self.desk.ask_to_seal(node);
                self.took_effect(field.at, kind, &format!("node {node}"));
            }
        }
    }

    fn machine<'a>(&self, field: &Field<'a, '_>, node: u64) -> &'a Machine {
        let place = usize::try_from(node - 1).expect("ids are small");
        assert!(node <= self.plan.nodes, "ids are those of the plan");
        &field.machines[place]
    }

    fn end_what_is_over(&mut self, field: &mut Field<'_, '_>, all: bool) {
        let is_over = |active: &mut Active| all || active.until <= field.at;
        let over: Vec<Active> = self.active.extract_if(.., is_over).collect();
        for Active { kind, undo, .. } in over {
            self.undo(field, &undo);
            self.trace.line(field.at, &format!("{kind:?} ends"));
        }
    }

    fn undo(&mut self, field: &mut Field<'_, '_>, undo: &Undo) {
        match undo {
            Undo::Links(fault) => self.links.mend(field.sim, *fault),
            Undo::Slow(a, b) => {
                let (one, other) = (self.links.name(*a), self.links.name(*b));
                field
                    .sim
                    .set_link_max_message_latency(one, other, self.plan.latency_max);
            }
            Undo::Lossy(a, b) => {
                let (one, other) = (self.links.name(*a), self.links.name(*b));
                field.sim.set_link_fail_rate(one, other, 0.0);
            }
            Undo::Clock(node) => self.machine(field, *node).set_skew_ms(0),
            Undo::Disk(node) => self.machine(field, *node).disk.fail_writes(None),
            Undo::DiskSpeed(node) | Undo::Hang(node) => {
                let usual = self.plan.sync_delay;
                self.machine(field, *node).disk.set_sync_delay(usual);
            }
            Undo::Wall => self.wires.wall(None),
            Undo::Narrow => self.wires.narrow(None),
            Undo::Hsm(node) => self.machine(field, *node).hsm.fail(None),
            Undo::Plug(node) => self.machine(field, *node).hsm.set_connected(true),
        }
    }
}
