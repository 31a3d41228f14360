//! The [`Reconciler`] runs on the leader. It adds, promotes, demotes and removes members until each has reached its goal. It also
//! transfers leadership if another node should lead.

use crate::limits::{
    CAUGHT_UP_LOOKS, FAREWELL, HEARD_WITHIN, MEMBERS_STEP_MAX, RECONCILER_INTERVAL, UNREACHABLE_MAX,
};
use crate::machine::Raft;
use crate::patience::Patience;
use crate::roster::Roster;
use crate::status::ReplicaStatus;
use crate::types::{Types, index, membership};
use conclave_core::members::{Goal, Members, Step};
use conclave_core::{NodeId, Revision};
use openraft::async_runtime::WatchReceiver;
use openraft::raft::Precondition;
use openraft::{ChangeMembers, Instant as _, RaftMetrics, ServerState};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

type Metrics = RaftMetrics<Types>;

pub(crate) struct Reconciler {
    raft: Raft,
    roster: Arc<Roster>,
    patience: Patience,
    /// How far the log was applied at the last looks, the oldest first.
    applied: VecDeque<u64>,
    /// The last request for another leader that this node has seen.
    seen: Option<(Revision, NodeId)>,
    /// Members that are about to be dismissed, and since when.
    leaving: Option<(BTreeSet<NodeId>, Instant)>,
    /// When this node and most voters last could call each other, or when it began to lead.
    reached: Instant,
}

impl Reconciler {
    pub(crate) fn new(raft: Raft, roster: Arc<Roster>, patience: Patience) -> Self {
        let seen = roster.members().wanted_leader();
        Self {
            raft,
            roster,
            patience,
            applied: VecDeque::new(),
            seen,
            leaving: None,
            reached: Instant::now(),
        }
    }

    pub(crate) async fn run(mut self, mut status: watch::Receiver<ReplicaStatus>) {
        let roles = self.raft.server_metrics();
        loop {
            if roles.borrow_watched().state == ServerState::Leader {
                self.look().await;
                sleep(RECONCILER_INTERVAL).await;
            } else if status.changed().await.is_ok() {
                self = Self::new(self.raft, self.roster, self.patience);
            } else {
                return;
            }
        }
    }

    async fn look(&mut self) {
        // In this order, so that the members are at least as new as the applied entry in the metrics.
        let metrics = self.raft.metrics().borrow_watched().clone();
        let members = self.roster.members();
        // Before its own first entry is applied, a new leader may not know the newest goals.
        let Some(applied) = metrics
            .last_applied
            .filter(|it| it.leader_id == metrics.vote.leader_id)
        else {
            return;
        };
        if *metrics.membership_config.log_id() > Some(applied) {
            return;
        }
        let ready = self.ready(&metrics, applied.index);
        let step = members.next_step(&membership(metrics.membership_config.membership()), &ready);
        if let Some(to) = self.better_leader(&metrics, &members, step.as_ref(), &ready) {
            // A replica that has stopped hands nothing on; its status says why.
            drop(self.raft.trigger().transfer_leader(to.0).await);
        } else if let Some(step) = step {
            self.take(&metrics, step).await;
        }
    }

    /// The nodes that answer, and have all entries that were applied a moment ago. A node without a vote may have been added since,
    /// so it also needs the newest membership.
    fn ready(&mut self, metrics: &Metrics, applied: u64) -> BTreeSet<NodeId> {
        self.applied.push_back(applied);
        if self.applied.len() > CAUGHT_UP_LOOKS {
            self.applied.pop_front();
        }
        let config = &metrics.membership_config;
        let followers = metrics.replication.iter().flatten();
        let ready = followers.filter(|(id, last)| {
            let votes = config.membership().voter_ids().any(|it| it == **id);
            let needed = self.applied[0].max(if votes { 0 } else { index(*config.log_id()) });
            is_heard(metrics, **id, self.patience) && last.is_some_and(|it| it.index >= needed)
        });
        ready
            .map(|(id, _)| *id)
            .chain([metrics.id])
            .map(NodeId)
            .collect()
    }

    fn better_leader(
        &mut self,
        metrics: &Metrics,
        members: &Members,
        step: Option<&Step>,
        ready: &BTreeSet<NodeId>,
    ) -> Option<NodeId> {
        let mut staying = &members.those(|seat| seat.votes && seat.goal == Goal::Vote) & ready;
        if let Some(Step::SetVoters(next)) = step {
            staying = &staying & next;
        }
        let mut fit = &members.may_lead() & &staying;
        let (own, wanted) = (NodeId(metrics.id), members.wanted_leader());
        // Heartbeats go over the leader's connections, but proposals over those of the followers. So no election would help.
        if self.roster.is_connected() {
            self.reached = Instant::now();
        } else if self.reached.elapsed() > self.patience.stretch(UNREACHABLE_MAX) {
            // A tiebreaker may be the only connected voter that this node can call.
            let connected = [&fit, &staying].into_iter().find_map(|nodes| {
                let mut nodes = nodes.clone();
                nodes.retain(|node| self.roster.says_connected(*node) == Some(true));
                closest(metrics, &nodes, self.patience)
            });
            if connected.is_some() {
                return connected;
            }
        }
        if std::mem::replace(&mut self.seen, wanted) != wanted {
            let to = wanted
                .map(|(_, to)| to)
                .filter(|to| *to != own && fit.contains(to));
            if to.is_some() {
                return to;
            }
        }
        if fit.contains(&own) {
            return None;
        }
        // A tiebreaker may be the only node that reaches the former leader. That one would lose its election, again and again.
        fit.retain(|node| self.roster.says_connected(*node) != Some(false));
        closest(metrics, &fit, self.patience)
    }

    async fn take(&mut self, metrics: &Metrics, step: Step) {
        let ids = |nodes: &BTreeSet<NodeId>| nodes.iter().map(|id| id.0).collect();
        let change = match &step {
            Step::Replicate(nodes) => {
                ChangeMembers::AddNodes(nodes.iter().map(|(id, it)| (id.0, it.clone())).collect())
            }
            Step::SetVoters(voters) => ChangeMembers::ReplaceAllVoters(ids(voters)),
            Step::Dismiss(nodes) => {
                self.leaving.take_if(|(known, _)| known != nodes);
                let (_, since) = self
                    .leaving
                    .get_or_insert_with(|| (nodes.clone(), Instant::now()));
                if since.elapsed() < self.patience.stretch(FAREWELL)
                    || nodes.contains(&NodeId(metrics.id))
                {
                    return;
                }
                ChangeMembers::RemoveNodes(ids(nodes))
            }
        };
        let unchanged = [
            Precondition::LastMembershipLogId {
                last_membership_log_id: *metrics.membership_config.log_id(),
            },
            Precondition::CommittedLeaderId {
                committed_leader_id: metrics.vote.leader_id,
            },
        ];
        // A node that loses its vote still gets the log.
        let changing = self.raft.change_membership_if(change, true, unchanged);
        match timeout(MEMBERS_STEP_MAX, changing).await {
            Ok(Ok(_)) => tracing::info!(?step, "changed the members"),
            Ok(Err(error)) => tracing::debug!(?step, %error, "the members were not changed"),
            Err(_) => tracing::warn!(?step, "a change of the members is not committed yet"),
        }
    }
}

pub(super) fn is_heard(metrics: &Metrics, id: u64, patience: Patience) -> bool {
    let heard = metrics.heartbeat.as_ref().and_then(|all| *all.get(&id)?);
    heard.is_some_and(|at| at.elapsed() < patience.stretch(HEARD_WITHIN))
}

/// The follower with the newest log among `nodes`. It must answer: a leader that hands leadership on stops writing at once.
pub(crate) fn closest(
    metrics: &Metrics,
    nodes: &BTreeSet<NodeId>,
    patience: Patience,
) -> Option<NodeId> {
    let followers = metrics.replication.iter().flatten();
    let followers = followers.filter(|(id, _)| {
        **id != metrics.id && is_heard(metrics, **id, patience) && nodes.contains(&NodeId(**id))
    });
    let closest = followers.max_by_key(|(id, matching)| (**matching, **id));
    closest.map(|(id, _)| NodeId(*id))
}
