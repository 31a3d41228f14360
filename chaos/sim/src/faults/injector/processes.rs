//! Ends nodes (power failure, killed process, orderly stop), and starts them.

use super::{Injector, place};
use crate::world::hosts::host;
use crate::world::orders::Order;
use conclave_mem::Cut;
use rand::{Rng as _, RngExt as _};
use std::time::Duration;

/// A node that has not stopped after this time is killed.
const STOP_MAX: Duration = Duration::from_secs(15);

pub(super) struct Down {
    until: Duration,
    /// When the node was asked to stop. It may still run.
    stopping_since: Option<Duration>,
}

impl Injector<'_> {
    /// Ends a node for this time, and reports it. Mostly the power fails, and sometimes only the process ends. Does nothing if the node is
    /// down.
    pub(in crate::faults) fn crash(&mut self, node: u64, down: Duration) {
        if self.runs(node) {
            let is_power = self.rng.random_ratio(3, 4);
            self.take_down(node, down, is_power);
        }
    }

    /// Like [`Self::crash`], but the power always fails.
    pub(in crate::faults) fn cut_power(&mut self, node: u64, down: Duration) {
        if self.runs(node) {
            self.take_down(node, down, true);
        }
    }

    /// Stops a node in order, for some seconds. Returns false if the node does not run, or already stops.
    pub(in crate::faults) fn stop(&mut self, node: u64) -> bool {
        if self.is_down(node) || !self.machine(node).order(Order::Stop) {
            return false;
        }
        let (until, stopping_since) = (self.at + self.millis(500, 5_000), Some(self.at));
        self.effects.down.insert(
            node,
            Down {
                until,
                stopping_since,
            },
        );
        true
    }

    /// Crashes the node when its disk reaches this point.
    pub(in crate::faults) fn arm(&mut self, node: u64, cut: Cut) {
        self.machine(node).disk.cut_at(cut);
        self.effects.armed.insert(node, self.name);
        self.trace(&format!("node {node} will lose its power at {cut:?}"));
    }

    pub(in crate::faults) fn is_armed(&self, node: u64) -> bool {
        self.effects.armed.contains_key(&node)
    }

    /// Whether a fault has ended the node, or has asked it to stop.
    pub(in crate::faults) fn is_down(&self, node: u64) -> bool {
        self.effects.down.contains_key(&node)
    }

    pub(in crate::faults) fn first_down(&self) -> Option<u64> {
        self.effects.down.keys().next().copied()
    }

    fn runs(&self, node: u64) -> bool {
        self.machine(node).is_up() && !self.is_down(node)
    }

    fn take_down(&mut self, node: u64, down: Duration, is_power: bool) {
        let lost = self.end_node(node, is_power);
        if !is_power {
            self.machine(node).set_empty(true);
            self.sim.bounce(host(node).as_str());
        }
        let (until, stopping_since) = (self.at + down, None);
        self.effects.down.insert(
            node,
            Down {
                until,
                stopping_since,
            },
        );
        let what = if is_power { "power" } else { "process" };
        self.took_effect(&format!("node {node}, {what}, {lost} writes lost"));
    }

    /// Ends the node at once, and returns how many writes were lost.
    fn end_node(&mut self, node: u64, is_power: bool) -> u64 {
        let machine = self.machine(node);
        if is_power {
            // The links go first, so that peers do not notice the end of the process.
            self.effects.links.set_dark(self.sim, place(node), true);
        }
        machine.forget_node();
        self.sim.crash(host(node).as_str());
        let lost = if is_power {
            machine.disk.crash(self.disk_rng.next_u64())
        } else {
            machine.disk.kill();
            0
        };
        self.effects.armed.remove(&node);
        self.effects.lost_writes += lost;
        self.watch.crashed(machine);
        lost
    }
}

/// The work of the nemesis itself.
impl Injector<'_> {
    /// Starts the machines of new members.
    pub(in crate::faults) fn switch_on(&mut self) {
        for machine in self.machines() {
            if !machine.is_in_use() {
                self.effects.in_use.retain(|id| *id != machine.id);
            } else if !self.effects.in_use.contains(&machine.id) {
                self.effects.in_use.push(machine.id);
                self.sim.bounce(host(machine.id).as_str());
                self.trace(&format!(
                    "node {} joins with the id {}",
                    machine.id,
                    machine.node_id()
                ));
            }
        }
    }

    /// Crashes the nodes whose disks have reached the point of [`Self::arm`].
    pub(in crate::faults) fn notice_cuts(&mut self) {
        for machine in self.machines() {
            if !machine.disk.has_cut() {
                continue;
            }
            let name = self.effects.armed.get(&machine.id).copied();
            let name = name.unwrap_or("CrashBetweenWrites");
            let down = self.millis(50, 4_000);
            if machine.is_up() {
                self.counted_as(name).crash(machine.id, down);
            } else {
                machine.disk.crash(self.disk_rng.next_u64());
                self.watch.crashed(machine);
            }
        }
    }

    /// Stops nodes that must be upgraded. They start with the next version.
    pub(in crate::faults) fn upgrade(&mut self) {
        for machine in self.machines() {
            if machine.awaits_upgrade(self.at) && self.stop(machine.id) {
                self.trace(&format!("node {} is upgraded", machine.id));
            }
        }
    }

    /// Starts the nodes whose time has come, or `all` that are down.
    pub(in crate::faults) fn restart(&mut self, all: bool) {
        let due = self
            .effects
            .down
            .iter()
            .filter(|(_, down)| all || down.until <= self.at);
        let due: Vec<_> = due
            .map(|(node, down)| (*node, down.stopping_since))
            .collect();
        for (node, stopping_since) in due {
            let machine = self.machine(node);
            if machine.is_up() {
                let overdue = stopping_since.is_none_or(|since| self.at >= since + STOP_MAX);
                if !overdue && !all {
                    continue;
                }
                self.end_node(node, false);
            } else {
                machine.forget_node();
                machine.disk.kill();
                self.watch.crashed(machine);
            }
            self.effects.down.remove(&node);
            self.effects.links.set_dark(self.sim, place(node), false);
            machine.set_empty(false);
            self.sim.bounce(host(node).as_str());
            self.trace(&format!("node {node} starts"));
        }
    }

    /// As an operator would do: a node that has lost durable data must not come back under its id.
    pub(in crate::faults) fn switch_off_damaged(&mut self) {
        for machine in self
            .machines()
            .iter()
            .filter(|machine| machine.is_damaged())
        {
            self.end_node(machine.id, true);
            self.effects.down.remove(&machine.id);
        }
    }
}
