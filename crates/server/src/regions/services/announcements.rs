//! `LinkService` in a pair: hears the other site's announcements, and gives the standby what it needs to step up (docs/adr/0079).

use super::callers::{Caller, site_of};
use super::link::{LinkApi, check_vouched};
use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::limits::LINK_COMMIT_PATIENCE;
use conclave_core::refusal::RegionRefusal;
use conclave_core::regions::{
    Announcement, CounterClaim, Home, PairEvent, Reply, Request, Site, Update, Voucher,
};
use conclave_core::{Fingerprint, Later, Refusal, Revision, State};
use conclave_crypto::link;
use conclave_keystore::KeystoreError;
use conclave_proto::peer::v1::{RenewReply, RenewRequest};
use conclave_raft::Replica;
use std::time::Duration;
use tokio::time::Instant;

impl LinkApi {
    /// A sealed node hears a claim, too. So a home is usually fenced before it can use a key.
    pub(super) async fn hear(&self, signed: &RenewRequest) -> Result<RenewReply, ServiceError> {
        let (context, replica) = (&self.context, self.context.replica.get()?);
        let heard = Announcement::decode(&signed.request).map_err(|_| {
            ServiceError::invalid("request", "this node cannot read it: upgrade this cluster")
        })?;
        let (id, message) = (heard.link, Announcement::signed_form(&signed.request));
        let Caller {
            known,
            signed_claim,
        } = replica.with_state(|state| {
            let caller = site_of(context, state, (id, &message), signed)?;
            let cluster = state
                .regions()
                .announcer(caller.known)
                .map(|(_, it)| it.region);
            let is_its_own =
                |it: &Site| (it.offer.fingerprint(), Some(it.offer.region)) == (id, cluster);
            let caller = heard.site.iter().all(is_its_own).then_some(caller);
            caller.ok_or(Refusal::from(RegionRefusal::UnknownLink))
        })?;
        self.rate.wait(known, Duration::MAX).await;
        (context.catch_up(&replica, Instant::now() + LINK_COMMIT_PATIENCE)).await?;

        if let Some(claim) = signed_claim.or(heard.claim) {
            (context.commit_news(&replica, PairEvent::Claimed(known, claim))).await?;
        }
        let reachable = PairEvent::Reachable(id, heard.contact, heard.web);
        context.commit_news(&replica, reachable).await?;
        let (counter_claim, is_in_pair) = replica.with_state(|state| {
            (
                counter_claim(context, state, known),
                state.regions().partner().is_some(),
            )
        });
        // The refusal of a proposal would hide the counter-claim.
        if let Some(theirs) = heard
            .site
            .filter(|_| counter_claim.is_none() || !is_in_pair)
        {
            let proposed = proposed(context, &replica, theirs, heard.approved)?;
            let committed = context.commit_news(&replica, proposed).await;
            if counter_claim.is_none() {
                committed?;
            }
        }
        Ok(replica.with_state(|state| {
            // The pair may have formed just now, with the caller's new keys.
            let known = state.regions().partner_with(id).map_or(known, |_| id);
            let own = context.unsealed().and_then(|it| context.offer(state, &it));
            // A fenced site must merge, whatever its keys are.
            let own = own.ok().map(|(it, _)| it.fingerprint());
            let own = own.or(state.regions().fence().map(|_| Fingerprint::default()));
            let yielding = own.filter(|_| state.yields_to(known));
            RenewReply {
                reply: state.answer_to(id, known).encode().into(),
                counter_claim: counter_claim.map_or_default(|it| it.encode()).into(),
                yielding_link: yielding.map_or_default(|it| it.0.to_vec()).into(),
            }
        }))
    }

    /// In a site that has stepped down: the reply for the standby, until it has stepped up. This node vouches only for links that it would
    /// serve itself.
    pub(super) async fn hand_over(
        &self,
        replica: &Replica,
        (request, signed): (&Request, &RenewRequest),
    ) -> Result<Option<Reply>, ServiceError> {
        let found = replica.with_state(|state| {
            let partner = state.regions().partner_with(request.link)?;
            let handover = partner.handover.as_ref()?;
            let (key, before) = (
                &partner.proof.offer.signing_key,
                handover.epoch.checked_sub(1)?,
            );
            link::verify(key, &signed.request, &signed.signature).ok()?;
            (request.later.pair == Some((partner.id, before))).then_some(())?;
            let salt = state.regions().home()?.salt();
            Some((handover.clone(), salt, state.custody()?.clone()))
        });
        let Some((mut handover, salt, custody)) = found else {
            return Ok(None);
        };
        let deadline = Instant::now() + LINK_COMMIT_PATIENCE;
        let unsealed = self.context.signer(replica, deadline).await?;
        let keys = unsealed.region_keys(salt, self.context.config.incarnation)?;
        for (name, link) in &mut handover.links {
            let (decision, signatures) = link.decided(name);
            let checked = unsealed
                .check_decided(&custody, &decision, signatures)
                .await
                .map_err(ServiceError::from);
            let signature = match checked.and_then(|()| check_vouched(link)) {
                Ok(()) => keys
                    .sign(&link.vouched_form(handover.epoch))
                    .map_err(KeystoreError::KeyNotMade)?,
                Err(ServiceError::Refused(_)) => Vec::new(),
                Err(error) => return Err(error),
            };
            link.later.voucher = Some(Box::new(Voucher {
                signature,
                ..Voucher::default()
            }));
        }
        Ok(Some(Reply {
            updates: vec![Update::StepUp(handover.into())],
            ..Reply::default()
        }))
    }
}

/// Only for the site from which this one has taken the keyrings.
fn counter_claim(
    context: &NodeContext,
    state: &State,
    caller: Fingerprint,
) -> Option<CounterClaim> {
    let (_, caller) = state.regions().announcer(caller)?;
    (state.regions().home()?.cluster == caller.region).then_some(())?;
    let claim = state.announcement()?.claim;
    let claim = claim.filter(|it| it.has_taken_over && state.is_home_that_merges())?;
    let (offer, _) = context.offer(state, &*context.unsealed().ok()?).ok()?;
    let later = Later::default();
    Some(CounterClaim {
        claim,
        offer,
        later,
    })
}

/// The other site's proposal, with this cluster's part of it.
fn proposed(
    context: &NodeContext,
    replica: &Replica,
    theirs: Site,
    approved: Option<Fingerprint>,
) -> Result<PairEvent, ServiceError> {
    let (unsealed, applied) = (context.unsealed()?, Revision(replica.applied().borrow().0));
    replica.with_state(|state: &State| {
        let home = state.regions().home();
        let salt = home
            .map(Home::salt)
            .or(state.pair_proposal().map(|it| it.salt));
        let salt = salt.unwrap_or(applied);
        let first = home.map_or(theirs.offer.region, Home::first);
        Ok(PairEvent::Proposed {
            offer: context.offer_to(state, &unsealed, (first, salt))?.0,
            contact: context.contact(state),
            theirs,
            approved,
            salt,
        })
    })
}
