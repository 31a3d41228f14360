//! What administrators can ask about the members, and which requests are refused.

use super::{Addresses, Goal, Member, Members, Seat};
use crate::audit::Note;
use crate::codec::Later;
use crate::descriptor::{About, By, Descriptor};
use crate::ids::{DiskId, NodeId, Revision};
use crate::level::Feature;
use crate::limits::{MEMBERS_MAX, REMOVED_MEMBERS_MAX, VOTERS_MAX};
use crate::refusal::MemberRefusal;
use crate::rows::{Rows, Table};
use crate::rules::{Permission, Scope};
use conclave_record::AuditOperation as Op;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberChange {
    /// If exactly this member exists, it keeps its id. So an administrator can repeat the request at any time.
    Add {
        member: Member,
        is_learner: bool,
        replaces: Option<NodeId>,
        force: bool,
    },
    SetGoal {
        nodes: BTreeSet<NodeId>,
        goal: Goal,
        force: bool,
    },
    TransferLeader {
        to: NodeId,
    },
    /// A new node takes its seat before it stores or votes. No other data directory can ever have this seat.
    Claim {
        node: NodeId,
        disk: DiskId,
    },
    /// Gives members other addresses, all at once. So two members can swap theirs.
    Move(BTreeMap<NodeId, Addresses>),
}

impl MemberChange {
    pub fn is_well_formed(&self) -> bool {
        match self {
            Self::Add {
                member,
                is_learner,
                replaces,
                ..
            } => {
                member.is_well_formed()
                    && !(*is_learner && (member.is_tiebreaker || replaces.is_some()))
            }
            Self::SetGoal { nodes, .. } => (1..=MEMBERS_MAX).contains(&nodes.len()),
            Self::Move(all) => {
                (1..=MEMBERS_MAX).contains(&all.len())
                    && all.values().all(Addresses::is_well_formed)
            }
            Self::TransferLeader { .. } | Self::Claim { .. } => true,
        }
    }

    fn is_forced(&self) -> bool {
        matches!(
            self,
            Self::Add { force: true, .. } | Self::SetGoal { force: true, .. }
        )
    }

    pub(crate) fn describe(&self) -> Descriptor<'static> {
        let forced = if self.is_forced() { ", forced" } else { "" };
        let of = |operation, act, detail: String| {
            Descriptor::new(operation, act, About::Scope(Scope::All)).detail(detail + forced)
        };
        match self {
            Self::Add {
                member,
                is_learner,
                replaces,
                ..
            } => {
                let Member {
                    name, api, peer, ..
                } = member;
                let kind = match (is_learner, member.is_tiebreaker) {
                    (true, _) => "learner",
                    (false, true) => "tiebreaker",
                    (false, false) => "voter",
                };
                let old = replaces.map_or_default(|old| format!(", replaces node {old}"));
                of(
                    Op::AddMember,
                    Permission::ManageMembers,
                    format!("{kind} {name} at {api} and {peer}{old}"),
                )
            }
            Self::SetGoal { nodes, goal, .. } => {
                let operation = match goal {
                    Goal::Vote => Op::PromoteMembers,
                    Goal::Learn => Op::DemoteMembers,
                    Goal::Leave => Op::RemoveMembers,
                };
                let nodes: Vec<_> = nodes.iter().map(|id| format!("node {id}")).collect();
                of(operation, Permission::ManageMembers, nodes.join(", "))
            }
            Self::TransferLeader { to } => of(
                Op::TransferLeader,
                Permission::TransferLeader,
                format!("to node {to}"),
            ),
            Self::Claim { node, disk } => of(
                Op::JoinCluster,
                Permission::ManageMembers,
                format!("node {node}, data directory {disk}"),
            )
            .by(By::Node),
            Self::Move(all) => {
                let all = all.iter().map(|(id, to)| format!("node {id} to {to}"));
                let detail = all.collect::<Vec<_>>().join(", ");
                of(Op::MoveMembers, Permission::ManageMembers, detail).needs(Feature::MemberMoves)
            }
        }
    }
}

impl Members {
    pub(crate) fn change(
        &mut self,
        rows: &mut Rows,
        at: Revision,
        change: &MemberChange,
        note: &mut Note,
    ) -> Result<(), MemberRefusal> {
        *self = self.changed(change, at)?;
        rows.save(Table::Meta, Self::ROW, self);
        if let MemberChange::Add { member, .. } = change
            && let Some(id) = self.find(member)
        {
            note.detail = format!("node {id}: {}", note.detail).into();
        }
        Ok(())
    }

    pub(crate) fn changed(
        &self,
        change: &MemberChange,
        at: Revision,
    ) -> Result<Self, MemberRefusal> {
        let mut next = self.clone();
        match change {
            MemberChange::Add {
                member,
                is_learner,
                replaces,
                ..
            } => {
                let goal = if *is_learner { Goal::Learn } else { Goal::Vote };
                let new = match self.find(member) {
                    Some(known) => known,
                    None => next.add(member, goal, *replaces, at)?,
                };
                replaces.map_or(Ok(()), |old| next.replace(old, new))?;
            }
            MemberChange::SetGoal { nodes, goal, .. } => {
                nodes
                    .iter()
                    .try_for_each(|node| next.set_goal(*node, *goal))?;
            }
            MemberChange::TransferLeader { to } => {
                next.seat(*to)?;
                if !self.may_lead().contains(to) {
                    return Err(MemberRefusal::CannotLead(*to));
                }
                next.wanted_leader = Some((at, *to));
            }
            MemberChange::Claim { node, disk } => {
                if next.seat(*node)?.disk.get_or_insert(*disk) != disk {
                    return Err(MemberRefusal::Claimed(*node));
                }
            }
            MemberChange::Move(all) => next.move_to(all)?,
        }
        next.check_voters(self, change.is_forced())?;
        Ok(next)
    }

    /// Refuses to take votes away if too few of the other voters answer. `apply` cannot know who answers, so the node that
    /// takes the request checks this.
    pub fn check_majority(
        &self,
        change: &MemberChange,
        answering: &BTreeSet<NodeId>,
    ) -> Result<(), MemberRefusal> {
        let MemberChange::SetGoal {
            nodes,
            goal: Goal::Learn | Goal::Leave,
            force: false,
        } = change
        else {
            return Ok(());
        };
        let before = self.those(|seat| seat.votes && seat.goal == Goal::Vote);
        let voters: BTreeSet<_> = before.difference(nodes).copied().collect();
        if voters == before || voters.is_empty() || super::is_majority(answering, &voters) {
            return Ok(());
        }
        Err(MemberRefusal::NoMajority {
            answer: small(voters.intersection(answering).count()),
            voters: small(voters.len()),
        })
    }

    /// Refuses what [`MemberChange::Move`] would refuse.
    pub fn check_move(&self, all: &BTreeMap<NodeId, Addresses>) -> Result<(), MemberRefusal> {
        self.clone().move_to(all)
    }

    /// The id of exactly this member, unless it is leaving.
    pub fn find(&self, member: &Member) -> Option<NodeId> {
        self.those(|seat| seat.member == *member && seat.goal != Goal::Leave)
            .pop_first()
    }

    fn seat(&mut self, node: NodeId) -> Result<&mut Seat, MemberRefusal> {
        self.seats
            .get_mut(&node)
            .ok_or(MemberRefusal::NotFound(node))
    }

    fn add(
        &mut self,
        member: &Member,
        goal: Goal,
        replaces: Option<NodeId>,
        at: Revision,
    ) -> Result<NodeId, MemberRefusal> {
        for (id, Seat { member: other, .. }) in &self.seats {
            let is_taken = |it| it == &other.api || it == &other.peer;
            // A machine with a new disk keeps its addresses.
            let shares_address =
                Some(*id) != replaces && (is_taken(&member.api) || is_taken(&member.peer));
            if other.name == member.name || shares_address {
                return Err(MemberRefusal::Exists(*id));
            }
        }
        if self.seats.len() >= MEMBERS_MAX || self.removed.len() >= REMOVED_MEMBERS_MAX {
            return Err(MemberRefusal::TooMany);
        }
        // The first members have their ids from the configuration, so these may be higher than the index.
        let highest = self
            .seats
            .keys()
            .chain(&self.removed)
            .max()
            .map_or(0, |id| id.0);
        let id = NodeId(at.0.max(highest.checked_add(1).ok_or(MemberRefusal::TooMany)?));
        let seat = Seat {
            member: member.clone(),
            goal,
            votes: false,
            replaces: None,
            disk: None,
            later: Later::default(),
        };
        self.seats.insert(id, seat);
        Ok(id)
    }

    fn move_to(&mut self, all: &BTreeMap<NodeId, Addresses>) -> Result<(), MemberRefusal> {
        for (node, to) in all {
            let Seat { member, later, .. } = self.seat(*node)?;
            later.first.get_or_insert_with(|| member.addresses());
            later.moves = later.moves.saturating_add(1);
            *member = member.at(to);
        }
        for (node, to) in all {
            let replaced = self.seat(*node)?.replaces;
            let mut others = self.those(
                |Seat {
                     member, replaces, ..
                 }| {
                    let is_taken = |it| it == &member.api || it == &member.peer;
                    *replaces != Some(*node) && (is_taken(&to.api) || is_taken(&to.peer))
                },
            );
            others.retain(|other| other != node && Some(*other) != replaced);
            if let Some(other) = others.pop_first() {
                return Err(MemberRefusal::Exists(other));
            }
        }
        Ok(())
    }

    fn replace(&mut self, old: NodeId, new: NodeId) -> Result<(), MemberRefusal> {
        let has_left = self.is_removed(old) || self.seat(old)?.goal == Goal::Leave;
        let Seat {
            votes, replaces, ..
        } = *self.seat(new)?;
        if replaces == Some(old) || (votes && has_left) {
            return Ok(());
        }
        self.check_not_replaced(old)?;
        let is_voter = |seat: &Seat| seat.votes && seat.goal == Goal::Vote;
        if votes || replaces.is_some() || !is_voter(self.seat(old)?) {
            return Err(MemberRefusal::NotReplaceable);
        }
        let seat = self.seat(new)?;
        (seat.goal, seat.replaces) = (Goal::Vote, Some(old));
        Ok(())
    }

    fn set_goal(&mut self, node: NodeId, goal: Goal) -> Result<(), MemberRefusal> {
        if goal == Goal::Leave && self.is_removed(node) {
            return Ok(());
        }
        self.check_not_replaced(node)?;
        let seat = self.seat(node)?;
        if seat.goal == Goal::Leave && goal != Goal::Leave {
            return Err(MemberRefusal::Leaving(node));
        }
        seat.goal = goal;
        seat.replaces.take_if(|_| goal != Goal::Vote);
        Ok(())
    }

    fn check_not_replaced(&self, old: NodeId) -> Result<(), MemberRefusal> {
        let new = self.those(|seat| seat.replaces == Some(old)).pop_first();
        new.map_or(Ok(()), |new| Err(MemberRefusal::BeingReplaced { old, new }))
    }

    fn check_voters(&self, before: &Self, is_forced: bool) -> Result<(), MemberRefusal> {
        let voters = self.future_voters();
        if !self.has_one_with_keys(&voters) {
            return Err(MemberRefusal::LastVoter);
        }
        match voters.len() {
            count if count > VOTERS_MAX => Err(MemberRefusal::TooMany),
            count if is_forced || count == before.future_voters().len() => Ok(()),
            1 => Err(MemberRefusal::SingleVoter),
            count if count.is_multiple_of(2) => Err(MemberRefusal::EvenVoters(small(count))),
            _ => Ok(()),
        }
    }
}

fn small(count: usize) -> u8 {
    u8::try_from(count).unwrap_or(u8::MAX)
}
