//! Chooses links between hosts, and cuts or holds them. A link is a pair of hosts: first the machines from 0, then the client hosts.

use super::{Injector, place};
use crate::world::links::Wrong;
use rand::RngExt as _;
use std::time::Duration;

impl Injector<'_> {
    /// From a node to all other nodes.
    pub(in crate::faults) fn links_of(&self, node: u64) -> Vec<(usize, usize)> {
        let own = place(node);
        let others = (0..self.machines().len()).filter(|other| *other != own);
        others.map(|other| (own, other)).collect()
    }

    /// Draws a link from a node to any other host.
    pub(in crate::faults) fn any_link(&mut self) -> (usize, usize) {
        let (nodes, hosts) = (self.machines().len(), self.effects.links.count());
        let one = self.rng.random_range(0..nodes);
        let other = self.rng.random_range(1..hosts);
        (one, (one + other) % hosts)
    }

    /// The names under which turmoil knows the hosts of a link.
    pub(in crate::faults) fn hosts_of(&self, (one, other): (usize, usize)) -> [String; 2] {
        [one, other].map(|host| self.effects.links.name(host).to_owned())
    }

    /// Cuts or holds links for this time, and reports it. Does nothing if this cannot be combined with the present faults.
    pub(in crate::faults) fn break_links(
        &mut self,
        links: &[(usize, usize)],
        wrong: Wrong,
        length: Duration,
    ) {
        let Some(fault) = self.effects.links.spoil(self.sim, links, wrong) else {
            return;
        };
        self.undo_after(length, move |injector| {
            injector.effects.links.mend(injector.sim, fault);
        });
        let names: Vec<_> = links
            .iter()
            .map(|link| self.hosts_of(*link).join("-"))
            .collect();
        self.took_effect(&names.join(" "));
    }

    /// If the custodians ask for it, the messages of all other nodes to one node are lost.
    pub(in crate::faults) fn deafen(&mut self) {
        let Some((node, length)) = self.shared.custody.take_node_to_deafen() else {
            return;
        };
        let links = self.links_of(node).into_iter();
        let inward: Vec<_> = links.map(|(own, other)| (other, own)).collect();
        self.break_links(&inward, Wrong::CutOneWay, length);
    }
}
