//! `LinkService`: home answers the nodes of its regions.

use crate::callers::Rate;
use crate::commit::commit;
use crate::context::NodeContext;
use crate::custody;
use crate::error::ServiceError;
use crate::limits::{
    LINK_BURST, LINK_COMMIT_PATIENCE, LINK_HOLD_MAX, LINK_HOLD_PARTS, LINK_INTERVAL,
};
use crate::regions::notice::Notice;
use crate::regions::waiting::until;
use conclave_core::custody::Signatures;
use conclave_core::refusal::RegionRefusal;
use conclave_core::regions::{self, Link, LinkEvent, Reply, Update, authority_digests};
use conclave_core::{Body, Command, Custody, Fingerprint, Outcome, Refusal, State};
use conclave_crypto::link;
use conclave_crypto::succession::verify_checkpoint;
use conclave_keystore::{Unsealed, exits};
use conclave_proto::peer::v1::link_service_server::LinkService;
use conclave_proto::peer::v1::{HandBackReply, MergeReply, RenewReply, RenewRequest};
use conclave_raft::Replica;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

pub(crate) struct LinkApi {
    pub(super) context: Arc<NodeContext>,
    pub(super) rate: Rate<Fingerprint>,
}

/// A link and the custody that must have signed it, from one state.
pub(super) struct Served {
    pub(super) link: Link,
    decision: String,
    signatures: Signatures,
    custody: Custody,
}

impl Served {
    /// Checks the custodians' signatures, whatever the state says of the link.
    pub(super) async fn check_decided(&self, unsealed: &Unsealed) -> Result<(), ServiceError> {
        let checked = unsealed.check_decided(&self.custody, &self.decision, &self.signatures);
        checked.await?;
        check_vouched(&self.link)
    }
}

#[tonic::async_trait]
impl LinkService for LinkApi {
    async fn renew(&self, request: Request<RenewRequest>) -> Result<Response<RenewReply>, Status> {
        let reply = self.answer(request.get_ref()).await;
        let reply = reply.map_err(|it| self.refusal(it))?.encode().into();
        Ok(Response::new(RenewReply {
            reply,
            ..RenewReply::default()
        }))
    }

    async fn hand_back(
        &self,
        request: Request<RenewRequest>,
    ) -> Result<Response<HandBackReply>, Status> {
        Ok(Response::new(self.take_back(request.get_ref()).await?))
    }

    async fn exchange_hsm_cards(
        &self,
        request: Request<RenewRequest>,
    ) -> Result<Response<RenewReply>, Status> {
        let cards = self.exchange_cards(request.get_ref()).await?;
        let reply = cards.encode().into();
        Ok(Response::new(RenewReply {
            reply,
            ..RenewReply::default()
        }))
    }

    async fn announce(
        &self,
        request: Request<RenewRequest>,
    ) -> Result<Response<RenewReply>, Status> {
        Ok(Response::new(self.hear(request.get_ref()).await?))
    }

    async fn compare(
        &self,
        request: Request<RenewRequest>,
    ) -> Result<Response<RenewReply>, Status> {
        let reply = self.show_states(request.get_ref()).await?.encode().into();
        Ok(Response::new(RenewReply {
            reply,
            ..RenewReply::default()
        }))
    }

    async fn merge(&self, request: Request<RenewRequest>) -> Result<Response<MergeReply>, Status> {
        Ok(Response::new(self.merge_states(request.get_ref()).await?))
    }
}

impl LinkApi {
    pub(crate) fn new(context: Arc<NodeContext>) -> Self {
        let rate = Rate::new(LINK_INTERVAL, LINK_BURST);
        Self { context, rate }
    }

    /// A region has proved who it is before it can get either of these errors.
    fn refusal(&self, error: ServiceError) -> Status {
        let notice = if matches!(error, ServiceError::Sealed { .. })
            && custody::is_sealed_on_purpose(&self.context)
        {
            Some(Notice::Sealed)
        } else {
            matches!(
                error,
                ServiceError::Refused(Refusal::Region(RegionRefusal::KeepsKeys))
            )
            .then_some(Notice::KeepsKeys)
        };
        notice
            .into_iter()
            .fold(error.into(), |status, it| it.add_to(status))
    }

    async fn answer(&self, signed: &RenewRequest) -> Result<Reply, ServiceError> {
        let request = regions::Request::decode(&signed.request).ok();
        let request = request
            .filter(regions::Request::is_bounded)
            .ok_or_else(|| {
                ServiceError::invalid("request", "this node cannot read it: upgrade home")
            })?;
        let replica = self.context.replica.get()?;
        let answered = self.answer_as_home(replica.clone(), &request, signed).await;
        // This site may have stepped down, also in the entry of this very request.
        if answered.is_err()
            && let Some(mut reply) = self.hand_over(&replica, (&request, signed)).await?
        {
            let mut updates = replica.with_state(|state| state.inheritance(request.level));
            updates.append(&mut reply.updates);
            reply.updates = updates;
            return Ok(reply);
        }
        answered
    }

    async fn answer_as_home(
        &self,
        replica: Replica,
        request: &regions::Request,
        signed: &RenewRequest,
    ) -> Result<Reply, ServiceError> {
        let context = &self.context;
        let served = signer_of(context, &replica, (request.link, &signed.request), signed)?;
        let checkpoint = verify_checkpoint(&served.link.offer.audit_key, &request.checkpoint);
        let (records, _) = checkpoint.map_err(|why| ServiceError::invalid("checkpoint", why))?;
        // A region that asks too often must not fill the log. A refusal would cost a busy region its connection.
        self.rate.wait(request.link, Duration::MAX).await;
        let deadline = Instant::now() + LINK_COMMIT_PATIENCE;
        context.signer(&replica, deadline).await?;
        // Both come from one state. A copy with the revisions of an earlier home would look like one from another link, and the region
        // would erase it.
        let judge = |state: &State| {
            let regions = state.regions();
            let link = regions.link(request.link);
            let is_known = link.is_none_or(|(_, it)| it.has_given_all(request));
            (regions.moved(context.config.cluster, request), is_known)
        };
        if !matches!(replica.with_state(judge), (None, true)) {
            context.catch_up(&replica, deadline).await?;
            match replica.with_state(judge) {
                (Some(moved), _) => {
                    return Ok(Reply {
                        updates: vec![Update::Moved(moved)],
                        ..Reply::default()
                    });
                }
                (None, false) => return Err(Refusal::from(RegionRefusal::KeepsKeys).into()),
                (None, true) => {}
            }
        }

        // The log has the request before the region has a lease. So every node of home knows of the lease, and the reply has all
        // earlier changes.
        let event = LinkEvent::Renew {
            request: request.clone().into(),
            records,
        };
        let command = Command::new(context.config.node, Body::Link(event));
        let Outcome::Written(renewed) = commit(&context.replica, command, false, deadline).await?
        else {
            return Err(ServiceError::Outdated);
        };
        renewed?;
        context.catch_up(&replica, deadline).await?;

        let held_ms = self.hold(&replica, request).await;
        let (reply, contact) =
            replica.with_state(|state| (state.reply(request), context.contact(state)));
        let mut reply = Reply {
            held_ms,
            ..reply.map_err(Refusal::from)?
        };
        if request.wants_changes && contact.digest() != request.contact {
            reply.updates.push(Update::Contact(contact));
        }
        self.wrap_secrets(&served, request, reply).await
    }

    /// Only here does material leave home. So this node checks the custodians' signatures itself, whatever the state says of the link.
    async fn wrap_secrets(
        &self,
        served: &Served,
        request: &regions::Request,
        mut reply: Reply,
    ) -> Result<Reply, ServiceError> {
        let (link, unsealed) = (&served.link, self.context.unsealed()?);
        // A removed region only reports that it has erased its keys.
        if !reply.grants.is_empty() || reply.updates.iter().any(Update::is_item) {
            served.check_decided(&unsealed).await?;
        }
        // A region without a keyring has no use for credentials.
        let needs_keys = request.wants_changes
            && !reply.grants.is_empty()
            && !request.keyrings.is_empty()
            && link.has_credentials;
        // After the reply, so that the keys are not older than its rules.
        let lacking = |state: &State| {
            let now = state.regions().link(request.link);
            // The standby gets more, and this node has verified only the link that it saw first.
            now.filter(|(_, it)| it.later.voucher == link.later.voucher)?;
            unsealed.lacking_keys(state, request)
        };
        let replica = self.context.replica.get()?;
        let lacking = needs_keys.then(|| replica.with_state(lacking)).flatten();
        exits::send_to_region(&unsealed, &mut reply, &link.offer.receiving_key, lacking)?;
        Ok(reply)
    }

    /// Waits for a change, so that the region gets it without another request. Returns for how long.
    async fn hold(&self, replica: &Replica, request: &regions::Request) -> u64 {
        let shortest_ms = replica.with_state(|state| {
            let (_, link) = state.regions().link(request.link)?;
            link.shares.values().map(|it| it.leases.length_ms()).min()
        });
        let hold = shortest_ms.map_or(LINK_HOLD_MAX, |it| {
            Duration::from_millis(it / LINK_HOLD_PARTS).min(LINK_HOLD_MAX)
        });
        let has_news = |state: &State| {
            let regions = state.regions();
            let link = regions.link(request.link);
            // Home steps down only in the entry of a request.
            let is_awaited = |it| regions.is_standby(it) && state.is_switching(state.time());
            link.is_none_or(|(_, it)| regions.has_news(it, request) || is_awaited(it))
                || (request.wants_changes
                    && link.is_some_and(|(_, it)| regions.has_pair_news(it, request)))
                || self.context.seal.reason().is_some()
        };
        let began = self.context.env.clock.uptime();
        // A node's first request measures the round trip, and gets its first lease.
        if request.round_trip_ms > 0 {
            until(replica, Instant::now() + hold, has_news).await;
        }
        self.context.env.clock.uptime().0.saturating_sub(began.0)
    }
}

/// Refuses a link that has come with a switchover, unless the site that the custodians have approved has signed it.
pub(super) fn check_vouched(link: &Link) -> Result<(), ServiceError> {
    let is_right = link.later.voucher.as_ref().is_none_or(|it| {
        let signed = || {
            link::verify(
                &it.proof.offer.signing_key,
                &link.vouched_form(link.later.epoch),
                &it.signature,
            )
        };
        it.proof.names_its_offer() && (link.is_to_other_site() || signed().is_ok())
    });
    let unsigned = || Refusal::from(RegionRefusal::Unsigned).into();
    is_right.then_some(()).ok_or_else(unsigned)
}

/// A link that home serves, if its region has signed the message. A stranger learns nothing, not even whether a link exists.
pub(super) fn signer_of(
    context: &NodeContext,
    replica: &Replica,
    (id, message): (Fingerprint, &[u8]),
    signed: &RenewRequest,
) -> Result<Served, Refusal> {
    let served = replica.with_state(|state| {
        let (name, link) = state.regions().link(id)?;
        let (decision, signatures) = link.decided(name);
        Some(Served {
            link: link.clone(),
            decision,
            signatures: signatures.clone(),
            custody: state.custody()?.clone(),
        })
    });
    let served = served
        .filter(|it| link::verify(&it.link.offer.signing_key, message, &signed.signature).is_ok());
    let served = served.ok_or(RegionRefusal::UnknownLink)?;
    replica.with_state(|state| state.regions().served(id).map(drop))?;
    let is_new = served.link.heard_at.is_none() && served.link.later.voucher.is_none();
    if served.custody.signers().is_some() && is_new {
        check_authorities(context, replica, &served.link, signed)?;
    }
    Ok(served)
}

/// The region's administrator has named home's authorities. With one of their own, they could pose as home and as its callers.
fn check_authorities(
    context: &NodeContext,
    replica: &Replica,
    link: &Link,
    signed: &RenewRequest,
) -> Result<(), RegionRefusal> {
    let message = regions::Request::authorities_form(&signed.authorities);
    let is_signed = link::verify(
        &link.offer.signing_key,
        &message,
        &signed.authorities_signature,
    )
    .is_ok();
    let mut ours = authority_digests(&context.env.network.trust());
    // A region that has followed a switchover began at the other site.
    let other = |state: &State| Some(authority_digests(state.regions().home()?.trust()));
    ours.extend(replica.with_state(other).unwrap_or_default());
    let is_ours = |it: &[u8]| it.try_into().is_ok_and(|it: &[u8; 32]| ours.contains(it));
    if is_signed && signed.authorities.chunks(32).all(is_ours) {
        Ok(())
    } else {
        Err(RegionRefusal::ForeignAuthority)
    }
}
