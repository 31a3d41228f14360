//! Faults that end a node (power failure, killed process, orderly stop), and the restart of nodes.

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "a group of kinds is begun by one function, which tells some of them apart"
)]

use super::{Down, Field, Nemesis};
use crate::faults::FaultKind;
use crate::links::Wrong;
use crate::machine::{Order, host};
use conclave_mem::Cut;
use rand::{Rng as _, RngCore as _};
use std::time::Duration;

/// A node that has not stopped after this time is killed.
const STOP_MAX: Duration = Duration::from_secs(15);

impl Nemesis {
    pub(super) fn begin_crash(&mut self, field: &mut Field<'_, '_>, kind: FaultKind) {
        let nodes: Vec<u64> = match kind {
            FaultKind::CrashAll => (1..=self.plan.nodes).collect(),
            _ => vec![self.node()],
        };
        for node in nodes {
            let down = match kind {
                FaultKind::CrashLong => self.millis(4_000, 25_000),
                FaultKind::CrashAll => self.millis(200, 6_000),
                _ => self.millis(50, 1_500),
            };
            self.crash(field, node, kind, down);
        }
    }

    pub(super) fn crash(
        &mut self,
        field: &mut Field<'_, '_>,
        node: u64,
        kind: FaultKind,
        down: Duration,
    ) {
        if !self.machine(field, node).is_up() || self.down.contains_key(&node) {
            return;
        }
        // Otherwise only the process ends, and the machine keeps its power.
        let is_power = kind == FaultKind::CrashAll || self.rng.random_ratio(3, 4);
        let lost = self.power_off(field, node, is_power);
        if !is_power {
            self.machine(field, node).set_empty(true);
            field.sim.bounce(host(node).as_str());
        }
        let until = field.at + down;
        self.down.insert(
            node,
            Down {
                until,
                stopping_since: None,
            },
        );
        let what = if is_power { "power" } else { "process" };
        let text = format!("node {node}, {what}, {lost} writes lost");
        self.took_effect(field.at, kind, &text);
    }

    /// Half of the time, the fault hits a process that has committed no batch yet.
    pub(super) fn begin_late_connections(&mut self, field: &mut Field<'_, '_>) {
        let node = self.node();
        if self.rng.random() {
            return self.delay_connections(field, node);
        }
        self.crash(field, node, FaultKind::CrashShort, Duration::ZERO);
        self.waits_for_unseal = Some(node);
    }

    fn delay_connections(&mut self, field: &Field<'_, '_>, node: u64) {
        let until = (field.at + self.millis(2_000, 9_000)).min(self.plan.healing_from());
        let count = self.wires.delay(self.machine(field, node).node_id(), until);
        let end = field.at + self.millis(100, 1_500);
        self.doomed = self.rng.random_ratio(2, 3).then_some((node, end));
        let what = format!("{count} of node {node}, until {} ms", until.as_millis());
        self.took_effect(field.at, FaultKind::LateConnections, &what);
    }

    pub(super) fn follow_late_connections(&mut self, field: &mut Field<'_, '_>) {
        if let Some(node) = self.waits_for_unseal
            && self.machine(field, node).is_unsealed()
        {
            self.waits_for_unseal = None;
            self.delay_connections(field, node);
        }
        if let Some((node, _)) = self.doomed.take_if(|(_, end)| *end <= field.at) {
            let down = self.millis(50, 500);
            self.crash(field, node, FaultKind::CrashShort, down);
        }
    }

    /// Ends the node at once, and returns how many writes were lost.
    pub(super) fn power_off(
        &mut self,
        field: &mut Field<'_, '_>,
        node: u64,
        is_power: bool,
    ) -> u64 {
        let machine = self.machine(field, node);
        let place = usize::try_from(node - 1).expect("ids are small");
        if is_power {
            // The links go first, so that peers do not notice the end of the process.
            self.links.set_dark(field.sim, place, true);
        }
        machine.forget_node();
        field.sim.crash(host(node).as_str());
        let lost = if is_power {
            machine.disk.crash(self.disk_rng.next_u64())
        } else {
            machine.disk.kill();
            0
        };
        self.armed.remove(&node);
        self.lost_writes += lost;
        field.watch.crashed(machine);
        lost
    }

    /// Makes the power fail between two changes of the disk.
    pub(super) fn arm(&mut self, field: &mut Field<'_, '_>, kind: FaultKind) {
        let node = match kind {
            // A node that is down comes back with a lag, so it may receive a snapshot.
            FaultKind::CrashAtInstall => self.down.keys().next().copied(),
            _ => None,
        };
        let node = node.unwrap_or_else(|| self.node());
        if self.armed.contains_key(&node) {
            return;
        }
        let cut = match kind {
            FaultKind::CrashAtSnapshot if self.rng.random() => Cut::BeforeCheckpoint,
            FaultKind::CrashAtSnapshot => Cut::AfterCheckpoint,
            FaultKind::CrashAtInstall if self.rng.random() => Cut::BeforeInstall,
            FaultKind::CrashAtInstall => Cut::AfterInstall,
            _ => Cut::Change(self.rng.random_range(1..=20)),
        };
        let machine = self.machine(field, node);
        machine.disk.cut_at(cut);
        self.armed.insert(node, kind);
        if kind == FaultKind::CrashAtSnapshot {
            machine.order(Order::Snapshot);
        }
        if kind == FaultKind::CrashAtInstall && !self.down.contains_key(&node) {
            // The node must fall so far behind that the others have purged the entries that it needs.
            let links = self.links_of(node);
            let until = field.at + self.millis(6_000, 15_000);
            self.spoil(field, FaultKind::IsolateNode, &links, Wrong::Cut, until);
            for other in field.machines.iter().filter(|it| it.id != node) {
                other.order(Order::Snapshot);
            }
        }
        self.trace.line(
            field.at,
            &format!("node {node} will lose its power at {cut:?}"),
        );
    }

    pub(super) fn notice_cuts(&mut self, field: &mut Field<'_, '_>) {
        for machine in field.machines {
            if !machine.disk.has_cut() {
                continue;
            }
            let kind = self.armed.get(&machine.id).copied();
            let kind = kind.unwrap_or(FaultKind::CrashBetweenWrites);
            let down = self.millis(50, 4_000);
            if machine.is_up() {
                self.crash(field, machine.id, kind, down);
            } else {
                machine.disk.crash(self.disk_rng.next_u64());
                field.watch.crashed(machine);
            }
        }
    }

    /// Stops nodes that must be upgraded. They start with the next version.
    pub(super) fn upgrade(&mut self, field: &mut Field<'_, '_>) {
        for machine in field.machines {
            if machine.awaits_upgrade(field.at) && self.stop_node(field, machine.id) {
                let line = format!("node {} is upgraded", machine.id);
                self.trace.line(field.at, &line);
            }
        }
    }

    pub(super) fn stop(&mut self, field: &mut Field<'_, '_>) {
        let node = self.node();
        if self.stop_node(field, node) {
            self.took_effect(field.at, FaultKind::Stop, &format!("node {node}"));
        }
    }

    /// Returns false if the node does not run, or already stops.
    fn stop_node(&mut self, field: &mut Field<'_, '_>, node: u64) -> bool {
        if self.down.contains_key(&node) || !self.machine(field, node).order(Order::Stop) {
            return false;
        }
        let until = field.at + self.millis(500, 5_000);
        let stopping_since = Some(field.at);
        self.down.insert(
            node,
            Down {
                until,
                stopping_since,
            },
        );
        true
    }

    pub(super) fn restart(&mut self, field: &mut Field<'_, '_>, all: bool) {
        let due: Vec<u64> = self
            .down
            .iter()
            .filter(|(_, down)| all || down.until <= field.at)
            .map(|(node, _)| *node)
            .collect();
        for node in due {
            let machine = self.machine(field, node);
            if machine.is_up() {
                let since = self.down.get(&node).and_then(|down| down.stopping_since);
                let overdue = since.is_none_or(|since| field.at >= since + STOP_MAX);
                if !overdue && !all {
                    continue;
                }
                self.power_off(field, node, false);
            } else {
                machine.forget_node();
                machine.disk.kill();
                field.watch.crashed(machine);
            }
            self.down.remove(&node);
            let place = usize::try_from(node - 1).expect("ids are small");
            self.links.set_dark(field.sim, place, false);
            machine.set_empty(false);
            field.sim.bounce(host(node).as_str());
            self.trace.line(field.at, &format!("node {node} starts"));
        }
    }
}
