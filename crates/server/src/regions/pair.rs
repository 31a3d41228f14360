//! What services and jobs need for a pair of sites (docs/adr/0079).

use super::waiting::until;
use crate::callers::Caller;
use crate::commit::commit;
use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::limits::LINK_COMMIT_PATIENCE;
use conclave_core::limits::SWITCHOVER_MS;
use conclave_core::members::Seat;
use conclave_core::regions::{Contact, LinkEvent, PairEvent};
use conclave_core::{Body, Command, Outcome, Scope, State};
use conclave_raft::Replica;
use std::time::Duration;
use tokio::time::Instant;

impl NodeContext {
    /// Where this cluster's callers find it, and who signs their certificates.
    pub(crate) fn contact(&self, state: &State) -> Contact {
        let serves = |it: &&Seat| it.has_joined() && !it.member.is_tiebreaker;
        let seats = state.members().seats().values().filter(serves);
        Contact {
            api: seats.map(|it| it.member.api.clone()).collect(),
            trust: self.env.network.trust(),
        }
    }

    /// Holds a change back while the standby catches up for a switchover. Returns whether it has waited.
    pub(crate) async fn await_switchover(
        &self,
        caller: &Caller,
        replica: &Replica,
        reach: impl Fn() -> Option<Scope>,
    ) -> bool {
        let is_switching = |state: &State| {
            state.regions().partner().is_some() && state.is_switching(self.env.clock.now())
        };
        let is_reached = |state: &State, scope: Scope| {
            let mut shared = state.regions().shares();
            shared.any(|(_, it, _)| scope == Scope::All || scope.keyring() == it.as_str())
        };
        let waits =
            |it: &State| is_switching(it) && reach().is_some_and(|scope| is_reached(it, scope));
        if !replica.with_state(waits) {
            return false;
        }
        let end = (caller.deadline).min(Instant::now() + Duration::from_millis(SWITCHOVER_MS));
        Box::pin(until(replica, end, |it| !is_switching(it))).await;
        true
    }

    /// Commits the event if it changes anything, and waits until this node has applied it.
    pub(crate) async fn commit_news(
        &self,
        replica: &Replica,
        event: PairEvent,
    ) -> Result<(), ServiceError> {
        if !replica.with_state(|state| state.is_news(&event))? {
            return Ok(());
        }
        let command = Command::new(self.config.node, Body::Link(LinkEvent::Pair(event.into())));
        let deadline = Instant::now() + LINK_COMMIT_PATIENCE;
        let Outcome::Written(done) = commit(&self.replica, command, true, deadline).await? else {
            return Err(ServiceError::Outdated);
        };
        done?;
        self.catch_up(replica, deadline).await.map(drop)
    }

    /// Brings recorded time up to now.
    pub(crate) async fn tick(
        &self,
        replica: &Replica,
        deadline: Instant,
    ) -> Result<(), ServiceError> {
        let command = Command::new(self.config.node, Body::Tick);
        commit(&self.replica, command, true, deadline).await?;
        self.catch_up(replica, deadline).await.map(drop)
    }
}
