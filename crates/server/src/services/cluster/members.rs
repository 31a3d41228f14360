//! The calls of `ClusterService` that list and change the members. The leader carries the changes out later (docs/adr/0026).

use super::ClusterApi;
use crate::callers::Caller;
use crate::config::{Console, JoinFile};
use crate::error::ServiceError;
use crate::limits::LEADER_TRANSFER_MAX;
use conclave_core::limits::MEMBERS_MAX;
use conclave_core::members::{Goal, Member, MemberChange, Members};
use conclave_core::refusal::MemberRefusal;
use conclave_core::{Change, Later, NodeId, Refusal};
use conclave_proto::v1 as wire;
use std::sync::Arc;
use tokio::time::{Instant, timeout_at};

impl ClusterApi {
    pub(super) fn members_now(&self) -> Result<wire::MembersResponse, ServiceError> {
        let replica = self.0.replica.get()?;
        let (members, leader) = (
            replica.members(),
            replica.status().leader.filter(|_| replica.is_led()),
        );
        let shown = members.seats().iter().map(|(id, seat)| {
            let member = self.corrected(*id, &seat.member);
            let goal = match seat.goal {
                Goal::Vote => wire::MemberGoal::Voter,
                Goal::Learn => wire::MemberGoal::Learner,
                Goal::Leave => wire::MemberGoal::Removed,
            };
            let condition = if *id == self.0.config.node {
                Some(self.0.condition())
            } else {
                replica.condition_of(*id)
            };
            // Only the port is the other node's word. So no node can put a link to a foreign site on our pages.
            let port = condition
                .as_ref()
                .and_then(|it| u16::try_from(it.console_port).ok())
                .filter(|it| *it != 0);
            let url = |(console, port): (&Console, u16)| {
                format!("https://{}:{port}", member.console_host(&console.domain))
            };
            wire::Member {
                console_url: self
                    .0
                    .settings()
                    .console
                    .as_ref()
                    .zip(port)
                    .map_or_default(url),
                condition,
                node_id: id.0,
                name: member.name,
                api_address: member.api,
                peer_address: member.peer,
                voter: seat.votes,
                leader: leader == Some(*id),
                tiebreaker: member.is_tiebreaker,
                goal: goal.into(),
                joined: seat.has_joined(),
                replaces: seat.replaces.map_or(0, |old| old.0),
            }
        });
        Ok(wire::MembersResponse {
            cluster_id: self.0.config.cluster.as_bytes().to_vec(),
            members: shown.collect(),
        })
    }

    /// With the addresses at which this node expects the member.
    fn corrected(&self, id: NodeId, member: &Member) -> Member {
        let known = self.0.replica.any().and_then(|it| it.member(id));
        member.at(&known.as_ref().unwrap_or(member).addresses())
    }

    pub(super) async fn add_member(
        &self,
        caller: &Caller,
        asked: wire::AddMemberRequest,
    ) -> Result<wire::AddMemberResponse, ServiceError> {
        let member = Member {
            name: asked.name,
            api: asked.api_address,
            peer: asked.peer_address,
            is_tiebreaker: asked.tiebreaker,
            later: Later::default(),
        };
        let change = MemberChange::Add {
            member: member.clone(),
            is_learner: asked.learner,
            replaces: (asked.replaces != 0).then_some(NodeId(asked.replaces)),
            force: asked.force,
        };
        let members = self.change(caller, change).await?;
        // Another administrator may have removed the member already.
        let node = members.find(&member).ok_or(ServiceError::Contended)?;
        let known = members
            .seats()
            .iter()
            .filter(|(id, seat)| seat.votes || **id == node);
        let file = JoinFile {
            cluster: self.0.config.cluster,
            incarnation: self.0.config.incarnation,
            is_upgraded: self.0.config.is_upgraded,
            node,
            members: known
                .map(|(id, seat)| (*id, self.corrected(*id, &seat.member)))
                .collect(),
        };
        let join_file = if members.seats()[&node].has_joined() {
            String::new()
        } else {
            file.to_text()
        };
        Ok(wire::AddMemberResponse {
            node_id: node.0,
            join_file,
        })
    }

    pub(super) async fn change_members(
        &self,
        caller: &Caller,
        asked: wire::ChangeMembersRequest,
    ) -> Result<wire::MembersResponse, ServiceError> {
        let goal = match asked.goal() {
            wire::MemberGoal::Voter => Goal::Vote,
            wire::MemberGoal::Learner => Goal::Learn,
            wire::MemberGoal::Removed => Goal::Leave,
            wire::MemberGoal::Unspecified => {
                return Err(ServiceError::invalid(
                    "goal",
                    "choose VOTER, LEARNER or REMOVED",
                ));
            }
        };
        if asked.node_ids.len() > MEMBERS_MAX {
            return Err(Refusal::from(MemberRefusal::Malformed).into());
        }
        let (nodes, force) = (
            asked.node_ids.into_iter().map(NodeId).collect(),
            asked.force,
        );
        self.change(caller, MemberChange::SetGoal { nodes, goal, force })
            .await?;
        self.members_now()
    }

    pub(super) async fn transfer_leader(
        &self,
        caller: &Caller,
        asked: wire::TransferLeaderRequest,
    ) -> Result<wire::MembersResponse, ServiceError> {
        let to = NodeId(asked.node_id);
        self.change(caller, MemberChange::TransferLeader { to })
            .await?;
        let mut status = self.0.replica.get()?.changed();
        let deadline = caller.deadline.min(Instant::now() + LEADER_TRANSFER_MAX);
        let leads = status.wait_for(|it| it.leader == Some(to));
        if !matches!(timeout_at(deadline, leads).await, Ok(Ok(_))) {
            return Err(ServiceError::NotLeading(to));
        }
        self.members_now()
    }

    /// Returns the members after this node has applied the change.
    async fn change(
        &self,
        caller: &Caller,
        asked: MemberChange,
    ) -> Result<Arc<Members>, ServiceError> {
        if !asked.is_well_formed() {
            return Err(Refusal::from(MemberRefusal::Malformed).into());
        }
        let (replica, change) = (self.0.replica.get()?, Change::Members(asked.clone()));
        if self.0.authorise(caller, &change).await?.is_none() {
            // A node that is cut off must not say that the others do not answer.
            self.0.catch_up(&replica, caller.deadline).await?;
            let answering = replica
                .levels()
                .into_iter()
                .filter_map(|(id, level)| level.and(Some(id)));
            let checked = replica
                .members()
                .check_majority(&asked, &answering.collect());
            checked.map_err(Refusal::from)?;
        }
        self.0.write_here(caller, change).await?;
        Ok(replica.members())
    }
}
