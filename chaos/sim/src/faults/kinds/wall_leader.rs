//! A firewall in front of the leader. This is the one fault that the cluster must overcome while it lasts.

use super::{Active, Field, Nemesis, Undo};
use crate::faults::FaultKind;
use crate::invariants::broken;
use crate::machine::{Machine, host};
use crate::plan::SERVICE_WITHIN;
use crate::watch::leader;
use conclave_checker::invariants::Violation;
use std::time::Duration;

/// A leader that must have a successor by this time.
pub(super) struct Walled {
    node: u64,
    due: Duration,
}

impl Nemesis {
    pub(super) fn wall_leader(&mut self, field: &Field<'_, '_>) {
        let kind = FaultKind::WallLeader;
        let is_free = self.active.iter().all(|it| it.kind != kind);
        let Some(node) = leader(field.machines).filter(|_| is_free) else {
            return;
        };
        let due = field.at + SERVICE_WITHIN;
        let (until, undo) = (due + self.millis(100, 3_000), Undo::Wall);
        self.wires.wall(Some(host(node)));
        self.active.push(Active { kind, until, undo });
        self.took_effect(field.at, kind, &format!("node {node}"));
        self.walled = Some(Walled { node, due });
    }

    /// While the wall is the only fault, no other one begins.
    pub(super) fn check_wall(&mut self, field: &Field<'_, '_>) -> Result<(), Violation> {
        let Some(Walled { node, due }) = self.walled else {
            return Ok(());
        };
        let is_alone = matches!(&*self.active, [it] if it.kind == FaultKind::WallLeader);
        if !is_alone || !all_voters_run(field) || leader(field.machines) != Some(node) {
            self.walled = None;
        } else if field.at >= due {
            let detail = format!("node {node} still leads, although nobody can call it");
            return Err(broken("the_cluster_heals", "P2", detail));
        }
        Ok(())
    }
}

/// Whether there are at least three voters, and all of them take part.
fn all_voters_run(field: &Field<'_, '_>) -> bool {
    let members = field.watch.ledger.committed().members();
    let voters = members.those(|seat| seat.votes);
    let is_voter = |it: &&Machine| it.node().is_some_and(|id| voters.contains(&id));
    let machines = field.machines.iter().filter(is_voter);
    let running = machines.filter(|it| !it.is_damaged() && it.replica().is_some());
    voters.len() >= 3 && running.count() == voters.len()
}
