//! A region passes a caller's change on to home, and answers when its own copy has the change (docs/adr/0081).

use super::channel::channel_to_home;
use super::forwardable::Subject;
use super::waiting::until;
use crate::callers::Caller;
use crate::context::{HomeLine, NodeContext};
use crate::error::{Relayed, ServiceError};
use crate::limits::{LINK_FAILED_PAUSE, LINK_REQUEST_BYTES_MAX, RESPONSE_BYTES_MAX};
use crate::services::convert;
use conclave_core::regions::{ForwardedCall, Topic};
use conclave_core::rules::Vouched;
use conclave_core::{ClusterId, KeyId, Later, Reason, Revision, State};
use conclave_keystore::KeystoreError;
use conclave_proto::peer::v1::forward_service_client::ForwardServiceClient;
use conclave_proto::peer::v1::{ForwardReply, RenewRequest};
use conclave_proto::{ApiRequest, v1 as wire};
use conclave_raft::Replica;
use futures::FutureExt as _;
use prost::Message;
use std::any::Any;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::{Code, Status};
use zeroize::{Zeroize as _, Zeroizing};

/// Leaves room for the rest of a [`ForwardedCall`], and for its signature.
const MESSAGE_BYTES_MAX: usize = LINK_REQUEST_BYTES_MAX - 2048;

impl NodeContext {
    /// Makes a change with `here`, unless this cluster is a region that can pass it on to home. During a switchover, tries both in turn
    /// until the caller's deadline. `method` is the call's name, as in `create_key`.
    pub(crate) async fn here_or_at_home<Q, A, F>(
        &self,
        (caller, method): (&Caller, &'static str),
        asked: Q,
        here: impl Fn(Q) -> F + Send + Sync,
    ) -> Result<A, ServiceError>
    where
        Q: ApiRequest,
        A: Message + Default + 'static,
        F: Future<Output = Result<A, ServiceError>> + Send,
    {
        let has_home = |it: &Replica| it.with_state(|state| state.regions().home().is_some());
        let replica = self.replica.any().filter(has_home);
        let Some((replica, subject)) = replica.and_then(|it| Some((it, Subject::of(&asked)?)))
        else {
            return here(asked).await;
        };
        let mut asked = Zeroizing::new(asked);
        let mut errand = Errand {
            context: self,
            replica,
            caller,
            method,
            subject,
            expected: Revision(asked.expected_revision().map_or(0, |it| *it)),
            message: Zeroizing::new(asked.encode_to_vec()),
            advice: None,
            unknown_in: None,
        };
        loop {
            if let Some(reply) = errand.try_home().boxed().await? {
                let mut answer = A::decode(reply.answer).map_err(|_| ServiceError::Outdated)?;
                errand.localise(&mut answer);
                return Ok(answer);
            }
            match here(Q::clone(&asked)).await {
                Err(error) if errand.asks_home_about_unknown(&error) => {}
                Err(error) if error.reason() == Reason::AskHome => {
                    errand.check_moved(error).boxed().await?;
                }
                answer => return answer,
            }
        }
    }
}

/// One change of one caller.
struct Errand<'a> {
    context: &'a NodeContext,
    replica: Replica,
    caller: &'a Caller,
    method: &'static str,
    subject: Subject,
    /// 0 if the request expects no revision.
    expected: Revision,
    message: Zeroizing<Vec<u8>>,
    /// Why the change is not passed on. It follows this cluster's own refusal.
    advice: Option<String>,
    /// For a data key that this cluster does not know: any topic under which home takes the change.
    unknown_in: Option<Topic>,
}

/// Where a change goes, by one state.
struct Route {
    home: ClusterId,
    trusted: Revision,
    addresses: Vec<String>,
    proof: Vouched,
    /// `None` until the copy counts in the revisions of this home.
    unchanged_since: Option<Revision>,
}

/// What the attempts at home have left behind.
#[derive(Default)]
struct Attempts {
    /// The place of the next address to try.
    next: usize,
    /// Addresses in a row that could not be reached.
    unreachable: usize,
    /// This home may have made the change. Another cluster may not know its request id.
    unanswered_by: Option<ClusterId>,
    problem: String,
}

impl Errand<'_> {
    /// Returns home's answer, or `None` if this cluster must answer itself.
    async fn try_home(&mut self) -> Result<Option<ForwardReply>, ServiceError> {
        let Some(topic) = self.topic_for_home() else {
            return Ok(None);
        };
        let (context, deadline) = (self.context, self.caller.deadline);
        self.caller.check_no_optimistic_read()?;
        // Only this cluster knows whether a login has ended.
        context.catch_up(&self.replica, deadline).await?;
        let mut attempts = Attempts {
            // The nodes of a region begin at different nodes of home.
            next: usize::try_from(context.config.node.0 % 1_000).unwrap_or(0),
            ..Attempts::default()
        };
        loop {
            let route = self.replica.with_state(|state| self.route(state, &topic));
            let home = route.as_ref().map(|it| it.home);
            if attempts.unanswered_by.is_some_and(|it| Some(it) != home) {
                return Err(attempts.give_up());
            }
            let Some(route) = route else {
                return Ok(None);
            };
            if route.unchanged_since.is_none() {
                if !self.wait_for_copy(&topic, route.home).await {
                    attempts.problem =
                        String::from("this site has not heard from its new home yet");
                    return Err(attempts.give_up());
                }
                // The addresses may be others now.
                attempts.unreachable = 0;
                continue;
            }
            match self.attempt(&topic, &route, &mut attempts).await? {
                Some(reply) if reply.through.is_some() => {
                    return self
                        .conclude((&topic, &route), reply, attempts)
                        .await
                        .map(Some);
                }
                Some(_) if attempts.unanswered_by.is_some() => return Err(attempts.give_up()),
                Some(reply) => {
                    self.advice = Some(Relayed::text(&reply.declined));
                    return Ok(None);
                }
                None if attempts.unreachable >= route.addresses.len()
                    || Instant::now() + LINK_FAILED_PAUSE >= deadline =>
                {
                    return Err(attempts.give_up());
                }
                // The next address can be tried at once.
                None if attempts.unreachable > 0 => {}
                None => sleep(LINK_FAILED_PAUSE).await,
            }
        }
    }

    /// Waits until the copy counts in the revisions of `home`, or the route leads elsewhere. False if the caller cannot wait so long.
    async fn wait_for_copy(&self, topic: &Topic, home: ClusterId) -> bool {
        let has_changed = |state: &State| {
            let route = self.route(state, topic);
            route.is_none_or(|route| route.home != home || route.unchanged_since.is_some())
        };
        // The refusal must reach the caller before its deadline.
        let end = self.caller.deadline.checked_sub(LINK_FAILED_PAUSE);
        until(&self.replica, end.unwrap_or_else(Instant::now), has_changed).await
    }

    /// After this cluster's refusal: succeeds if it was home when the call began, and has stepped down since.
    async fn check_moved(&mut self, refusal: ServiceError) -> Result<(), ServiceError> {
        if self.advice.is_none() {
            let deadline = self.caller.deadline;
            self.context.catch_up(&self.replica, deadline).await?;
            if self.topic_for_home().is_some() {
                return Ok(());
            }
        }
        Err(match &self.advice {
            Some(advice) => ServiceError::OnlyAtHome(format!("{refusal}. {advice}")),
            None => refusal,
        })
    }

    /// Home may have deleted the data key for an earlier attempt, and only home knows whether other regions still have it.
    fn asks_home_about_unknown(&mut self, refusal: &ServiceError) -> bool {
        if self.unknown_in.is_some()
            || !matches!(self.subject, Subject::DataKey(_))
            || !matches!(refusal.reason(), Reason::DataKeyNotFound | Reason::AskHome)
        {
            return false;
        }
        self.unknown_in = self.replica.with_state(|state| {
            let home = state.regions().home();
            let home = home.filter(|_| self.subject.find(state).is_none())?;
            let mut topics = home.keyrings.keys().cloned().map(Topic::Keys);
            topics.find(|it| state.may_forward(it) && self.route(state, it).is_some())
        });
        self.unknown_in.is_some()
    }

    /// `None` if the change is not to be passed on.
    fn topic_for_home(&mut self) -> Option<Topic> {
        let (topic, may_forward) = self.replica.with_state(|state| {
            let known = self.subject.find(state).map(|(topic, _)| topic);
            let topic = known.or_else(|| self.unknown_in.clone())?;
            self.route(state, &topic)?;
            let may_forward = state.may_forward(&topic);
            Some((topic, may_forward))
        })?;
        self.advice = match &topic {
            Topic::Keys(keyring) if !may_forward => Some(format!(
                "Or add the rule `allow REGION forward on {keyring}` at home, so that the region passes changes on"
            )),
            Topic::Keys(_) | Topic::Rules(_) => (self.message.len() > MESSAGE_BYTES_MAX)
                .then(|| format!("A region passes on no request above {MESSAGE_BYTES_MAX} bytes")),
        };
        (may_forward && self.advice.is_none()).then_some(topic)
    }

    fn route(&self, state: &State, topic: &Topic) -> Option<Route> {
        let home = state.home_of(topic)?;
        let found = self.subject.find(state);
        let is_current = found.is_some_and(|(_, it)| it == self.expected);
        let copied = state.copied_through(topic);
        Some(Route {
            home: home.cluster,
            trusted: home.later.trusted,
            addresses: home.web.clone(),
            proof: state.vouch_for(&self.caller.reads(state), self.caller.authentication)?,
            unchanged_since: copied.map(|it| if is_current { it } else { Revision(0) }),
        })
    }

    /// Asks one node of home. `None` if it has neither answered nor declined.
    async fn attempt(
        &self,
        topic: &Topic,
        route: &Route,
        attempts: &mut Attempts,
    ) -> Result<Option<ForwardReply>, ServiceError> {
        let Some(mut line) = self.line(route, attempts).await else {
            attempts.unreachable += 1;
            return Ok(None);
        };
        let mut client = ForwardServiceClient::new(line.channel.clone())
            .max_decoding_message_size(RESPONSE_BYTES_MAX);
        let mut failure = Status::unavailable("it accepts no ticket");
        // The first reply may have only a fresh ticket.
        for _ in 0..2 {
            let signed = self.signed(topic, route, &line.ticket);
            let signed = signed.map_err(|it| attempts.or_unknown(it))?;
            let reply = timeout_at(self.caller.deadline, client.forward(signed)).await;
            match reply.unwrap_or_else(|_| Err(Status::unavailable("no answer in time"))) {
                Ok(reply) => {
                    let reply = reply.into_inner();
                    line.ticket = reply.ticket.to_vec();
                    *self.context.links.home_line.lock() = Some(line.clone());
                    if reply.through.is_some() || !reply.declined.is_empty() {
                        return Ok(Some(reply));
                    }
                }
                Err(status) if status.code() == Code::Unimplemented => {
                    return Ok(Some(ForwardReply {
                        declined: "Home's release takes no changes from a region".to_owned(),
                        ..ForwardReply::default()
                    }));
                }
                Err(status) => {
                    let is_lost =
                        Relayed::of(&status).is_none_or(|it| it.reason == Reason::OutcomeUnknown);
                    if is_lost && !line.ticket.is_empty() {
                        attempts.unanswered_by = Some(route.home);
                    }
                    failure = status;
                    break;
                }
            }
        }
        self.context.links.home_line.lock().take();
        let place = route.addresses.iter().position(|it| *it == line.address);
        (attempts.next, attempts.unreachable) = (place.map_or(0, |it| it + 1), 0);
        let why = Relayed::text(failure.message());
        attempts.problem = format!("home at {}: {why}", line.address);
        Ok(None)
    }

    /// The connection that has worked last, or a new one to the next address.
    async fn line(&self, route: &Route, attempts: &mut Attempts) -> Option<HomeLine> {
        let known = self.context.links.home_line.lock().clone();
        let known = known.filter(|it| {
            (it.home, it.trusted) == (route.home, route.trusted)
                && route.addresses.contains(&it.address)
        });
        if known.is_some() {
            return known;
        }
        let place = attempts.next.checked_rem(route.addresses.len())?;
        let address = route.addresses.get(place)?.clone();
        attempts.next = place + 1;
        let opening = channel_to_home(self.context, route.home, &address);
        let opened = timeout_at(self.caller.deadline, opening).await;
        let opened =
            opened.unwrap_or_else(|_| Err(format!("home at {address}: no answer in time")));
        let channel = opened.map_err(|why| attempts.problem = why).ok()?;
        Some(HomeLine {
            home: route.home,
            trusted: route.trusted,
            address,
            channel,
            ticket: Vec::new(),
        })
    }

    fn signed(
        &self,
        topic: &Topic,
        route: &Route,
        ticket: &[u8],
    ) -> Result<RenewRequest, ServiceError> {
        let (context, caller, unsealed) = (self.context, self.caller, self.context.unsealed()?);
        let (offer, keys) = self
            .replica
            .with_state(|state| context.offer(state, &unsealed))?;
        let left = caller.deadline.saturating_duration_since(Instant::now());
        let mut call = ForwardedCall {
            link: offer.fingerprint(),
            ticket: ticket.to_vec(),
            nonce: context.env.entropy.draw(),
            principal: caller.principal.clone(),
            proof: route.proof,
            source: caller.source.clone(),
            request: caller.request,
            attempt: caller.attempt,
            timeout_ms: u64::try_from(left.as_millis()).unwrap_or(u64::MAX),
            traceparent: caller.traceparent.map_or_default(|it| it.to_string()),
            waits_for_regions: caller.waits_for_regions,
            topic: topic.clone(),
            unchanged_since: route.unchanged_since.unwrap_or_default(),
            method: self.method.to_owned(),
            message: self.message.to_vec(),
            later: Later::default(),
        };
        let request = Zeroizing::new(call.encode());
        call.message.zeroize();
        let signature = keys.sign(&Zeroizing::new(ForwardedCall::signed_form(&request)));
        Ok(RenewRequest {
            signature: signature.map_err(KeystoreError::KeyNotMade)?.into(),
            request: bytes::Bytes::from_owner(request),
            ..RenewRequest::default()
        })
    }

    /// Waits until the caller's next call here sees what home has seen. This matters after a refusal, too: the caller may read again.
    async fn conclude(
        &self,
        (topic, route): (&Topic, &Route),
        reply: ForwardReply,
        attempts: Attempts,
    ) -> Result<ForwardReply, ServiceError> {
        let through = Revision(reply.through.unwrap_or(0));
        // Home steps down only when the regions have everything, or have lost their leases.
        let has_copy = |state: &State| {
            state
                .home_of(topic)
                .is_none_or(|it| it.cluster != route.home)
                || state.copied_through(topic) >= Some(through)
        };
        let has_copy = until(&self.replica, self.caller.deadline, has_copy).await;
        let code = Code::from_i32(reply.code);
        if code == Code::Ok {
            return has_copy
                .then_some(reply)
                .ok_or(ServiceError::Pending(Vec::new()));
        }
        let refusal = Relayed::of(&Status::with_details(code, reply.message, reply.details));
        let refusal = refusal.ok_or(ServiceError::Outdated)?;
        // An earlier attempt has changed the revision that home expects.
        let is_repeated = refusal.reason == Reason::RequestIdReused;
        // These say that nothing was done, which holds only for the last attempt.
        let did_nothing = matches!(
            refusal.reason,
            Reason::Overloaded
                | Reason::StateDiffers
                | Reason::LeaseEnded
                | Reason::ClusterNotFormed
        );
        if attempts.unanswered_by.is_some() && (is_repeated || did_nothing) {
            Err(attempts.give_up())
        } else if is_repeated && self.expected != Revision(0) {
            let why = "home has had this request before: read again".to_owned();
            Err(ServiceError::Unknown { why })
        } else {
            Err(ServiceError::Relayed(refusal.into()))
        }
    }

    /// Gives a key in home's answer the revision of this cluster's copy. If the copy has changed again, no key has the revision.
    fn localise(&self, answer: &mut dyn Any) {
        let Some(key) = answer.downcast_mut::<wire::Key>() else {
            return;
        };
        let ours = self.replica.with_state(|state| {
            let found = state.keys().by_id(KeyId::from_slice(&key.key_id)?)?;
            Some(convert::key(state.keys().view(found), state))
        });
        let settings = |it: &wire::Key| {
            let versions: Vec<_> = it.versions.iter().map(|it| it.state).collect();
            (it.state, versions, it.labels.clone(), it.rotation_period)
        };
        let ours = ours.filter(|it| it.name == key.name && settings(it) == settings(key));
        key.revision = ours.map_or(1, |it| it.revision);
    }
}

impl Attempts {
    fn give_up(self) -> ServiceError {
        let why = self.problem;
        match self.unanswered_by {
            Some(_) => ServiceError::Unknown { why },
            None => ServiceError::NoQuorum { why },
        }
    }

    fn or_unknown(&self, error: ServiceError) -> ServiceError {
        match self.unanswered_by {
            Some(_) => error.after_commit(),
            None => error,
        }
    }
}
