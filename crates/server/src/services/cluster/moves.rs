//! Members that change their addresses (docs/adr/0056), and configurations that contradict the cluster.

use super::ClusterApi;
use crate::callers::Caller;
use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::limits::MOVE_PROBE_MAX;
use conclave_core::limits::MEMBERS_MAX;
use conclave_core::members::{Addresses, Member, MemberChange};
use conclave_core::refusal::MemberRefusal;
use conclave_core::{Change, NodeId, Permission, Refusal, Target};
use conclave_env::Expect;
use conclave_proto::v1 as wire;
use futures::future::try_join_all;
use std::collections::BTreeMap;
use tokio::time::timeout;

impl ClusterApi {
    pub(super) async fn move_members(
        &self,
        caller: &Caller,
        asked: wire::MoveMembersRequest,
    ) -> Result<wire::MembersResponse, ServiceError> {
        let count = asked.members.len();
        let place = |it: wire::MemberAddresses| {
            (
                NodeId(it.node_id),
                Addresses {
                    api: it.api_address,
                    peer: it.peer_address,
                },
            )
        };
        let all: BTreeMap<_, _> = asked
            .members
            .into_iter()
            .take(MEMBERS_MAX)
            .map(place)
            .collect();
        let (replica, change) = (self.0.replica.get()?, MemberChange::Move(all.clone()));
        // By this node's own state, because there may be no quorum.
        replica
            .with_state(|state| caller.may(state, Permission::ManageMembers, Target::CLUSTER))?;
        if count != all.len() || !change.is_well_formed() {
            return Err(Refusal::from(MemberRefusal::Malformed).into());
        }
        let change = Change::Members(change);
        replica.with_state(|state| state.check_level(change.since()))?;
        replica.members().check_move(&all).map_err(Refusal::from)?;
        if asked.prepare_only {
            self.ask_for_approval(caller, change).await?;
            self.prepare(all).await?;
        } else {
            self.check_reachable(&all).await?;
            self.0.write_here(caller, change).await?;
        }
        self.members_now()
    }

    /// No node changes its ports for a move that still needs approvals. Without a leader nobody could approve, and the move may be
    /// what brings the quorum back. Then only its last step waits.
    async fn ask_for_approval(&self, caller: &Caller, change: Change) -> Result<(), ServiceError> {
        let replica = self.0.replica.get()?;
        let waits = || !replica.with_state(|state| state.is_approved(&caller.principal, &change));
        if replica.is_led() && waits() {
            self.0.catch_up(&replica, caller.deadline).await?;
            if waits() {
                self.0.write_here(caller, change).await?;
            }
        }
        Ok(())
    }

    /// The caller can try only the addresses for clients.
    async fn check_reachable(&self, all: &BTreeMap<NodeId, Addresses>) -> Result<(), ServiceError> {
        let others = all.iter().filter(|(node, _)| **node != self.0.config.node);
        let check = async |(node, to): (&NodeId, &Addresses)| {
            let connected = timeout(
                MOVE_PROBE_MAX,
                self.0.env.network.connect(&to.peer, Expect::Node(*node)),
            )
            .await;
            connected.unwrap_or_else(|elapsed| Err(elapsed.into())).map_err(|why| {
                ServiceError::Settings(format!(
                    "node {} cannot reach node {node} at {}, so the cluster keeps the old address ({why}): check the DNS and the firewall",
                    self.0.config.node, to.peer
                ))
            })
        };
        let checks: Vec<_> = others.map(check).collect();
        try_join_all(checks).await.map(drop)
    }

    /// A node with a leader learns where the others are from the log.
    async fn prepare(&self, mut all: BTreeMap<NodeId, Addresses>) -> Result<(), ServiceError> {
        let (context, replica) = (&self.0, self.0.replica.get()?);
        if let Some(own) = all.get(&context.config.node) {
            if let Ok(host) = context.host() {
                let api = (!context.config.this_member().is_tiebreaker).then(|| own.api.clone());
                host.certificates().check_addresses(
                    &api.into_iter()
                        .chain([own.peer.clone()])
                        .collect::<Vec<_>>(),
                )?;
            }
            context
                .change_ports(None, Some(own.clone()))
                .await
                .map_err(ServiceError::Settings)?;
        }
        all.retain(|node, _| *node == context.config.node || !replica.is_led());
        Ok(replica.expect_at(all).await?)
    }
}

impl NodeContext {
    /// One sentence for each member whose address on this node differs from that of the cluster.
    pub fn address_warnings(&self) -> Vec<String> {
        let Some(replica) = self.replica.any() else {
            return Vec::new();
        };
        let mut warnings = Vec::new();
        for (id, seat) in replica.members().seats() {
            let (name, agreed) = (&seat.member.name, seat.member.addresses());
            let is_history = seat.later.moves > 0
                && (self.config.joins || (*id == self.config.node && self.config.has_moved));
            let configured = self
                .config
                .members
                .get(id)
                .filter(|_| !is_history)
                .map(Member::addresses);
            if let Some(own) =
                configured.filter(|it| *it != agreed && Some(it) != seat.later.first.as_ref())
            {
                warnings.push(format!(
                    "its configuration has {name} at {own}, but the cluster has {name} at {agreed}: correct cluster.members, or run \
                     `conclave cluster move`"
                ));
            }
            if let Some(new) = replica
                .unconfirmed_addresses(*id)
                .filter(|it| *it != agreed)
            {
                warnings.push(format!(
                    "it expects {name} at {new}, but the cluster has {name} at {agreed}: repeat `conclave cluster move` with the right address"
                ));
            }
        }
        warnings
    }

    /// This node's addresses, if the cluster has moved it.
    pub fn moved_to(&self) -> Option<Addresses> {
        let members = self.replica.any()?.members();
        let seat = members.seats().get(&self.config.node)?;
        (seat.later.moves > 0).then(|| seat.member.addresses())
    }
}
