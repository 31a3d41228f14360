//! Limits what callers send. A call is admitted by its headers, within the caller's share of open calls. A message is
//! admitted by its length, before its bytes are read: it must fit the limit of its method and the caller's share of the
//! memory for requests, it must arrive in time, and there must be memory for its decoded fields.

mod answers;
mod certified;

use crate::callers::{Party, Portion, give_way};
use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::limits::{
    FIELD_BYTES, FIELDS_MAX, FORGET_BYTES_MAX, MESSAGE_TIME_MAX, NUMBERS_BYTES_MAX,
    REQUEST_BYTES_MAX, SMALL_REQUEST_BYTES_MAX,
};
use answers::counted;
pub(crate) use answers::unread;
use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
pub(crate) use certified::{Certified, CertifiedLayer};
use conclave_core::PrincipalName;
use conclave_proto::v1::UseRequest;
use futures::stream::try_unfold;
use http::{Request, Response};
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use parking_lot::Mutex;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost::{DecodeError, Message as _};
use std::collections::VecDeque;
use std::mem;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::time::{Instant, timeout_at};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service};

/// gRPC puts a flag and the length before each message.
const PREFIX_BYTES: usize = 5;
/// The method whose messages are uses, each with an answer of its own.
const SESSION: &str = "Session";
/// Bytes of a use's id at most: one for the field's key, and ten for the number.
const ID_BYTES_MAX: usize = 11;

#[derive(Clone)]
pub(crate) struct Intake<S> {
    pub(crate) context: Arc<NodeContext>,
    pub(crate) inner: S,
}

impl<S> Service<Request<Body>> for Intake<S>
where
    S: Service<Request<Body>, Response = Response<Body>>,
    S::Future: Send + 'static,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<Response<Body>, S::Error>;

    fn poll_ready(&mut self, task: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(task)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let memory = Arc::default();
        let party = Party::at(request.extensions().get());
        let opened = party.and_then(|it| {
            let principal = it.principal();
            Ok((principal.clone(), self.context.open_call(principal)?))
        });
        let (principal, open) = match opened {
            Ok(opened) => opened,
            Err(error) => return Box::pin(async { Ok(Status::from(error).into_http()) }),
        };
        let (mut head, body) = request.into_parts();
        let admitted = Admitted::default();
        head.extensions.insert(admitted.clone());
        let method = head.uri.path().rsplit('/').next().unwrap_or_default();
        let incoming = Incoming {
            body,
            context: self.context.clone(),
            principal: principal.clone(),
            method: method.to_owned(),
            buffer: BytesMut::new(),
            message: Bytes::new(),
            due: (!is_stream(method)).then(|| Instant::now() + MESSAGE_TIME_MAX),
            memory: Arc::clone(&memory),
            admitted,
        };
        let frames = try_unfold(incoming, async |mut it| {
            let bytes = it.next().await?;
            Ok::<_, Status>(bytes.map(|bytes| (Frame::data(bytes), it)))
        });
        let request = Request::from_parts(head, Body::new(StreamBody::new(frames)));
        let answer = self.inner.call(request);
        let pool = self.context.memory.clone();
        Box::pin(async move {
            let answer = answer.await?;
            // The service needs the request until it answers.
            drop(memory);
            Ok(answer.map(|body| counted(body, pool, principal, open)))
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
fn bytes_max(method: &str) -> usize {
    match method {
        "Init" => REQUEST_BYTES_MAX,
        // Their numbers take up to eight times as much memory once they are decoded.
        "ProveRecords" | "ChangeMembers" => NUMBERS_BYTES_MAX,
        "ForgetPersonalData" => FORGET_BYTES_MAX,
        _ if method.starts_with("Batch") => REQUEST_BYTES_MAX,
        _ => SMALL_REQUEST_BYTES_MAX,
    }
}

/// Encoders put the id of a use first.
fn id_of(mut message: &[u8]) -> u64 {
    let key = decode_key(&mut message);
    let has_id = key.is_ok_and(|key| key == (1, WireType::Varint));
    let id = has_id.then(|| decode_varint(&mut message).ok());
    id.flatten().unwrap_or(0)
}

/// Whether fields are counted one level deeper: in a use, or in the key that an import makes.
fn is_nested(method: &str) -> bool {
    matches!(method, SESSION | "ImportKey")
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
        let held = self.hold(length);
        if self.method == SESSION
            && let Err(why) = held
        {
            let id = self.pass_over(end).await?;
            return Ok(Some(self.refuse_use(id, why)));
        }
        held?;
        self.buffer.reserve(end.saturating_sub(self.buffer.len()));
        if !self.receive_until(end).await? {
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
        let max = bytes_max(&self.method);
        if length > max {
            let rule = format!(
                "too large: {} accepts at most {max} bytes, and this request has {length} bytes; \
                 send less in each request, and encrypt large data under a data key, as `conclave \
                 encrypt` does",
                self.method
            );
            return Err(ServiceError::invalid("request", rule));
        }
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
        // An error does not matter: the decoder refuses a malformed message. But it first decodes the fields before the
        // fault, so they count.
        let mut count = 0;
        drop(count_fields(message, is_nested(&self.method), &mut count));
        if count > FIELDS_MAX {
            let rule = format!(
                "too many items: a request has at most {FIELDS_MAX} fields; send fewer at a time"
            );
            return Err(ServiceError::invalid("request", rule));
        }
        let bytes = message.len().max(count * FIELD_BYTES);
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
        let take = |bytes| self.context.memory(&self.principal, bytes);
        let mut memory = self.memory.lock();
        match &mut *memory {
            None => *memory = Some(take(bytes)?),
            Some(held) if held.amount() < bytes => held.join(take(bytes - held.amount())?),
            Some(_) => {}
        }
        Ok(())
    }
}

/// Counts the fields of a message, and stops when there are too many. If the message is nested, also counts the fields
/// of its fields.
fn count_fields(mut message: &[u8], is_nested: bool, count: &mut usize) -> Result<(), DecodeError> {
    while !message.is_empty() && *count <= FIELDS_MAX {
        *count += 1;
        let (tag, kind) = decode_key(&mut message)?;
        let mut field = message;
        skip_field(kind, tag, &mut message, DecodeContext::default())?;
        if is_nested && kind == WireType::LengthDelimited {
            decode_varint(&mut field)?;
            // An error does not matter: the decoder skips fields that it does not know, whatever is in them.
            drop(count_fields(
                &field[..field.len() - message.len()],
                false,
                count,
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost_types::field_descriptor_proto::{Label, Type};
    use prost_types::{DescriptorProto, FileDescriptorSet};
    use std::collections::BTreeMap;

    fn messages(prefix: &str, of: &[DescriptorProto], all: &mut BTreeMap<String, DescriptorProto>) {
        for message in of {
            let name = format!("{prefix}.{}", message.name());
            messages(&name, &message.nested_type, all);
            all.insert(name, message.clone());
        }
    }

    /// The repeated fields that are at least `levels` levels deep in a message.
    fn lists_below(levels: u8, name: &str, all: &BTreeMap<String, DescriptorProto>) -> Vec<String> {
        let mut lists = Vec::new();
        for field in all.get(name).iter().flat_map(|it| &it.field) {
            if levels == 0 && field.label() == Label::Repeated {
                lists.push(format!("{name}.{}", field.name()));
            }
            let deeper = levels.saturating_sub(1);
            lists.extend(lists_below(deeper, field.type_name(), all));
        }
        lists
    }

    #[test]
    fn no_list_is_too_deep_to_be_counted() {
        let set = FileDescriptorSet::decode(conclave_proto::DESCRIPTORS).unwrap();
        let mut all = BTreeMap::new();
        for file in &set.file {
            messages(
                &format!(".{}", file.package()),
                &file.message_type,
                &mut all,
            );
        }
        let services = set.file.iter().flat_map(|file| &file.service);
        let mut methods = 0;
        for method in services.flat_map(|service| &service.method) {
            methods += 1;
            let counted = if is_nested(method.name()) { 2 } else { 1 };
            let lists = lists_below(counted, method.input_type(), &all);
            assert!(lists.is_empty(), "{}: {lists:?}", method.name());
            // A packed list counts as one field, so only the length of the request bounds it.
            let mut fields = all[method.input_type()].field.iter();
            let is_packed =
                fields.any(|it| it.label() == Label::Repeated && it.r#type() == Type::Uint64);
            assert!(
                !is_packed || bytes_max(method.name()) * 8 <= SMALL_REQUEST_BYTES_MAX,
                "{}",
                method.name()
            );
        }
        assert!(methods > 50, "{methods}");
        let key = lists_below(1, ".conclave.v1.ImportKeyRequest", &all);
        assert_eq!(key, [".conclave.v1.CreateKeyRequest.labels"]);
    }

    #[test]
    fn what_the_decoder_passes_over_hides_no_fields() {
        let count = |message: &[u8], is_nested| {
            let mut count = 0;
            drop(count_fields(message, is_nested, &mut count));
            count
        };
        // Field 15 with a byte that is no message; field 1 with three empty fields.
        let message = [15 << 3 | 2, 1, 0, 1 << 3 | 2, 6, 42, 0, 42, 0, 42, 0];
        assert_eq!(count(&message, false), 2);
        // The bad byte counts as a field too.
        assert_eq!(count(&message, true), 6);
        let many = [42, 0].repeat(2 * FIELDS_MAX);
        assert_eq!(count(&many, false), FIELDS_MAX + 1);
    }
}
