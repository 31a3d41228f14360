//! Who calls, for what request, and until when.

use super::{Asker, Portion, TraceParent};
use crate::error::ServiceError;
use crate::limits::{DEADLINE_DEFAULT, DEADLINE_MAX, PLAINTEXT_BYTES_MAX};
use conclave_core::keys::ResolvedIds;
use conclave_core::{
    Actor, Authentication, Call, Change, CredentialId, Denial, Ended, Key, KeyName, Later,
    Permission, PrincipalName, RequestId, Standing, State, Target, Write,
};
use conclave_door_kit::group::Member;
use conclave_door_kit::optimistic::OptimisticRead;
use conclave_env::{Clock, Entropy, Env};
use parking_lot::Mutex;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::Instant;
use tonic::metadata::MetadataMap;

const ATTEMPT_HEADER: &str = "conclave-attempt";

/// A call under way, and who makes it.
pub struct Caller {
    /// Proved by a certificate or a credential.
    pub principal: PrincipalName,
    pub authentication: Authentication,
    /// The address that the call came from.
    pub source: String,
    /// Chosen by the client, or by this node if the client left it out.
    pub request: RequestId,
    /// Counted from 0.
    pub attempt: u32,
    pub deadline: Instant,
    pub(crate) traceparent: Option<TraceParent>,
    /// `None` while the call only waits for its refusal to be recorded.
    place: Mutex<Option<Slot>>,
    pub(crate) resolved: Mutex<ResolvedIds>,
    pub(crate) optimistic: Option<Optimistic>,
    /// Set once a quota has refused the call. This refuses all its remaining items too.
    pub(crate) over_quota: OnceLock<Denial>,
    /// False if a door has said that its answer acknowledges no revocation.
    pub(crate) waits_for_regions: bool,
    /// Set if a door wants the uses of several calls to share a commit.
    pub(crate) group: Option<Member>,
    /// For one plaintext or message.
    pub(crate) input_bytes_max: usize,
    clock: Arc<dyn Clock>,
}

/// One of the limited places for calls under way.
pub(crate) type Slot = Arc<Portion>;

/// Who is at the other end of a connection.
#[derive(Clone, Debug)]
pub(crate) struct Party {
    principal: PrincipalName,
    authentication: Authentication,
    source: String,
    /// For a credential: the number of the service secret that has proved it.
    proved_by: u32,
}

impl Party {
    /// For a caller who has proved this name.
    pub(crate) fn new(
        principal: PrincipalName,
        authentication: Authentication,
        source: String,
    ) -> Self {
        Self {
            principal,
            authentication,
            source,
            proved_by: 0,
        }
    }

    pub(crate) fn with_credential(
        (principal, id): (PrincipalName, CredentialId),
        proved_by: u32,
        source: String,
    ) -> Self {
        Self {
            proved_by,
            ..Self::new(principal, Authentication::Credential(id), source)
        }
    }

    pub(crate) fn principal(&self) -> &PrincipalName {
        &self.principal
    }

    pub(crate) fn authentication(&self) -> Authentication {
        self.authentication
    }

    pub(crate) fn source(&self) -> &str {
        &self.source
    }

    pub(crate) fn standing<'a>(&self, state: &'a State, clock: &dyn Clock) -> Standing<'a> {
        // A node that lagged behind a replacement has tried the old key, also on a new credential.
        if let Authentication::Credential(id) = self.authentication
            && state.custodians().service_number_for(id) != self.proved_by
            && !state.access().is_credential_of_home(id)
        {
            return Standing::Ended(Ended::Credential);
        }
        state.standing(
            &self.principal,
            &self.authentication,
            clock.now().max(state.time()),
        )
    }
}

pub(crate) struct Terms<'a> {
    /// 16 bytes, or empty.
    pub(crate) request_id: &'a [u8],
    pub(crate) attempt: u32,
    pub(crate) timeout: Option<Duration>,
    /// Empty if there is none.
    pub(crate) traceparent: &'a str,
}

impl<'a> Terms<'a> {
    pub(crate) fn of(headers: &'a MetadataMap, request_id: &'a [u8]) -> Self {
        let traceparent = headers.get("traceparent");
        Self {
            request_id,
            attempt: parse_attempt(headers),
            timeout: asked_time(headers),
            traceparent: traceparent
                .and_then(|it| it.to_str().ok())
                .unwrap_or_default(),
        }
    }

    pub(crate) fn time(&self) -> Duration {
        allowed_time(self.timeout)
    }
}

impl Caller {
    pub(crate) fn new(
        party: &Party,
        terms: &Terms<'_>,
        env: &Env,
        place: Slot,
    ) -> Result<Self, ServiceError> {
        Ok(Self {
            principal: party.principal.clone(),
            authentication: party.authentication,
            source: party.source.clone(),
            request: parse_request_id(terms.request_id, &*env.entropy)?,
            attempt: terms.attempt,
            deadline: Instant::now() + terms.time(),
            traceparent: TraceParent::parse(terms.traceparent),
            place: Mutex::new(Some(place)),
            resolved: Mutex::default(),
            optimistic: None,
            over_quota: OnceLock::new(),
            waits_for_regions: true,
            group: None,
            input_bytes_max: PLAINTEXT_BYTES_MAX,
            clock: env.clock.clone(),
        })
    }

    /// The same caller, for another request that follows from this one.
    pub(crate) fn with_request(&self, request: RequestId) -> Self {
        Self {
            principal: self.principal.clone(),
            authentication: self.authentication,
            source: self.source.clone(),
            request,
            attempt: 0,
            deadline: self.deadline,
            traceparent: self.traceparent,
            place: Mutex::new(self.place()),
            resolved: Mutex::new(self.resolved.lock().clone()),
            optimistic: None,
            over_quota: OnceLock::new(),
            waits_for_regions: self.waits_for_regions,
            group: None,
            input_bytes_max: self.input_bytes_max,
            clock: self.clock.clone(),
        }
    }

    /// For a decision that the log will check.
    pub(crate) fn call<'a>(&'a self, state: &'a State) -> Call<'a> {
        state.call(&self.principal, &self.authentication, &self.source)
    }

    /// For a read. Recorded time stands still while the cluster is idle, and a read does not move it. So this node's clock counts.
    pub(crate) fn reads<'a>(&'a self, state: &'a State) -> Call<'a> {
        let time = self.clock.now().max(state.time());
        Call {
            time,
            standing: state.standing(&self.principal, &self.authentication, time),
            ..self.call(state)
        }
    }

    pub(crate) fn is_custodian(&self, state: &State) -> bool {
        state.custodians().is_custodian(&self.principal)
            && self.reads(state).standing.is_by_certificate()
    }

    /// Decides a read.
    pub(crate) fn may(
        &self,
        state: &State,
        act: Permission,
        target: Target<'_>,
    ) -> Result<(), ServiceError> {
        state.access().decide(&self.reads(state), act, target)?;
        self.check_resolved(state)
    }

    /// `key` is the key that `name` leads to, if there is one.
    pub(crate) fn may_read(
        &self,
        state: &State,
        name: &KeyName,
        key: Option<&Key>,
    ) -> Result<(), ServiceError> {
        let target = key.map_or(Target::key(name, None), Target::from);
        self.may(state, Permission::ReadKey, target)
    }

    /// Fails if a key that the caller has named by its id has lost its name since. A new call finds the new name.
    pub(crate) fn check_resolved(&self, state: &State) -> Result<(), ServiceError> {
        let holds = state.keys().still_resolve(&self.resolved.lock());
        holds.then_some(()).ok_or(ServiceError::Contended)
    }

    pub(crate) fn asker(&self) -> Asker {
        Asker {
            principal: Some(self.principal.clone()),
            deadline: self.deadline,
        }
    }

    pub(crate) fn place(&self) -> Option<Slot> {
        self.place.lock().clone()
    }

    pub(crate) fn regain_slot(&self, place: Slot) {
        *self.place.lock() = Some(place);
    }

    /// Gives the call's place to others.
    pub(crate) fn step_out(&self) {
        *self.place.lock() = None;
    }

    pub(crate) fn write(&self, change: Change) -> Write {
        Write {
            request: self.request,
            attempt: self.attempt,
            actor: Actor::Principal(self.principal.clone(), self.authentication),
            source: self.source.clone(),
            change,
            later: Later::default(),
        }
    }
}

fn parse_request_id(bytes: &[u8], entropy: &dyn Entropy) -> Result<RequestId, ServiceError> {
    if bytes.is_empty() {
        return Ok(RequestId(entropy.draw()));
    }
    let rule = || {
        let length = bytes.len();
        ServiceError::invalid(
            "request_id",
            format!("must have 16 bytes, or be empty; {length} bytes were given"),
        )
    };
    RequestId::from_slice(bytes).ok_or_else(rule)
}

fn parse_attempt(metadata: &MetadataMap) -> u32 {
    let text = metadata
        .get(ATTEMPT_HEADER)
        .and_then(|value| value.to_str().ok());
    text.and_then(|text| text.parse().ok()).unwrap_or(0)
}

fn asked_time(metadata: &MetadataMap) -> Option<Duration> {
    let text = metadata
        .get("grpc-timeout")
        .and_then(|value| value.to_str().ok());
    text.and_then(parse_timeout)
}

/// A little less than the client allows, so that the answer still arrives in time.
fn allowed_time(asked: Option<Duration>) -> Duration {
    let asked = asked.unwrap_or(DEADLINE_DEFAULT).min(DEADLINE_MAX);
    asked.saturating_sub((asked / 10).min(Duration::from_millis(200)))
}

/// Parses gRPC's `TimeoutValue TimeoutUnit`: at most eight digits, and a unit.
fn parse_timeout(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if digits.len() > 8 || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    let value: u64 = digits.parse().ok()?;
    Some(match unit {
        "H" => Duration::from_secs(value * 3_600),
        "M" => Duration::from_secs(value * 60),
        "S" => Duration::from_secs(value),
        "m" => Duration::from_millis(value),
        "u" => Duration::from_micros(value),
        "n" => Duration::from_nanos(value),
        _ => return None,
    })
}

pub(crate) struct Optimistic {
    pub(super) read: OptimisticRead,
    pub(super) is_first_call: bool,
}

impl Optimistic {
    pub(crate) fn enter(read: &OptimisticRead) -> Self {
        Self {
            is_first_call: read.enter(),
            read: read.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_of_every_unit() {
        assert_eq!(parse_timeout("2H"), Some(Duration::from_secs(7_200)));
        assert_eq!(parse_timeout("3M"), Some(Duration::from_secs(180)));
        assert_eq!(parse_timeout("4S"), Some(Duration::from_secs(4)));
        assert_eq!(parse_timeout("5m"), Some(Duration::from_millis(5)));
        assert_eq!(parse_timeout("6u"), Some(Duration::from_micros(6)));
        assert_eq!(parse_timeout("7n"), Some(Duration::from_nanos(7)));
        for bad in ["", "S", "123456789S", "-1S", "1x", "1é"] {
            assert_eq!(parse_timeout(bad), None, "{bad}");
        }
    }

    #[test]
    fn time_is_bounded_and_leaves_room_for_the_answer() {
        let mut metadata = MetadataMap::new();
        assert_eq!(asked_time(&metadata), None);
        assert_eq!(allowed_time(None), Duration::from_millis(9_800));
        metadata.insert("grpc-timeout", "100m".parse().unwrap());
        let asked = asked_time(&metadata);
        assert_eq!(asked, Some(Duration::from_millis(100)));
        assert_eq!(allowed_time(asked), Duration::from_millis(90));
        assert!(allowed_time(Some(Duration::from_hours(9))) < DEADLINE_MAX);
    }
}
