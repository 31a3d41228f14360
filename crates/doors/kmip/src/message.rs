//! Reads a message, runs the items of its batch in order, and writes the answer.

use crate::ahead::Ahead;
use crate::call::{Call, Memory, Node};
use crate::failure::{Failure, Reason, Result};
use crate::limits::{
    ANSWER_BYTES_MAX, BATCH_ITEMS_MAX, BATCH_SECONDS_MAX, CHANGE_ANSWER_BYTES, ECHO_BYTES_MAX,
};
use crate::spec::{Continuation, Enumeration as _, Operation, Tag, VERSIONS};
use crate::ttlv::{HEAD_BYTES, Item, Kind, Ttlv, read_head};
use crate::version::Version;
use conclave_door_kit::attempt::Attempt;
use conclave_proto::Presented;
use futures::future::BoxFuture;
use tonic::Status;

/// The version of an answer if the request does not say one. Every client can read it.
const OLDEST: Version = Version(1, 0);

struct Request<'a> {
    message: Item<'a>,
    on_error: Continuation,
    bytes_max: usize,
}

/// Whether these first bytes can begin a request.
pub fn is_request(head: [u8; HEAD_BYTES]) -> bool {
    let (tag, kind, _) = read_head(head);
    tag == Tag::RequestMessage as u32 && kind == Kind::Structure as u8
}

/// Says why the node has refused a message before it has read it.
pub fn refuse(status: Status, now: i64) -> Ttlv {
    fail(None, status.into(), now)
}

/// Carries out a request of this principal. Returns the answer, and the memory that counts for it.
///
/// The future is boxed, so that the door's code compiles in this crate.
pub fn answer<'a>(
    node: &'a dyn Node,
    principal: &'a str,
    caller: &'a Presented,
    message: &'a [u8],
) -> BoxFuture<'a, (Ttlv, Vec<Memory>)> {
    Box::pin(carry_out(node, principal, caller, message))
}

async fn carry_out(
    node: &dyn Node,
    principal: &str,
    caller: &Presented,
    message: &[u8],
) -> (Ttlv, Vec<Memory>) {
    let (began, mut memory) = (node.now(), Vec::new());
    let message = Item::decode(message)
        .map_err(|why| Reason::InvalidMessage.because(format!("the request is not TTLV: {why}")));
    let (message, request) = (
        message.as_ref().ok().copied(),
        message.and_then(Request::read),
    );
    let request = match request {
        Ok(it) => it,
        Err(failure) => return (fail(message, failure, began), memory),
    };
    let version = version_of(message);
    let mut call = Call::new(node, caller, principal, version);
    let mut room = request
        .bytes_max
        .saturating_sub(wrap(message, Vec::new(), began).bytes().len());
    let asked: Vec<_> = request.message.all(Tag::BatchItem).collect();
    let (mut items, mut ahead, mut has_succeeded) = (Vec::new(), Ahead::default(), false);
    for (index, &item) in asked.iter().enumerate() {
        // Only after a success, because a refusal usually holds for all items. An error empties the placeholder of the later items.
        let shares = has_succeeded
            && (request.on_error != Continuation::Continue || call.placeholder.is_none());
        let may_begin = |distance: usize| {
            let later = asked.get(index + distance).filter(|_| shares)?;
            // Get Attributes and Export open the object, but must see what an earlier use changes.
            let only_reads = asked[index..=index + distance]
                .iter()
                .all(|it| reads_attributes(*it));
            let read = begin(node, began, *later).ok();
            read.filter(|(operation, _)| only_reads || only_uses(*operation))
        };
        let mut result = match ahead.next(&call, may_begin).await {
            Some(result) => result,
            None => match begin(node, began, item) {
                Ok((operation, _)) if operation.changes() && room < CHANGE_ANSWER_BYTES => {
                    Err(too_large())
                }
                Ok((operation, payload)) => {
                    (call.run(Attempt::with_free_reads(), operation, payload)).await
                }
                Err(failure) => Err(failure),
            },
        };
        name_the_caller(&mut result, principal, &call);
        let mut written = write_item(Some(item), &result, version);
        // The caller must hear of a change that was made.
        if result.is_ok() && !changes(item) {
            let bytes = written.bytes().len();
            // Twice, because the answer is a copy of its items.
            match if bytes > room {
                Err(too_large())
            } else {
                node.hold(2 * bytes).map_err(Failure::from)
            } {
                Ok(held) => memory.push(held),
                Err(failure) => {
                    result = Err(failure);
                    written = write_item(Some(item), &result, version);
                }
            }
        }
        room = room.saturating_sub(written.bytes().len());
        items.push(written);
        has_succeeded = result.is_ok();
        if result.is_err() {
            // The next item must not work on an object of an earlier one by mistake.
            call.placeholder = None;
            if request.on_error != Continuation::Continue {
                break;
            }
        }
    }
    (wrap(message, items, node.now()), memory)
}

impl<'a> Request<'a> {
    fn read(message: Item<'a>) -> Result<Self> {
        let invalid = |why: &str| Reason::InvalidMessage.because(why);
        let header = message
            .get(Tag::RequestHeader)
            .ok_or_else(|| invalid("the request has no Request Header"))?;
        header.check_types()?;
        let (asked, items) = (Version::read(header.need(Tag::ProtocolVersion)?)?, || {
            message.all(Tag::BatchItem)
        });
        let discovers = |it: Item<'_>| operation_of(it) == Some(Operation::DiscoverVersions);
        if asked.0 != version_of(Some(message)).0 && !items().all(discovers) {
            return Err(Reason::UnsupportedVersion
                .because("Conclave speaks KMIP 1.0 to 2.1: choose one of these versions"));
        }
        let count = items().count();
        if count == 0 || header.count_of(Tag::BatchCount)? != Some(count) {
            return Err(invalid(
                "Batch Count must be the number of batch items, and at least 1",
            ));
        }
        if count > BATCH_ITEMS_MAX {
            return Err(
                Reason::Limit.because(format!("a batch has at most {BATCH_ITEMS_MAX} items"))
            );
        }
        let mut echoes = items()
            .map(|it| it.bytes_of(Tag::UniqueBatchItemId))
            .chain([header.bytes_of(Tag::ClientCorrelationValue)]);
        if echoes.any(|it| it.len() > ECHO_BYTES_MAX) {
            return Err(invalid(&format!(
                "Unique Batch Item ID and Client Correlation Value have at most {ECHO_BYTES_MAX} bytes"
            )));
        }
        // "True" only permits a late answer. The enumeration of later versions can demand one, by the value 1.
        if header
            .get(Tag::AsynchronousIndicator)
            .is_some_and(|it| (it.kind(), it.number()) == (Kind::Enumeration, 1))
        {
            return Err(Reason::FeatureNotSupported.because(
                "Conclave has no asynchronous operations: make Asynchronous Indicator Optional, or leave it out",
            ));
        }
        let on_error = header
            .choice_of(Tag::BatchErrorContinuationOption)?
            .unwrap_or(Continuation::Stop);
        if on_error == Continuation::Undo && items().take(count - 1).any(changes) {
            let why = "Conclave cannot undo a change: choose Stop or Continue, or let only the last item change something";
            return Err(Reason::FeatureNotSupported.because(why));
        }
        let bytes_max = header
            .count_of(Tag::MaximumResponseSize)?
            .unwrap_or(usize::MAX)
            .min(ANSWER_BYTES_MAX);
        Ok(Self {
            message,
            on_error,
            bytes_max,
        })
    }
}

fn operation_of(item: Item<'_>) -> Option<Operation> {
    Operation::of(item.get(Tag::Operation)?.number())
}

fn changes(item: Item<'_>) -> bool {
    operation_of(item).is_some_and(Operation::changes)
}

fn only_uses(operation: Operation) -> bool {
    operation.uses_object() && operation != Operation::Export
}

fn reads_attributes(item: Item<'_>) -> bool {
    operation_of(item) == Some(Operation::GetAttributes)
}

fn name_the_caller(result: &mut Result<Vec<Ttlv>>, principal: &str, call: &Call<'_>) {
    if let Err(it) = result
        && it.reason == Reason::PermissionDenied
    {
        it.message = format!(
            "{} (principal {principal}, objects of {})",
            it.message, call.wrapping_key
        );
    }
}

/// Reads an item, unless it is too late for a batch that began at `began`.
fn begin<'a>(node: &dyn Node, began: i64, item: Item<'a>) -> Result<(Operation, Item<'a>)> {
    let read = payload(item)?;
    if node.is_stopping() {
        return Err(Reason::General.because("the node stops: send the rest to another node"));
    }
    if node.now() > began.saturating_add(BATCH_SECONDS_MAX) {
        return Err(Reason::Limit.because(format!(
            "the batch has run for more than {BATCH_SECONDS_MAX} s: send the rest again"
        )));
    }
    Ok(read)
}

fn payload(item: Item<'_>) -> Result<(Operation, Item<'_>)> {
    let operation = item.need(Tag::Operation)?.choice()?;
    item.check_types()?;
    if item
        .all(Tag::MessageExtension)
        .any(|it| it.says(Tag::CriticalityIndicator))
    {
        return Err(Reason::FeatureNotSupported
            .because("Conclave knows no Message Extension: do not mark yours as critical"));
    }
    Ok((operation, item.need(Tag::RequestPayload)?))
}

fn too_large() -> Failure {
    Reason::ResponseTooLarge.because("the answer would be too large: ask for less")
}

/// The newest version that is not newer than the request's.
fn version_of(message: Option<Item<'_>>) -> Version {
    let asked = message
        .and_then(|it| Version::read(it.get(Tag::RequestHeader)?.get(Tag::ProtocolVersion)?).ok());
    let mut versions = VERSIONS.iter().map(|(it, _)| *it);
    versions.find(|it| Some(*it) <= asked).unwrap_or(OLDEST)
}

/// Fails a message as a whole. The answer names the first item, because clients look for their operation.
fn fail(message: Option<Item<'_>>, failure: Failure, now: i64) -> Ttlv {
    let first = message.and_then(|it| it.get(Tag::BatchItem));
    wrap(
        message,
        vec![write_item(first, &Err(failure), version_of(message))],
        now,
    )
}

/// A copy of a field, unless it is too long or has a wrong type.
fn echo(from: Option<Item<'_>>, tag: Tag) -> Option<Ttlv> {
    let item = from?.get(tag)?;
    (Some(item.kind()) == tag.kind() && item.bytes().len() <= ECHO_BYTES_MAX)
        .then(|| item.copy_as(item.tag()))
}

fn write_item(asked: Option<Item<'_>>, result: &Result<Vec<Ttlv>>, version: Version) -> Ttlv {
    let mut fields = Vec::from_iter(echo(asked, Tag::Operation));
    fields.extend(echo(asked, Tag::UniqueBatchItemId));
    fields.push(Tag::ResultStatus.number(result.is_err()));
    match result {
        Ok(payload) => fields.push(Tag::ResponsePayload.around(payload.iter().cloned())),
        Err(it) => fields.extend([
            Tag::ResultReason.number(it.reason.number(version)),
            Tag::ResultMessage.text(&it.message),
        ]),
    }
    Tag::BatchItem.around(fields)
}

fn wrap(request: Option<Item<'_>>, items: Vec<Ttlv>, now: i64) -> Ttlv {
    let (version, header) = (
        version_of(request),
        request.and_then(|it| it.get(Tag::RequestHeader)),
    );
    let mut fields = vec![version.write(), Tag::TimeStamp.number(now)];
    fields.extend(
        echo(header, Tag::ClientCorrelationValue).filter(|it| version.has(it.item().tag())),
    );
    fields.push(Tag::BatchCount.count(items.len()));
    Tag::ResponseMessage.around(
        [Tag::ResponseHeader.around(fields)]
            .into_iter()
            .chain(items),
    )
}
