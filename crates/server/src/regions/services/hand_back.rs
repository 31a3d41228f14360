//! At a new or restored home: compares the keys that a region has from an earlier link, and takes those that home lacks.

use super::link::{LinkApi, signer_of};
use crate::commit::commit;
use crate::error::ServiceError;
use crate::limits::LINK_COMMIT_PATIENCE;
use conclave_core::keys::{Holding, KeyCopy};
use conclave_core::refusal::RegionRefusal;
use conclave_core::regions::{HandBack, Home, LinkEvent, Reply, Update};
use conclave_core::{
    Body, ClusterId, Command, Feature, Fingerprint, KeyState, Outcome, Refusal, State,
};
use conclave_keystore::{LinkKeys, Unsealed};
use conclave_proto::peer::v1::{HandBackReply, RenewRequest};
use conclave_raft::Replica;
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
        if !asked.proofs.is_empty() {
            return self.compare_without_link(&replica, &asked).await;
        }
        let message = HandBack::signed_form(&signed.request);
        let offer = signer_of(context, &replica, (asked.link, &message), signed)?
            .link
            .offer;
        self.rate.wait(asked.link, Duration::MAX).await;
        let deadline = Instant::now() + LINK_COMMIT_PATIENCE;
        let unsealed = context.signer(&replica, deadline).await?;
        context.catch_up(&replica, deadline).await?;
        replica.with_state(|state| context.check_service_key(state, &unsealed))?;
        // The custodians of a former home have approved the keys of this site's offer.
        let salt = replica.with_state(|state| {
            let regions = state.regions();
            regions
                .partner_with(asked.link)
                .and(regions.home().map(Home::salt))
        });
        let keys = match salt {
            Some(salt) => unsealed.region_keys(salt, context.config.incarnation)?,
            None => unsealed.hand_back_keys(asked.link)?.into(),
        };
        if asked.encapsulated.is_empty() {
            let mut reply = replica.with_state(|state| {
                state
                    .regions()
                    .handing_back(asked.link)
                    .map_err(Refusal::from)?;
                compare(state, &unsealed, &asked)
            })?;
            reply.receiving_key = keys.receiving_key().into();
            return Ok(reply);
        }
        self.commit_items((&*unsealed, &*keys), (offer.region, asked), deadline)
            .await?;
        Ok(HandBackReply::default())
    }

    /// Moves the material of `region` under this cluster's keys, and commits it.
    async fn commit_items(
        &self,
        (unsealed, keys): (&Unsealed, &LinkKeys),
        (region, asked): (ClusterId, HandBack),
        deadline: Instant,
    ) -> Result<(), ServiceError> {
        let (context, replica) = (&self.context, self.context.replica.get()?);
        let HandBack {
            link,
            keyring,
            mut items,
            encapsulated,
            ..
        } = asked;
        // No erasure follows a refusal, so refused material would stay in the log.
        replica.with_state(|state| {
            state
                .regions()
                .check_hand_back(link, &keyring)
                .map_err(Refusal::from)?;
            for item in &mut items {
                drop_needless_material(state, item);
            }
            state.require(Feature::HandBack)
        })?;
        check_hsm_keks(unsealed, &items)?;
        let mut wrapped = Reply {
            updates: items,
            encapsulated,
            ..Reply::default()
        };
        unsealed.unwrap_reply(&mut wrapped, keys, region, region)?;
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
        Ok(())
    }

    /// For a region that is removed or restored. A stranger gets the same refusal as for any other request.
    async fn compare_without_link(
        &self,
        replica: &Replica,
        asked: &HandBack,
    ) -> Result<HandBackReply, ServiceError> {
        let unsealed = self.context.unsealed().ok().filter(|it| {
            replica.with_state(|state| it.is_possession_proved(state.keys(), &asked.proofs))
        });
        let unsealed = unsealed.ok_or(Refusal::from(RegionRefusal::UnknownLink))?;
        // All such regions share one rate.
        self.rate.wait(Fingerprint::default(), Duration::MAX).await;
        self.context
            .catch_up(replica, Instant::now() + LINK_COMMIT_PATIENCE)
            .await?;
        replica.with_state(|state| compare(state, &unsealed, asked))
    }
}

/// The region erases its copy afterwards, and may be the last site with the HSM KEK.
fn check_hsm_keks(unsealed: &Unsealed, items: &[Update]) -> Result<(), Refusal> {
    for item in items {
        let Update::Key(copy) = item else { continue };
        let mut keks = (copy.versions.iter()).filter_map(|(_, it)| it.wrapped.as_ref()?.hsm_kek());
        if keks.any(|kek| !unsealed.has_hsm_kek(kek)) {
            return Err(RegionRefusal::InHsm(copy.info.name.clone()).into());
        }
    }
    Ok(())
}

/// Otherwise a version that home has destroyed would come back into the log, beside one that home lacks.
fn drop_needless_material(state: &State, item: &mut Update) {
    let Update::Key(copy) = item else { return };
    for place in 0..copy.versions.len() {
        if state
            .keys()
            .holding_of_version(copy, copy.versions[place].0)
            != Holding::Lacks
        {
            copy.versions[place].1.wrapped = None;
        }
    }
}

fn compare(
    state: &State,
    unsealed: &Unsealed,
    asked: &HandBack,
) -> Result<HandBackReply, ServiceError> {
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

/// What home has of a copy, which has digests in place of its material.
fn holdings_of<'a>(
    state: &'a State,
    unsealed: &Unsealed,
    copy: &KeyCopy,
) -> Result<Vec<Holding<'a>>, ServiceError> {
    let mut holdings = Vec::new();
    for (number, theirs) in &copy.versions {
        let mut holding = state.keys().holding_of_version(copy, *number);
        if let Holding::Material(ours) = holding
            && theirs.state != KeyState::Destroyed
        {
            let digest = unsealed.digest_of((&copy.info, *number), ours)?;
            if theirs.wrapped.as_ref().is_none_or(|it| it.blob != digest) {
                holding = Holding::Conflict;
            }
        }
        holdings.push(holding);
    }
    if !state.keys().unknown_compromises(copy).is_empty() {
        holdings.push(Holding::Lacks);
    }
    Ok(holdings)
}
