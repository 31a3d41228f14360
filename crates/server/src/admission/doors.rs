//! Admits requests to the doors of the web port (docs/adr/0040). The node verifies the caller's proof, and counts the request
//! against the same limits as a gRPC call. Only then does the door read the request.

use super::arriving::Arriving;
use super::strangers::Kept;
use super::unread;
use crate::callers::{Asker, Party, Portion, Turn, give_way};
use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::limits::{
    ARRIVING_MEMORY_FACTOR, BODY_GROWTH_FACTOR, DEADLINE_DEFAULT, DOOR_MEMORY_FACTOR,
    SHORT_BODY_BYTES, SHORT_BODY_TIME, SMALL_ANSWER_BYTES_MAX, SMALL_REQUEST_BYTES_MAX,
    TURNLESS_MEMORY_EACH, UNPROVED_BYTES_MAX,
};
use crate::login::{holder_of_token, read_secret, read_token};
use crate::time::system_time;
use bytes::Bytes;
use conclave_core::observations::LoginKind;
use conclave_core::rules::Scope;
use conclave_core::{Authentication, CredentialId, Ended, Feature, PrincipalName};
use conclave_crypto::credential::long_access_key;
use conclave_door_kit::attempt::Attempt;
use conclave_door_kit::{Answer, Holder, NodeState, Proof, SignatureOf, Visit, WebDoor, Wiped};
use conclave_env::{Remote, RemoteIdentity};
use conclave_proto::Presented;
use http::header::{AUTHORIZATION, EXPECT};
use http::request::Parts;
use http::{Request, Response};
use http_body_util::Full;
use std::time::SystemTime;
use tokio::time::{Instant, timeout};
use tonic::body::Body;
use tonic::{Code, Status};

pub(crate) struct Door {
    /// The `method` in the counter of calls.
    pub(crate) name: &'static str,
    pub(crate) protocol: Box<dyn WebDoor>,
    /// Whether the protocol is `conclave.v1` itself. A certificate must then be that of a login, and `web.certificates` does not count.
    pub(crate) is_native: bool,
}

/// One request on its way through a door.
struct Passage<'a> {
    context: &'a NodeContext,
    door: &'a dyn WebDoor,
    is_native: bool,
    request_id: [u8; 16],
    remote: Remote,
}

/// A caller whose proof still counts.
struct Admitted {
    party: Party,
    holder: Option<Holder>,
    open: Portion,
}

/// The body of an answer. It counts against its caller until it is sent, and is then wiped.
struct Sent {
    bytes: Wiped,
    _shares: [Option<Portion>; 2],
}

impl AsRef<[u8]> for Sent {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Door {
    pub(crate) async fn pass(
        &self,
        context: &NodeContext,
        request: Request<Body>,
    ) -> Response<Body> {
        let (head, body) = request.into_parts();
        let remote: &Remote = head.extensions.get().expect("each connection has one");
        let passage = Passage {
            context,
            door: &*self.protocol,
            is_native: self.is_native,
            request_id: context.env.entropy.draw(),
            remote: remote.clone(),
        };
        let (version, mut body) = (head.version, Arriving::new(body));
        // A client with `Expect` sends no body after a refusal.
        body.discards_long = self.protocol.body_bytes_max(&head) > SMALL_REQUEST_BYTES_MAX
            && !head.headers.contains_key(EXPECT);
        let answer = passage.run(head, &mut body).await;
        let code = answer
            .as_ref()
            .map_or_else(ServiceError::code, |_| Code::Ok);
        context.telemetry.counters.call(self.name, code);
        let answer = answer.unwrap_or_else(|error| {
            let refusal = self
                .protocol
                .refuse(&Status::from(error), passage.request_id);
            send(refusal, [None, None])
        });
        body.end(version, answer).await
    }
}

impl Passage<'_> {
    async fn run(&self, head: Parts, body: &mut Arriving) -> Result<Response<Body>, ServiceError> {
        let now = system_time(self.context.env.clock.now());
        let proof = match self.door.proof(&head, now) {
            Ok(proof) => proof,
            Err(answer) => {
                // The door itself refuses a foreign access key, a wrong date and a malformed signature.
                let header = head.headers.get(AUTHORIZATION);
                if header.is_some_and(|it| it.as_bytes().starts_with(b"AWS4-")) {
                    let (kind, error) = (LoginKind::AwsSignature, ServiceError::NoCredential);
                    self.context.note_login(kind, &self.remote.address, &error);
                }
                return Ok(send(*answer, [None, None]));
            }
        };
        let has_chain =
            matches!(&self.remote.identity, RemoteIdentity::Stranger(it) if !it.is_empty());
        let kind = match &proof {
            Proof::Token(_) if self.is_native => Some(LoginKind::ApiKey),
            Proof::Certificate if self.is_native => has_chain.then_some(LoginKind::Token),
            Proof::Token(_) => Some(LoginKind::VaultToken),
            Proof::Signed(_) => Some(LoginKind::AwsSignature),
            Proof::Certificate => has_chain.then_some(LoginKind::WebCertificate),
            // Each browser comes back with a session that has ended. Logins are counted where they are verified.
            Proof::Session(_) | Proof::Stranger | Proof::Needless => None,
        };
        let answer = self.follow(proof, head, body, now).await;
        if let (Some(kind), Err(error)) = (kind, &answer) {
            self.context.note_login(kind, &self.remote.address, error);
        }
        answer
    }

    async fn follow(
        &self,
        proof: Proof,
        head: Parts,
        body: &mut Arriving,
        now: SystemTime,
    ) -> Result<Response<Body>, ServiceError> {
        let bytes_max = self.door.body_bytes_max(&head);
        let (admitted, body, mut memory) = match proof {
            Proof::Needless => {
                let visit = self.visit(head, Wiped::default(), None, now);
                return Ok(send(self.door.answer(visit).await, [None, None]));
            }
            Proof::Token(token) => {
                self.context.unsealed()?;
                let party = match read_token(&token) {
                    Some((name, id)) => {
                        Party::new(name, Authentication::Login(id), self.remote.address.clone())
                    }
                    None => self.context.prove_bearer(&token, &self.remote.address)?,
                };
                self.admit_known(party, body, bytes_max).await?
            }
            Proof::Certificate if self.is_native => {
                let party = self.context.party_by_login(&self.remote)?;
                self.admit_known(party, body, bytes_max).await?
            }
            Proof::Certificate => {
                let party = self.context.party_by_certificate(&self.remote).await?;
                self.admit_known(party, body, bytes_max).await?
            }
            Proof::Session(cookie) => {
                let (name, secret) = read_secret(&cookie).ok_or(Ended::Session)?;
                let party = Party::new(
                    name,
                    Authentication::Console(secret),
                    self.remote.address.clone(),
                );
                self.admit_known(party, body, bytes_max).await?
            }
            Proof::Stranger => {
                let body = self.read_unproved(body, bytes_max).await?;
                // Each keeps its turn for a moment, also if it succeeds: a person signs in rarely.
                let _turn = Kept(Some(
                    self.context
                        .strangers_turn(&self.remote.address, false)
                        .await?,
                ));
                let visit = self.visit(head, body, None, now);
                return Ok(send(self.door.answer(visit).await, [None, None]));
            }
            Proof::Signed(signature) => self.admit_signed(signature, body, bytes_max).await?,
        };
        let principal = admitted.party.principal();
        let turn = self.await_turn(principal, body.len(), &mut memory).await?;
        give_way(&self.context.reading, principal, body.len()).await;
        let (mut visit, attempt) = (
            self.visit(head, body, Some(&admitted), now),
            Attempt::default(),
        );
        visit.caller.attach(attempt.clone());
        let answer = self.door.answer(visit).await;
        drop(turn);
        if !answer.status().is_success() {
            self.context
                .end_failed_attempt(&admitted.party, &attempt)
                .await?;
        }
        // The body is gone, and the answer takes its place.
        drop(memory);
        let bytes = answer.body().capacity();
        let memory = self.context.memory.take(principal, bytes);
        // Small answers are always sent: they may say what was changed.
        if memory.is_none() && bytes > SMALL_ANSWER_BYTES_MAX {
            return Err(unread());
        }
        Ok(send(answer, [memory, Some(admitted.open)]))
    }

    async fn admit_known(
        &self,
        party: Party,
        body: &mut Arriving,
        bytes_max: usize,
    ) -> Result<(Admitted, Wiped, Portion), ServiceError> {
        let admitted = self.admit(party).await?;
        let principal = admitted.party.principal();
        let [expected, last] = body.rooms(bytes_max)?;
        let mut room = expected.min(SHORT_BODY_BYTES);
        let mut memory = self.context.memory(principal, room * DOOR_MEMORY_FACTOR)?;
        let mut has_role = false;
        loop {
            if room.max(expected) > SMALL_REQUEST_BYTES_MAX && !has_role {
                self.context.check_role(principal).await?;
                has_role = true;
            }
            self.context
                .grow_memory(principal, &mut memory, room * ARRIVING_MEMORY_FACTOR)?;
            if let Some(body) = body.read(room).await? {
                return Ok((admitted, body, memory));
            }
            if room == last {
                return Err(ServiceError::BodyTooLong { bytes_max });
            }
            // Even a client with `Expect` is sending now.
            body.discards_long |= has_role;
            room = last.min(room * BODY_GROWTH_FACTOR);
        }
    }

    /// A short body gets the memory that the door needs, while its caller holds little. Any other has only the memory of its buffer, and
    /// its turn stands for the rest.
    async fn await_turn(
        &self,
        principal: &PrincipalName,
        bytes: usize,
        memory: &mut Portion,
    ) -> Result<Option<Turn>, ServiceError> {
        let needed = bytes * DOOR_MEMORY_FACTOR;
        if needed <= memory.amount()
            || (bytes <= SMALL_REQUEST_BYTES_MAX
                && self.context.memory.taken_by(principal) < TURNLESS_MEMORY_EACH
                && self.context.grow_memory(principal, memory, needed).is_ok())
        {
            return Ok(None);
        }
        let asker = Asker {
            principal: Some(principal.clone()),
            deadline: Instant::now() + DEADLINE_DEFAULT,
        };
        let turn = self.context.long_bodies.take(&asker, bytes).await;
        let what = "long requests that wait for their turn";
        turn.map(Some)
            .map_err(|_| ServiceError::Overloaded { what })
    }

    /// The signature covers the body, so the node must read the body of a stranger.
    async fn admit_signed(
        &self,
        signature_of: SignatureOf,
        body: &mut Arriving,
        bytes_max: usize,
    ) -> Result<(Admitted, Wiped, Portion), ServiceError> {
        let body = self
            .read_unproved(body, bytes_max.min(UNPROVED_BYTES_MAX))
            .await?;
        let (mut signature, replica) = (signature_of(&body), self.context.replica.get()?);
        let holder = |id| replica.with_state(|state| state.access().holder_of(id).cloned());
        if let Some(long) = long_access_key(&signature.access_key, holder) {
            signature.access_key = long;
        }
        let chain = (signature.key_prefix, signature.messages.as_slice());
        let (access_key, claimed) = (&signature.access_key, &signature.claimed);
        let proved = self
            .context
            .prove((access_key, &self.remote.address), |key| {
                key.verify_signature(access_key, chain, claimed)
            })?;
        let wrong = "the signature is wrong, or the access key is unknown or revoked: check the secret access key, and look for the credential with `conclave access list`";
        let party = proved.ok_or(ServiceError::NoProof(wrong))?;
        let admitted = self.admit(party).await?;
        let bytes = body.capacity() * DOOR_MEMORY_FACTOR;
        let memory = self.context.memory(admitted.party.principal(), bytes)?;
        Ok((admitted, body, memory))
    }

    /// Reads a body before the caller is known. A long or slow body must first wait in the queue for strangers.
    async fn read_unproved(
        &self,
        body: &mut Arriving,
        bytes_max: usize,
    ) -> Result<Wiped, ServiceError> {
        let [first, last] = body.rooms(bytes_max)?;
        let mut patience = DEADLINE_DEFAULT;
        if first <= SHORT_BODY_BYTES {
            if let Ok(read) = timeout(SHORT_BODY_TIME, body.read(first)).await
                && let Some(whole) = read?
            {
                return Ok(whole);
            }
            patience = SHORT_BODY_TIME;
        }
        let turn = timeout(
            patience,
            self.context.strangers_turn(&self.remote.address, false),
        );
        let what = "slow requests of callers who are not known yet";
        let _turn = turn
            .await
            .map_err(|_| ServiceError::Overloaded { what })??;
        let whole = body.read(last).await?;
        whole.ok_or(ServiceError::BodyTooLong { bytes_max })
    }

    async fn admit(&self, party: Party) -> Result<Admitted, ServiceError> {
        self.context.recognise(&party).await?;
        let holder = match party.authentication() {
            // Its services need no holder, and the certificate of a login has none.
            _ if self.is_native => None,
            Authentication::Credential(id) => Some(self.holder(party.principal(), id)?),
            Authentication::Login(id) => Some(
                self.context
                    .replica
                    .get()?
                    .with_state(|state| holder_of_token(state, party.principal(), id))?,
            ),
            Authentication::Certificate(_)
            | Authentication::HomeCertificate(_)
            | Authentication::Console(_)
            | Authentication::Forwarded { .. } => None,
        };
        self.context.note_bearer(&party);
        Ok(Admitted {
            holder,
            open: self.context.open_call(party.principal())?,
            party,
        })
    }

    fn holder(&self, principal: &PrincipalName, id: CredentialId) -> Result<Holder, ServiceError> {
        self.context.replica.get()?.with_state(|state| {
            let credential = state.access().credential(principal, id);
            let (scope, until) = credential.ok_or(Ended::Credential)?;
            Ok(Holder {
                principal: principal.to_string(),
                credential_id: id.to_string(),
                keyring: (*scope != Scope::All).then(|| scope.keyring().to_owned()),
                expires_at: system_time(until),
                token: None,
            })
        })
    }

    fn visit(&self, head: Parts, body: Wiped, by: Option<&Admitted>, now: SystemTime) -> Visit {
        // The door's calls get no header of the caller but this one: `grpc-timeout` and the like are not part of its protocol.
        let mut call = tonic::Request::new(());
        if let Some(parent) = head.headers.get("traceparent") {
            call.metadata_mut()
                .as_mut()
                .insert("traceparent", parent.clone());
        }
        if let Some(admitted) = by {
            call.extensions_mut().insert(admitted.party.clone());
        }
        let replica = self.context.replica.any();
        Visit {
            head,
            body,
            caller: Presented::split(call).0,
            holder: by.and_then(|it| it.holder.clone()),
            request_id: self.request_id,
            now,
            node: node_state(self.context, replica.as_ref()),
        }
    }
}

fn node_state(context: &NodeContext, replica: Option<&conclave_raft::Replica>) -> NodeState {
    let known = replica.map(|it| {
        it.with_state(|state| {
            let lacks_lease = context.why_no_lease(state).is_some();
            (
                state.has(Feature::VaultFormats),
                state.custody().is_some(),
                lacks_lease,
            )
        })
    });
    let (has_vault_formats, is_initialized, lacks_lease) = known.unwrap_or_default();
    NodeState {
        is_initialized,
        is_sealed: context.unsealed().is_err(),
        lacks_lease,
        has_vault_formats,
    }
}

fn send(answer: Answer, shares: [Option<Portion>; 2]) -> Response<Body> {
    answer.map(|mut bytes| {
        Body::new(Full::new(Bytes::from_owner(Sent {
            bytes: std::mem::take(&mut *bytes).into(),
            _shares: shares,
        })))
    })
}
