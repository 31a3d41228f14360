//! Many uses on one stream. Each is authorised, recorded and answered like a single call.

use super::{CryptoApi, request_id};
use crate::callers::{Party, Portion, Terms};
use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::intake::{Admitted, unread};
use crate::limits::{OVERLOADED_PAUSE, SESSION_TURN_MAX, SESSION_USES_MAX, SMALL_ANSWER_BYTES_MAX};
use crate::stopping::stopped;
use crate::watch::Stage;
use conclave_proto::v1::{self as wire, use_reply};
use futures::future::ready;
use futures::{FutureExt as _, Stream, StreamExt as _, stream};
use parking_lot::Mutex;
use prost::Message as _;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::task::{JoinError, JoinHandle};
use tokio::time::{Instant, sleep, timeout};
use tonic::{Status, Streaming};

/// The replies of a session, in the order in which they are ready.
pub(crate) type Replies = Pin<Box<dyn Stream<Item = Result<wire::UseReply, Status>> + Send>>;

/// Answers until the client has no more requests or the node stops. Requests that were already read still get an answer.
///
/// Each use holds a turn until its reply is on its way. So if a client reads no replies, the node soon reads no more of
/// its requests, on however many sessions.
pub(super) fn converse(
    context: Arc<NodeContext>,
    party: Party,
    admitted: Admitted,
    requests: Streaming<wire::UseRequest>,
) -> Replies {
    let stopping = Box::pin(stopped(context.stopping.clone()));
    let api = Arc::new(CryptoApi(context.clone()));
    let party = Arc::new(party);
    let turns = api.0.session_uses.clone();
    let refusals = api.0.session_refusals.clone();
    let principal = party.principal().clone();
    let may_wait = Arc::new(AtomicBool::new(true));
    // The error that ends the session is sent last, so that the uses before it still get their replies.
    let end = Arc::new(Mutex::new(None));
    let ended = end.clone();
    let replies = requests
        .take_until(stopping)
        .scan((), move |(), request| {
            let request = request.map_err(|why| *ended.lock() = Some(why));
            // In a box: tokio copies the future of a task ten times, so the future must be small.
            ready(request.ok().map(|it| (Box::new(it), admitted.next())))
        })
        // Drops the request stream as soon as it ends, because its memory is not counted any more.
        .chain(stream::empty())
        .then(move |(request, memory)| {
            let (turns, refusals) = (turns.clone(), refusals.clone());
            let (principal, may_wait) = (principal.clone(), may_wait.clone());
            async move {
                let id = request.id;
                let memory = match memory {
                    Ok(memory) => memory,
                    Err(why) => return (id, refusals.take(principal, 1).await, Err(Box::new(why))),
                };
                // Only the first of many uses waits: otherwise the last would wait for minutes.
                let time = if may_wait.load(Ordering::Relaxed) {
                    SESSION_TURN_MAX
                } else {
                    Duration::ZERO
                };
                let turn = timeout(time, turns.take(principal.clone(), 1)).await;
                may_wait.store(turn.is_ok(), Ordering::Relaxed);
                if let Ok(turn) = turn {
                    return (id, turn, Ok((request, memory)));
                }
                drop((request, memory));
                let what = "uses of this caller whose replies were not read";
                let why = ServiceError::Overloaded { what };
                (id, refusals.take(principal, 1).await, Err(Box::new(why)))
            }
        })
        .map(move |(id, turn, asked)| {
            let (api, party) = (api.clone(), party.clone());
            async move {
                let reply = async move { (api.reply(&party, id, asked).await, Instant::now()) };
                let reply = Own(tokio::spawn(reply)).await;
                let reply = reply.map_err(|_| Status::unavailable("this node stops"))?;
                Ok((reply, turn))
            }
        })
        .buffer_unordered(SESSION_USES_MAX)
        .map(move |made| {
            made.map(|(((reply, _memory), ready), _turn)| {
                context.watch.counters.time(Stage::Answer, ready.elapsed());
                reply
            })
        })
        .chain(
            stream::once(async move { end.lock().take() }).filter_map(|why| ready(why.map(Err))),
        );
    Box::pin(replies)
}

/// A task that ends with the session. The task goes on even if the client reads no replies, so that it releases what it
/// holds.
struct Own<T>(JoinHandle<T>);

impl<T> Future for Own<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.0.poll_unpin(cx)
    }
}

impl<T> Drop for Own<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl CryptoApi {
    /// Returns the reply, and the memory that it takes until it is on its way. `asked` is the request with its memory,
    /// or the reason to refuse the request.
    async fn reply(
        &self,
        party: &Party,
        id: u64,
        asked: Result<(Box<wire::UseRequest>, Portion), Box<ServiceError>>,
    ) -> (wire::UseReply, Option<Portion>) {
        let result = match asked {
            Ok((request, _memory)) => self.admit_and_answer(party, request).await,
            Err(refused) => Err(*refused),
        };
        if matches!(result, Err(ServiceError::Overloaded { .. })) {
            // A client that asks again at once would keep this node busy with refusing.
            sleep(OVERLOADED_PAUSE).await;
        }
        let reply = |result: Result<_, ServiceError>| wire::UseReply {
            id,
            result: Some(result.unwrap_or_else(|error| {
                use_reply::Result::Error(wire::UseError {
                    code: error.code().into(),
                    reason: error.reason().to_owned(),
                    message: error.to_string(),
                })
            })),
        };
        let done = reply(result);
        let bytes = done.encoded_len();
        let memory = self.0.memory.take(party.principal(), bytes);
        if memory.is_none() && bytes > SMALL_ANSWER_BYTES_MAX {
            return (reply(Err(unread())), None);
        }
        (done, memory)
    }

    async fn admit_and_answer(
        &self,
        party: &Party,
        request: Box<wire::UseRequest>,
    ) -> Result<use_reply::Result, ServiceError> {
        let unknown =
            || ServiceError::invalid("use", "one of the uses that this node knows must be given");
        let timeout_ms = u64::from(request.timeout_ms);
        let terms = Terms {
            request_id: request.r#use.as_ref().map_or(&[], request_id),
            attempt: request.attempt,
            timeout: (timeout_ms > 0).then(|| Duration::from_millis(timeout_ms)),
            traceparent: &request.traceparent,
        };
        let caller = self.0.admit_one(party, &terms)?;
        let answer = self.answer(&caller, request.r#use.ok_or_else(unknown)?);
        answer.await
    }
}
