//! The simulated operator, who exchanges members while the cluster serves. Each new member gets a machine of its own.

use crate::plan::Act;
use crate::world::hosts::{api, host, peer};
use crate::world::shared::Shared;
use crate::world::time::elapsed;
use conclave_client::v1::MemberGoal;
use conclave_client::{Client, ClientError, v1};
use conclave_core::NodeId;
use conclave_core::members::{Goal, Members, Seat};
use rand::seq::IteratorRandom as _;
use rand::{Rng as _, RngExt as _};
use rand_chacha::ChaCha8Rng;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::sleep;
use tonic::Code;

const PAUSE: Duration = Duration::from_millis(300);

struct Operator {
    shared: Shared,
    rng: ChaCha8Rng,
}

pub(super) async fn run(shared: Shared, rng: ChaCha8Rng) {
    Operator { shared, rng }.run().await;
}

impl Operator {
    async fn run(mut self) {
        let plan = self.shared.plan.clone();
        for act in &plan.acts {
            sleep(Duration::from_millis(self.rng.random_range(500..=8_000))).await;
            // Sometimes the next change begins before the last one has ended.
            let is_patient = plan.faults.is_empty() || self.rng.random_ratio(3, 4);
            while !self.may_go_on(is_patient) {
                sleep(PAUSE).await;
            }
            if elapsed() >= plan.healing_from() {
                return;
            }
            self.act(*act).await;
        }
    }

    fn members(&self) -> Members {
        self.shared.members.lock().clone()
    }

    fn is_damaged(&self, node: NodeId) -> bool {
        self.shared
            .machines
            .iter()
            .any(|it| it.node() == Some(node) && it.is_damaged())
    }

    fn may_go_on(&self, is_patient: bool) -> bool {
        let is_done = if is_patient {
            Seat::has_reached_goal
        } else {
            Seat::has_joined
        };
        let is_done = |(id, seat): (&NodeId, &Seat)| is_done(seat) || self.is_damaged(*id);
        self.shared.is_founded.load(Ordering::Relaxed) && self.members().seats().iter().all(is_done)
    }

    async fn act(&mut self, act: Act) -> Option<()> {
        let members = self.members();
        let voters = &members.future_voters() & &members.those(|seat| seat.votes);
        let damaged = voters.iter().find(|id| self.is_damaged(**id));
        let old = damaged.or(voters.first())?.0;
        let mut new = v1::AddMemberRequest::default();
        match act {
            Act::Replace | Act::Regret => new.replaces = old,
            Act::ReplaceByTiebreaker => {
                new.replaces = old;
                new.tiebreaker = members.those(|seat| seat.member.is_tiebreaker).is_empty();
            }
            Act::AddLearner => new.learner = true,
            Act::AddVoter => new.force = true,
            Act::Promote => {
                let learners = members.those(|seat| seat.goal == Goal::Learn);
                return self.set_goal(learners, MemberGoal::Voter, true).await;
            }
            Act::Demote | Act::Shrink => {
                let goal = if act == Act::Demote {
                    MemberGoal::Learner
                } else {
                    MemberGoal::Removed
                };
                let too_many = voters.len().saturating_sub(3);
                let chosen = voters.into_iter().sample(&mut self.rng, too_many);
                return self.set_goal(chosen, goal, true).await;
            }
            Act::Move => return self.move_members().await,
            Act::TransferLeader => {
                let node_id = voters.iter().choose(&mut self.rng)?.0;
                let request = v1::TransferLeaderRequest {
                    request_id: Vec::new(),
                    node_id,
                };
                return self
                    .call(async |it| it.transfer_leader(request.clone()).await)
                    .await
                    .map(drop);
            }
        }
        let node = self.add(new).await?;
        if act == Act::Regret {
            sleep(Duration::from_millis(self.rng.random_range(0..=700))).await;
            // Without force, so that this is refused if the node has its vote already.
            self.set_goal([node], MemberGoal::Removed, false).await?;
        }
        Some(())
    }

    async fn add(&mut self, new: v1::AddMemberRequest) -> Option<NodeId> {
        let machine = self
            .shared
            .machines
            .iter()
            .find(|it| it.node().is_none())?
            .clone();
        let request = v1::AddMemberRequest {
            name: host(machine.id),
            api_address: api(machine.id),
            peer_address: peer(machine.id),
            ..new
        };
        let added = self
            .call(async |it| it.add_member(request.clone()).await)
            .await?;
        machine.join(&self.shared.plan, &added.join_file);
        Some(NodeId(added.node_id))
    }

    /// Makes the calls of `conclave cluster move`, and repeats the whole command until it succeeds.
    async fn move_members(&mut self) -> Option<()> {
        let only = self.shared.seated().into_values().choose(&mut self.rng);
        let (only, port) = (
            only.filter(|_| self.rng.random()),
            self.rng.random_range(7201..=7203),
        );
        let mut has_begun = false;
        loop {
            let (moving, staying): (Vec<_>, Vec<_>) = (self.shared.seated().into_iter())
                .filter(|(_, node)| !self.is_damaged(*node))
                .partition(|(_, node)| only.is_none_or(|it| it == *node));
            let place = |(machine, node): &(u64, NodeId)| v1::MemberAddresses {
                node_id: node.0,
                api_address: api(*machine),
                peer_address: format!("{}:{port}", host(*machine)),
            };
            let mut request = v1::MoveMembersRequest {
                request_id: Vec::new(),
                members: moving.iter().map(place).collect(),
                prepare_only: true,
            };
            let (first, mut is_prepared) = (moving.first()?.0, true);
            for (machine, _) in &moving {
                match self.move_at(*machine, &request).await {
                    Some(Ok(())) => has_begun = true,
                    Some(Err(error)) if is_final(&error) && !has_begun => return None,
                    _ => {
                        is_prepared = false;
                        break;
                    }
                }
            }
            if is_prepared {
                for (machine, _) in &staying {
                    self.move_at(*machine, &request).await;
                }
                request.prepare_only = false;
                let machine = staying
                    .iter()
                    .choose(&mut self.rng)
                    .map_or(first, |it| it.0);
                if let Some(Ok(())) = self.move_at(machine, &request).await {
                    return Some(());
                }
            }
            sleep(PAUSE).await;
        }
    }

    async fn move_at(
        &mut self,
        machine: u64,
        request: &v1::MoveMembersRequest,
    ) -> Option<Result<(), ClientError>> {
        let entropy = self.rng.next_u64();
        let _turn = self.shared.fast_forward.turn()?;
        let client = self
            .shared
            .client_at("admin", machine, entropy, Duration::from_secs(4));
        Some(client.move_members(request.clone()).await.map(drop))
    }

    async fn set_goal(
        &mut self,
        nodes: impl IntoIterator<Item = NodeId>,
        goal: MemberGoal,
        force: bool,
    ) -> Option<()> {
        let node_ids = nodes.into_iter().map(|id| id.0).collect();
        let request = v1::ChangeMembersRequest {
            request_id: Vec::new(),
            node_ids,
            goal: goal.into(),
            force,
        };
        self.call(async |it| it.change_members(request.clone()).await)
            .await
            .map(drop)
    }

    /// Repeats a call until the cluster answers. `None` if the cluster refuses.
    async fn call<T>(&mut self, call: impl AsyncFn(Client) -> Result<T, ClientError>) -> Option<T> {
        loop {
            let (first, entropy) = (self.rng.next_u32().into(), self.rng.next_u64());
            if let Some(_turn) = self.shared.fast_forward.turn() {
                let client = self
                    .shared
                    .client("admin", first, entropy, Duration::from_secs(4));
                match call(client).await {
                    Ok(answer) => return Some(answer),
                    Err(error) if is_final(&error) => return None,
                    Err(_) => {}
                }
            }
            sleep(PAUSE).await;
        }
    }
}

fn is_final(error: &ClientError) -> bool {
    let refusals = [
        Code::FailedPrecondition,
        Code::InvalidArgument,
        Code::NotFound,
        Code::AlreadyExists,
        Code::ResourceExhausted,
    ];
    error.code().is_some_and(|code| refusals.contains(&code))
}
