//! `LinkService` in a return: the returning site shows its states, and home merges them (docs/adr/0095).

use super::callers::site_of;
use super::link::{LinkApi, signer_of};
use crate::commit::commit;
use crate::error::ServiceError;
use crate::limits::LINK_COMMIT_PATIENCE;
use conclave_core::refusal::PairRefusal;
use conclave_core::regions::{CompareReply, CompareRequest, LinkEvent, MergeRequest};
use conclave_core::{Body, Command, Feature, Later, Outcome, Refusal};
use conclave_proto::peer::v1::{MergeReply, RenewRequest};
use std::time::Duration;
use tokio::time::Instant;

impl LinkApi {
    pub(super) async fn show_states(
        &self,
        signed: &RenewRequest,
    ) -> Result<CompareReply, ServiceError> {
        let (context, replica) = (&self.context, self.context.replica.get()?);
        let asked = CompareRequest::decode(&signed.request).map_err(|_| unreadable())?;
        let message = CompareRequest::signed_form(&signed.request);
        let site = replica.with_state(|it| site_of(context, it, (asked.link, &message), signed))?;
        self.rate.wait(site.known, Duration::MAX).await;
        (context.catch_up(&replica, Instant::now() + LINK_COMMIT_PATIENCE)).await?;
        replica.with_state(|state| {
            state.require(Feature::Merges)?;
            if !state.yields_to(site.known) {
                return Err(Refusal::from(PairRefusal::IsHome).into());
            }
            let (page, next) = state.states_page(&asked.cursor).unzip();
            let (next, later) = (next.flatten(), Later::default());
            Ok(CompareReply { page, next, later })
        })
    }

    pub(super) async fn merge_states(
        &self,
        signed: &RenewRequest,
    ) -> Result<MergeReply, ServiceError> {
        let (context, replica) = (&self.context, self.context.replica.get()?);
        let asked = MergeRequest::decode(&signed.request).map_err(|_| unreadable())?;
        let (link, message) = (asked.link, MergeRequest::signed_form(&signed.request));
        let served = signer_of(context, &replica, (link, &message), signed)?;
        self.rate.wait(link, Duration::MAX).await;
        let deadline = Instant::now() + LINK_COMMIT_PATIENCE;
        let unsealed = context.signer(&replica, deadline).await?;
        context.catch_up(&replica, deadline).await?;
        if !replica.with_state(|state| state.has(Feature::Merges)) {
            return Ok(MergeReply::default());
        }
        served.check_decided(&unsealed).await?;
        let found = replica.with_state(|state| state.differences_over(link, &asked.page))?;
        let learns = || replica.with_state(|state| state.learns_from(link, &asked.page));
        if !asked.is_preview && (!found.is_empty() || learns()) {
            let page = asked.page.into();
            let command = Command::new(
                context.config.node,
                Body::Link(LinkEvent::Merge { link, page }),
            );
            let Outcome::Written(done) = commit(&context.replica, command, true, deadline).await?
            else {
                return Err(ServiceError::Outdated);
            };
            done?;
        }
        let differences = found.into_iter().map(|it| it.line).collect();
        Ok(MergeReply { differences })
    }
}

fn unreadable() -> ServiceError {
    ServiceError::invalid("request", "this node cannot read it: upgrade this cluster")
}
