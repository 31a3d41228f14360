//! At home: holds answers back for the regions. A revocation waits until no region can miss it (P1). Any other change waits only for a
//! moment, so that it works in healthy regions when its call returns.

use super::waiting::until;
use crate::callers::Caller;
use crate::context::NodeContext;
use crate::error::{Pending, ServiceError};
use crate::limits::{PENDING_ANSWER_MAX, REGIONS_PATIENCE};
use conclave_core::regions::{Extent, Share};
use conclave_core::{
    Impact, KeyView, KeyringName, Permission, Refusal, RegionName, Revision, Scope, State, Target,
    Written,
};
use conclave_raft::Replica;
use std::time::Duration;
use tokio::time::Instant;

impl NodeContext {
    /// Holds the answer to a change back for as long as its impact demands.
    pub(crate) async fn acknowledge(
        &self,
        caller: &Caller,
        impact: &Impact,
        mut answer: Result<Written, ServiceError>,
    ) -> Result<Written, ServiceError> {
        if impact.may_revoke && !caller.waits_for_regions {
            return answer;
        }
        if impact.may_revoke && answer.as_ref().err().is_none_or(may_mean_revoked) {
            self.await_regions(caller, &impact.extent).await?;
        }
        if let (Some(name), Ok(_) | Err(ServiceError::Refused(Refusal::KeyExists(_)))) =
            (&impact.material, &answer)
        {
            self.await_second_site_of_key(caller, name).await?;
        }
        if let Ok(written) = &mut answer {
            self.await_healthy_regions(caller, &impact.extent, written)
                .await?;
        }
        answer
    }

    /// Waits until no region can miss a revocation that this node has applied.
    pub(crate) async fn await_regions(
        &self,
        caller: &Caller,
        extent: &Extent,
    ) -> Result<(), ServiceError> {
        let through = applied(&self.replica.get()?);
        self.await_regions_through(caller, extent, through).await
    }

    /// Like [`Self::await_regions`], for the revocations up to a revision.
    pub(crate) async fn await_regions_through(
        &self,
        caller: &Caller,
        extent: &Extent,
        through: Revision,
    ) -> Result<(), ServiceError> {
        if !caller.waits_for_regions {
            return Ok(());
        }
        let replica = self.replica.get()?;
        let has_settled = |state: &State| {
            let mut unsettled = state.regions().unsettled_revocations(extent, through);
            unsettled.next().is_none()
        };
        if until(&replica, time_to_answer(caller), has_settled).await {
            return Ok(());
        }
        let pending =
            |(region, keyring, share, change): (&RegionName, &KeyringName, &Share, Revision)| {
                Pending {
                    region: region.clone(),
                    keyring: keyring.clone(),
                    left_ms: self.wait_left_ms(share, change),
                }
            };
        replica.with_state(|state| {
            let unsettled = state.regions().unsettled_revocations(extent, through);
            let mut all: Vec<_> = unsettled.map(pending).collect();
            if all.is_empty() {
                return Ok(());
            }
            // Anybody can ask for a data key that does not exist.
            if matches!(extent, Extent::Scope(Scope::All) | Extent::DataKey(_))
                && caller
                    .may(state, Permission::ReadAudit, Target::CLUSTER)
                    .is_err()
            {
                all.clear();
            }
            Err(ServiceError::Pending(all))
        })
    }

    /// Whether the region has lacked a change for longer than a healthy one does.
    pub(super) fn is_lagging(&self, share: &Share) -> bool {
        let watches = self.links.watches.lock();
        let behind = watches.get(&share.key()).and_then(|it| it.behind);
        behind.is_some_and(|(lacks, since)| {
            let lag_ms = self.env.clock.uptime().0.saturating_sub(since.0);
            share.leases.confirmed() < lacks && Duration::from_millis(lag_ms) >= REGIONS_PATIENCE
        })
    }

    /// Gives the regions that do not lag a moment to get a change, and to let its new version become the primary one.
    async fn await_healthy_regions(
        &self,
        caller: &Caller,
        extent: &Extent,
        written: &mut Written,
    ) -> Result<(), ServiceError> {
        let replica = self.replica.get().map_err(ServiceError::after_commit)?;
        let left = caller.deadline.saturating_duration_since(Instant::now());
        let end = Instant::now() + REGIONS_PATIENCE.min(left / 2);
        let mut through = applied(&replica);
        if let Written::Key(view) = written
            && view.info.next_primary().is_some()
        {
            let is_decided = |state: &State| {
                let mut unsettled = state.regions().unsettled_in(extent, through);
                promotion(state, view).is_some()
                    || unsettled.any(|(_, _, share, _)| self.is_lagging(share))
            };
            until(&replica, end, is_decided).await;
            if let Some(revision) = replica.with_state(|state| promotion(state, view)) {
                view.info.promote();
                through = through.max(revision);
            }
        }
        let has_arrived = |state: &State| {
            let mut unsettled = state.regions().unsettled_in(extent, through);
            unsettled.all(|(_, _, share, _)| self.is_lagging(share))
        };
        until(&replica, end, has_arrived).await;
        Ok(())
    }
}

/// When a wait must end, so that the caller gets the reason before its own time ends.
pub(super) fn time_to_answer(caller: &Caller) -> Instant {
    let left = caller.deadline.saturating_duration_since(Instant::now());
    caller.deadline - (left / 4).min(PENDING_ANSWER_MAX)
}

fn applied(replica: &Replica) -> Revision {
    Revision(replica.applied().borrow().0)
}

/// A revision that has made the view's held-back version the primary one. `None` while it is held back.
fn promotion(state: &State, view: &KeyView) -> Option<Revision> {
    let now = &state.keys().by_id(view.info.id)?.info;
    (Some(now.primary) >= view.info.next_primary()).then_some(now.revision)
}

/// Callers take these refusals for "it is so already".
fn may_mean_revoked(error: &ServiceError) -> bool {
    matches!(
        error,
        ServiceError::Refused(
            Refusal::WrongState { .. }
                | Refusal::Destroyed(_)
                | Refusal::RuleNotFound(_)
                | Refusal::AliasNotFound(_)
                | Refusal::DataKeyNotFound(_)
                | Refusal::DataKey(_)
        )
    )
}
