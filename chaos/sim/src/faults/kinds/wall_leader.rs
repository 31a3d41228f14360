//! A firewall in front of the leader: nobody can open a connection to it, but it can open connections to all others. This is the one
//! fault that the cluster must overcome while it lasts.

use crate::faults::Fault;
use crate::faults::injector::Injector;
use crate::invariants::broken;
use crate::plan::SERVICE_WITHIN;
use crate::world::hosts::host;
use crate::world::machine::{Machine, leader};
use conclave_checker::invariants::Violation;
use std::time::Duration;

#[derive(Default)]
pub(super) struct WallLeader {
    /// The leader, and the time by which it must have a successor.
    walled: Option<(u64, Duration)>,
}

impl Fault for WallLeader {
    fn begin(&mut self, injector: &mut Injector<'_>) {
        let Some(node) = leader(injector.machines()).filter(|_| !injector.is_active()) else {
            return;
        };
        let length = SERVICE_WITHIN + injector.millis(100, 3_000);
        injector.shared.wires.wall(Some(host(node)));
        injector.undo_after(length, |injector| injector.shared.wires.wall(None));
        injector.took_effect(&format!("node {node}"));
        self.walled = Some((node, injector.at + SERVICE_WITHIN));
    }

    fn check(&mut self, injector: &Injector<'_>) -> Result<(), Violation> {
        let Some((node, due)) = self.walled else {
            return Ok(());
        };
        if !injector.is_alone()
            || !all_voters_run(injector)
            || leader(injector.machines()) != Some(node)
        {
            self.walled = None;
        } else if injector.at >= due {
            let detail = format!("node {node} still leads, although nobody can call it");
            return Err(broken("the_cluster_heals", "P2", detail));
        }
        Ok(())
    }

    fn must_be_alone(&self) -> bool {
        self.walled.is_some()
    }
}

/// Whether there are at least three voters, and all of them take part.
fn all_voters_run(injector: &Injector<'_>) -> bool {
    let members = injector.watch.ledger.committed().members();
    let voters = members.those(|seat| seat.votes);
    let is_voter = |it: &&Machine| it.node().is_some_and(|id| voters.contains(&id));
    let machines = injector.machines().iter().filter(is_voter);
    let running = machines.filter(|it| !it.is_damaged() && it.replica().is_some());
    voters.len() >= 3 && running.count() == voters.len()
}
