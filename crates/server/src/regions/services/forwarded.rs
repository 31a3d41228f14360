//! `ForwardService`: home carries out the changes that its regions pass on (docs/adr/0081).

use super::link::{Served, signer_of};
use super::tickets::Tickets;
use crate::admission::Unproved;
use crate::callers::{Party, Rate};
use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::limits::{DEADLINE_MAX, FORWARD_BURST, FORWARD_CALLS_MAX, FORWARD_INTERVAL};
use crate::regions::forwardable::Subject;
use crate::services::{AccessApi, CryptoApi, KeyApi};
use bytes::Bytes;
use conclave_core::regions::ForwardedCall;
use conclave_core::{Authentication, Fingerprint, Reason, Refusal};
use conclave_door_kit::{WithoutWaiting, has_reason};
use conclave_env::Turns;
use conclave_proto::peer::v1::forward_service_server::ForwardService;
use conclave_proto::peer::v1::{ForwardReply, RenewRequest};
use conclave_proto::{ApiRequest, Presented, v1};
use conclave_raft::Replica;
use futures::future::BoxFuture;
use futures::{FutureExt as _, TryFutureExt as _};
use prost::Message;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tonic::{Request, Response, Status};
use zeroize::{Zeroize as _, Zeroizing};

/// After these, the region tries again: at another node, or at the other site.
const PASSING: [Reason; 5] = [
    Reason::AskHome,
    Reason::NodeSealed,
    Reason::NodeStopping,
    Reason::NoQuorum,
    Reason::OutcomeUnknown,
];

/// A call that has not begun. It yields the encoded answer.
type Prepared<'a> = Result<BoxFuture<'a, Result<Vec<u8>, Status>>, ServiceError>;

pub(crate) struct ForwardApi {
    context: Arc<NodeContext>,
    access: AccessApi,
    crypto: CryptoApi,
    key: KeyApi,
    tickets: Tickets,
    rate: Rate<Fingerprint>,
    places: Turns<Fingerprint>,
}

#[tonic::async_trait]
impl ForwardService for ForwardApi {
    async fn forward(
        &self,
        request: Request<RenewRequest>,
    ) -> Result<Response<ForwardReply>, Status> {
        let (signed, replica) = (request.get_ref(), self.context.replica.get()?);
        let call = ForwardedCall::decode(&signed.request).ok();
        let mut call = call
            .filter(ForwardedCall::is_bounded)
            .ok_or_else(unreadable)?;
        let message = Zeroizing::new(ForwardedCall::signed_form(&signed.request));
        let served = signer_of(&self.context, &replica, (call.link, &message), signed);
        let served = served.map_err(ServiceError::from)?;
        Unproved::release(&request);

        let mut reply = ForwardReply::default();
        if !call.ticket.is_empty() {
            let patience = Duration::from_millis(call.timeout_ms).min(DEADLINE_MAX);
            let (deadline, place) = (
                Instant::now() + patience,
                self.places.try_take(call.link, 1),
            );
            if place.is_none() || !self.rate.wait(call.link, patience).await {
                let what = "changes from this region";
                return Err(ServiceError::Overloaded { what }.into());
            }
            if self.tickets.redeem(&call.ticket, call.nonce) {
                // A forged link must not let anybody call in the name of others.
                let unsealed = self.context.signer(&replica, deadline).await?;
                served.check_decided(&unsealed).await?;
                reply = self
                    .carry_out((&replica, &served), &mut call, deadline)
                    .await?;
            }
        }
        reply.ticket = self.tickets.issue().into();
        Ok(Response::new(reply))
    }
}

macro_rules! dispatch {
    ($($api:ident: $module:ident::$Service:ident::$call:ident;)+) => {
        impl ForwardApi {
            fn dispatch(&self, call: &ForwardedCall, deadline: Instant) -> Prepared<'_> {
                match call.method.as_str() {
                    $(stringify!($call) => {
                        self.prepare((call, deadline), |request| v1::$module::$Service::$call(&self.$api, request))
                    })+
                    _ => Err(not_forwardable()),
                }
            }
        }
    };
}

conclave_proto::for_each_forwarded_call!(dispatch);

impl ForwardApi {
    pub(crate) fn new(context: Arc<NodeContext>) -> Self {
        Self {
            access: AccessApi(context.clone()),
            crypto: CryptoApi::new(context.clone()),
            key: KeyApi(context.clone()),
            tickets: Tickets::new(context.env.entropy.draw()),
            rate: Rate::new(FORWARD_INTERVAL, FORWARD_BURST),
            places: Turns::new(FORWARD_CALLS_MAX, None),
            context,
        }
    }

    /// A region without the right causes no entry in the log, and takes no place of the principal that it names.
    async fn carry_out(
        &self,
        (replica, served): (&Replica, &Served),
        call: &mut ForwardedCall,
        deadline: Instant,
    ) -> Result<ForwardReply, Status> {
        self.context.catch_up(replica, deadline).await?;
        let allowed = replica.with_state(|state| {
            // After a switchover, the link is at the other site.
            let (_, link) = state.regions().served(call.link).map_err(Refusal::from)?;
            // The standby may do more, and this node has verified only the link that it saw first.
            if link.later.voucher != served.link.later.voucher {
                return Err(ServiceError::Contended);
            }
            let caller = state.call(&call.principal, &authentication(call), &call.source);
            Ok(state.check_forwarding(call.link, &call.topic, &caller))
        })?;
        let prepared = allowed
            .map_err(ServiceError::OnlyAtHome)
            .and_then(|()| self.dispatch(call, deadline));
        call.message.zeroize();
        let answer = match prepared {
            Ok(prepared) => prepared.await,
            Err(ServiceError::OnlyAtHome(declined)) => {
                return Ok(ForwardReply {
                    declined,
                    ..ForwardReply::default()
                });
            }
            Err(error) => Err(error.into()),
        };
        let mut reply = ForwardReply::default();
        match answer {
            Ok(answer) => reply.answer = Bytes::from_owner(Zeroizing::new(answer)),
            Err(status) if PASSING.iter().any(|it| has_reason(&status, *it)) => return Err(status),
            Err(status) => {
                (reply.code, reply.message) = (status.code().into(), status.message().to_owned());
                reply.details = status.details().to_vec().into();
            }
        }
        let caught_up = self.context.catch_up(replica, deadline).await;
        caught_up.map_err(|why| ServiceError::Unknown {
            why: why.to_string(),
        })?;
        let through = replica.with_state(|state| state.changed_through(call.link, &call.topic));
        reply.through = Some(through.0);
        Ok(reply)
    }

    /// Makes the caller's own request, if it is about the topic that the region has named.
    fn prepare<'a, Q: ApiRequest + Default, A: Message + 'static>(
        &self,
        (call, deadline): (&ForwardedCall, Instant),
        method: impl FnOnce(Request<Q>) -> BoxFuture<'a, Result<Response<A>, Status>>,
    ) -> Prepared<'a> {
        let mut asked = Q::decode(call.message.as_slice()).map_err(|_| unreadable())?;
        let newest = self.newest_revision(call, Subject::of(&asked))?;
        if let Some(expected) = asked.expected_revision().filter(|it| **it != 0) {
            *expected = newest;
        }
        asked.identify(|| call.request.as_bytes().to_vec());
        let answer = method(presented(call, deadline).request(asked));
        Ok(answer.map_ok(|it| it.get_ref().encode_to_vec()).boxed())
    }

    /// The subject's revision, if the region has seen it. Otherwise one that the subject does not have.
    fn newest_revision(
        &self,
        call: &ForwardedCall,
        subject: Option<Subject>,
    ) -> Result<u64, ServiceError> {
        let (subject, replica) = (
            subject.ok_or_else(not_forwardable)?,
            self.context.replica.get()?,
        );
        match (replica.with_state(|state| subject.find(state)), subject) {
            (Some((topic, revision)), _) if topic == call.topic => {
                Ok(revision.min(call.unchanged_since).0.max(1))
            }
            (None, Subject::KeyId(id)) => Err(ServiceError::NoKeyWithId(id)),
            // An earlier attempt may have deleted it.
            (None, Subject::DataKey(_)) => Ok(1),
            (Some(_) | None, _) => Err(not_forwardable()),
        }
    }
}

fn authentication(call: &ForwardedCall) -> Authentication {
    Authentication::Forwarded {
        link: call.link,
        proof: call.proof,
    }
}

fn presented(call: &ForwardedCall, deadline: Instant) -> Presented {
    let mut request = Request::new(());
    request.set_timeout(deadline.saturating_duration_since(Instant::now()));
    if let Ok(parent) = call.traceparent.parse() {
        request.metadata_mut().insert("traceparent", parent);
    }
    let (mut presented, ()) = Presented::split(request);
    presented.set_attempt(call.attempt);
    if !call.waits_for_regions {
        presented.attach(WithoutWaiting);
    }
    presented.attach(Party::new(
        call.principal.clone(),
        authentication(call),
        call.source.clone(),
    ));
    presented
}

fn unreadable() -> ServiceError {
    ServiceError::invalid("request", "this node cannot read it: upgrade home")
}

fn not_forwardable() -> ServiceError {
    ServiceError::OnlyAtHome("Home does not take this request from a region".to_owned())
}
