//! The calls that form a pair of sites and exchange their roles (docs/adr/0079).

use super::pair_status::pair_status;
use super::votes::Voted;
use super::{RegionApi, check_addresses, fingerprint};
use crate::callers::Caller;
use crate::error::ServiceError;
use crate::limits::{PENDING_ANSWER_MAX, SWITCHOVER_PATIENCE};
use crate::regions::waiting::until;
use conclave_core::refusal::PairRefusal;
use conclave_core::regions::{PairWish, RegionStep};
use conclave_core::{Fingerprint, Refusal, RegionName, State};
use conclave_proto::v1::{self as wire, PairState, ReadConsistency::Linearizable};
use tokio::time::Instant;

impl RegionApi {
    pub(super) async fn propose_pair(
        &self,
        caller: &Caller,
        asked: wire::ProposePairRequest,
    ) -> Result<wire::Pair, ServiceError> {
        (self.authorise(caller, RegionStep::ProposePair(Box::default()))).await?;
        check_addresses(&asked.web_addresses)?;
        let other_name = Some(asked.other_name.as_str()).filter(|it| !it.is_empty());
        let other_name = other_name.map(RegionName::new).transpose();
        let other_name = other_name.map_err(|why| ServiceError::invalid("other_name", why))?;
        let (replica, unsealed) = (self.0.read(caller, Linearizable).await?, self.0.unsealed()?);
        let wish = replica.with_state(|state| {
            if state.regions().fence().is_some() {
                return Err(Refusal::from(PairRefusal::Fenced).into());
            }
            Ok::<_, ServiceError>(PairWish {
                web: asked.web_addresses,
                other_name,
                offer: self.0.offer(state, &unsealed)?.0,
                contact: self.0.contact(state),
            })
        })?;
        drop(unsealed);
        (self.take(caller, RegionStep::ProposePair(wish.into()))).await?;
        self.pair()
    }

    pub(super) async fn approve_pair(
        &self,
        caller: &Caller,
        asked: wire::ApprovePairRequest,
    ) -> Result<wire::Pair, ServiceError> {
        let voted = Voted::new(asked.set_id, Vec::new(), asked.vote);
        let step = |proof| RegionStep::ApprovePair(Fingerprint::default(), proof);
        let proof = self.read_vote(caller, voted, step).await?;
        let other = fingerprint(&asked.fingerprint)?;
        (self.take(caller, RegionStep::ApprovePair(other, proof))).await?;
        self.pair()
    }

    pub(super) async fn switch_over(
        &self,
        caller: &Caller,
        asked: wire::SwitchOverRequest,
    ) -> Result<wire::Pair, ServiceError> {
        let site =
            RegionName::new(&asked.site).map_err(|why| ServiceError::invalid("site", why))?;
        self.take(caller, RegionStep::SwitchOver(site.clone()))
            .await?;
        let (replica, clock) = (self.0.replica.get()?, &self.0.env.clock);
        let end = (caller.deadline - PENDING_ANSWER_MAX).min(Instant::now() + SWITCHOVER_PATIENCE);
        let has_ended = |state: &State| {
            let partner = state.regions().partner();
            !state.is_switching(clock.now()) && partner.is_none_or(|it| it.handover.is_none())
        };
        until(&replica, end, has_ended).await;
        // Recorded time decides whether this site can still step down.
        if replica.with_state(|it| !it.is_switching(clock.now()) && it.is_switching(it.time())) {
            self.0.tick(&replica, caller.deadline).await?;
        }
        replica.with_state(|state| {
            let pair = pair_status(&self.0, state).unwrap_or_default();
            let home = if pair.is_home {
                &pair.name
            } else {
                &pair.other_name
            };
            match pair.state() {
                PairState::Paired if home == site.as_str() => Ok(pair),
                PairState::Switching => Err(ServiceError::Switching(site)),
                PairState::Paired => Err(why_not_switched(state, site).into()),
                PairState::Proposed | PairState::TakenOver | PairState::Unspecified => {
                    Err(Refusal::from(PairRefusal::NoStandby).into())
                }
            }
        })
    }

    fn pair(&self) -> Result<wire::Pair, ServiceError> {
        let pair = (self.0.replica.get()?).with_state(|state| pair_status(&self.0, state));
        Ok(pair.ok_or(Refusal::from(PairRefusal::NoProposal))?)
    }
}

fn why_not_switched(state: &State, standby: RegionName) -> Refusal {
    let lagging = state.regions().holds_up_handover().cloned();
    let lags = || PairRefusal::Lags(lagging.unwrap_or(standby));
    state.check_switchover().err().unwrap_or_else(lags).into()
}
