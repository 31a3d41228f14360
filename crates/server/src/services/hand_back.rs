//! At a new or restored home: compares the keys that a region has from an earlier link, and takes those that home lacks.

use super::link::{LinkApi, signer_of};
use crate::commit::commit;
use crate::error::ServiceError;
use crate::limits::LINK_COMMIT_PATIENCE;
use crate::material::Unsealed;
use conclave_core::keys::{Holding, KeyCopy};
use conclave_core::regions::{HandBack, LinkEvent, Reply, Update};
use conclave_core::{Body, Command, Level, Outcome, Refusal, State};
use conclave_proto::peer::v1::{HandBackReply, RenewRequest};
use std::time::Duration;
use tokio::time::Instant;

impl LinkApi {
    pub(super) async fn take_back(
        &self,
        signed: &RenewRequest,
    ) -> Result<HandBackReply, ServiceError> {
        let (context, replica) = (&self.context, self.context.replica.get()?);
        let asked = HandBack::decode(&signed.request)
            .ok()
            .filter(|it| it.items.iter().all(Update::is_item));
        let asked = asked.ok_or_else(|| {
            ServiceError::invalid("request", "this node cannot read it: upgrade home")
        })?;
        let offer = signer_of(
            &replica,
            asked.link,
            &HandBack::signed_form(&signed.request),
            &signed.signature,
        )?;
        self.rate.wait(asked.link, Duration::MAX).await;
        let deadline = Instant::now() + LINK_COMMIT_PATIENCE;
        let unsealed = context.signer(&replica, deadline).await?;
        context.catch_up(&replica, deadline).await?;
        let keys = unsealed.hand_back_keys(asked.link)?;
        if asked.encapsulated.is_empty() {
            let mut reply = replica.with_state(|state| compare(state, &unsealed, &asked))?;
            reply.receiving_key = keys.receiving_key().into();
            return Ok(reply);
        }

        let HandBack {
            link,
            keyring,
            items,
            encapsulated,
            ..
        } = asked;
        // No erasure follows a refusal, so refused material would stay in the log.
        replica.with_state(|state| {
            state
                .regions()
                .check_hand_back(link, &keyring)
                .map_err(Refusal::from)?;
            state.check_level(Level::FOURTH)
        })?;
        let mut wrapped = Reply {
            updates: items,
            encapsulated,
            ..Reply::default()
        };
        unsealed.unwrap_reply(&*context.env.entropy, &mut wrapped, (&keys, offer.region))?;
        let event = LinkEvent::HandBack {
            link,
            keyring,
            items: wrapped.updates,
        };
        let command = Command::new(context.config.node, Body::Link(event));
        let Outcome::Written(taken) = commit(&context.replica, command, true, deadline).await?
        else {
            return Err(ServiceError::Outdated);
        };
        taken?;
        Ok(HandBackReply::default())
    }
}

fn compare(
    state: &State,
    unsealed: &Unsealed,
    asked: &HandBack,
) -> Result<HandBackReply, ServiceError> {
    state
        .regions()
        .handing_back(asked.link)
        .map_err(Refusal::from)?;
    let mut reply = HandBackReply::default();
    for (place, item) in (0..).zip(&asked.items) {
        let mut holdings = Vec::new();
        if let Update::Key(copy) = item {
            holdings = holdings_of(state, unsealed, copy)?;
        } else if let Update::DataKey(id, Some(data_key)) = item {
            holdings.push(state.holding_of_data_key(*id, data_key));
        }
        reply
            .lacking
            .extend(holdings.contains(&Holding::Lacks).then_some(place));
        reply
            .conflicting
            .extend(holdings.contains(&Holding::Conflict).then_some(place));
    }
    Ok(reply)
}

/// One for each version of the copy, which has digests in place of its material.
fn holdings_of<'a>(
    state: &'a State,
    unsealed: &Unsealed,
    copy: &KeyCopy,
) -> Result<Vec<Holding<'a>>, ServiceError> {
    let mut holdings = Vec::new();
    for (number, theirs) in &copy.versions {
        let mut holding = state.keys().holding_of_version(copy, *number);
        if let Holding::Material(ours) = holding {
            let digest = unsealed.digest_of((&copy.info, *number), ours)?;
            if theirs.wrapped.as_ref().is_none_or(|it| it.blob != digest) {
                holding = Holding::Conflict;
            }
        }
        holdings.push(holding);
    }
    Ok(holdings)
}
