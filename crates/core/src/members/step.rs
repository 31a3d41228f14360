//! The leader's next step towards the goals of the members. It depends only on replicated state and on who keeps up. So a new
//! leader goes on where the last one stopped.

use super::{Goal, Member, Members, Membership, Seat, is_majority};
use crate::ids::NodeId;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Begins to send the log to these nodes.
    Replicate(BTreeMap<NodeId, Member>),
    SetVoters(BTreeSet<NodeId>),
    /// Stops sending the log to these nodes, which have no vote.
    Dismiss(BTreeSet<NodeId>),
}

impl Members {
    /// `ready` are the nodes that answer and have caught up, including the leader.
    pub fn next_step(&self, now: &Membership, ready: &BTreeSet<NodeId>) -> Option<Step> {
        let voters = now.voters.last()?;
        if now.voters.len() > 1 {
            return Some(Step::SetVoters(voters.clone()));
        }
        let is_new = |(id, seat): &(&NodeId, &Seat)| {
            seat.has_joined() && seat.goal != Goal::Leave && !now.nodes.contains_key(id)
        };
        let new = self.seats.iter().filter(is_new);
        let new: BTreeMap<_, _> = new.map(|(id, seat)| (*id, seat.member.clone())).collect();
        if !new.is_empty() {
            return Some(Step::Replicate(new));
        }
        let next = self.next_voters(ready);
        // Old voters keep their votes until their replacements are ready.
        let are_enough = next.len() >= voters.len().min(self.future_voters().len());
        // Raft cannot take a change back. If the new voters had no majority, the cluster would stop.
        if next != *voters
            && are_enough
            && is_majority(ready, &next)
            && self.has_one_with_keys(&next)
        {
            return Some(Step::SetVoters(next));
        }
        let leaving = self.those(Seat::is_on_its_way_out);
        (!leaving.is_empty()).then_some(Step::Dismiss(leaving))
    }

    fn next_voters(&self, ready: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        let mut voters = self.those(|seat| seat.votes && seat.goal == Goal::Vote);
        let (mut last_added, mut is_one_late) = (None, false);
        for (id, seat) in self
            .seats
            .iter()
            .filter(|(_, seat)| !seat.votes && seat.goal == Goal::Vote)
        {
            if !ready.contains(id) {
                is_one_late |= seat.replaces.is_none();
                continue;
            }
            voters.insert(*id);
            if !seat.replaces.is_some_and(|old| voters.remove(&old)) {
                last_added = Some(id);
            }
        }
        // Two new voters wait for each other, so that the number of voters stays odd.
        if let Some(id) = last_added.filter(|_| is_one_late && voters.len().is_multiple_of(2)) {
            voters.remove(id);
        }
        voters
    }
}
