//! Limits what callers send. A call is admitted by its headers, within the caller's share of open calls. A message is
//! admitted by its length, before its bytes are read: it must fit the limit of its method and the caller's share of the
//! memory for requests, it must arrive in time, and there must be memory for its decoded fields.

mod answers;
mod arriving;
mod certificates;
mod certified;
mod doors;
mod fields;
mod recognise;
mod strangers;
#[cfg(test)]
mod tests;

use crate::callers::{Party, Portion, give_way};
use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::limits::{
    BODY_GROWTH_FACTOR, FIELD_BYTES, FORGET_BYTES_MAX, LONG_INPUT_BYTES_MAX, MESSAGE_TIME_MAX,
    NUMBERS_BYTES_MAX, REPORT_BYTES_MAX, REQUEST_BYTES_MAX, SMALL_REQUEST_BYTES_MAX,
};
use answers::counted;
pub(crate) use answers::unread;
pub(crate) use arriving::Arriving;
use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
pub(crate) use certified::{Certified, CertifiedLayer};
use conclave_core::observations::LoginKind;
use conclave_core::{Authentication, PrincipalName};
use conclave_env::Remote;
use conclave_proto::v1::UseRequest;
pub(crate) use doors::Door;
use fields::Fields;
use futures::stream::try_unfold;
use http::header::AUTHORIZATION;
use http::{Request, Response};
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use parking_lot::Mutex;
use prost::Message as _;
use prost::encoding::{WireType, decode_key, decode_varint};
pub(crate) use recognise::watched;
use std::collections::VecDeque;
use std::future::ready;
use std::mem;
use std::sync::Arc;
use std::task::{Context, Poll};
pub(crate) use strangers::{Strangers, Unproved};
use tokio::time::{Instant, timeout_at};
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service};
use tonic::{Code, Status};
use tower::ServiceExt as _;

/// gRPC puts a flag and the length before each message.
const PREFIX_BYTES: usize = 5;
/// The method whose messages are uses, each with an answer of its own.
const SESSION: &str = "Session";
/// Its lists lie too deep to be counted. So the node takes every two bytes of it for a field.
const REPORT: &str = "ReportCloud";
/// Bytes of a use's id at most: one for the field's key, and ten for the number.
const ID_BYTES_MAX: usize = 11;

#[derive(Clone)]
pub(crate) struct Intake<S> {
    pub(crate) context: Arc<NodeContext>,
    pub(crate) inner: S,
}

impl<S> Service<Request<Body>> for Intake<S>
where
    S: Service<Request<Body>, Response = Response<Body>> + Clone + Send + 'static,
    S::Future: Send + 'static,
    S::Error: Send,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<Response<Body>, S::Error>;

    fn poll_ready(&mut self, task: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(task)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let party = match self
            .context
            .party_at(request.extensions().get(), request.headers())
        {
            Ok(party) => party,
            Err(error) => {
                if let Some(remote) = request.extensions().get::<Remote>()
                    && request.headers().contains_key(AUTHORIZATION)
                {
                    self.context
                        .note_login(LoginKind::ApiKey, &remote.address, &error);
                }
                return Box::pin(ready(Ok(Status::from(error).into_http())));
            }
        };
        if self.context.has_ended(&party).is_none() {
            return self.pass(&party, request);
        }
        let mut this = self.clone();
        Box::pin(async move {
            if let Err(error) = this.context.recognise_late(&party).await {
                let kind = match party.authentication() {
                    Authentication::Credential(_) => LoginKind::ApiKey,
                    Authentication::Login(_) | Authentication::Console(_) => LoginKind::Token,
                    Authentication::Certificate(_)
                    | Authentication::HomeCertificate(_)
                    | Authentication::Forwarded { .. } => LoginKind::ApiCertificate,
                };
                this.context.note_login(kind, party.source(), &error);
                return Ok(Status::from(error).into_http());
            }
            this.inner.ready().await?;
            this.pass(&party, request).await
        })
    }
}

impl<S> Intake<S>
where
    S: Service<Request<Body>, Response = Response<Body>>,
    S::Future: Send + 'static,
{
    fn pass(
        &mut self,
        party: &Party,
        request: Request<Body>,
    ) -> BoxFuture<Response<Body>, S::Error> {
        if let Err(error) = self.context.check_service(party, request.uri().path()) {
            return Box::pin(async { Ok(Status::from(error).into_http()) });
        }
        self.context.note_bearer(party);
        let principal = party.principal().clone();
        let memory = Arc::default();
        let open = match self.context.open_call(&principal) {
            Ok(open) => open,
            Err(error) => return Box::pin(async { Ok(Status::from(error).into_http()) }),
        };
        let (mut head, body) = request.into_parts();
        let admitted = Admitted::default();
        head.extensions.insert(admitted.clone());
        let method = head.uri.path().rsplit('/').next().unwrap_or_default();
        let (context, method) = (self.context.clone(), method.to_owned());
        let incoming = Incoming {
            body,
            context: self.context.clone(),
            principal: principal.clone(),
            method: method.clone(),
            buffer: BytesMut::new(),
            message: Bytes::new(),
            due: (!is_stream(&method)).then(|| Instant::now() + MESSAGE_TIME_MAX),
            memory: Arc::clone(&memory),
            admitted,
        };
        let frames = try_unfold(incoming, async |mut it| {
            let bytes = it.next().await?;
            Ok::<_, Status>(bytes.map(|bytes| (Frame::data(bytes), it)))
        });
        let request = Request::from_parts(head, Body::new(StreamBody::new(frames)));
        let answer = self.inner.call(request);
        Box::pin(async move {
            let answer = answer.await?;
            // The service needs the request until it answers.
            drop(memory);
            // A call that fails has its code in the headers. A stream that has begun counts as a success.
            let code = answer
                .headers()
                .get("grpc-status")
                .map(|it| Code::from_bytes(it.as_bytes()));
            context
                .telemetry
                .counters
                .call(&method, code.unwrap_or(Code::Ok));
            Ok(answer.map(|body| counted(body, context.memory.clone(), principal, open)))
        })
    }
}

/// For each message of a session, in order: the memory that the decoded message takes, or why the message is refused. A
/// refused message does not end the session.
#[derive(Clone, Debug, Default)]
pub(crate) struct Admitted(Arc<Mutex<VecDeque<Result<Portion, ServiceError>>>>);

impl Admitted {
    /// Call this once for each decoded message.
    pub(crate) fn next(&self) -> Result<Portion, ServiceError> {
        let next = self.0.lock().pop_front();
        next.expect("a message is admitted before it is decoded")
    }
}

/// The messages of a request as they come.
struct Incoming {
    body: Body,
    context: Arc<NodeContext>,
    principal: PrincipalName,
    method: String,
    /// Bytes that have arrived and were not passed on yet.
    buffer: BytesMut,
    /// A whole message whose prefix was passed on.
    message: Bytes,
    /// When the message must be complete. For calls with one message, the request must end by then too.
    due: Option<Instant>,
    /// Memory for the longest message so far: the decoder keeps its buffer for the next message.
    memory: Arc<Mutex<Option<Portion>>>,
    admitted: Admitted,
}

/// Whether a method takes a stream of messages, with pauses in between.
fn is_stream(method: &str) -> bool {
    matches!(method, SESSION | "ServerReflectionInfo")
}

/// A batch may be longer than other requests, but not on a session: a session keeps the memory.
pub(crate) fn bytes_max(method: &str) -> usize {
    match method {
        "Init" => REQUEST_BYTES_MAX,
        // Their numbers take up to eight times as much memory once they are decoded.
        "ProveRecords" | "ChangeMembers" => NUMBERS_BYTES_MAX,
        "ForgetPersonalData" => FORGET_BYTES_MAX,
        "UpdateKey" => SMALL_REQUEST_BYTES_MAX / 4,
        "Decrypt" | "ReEncrypt" => LONG_INPUT_BYTES_MAX + SMALL_REQUEST_BYTES_MAX,
        REPORT => REPORT_BYTES_MAX,
        _ if method.starts_with("Batch") => REQUEST_BYTES_MAX,
        _ => SMALL_REQUEST_BYTES_MAX,
    }
}

fn check_length(method: &str, length: usize) -> Result<(), ServiceError> {
    let max = bytes_max(method);
    if length > max {
        let rule = format!(
            "too large: {method} accepts at most {max} bytes, and this request has {length} bytes; \
             send less in each request, and encrypt large data under a data key, as `conclave \
             encrypt` does"
        );
        return Err(ServiceError::invalid("request", rule));
    }
    Ok(())
}

/// The memory that the fields of a decoded message take, without their contents. Refuses a message that is too long, or has too many
/// fields.
pub(crate) fn decoded_bytes(method: &str, message: &[u8]) -> Result<usize, ServiceError> {
    check_length(method, message.len())?;
    let mut count = Fields::of(message, is_nested(method)).weight()?;
    if method == REPORT {
        count = message.len() / 2;
    }
    Ok(count * FIELD_BYTES)
}

/// Encoders put the id of a use first.
fn id_of(mut message: &[u8]) -> u64 {
    let key = decode_key(&mut message);
    let has_id = key.is_ok_and(|key| key == (1, WireType::Varint));
    let id = has_id.then(|| decode_varint(&mut message).ok());
    id.flatten().unwrap_or(0)
}

/// Whether fields are counted one level deeper, because the request has lists there.
fn is_nested(method: &str) -> bool {
    matches!(
        method,
        SESSION | "ImportKey" | "UpdateKey" | "AddCloudTarget"
    )
}

impl Incoming {
    /// Returns the prefix of the next message, and on the next call its bytes; `None` after the last message. A message
    /// that was cut off is passed on as it is: the decoder refuses it.
    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        if !self.message.is_empty() {
            return Ok(Some(mem::take(&mut self.message)));
        }
        if !self.receive_until(PREFIX_BYTES).await? {
            let rest = self.buffer.split().freeze();
            return Ok(Some(rest).filter(|rest| !rest.is_empty()));
        }
        self.due.get_or_insert(Instant::now() + MESSAGE_TIME_MAX);
        let mut prefix = &self.buffer[1..PREFIX_BYTES];
        let length = usize::try_from(prefix.get_u32()).unwrap_or(usize::MAX);
        self.admit(length).await?;
        let end = PREFIX_BYTES + length;
        let held = self.hold(length.min(SMALL_REQUEST_BYTES_MAX));
        if self.method == SESSION
            && let Err(why) = held
        {
            let id = self.pass_over(end).await?;
            return Ok(Some(self.refuse_use(id, why)));
        }
        held?;
        if !self.receive_message(length).await? {
            return Ok(Some(self.buffer.split().freeze()));
        }
        self.message = self.buffer.split_to(end).freeze();
        if self.buffer.len() < end {
            // The bytes that follow must not keep the memory of this message.
            self.buffer = BytesMut::from(&*self.buffer);
        }
        // The decoder reserves room for the message when it gets the prefix, and twice as much if both come at once.
        let prefix = self.message.split_to(PREFIX_BYTES);
        give_way(&self.context.reading, &self.principal, length).await;
        let admitted = self.admit_fields(&self.message);
        if self.method == SESSION
            && let Err(why) = admitted
        {
            let id = id_of(&mem::take(&mut self.message));
            return Ok(Some(self.refuse_use(id, why)));
        }
        let decoded = admitted?;
        if is_stream(&self.method) {
            self.due = None;
        }
        if decoded > length {
            give_way(&self.context.reading, &self.principal, decoded).await;
        }
        Ok(Some(prefix))
    }

    /// Refuses one use of a session, and none of the others. The decoder gets a message with nothing but the id.
    fn refuse_use(&mut self, id: u64, why: ServiceError) -> Bytes {
        self.admitted.0.lock().push_back(Err(why));
        self.due = None;
        let request = UseRequest {
            id,
            ..UseRequest::default()
        };
        let mut message = BytesMut::new();
        message.put_u8(0);
        message.put_u32(u32::try_from(request.encoded_len()).expect("an id is short"));
        message.put(&*request.encode_to_vec());
        message.freeze()
    }

    /// Receives a use up to its end, and keeps nothing but its id.
    async fn pass_over(&mut self, end: usize) -> Result<u64, Status> {
        self.receive_until(end.min(PREFIX_BYTES + ID_BYTES_MAX))
            .await?;
        let id = id_of(&self.buffer[PREFIX_BYTES..self.buffer.len().min(end)]);
        let mut missing = end;
        loop {
            let next = missing.min(self.buffer.len());
            self.buffer.advance(next);
            missing -= next;
            if missing == 0 || !self.receive_until(1).await? {
                return Ok(id);
            }
        }
    }

    /// Takes the memory of a long message as its bytes arrive. Returns false if the request ends first.
    async fn receive_message(&mut self, length: usize) -> Result<bool, Status> {
        let mut room = length.min(SMALL_REQUEST_BYTES_MAX);
        self.buffer
            .reserve((PREFIX_BYTES + room).saturating_sub(self.buffer.len()));
        while room < length {
            // Early enough that the next frame still fits.
            if !self.receive_until(room - room / 4).await? {
                return Ok(false);
            }
            room = length.min(room * BODY_GROWTH_FACTOR);
            self.hold(room)?;
            let mut larger = BytesMut::with_capacity(PREFIX_BYTES + room);
            larger.extend_from_slice(&self.buffer);
            self.buffer = larger;
        }
        self.receive_until(PREFIX_BYTES + length).await
    }

    /// Returns false if the request ends first.
    async fn receive_until(&mut self, bytes: usize) -> Result<bool, Status> {
        while self.buffer.len() < bytes {
            if !self.receive().await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns false at the end of the request.
    async fn receive(&mut self) -> Result<bool, Status> {
        loop {
            let frame = self.body.frame();
            let frame = match self.due {
                None => frame.await,
                Some(due) => timeout_at(due, frame).await.map_err(|_| {
                    let seconds = MESSAGE_TIME_MAX.as_secs();
                    let why = format!("the request took more than {seconds} s to arrive");
                    ServiceError::Deadline { why }
                })?,
            };
            let Some(frame) = frame.transpose()? else {
                return Ok(false);
            };
            if let Ok(bytes) = frame.into_data() {
                self.buffer.extend_from_slice(&bytes);
                return Ok(true);
            }
        }
    }

    /// Decides by its length whether a message may come.
    async fn admit(&mut self, length: usize) -> Result<(), ServiceError> {
        check_length(&self.method, length)?;
        if length > SMALL_REQUEST_BYTES_MAX {
            self.context.check_role(&self.principal).await?;
        }
        if self.memory.lock().is_some() && !is_stream(&self.method) {
            return Err(ServiceError::invalid("request", "send one message a call"));
        }
        Ok(())
    }

    /// Decides whether a message may be decoded, and returns the memory that the decoded message takes. A field of two
    /// bytes takes a hundred.
    fn admit_fields(&self, message: &[u8]) -> Result<usize, ServiceError> {
        let bytes = message.len().max(decoded_bytes(&self.method, message)?);
        if self.method == SESSION {
            let memory = self.context.memory(&self.principal, bytes)?;
            self.admitted.0.lock().push_back(Ok(memory));
        } else {
            self.hold(bytes)?;
        }
        Ok(bytes)
    }

    /// Makes sure that the call holds at least this much of the caller's memory.
    fn hold(&self, bytes: usize) -> Result<(), ServiceError> {
        let mut memory = self.memory.lock();
        match &mut *memory {
            None => *memory = Some(self.context.memory(&self.principal, bytes)?),
            Some(held) => self.context.grow_memory(&self.principal, held, bytes)?,
        }
        Ok(())
    }
}
