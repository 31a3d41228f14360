//! Many uses on one stream. Each is authorised, recorded and answered like a single call.
//!
//! Each use has a task. The tasks go on even if the client reads no replies, so that they release what they hold. They end with the
//! session.

use super::{CryptoApi, request_id};
use crate::admission::{Admitted, unread};
use crate::callers::{Caller, Party, Portion, Terms, Turn};
use crate::error::ServiceError;
use crate::limits::{OVERLOADED_PAUSE, SESSION_TURN_MAX, SESSION_USES_MAX, SMALL_ANSWER_BYTES_MAX};
use crate::stopping::stopped;
use crate::telemetry::Stage;
use conclave_core::PrincipalName;
use conclave_proto::v1::{self as wire, use_reply, use_request};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt as _, Stream, StreamExt as _};
use prost::Message as _;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Status, Streaming};
use zeroize::Zeroize as _;

const NO_USE: &str = "one of the uses that this node knows must be given";

/// The replies of a session, in the order in which they are ready. Ends when the client has no more requests or the node stops.
/// Requests that were already read still get an answer.
///
/// Each use holds a turn until its reply is on its way. So if a client reads no replies, the node soon reads no more of its
/// requests, on however many sessions.
pub(crate) struct Session {
    answerer: Arc<Answerer>,
    party: Party,
    admitted: Admitted,
    /// Dropped as soon as it ends, because its memory is not counted any more.
    requests: Option<BoxStream<'static, Result<wire::UseRequest, Status>>>,
    /// The error that ends the session. It is sent last, so that the uses before it still get their replies.
    end: Option<Status>,
    /// The request that waits for its turn. No other one is read meanwhile.
    waiting: Option<BoxFuture<'static, Read>>,
    /// Only the first of many uses waits for a turn: otherwise the last would wait for minutes.
    may_wait: bool,
    tasks: JoinSet<()>,
    replies: mpsc::UnboundedReceiver<Box<Reply>>,
    /// Uses that were read, and whose replies are not on their way.
    under_way: usize,
    /// Whether the session has paused since it last had nothing to send.
    has_gathered: bool,
}

/// What the tasks of a session share.
struct Answerer {
    api: CryptoApi,
    principal: PrincipalName,
    /// Has at most [`SESSION_USES_MAX`] replies.
    replies: mpsc::UnboundedSender<Box<Reply>>,
}

/// A request with its turn.
struct Read {
    ticket: Ticket,
    /// The request and the memory that it takes, or why it is refused.
    request: Result<(wire::UseRequest, Portion), ServiceError>,
}

/// What a use needs for its reply.
struct Ticket {
    id: u64,
    _turn: Turn,
}

/// A use that has a place on the node.
struct Call {
    caller: Caller,
    /// `None` once the use has begun. From then on, the use wipes its plaintext itself.
    asked: Option<use_request::Use>,
    /// What the request takes.
    _memory: Portion,
}

impl Drop for Call {
    fn drop(&mut self) {
        if let Some(use_request::Use::Encrypt(it)) = &mut self.asked {
            it.plaintext.zeroize();
        }
    }
}

struct Reply {
    message: wire::UseReply,
    made: Instant,
    _held: (Ticket, Option<Portion>),
}

impl Session {
    pub(super) fn new(
        api: CryptoApi,
        party: Party,
        admitted: Admitted,
        requests: Streaming<wire::UseRequest>,
    ) -> Self {
        let requests = requests.take_until(stopped(api.0.stopping.clone()));
        let (sender, replies) = mpsc::unbounded_channel();
        Self {
            answerer: Arc::new(Answerer {
                api,
                principal: party.principal().clone(),
                replies: sender,
            }),
            party,
            admitted,
            requests: Some(requests.boxed()),
            end: None,
            waiting: None,
            may_wait: true,
            tasks: JoinSet::new(),
            replies,
            under_way: 0,
            has_gathered: false,
        }
    }

    /// Reads and starts the requests that have come.
    fn start_all(&mut self, task: &mut Context<'_>) {
        while self.under_way < SESSION_USES_MAX
            && let Poll::Ready(Some(Read { ticket, request })) = self.read(task)
        {
            self.under_way += 1;
            let call = request.and_then(|(request, memory)| self.admit(request, memory));
            self.tasks.spawn(self.answerer.clone().answer(ticket, call));
        }
    }

    /// The next request, once it has a turn.
    fn read(&mut self, task: &mut Context<'_>) -> Poll<Option<Read>> {
        if let Some(waiting) = &mut self.waiting {
            let read = ready!(waiting.poll_unpin(task));
            self.waiting = None;
            self.may_wait |= read.request.is_ok();
            return Poll::Ready(Some(read));
        }
        let Some(requests) = &mut self.requests else {
            return Poll::Ready(None);
        };
        let request = match ready!(requests.poll_next_unpin(task)) {
            Some(Ok(request)) => request,
            end => {
                (self.requests, self.end) = (None, end.and_then(Result::err));
                return Poll::Ready(None);
            }
        };
        let (id, answerer) = (request.id, &self.answerer);
        let request = self.admitted.next().map(|memory| (request, memory));
        let turns = &answerer.api.0.session_uses;
        if request.is_ok()
            && let Some(turn) = turns.try_take(answerer.principal.clone(), 1)
        {
            self.may_wait = true;
            let ticket = Ticket { id, _turn: turn };
            return Poll::Ready(Some(Read { ticket, request }));
        }
        let may_wait = request.is_ok() && std::mem::take(&mut self.may_wait);
        let waiting = answerer.clone().wait_for_turn(id, request, may_wait);
        self.waiting = Some(waiting.boxed());
        self.read(task)
    }

    /// Takes a place for a use.
    fn admit(&self, request: wire::UseRequest, memory: Portion) -> Result<Call, ServiceError> {
        let timeout_ms = u64::from(request.timeout_ms);
        let terms = Terms {
            request_id: request.r#use.as_ref().map_or(&[], request_id),
            attempt: request.attempt,
            timeout: (timeout_ms > 0).then(|| Duration::from_millis(timeout_ms)),
            traceparent: &request.traceparent,
        };
        Ok(Call {
            caller: self.answerer.api.0.admit_one(&self.party, &terms)?,
            asked: request.r#use,
            _memory: memory,
        })
    }
}

impl Stream for Session {
    type Item = Result<wire::UseReply, Status>;

    fn poll_next(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        if !this.has_gathered && (1..this.under_way).contains(&this.replies.len()) {
            // Other tasks may have their verdicts, too. If they run first, all replies share one write.
            this.has_gathered = true;
            task.waker().wake_by_ref();
            return Poll::Pending;
        }
        if let Poll::Ready(Some(made)) = this.replies.poll_recv(task) {
            (this.under_way, this.has_gathered) = (this.under_way - 1, true);
            let counters = &this.answerer.api.0.telemetry.counters;
            counters.time(Stage::Answer, made.made.elapsed());
            return Poll::Ready(Some(Ok(made.message)));
        }
        this.has_gathered = false;
        this.start_all(task);
        while let Poll::Ready(Some(ended)) = this.tasks.poll_join_next(task) {
            if ended.is_err() {
                return Poll::Ready(Some(Err(Status::unavailable("this node stops"))));
            }
        }
        if this.requests.is_none() && this.under_way == 0 {
            return Poll::Ready(this.end.take().map(Err));
        }
        Poll::Pending
    }
}

impl Answerer {
    /// A refusal takes memory too, until the client reads it. So it has a turn of another kind.
    async fn wait_for_turn(
        self: Arc<Self>,
        id: u64,
        mut request: Result<(wire::UseRequest, Portion), ServiceError>,
        may_wait: bool,
    ) -> Read {
        let context = &self.api.0;
        let mut turn = None;
        if may_wait {
            let taking = context.session_uses.take(self.principal.clone(), 1);
            turn = timeout(SESSION_TURN_MAX, taking).await.ok();
        }
        let turn = if let Some(turn) = turn {
            turn
        } else {
            let what = "uses of this caller whose replies were not read";
            request = request.and(Err(ServiceError::Overloaded { what }));
            (context.session_refusals.take(self.principal.clone(), 1)).await
        };
        let ticket = Ticket { id, _turn: turn };
        Read { ticket, request }
    }

    async fn answer(self: Arc<Self>, ticket: Ticket, call: Result<Call, ServiceError>) {
        let answer = match call {
            Ok(mut call) => match call.asked.take() {
                Some(asked) => self.api.answer(&call.caller, asked).await,
                None => Err(ServiceError::invalid("use", NO_USE)),
            },
            Err(why) => Err(why),
        };
        if answer.as_ref().is_err_and(ServiceError::is_overload) {
            // A client that asks again at once would keep this node busy with refusing.
            Box::pin(sleep(OVERLOADED_PAUSE)).await;
        }
        self.reply(ticket, answer);
    }

    /// The reply takes memory until it is on its way.
    fn reply(&self, ticket: Ticket, answer: Result<use_reply::Result, ServiceError>) {
        let reply_of = |answer: Result<_, ServiceError>| wire::UseReply {
            id: ticket.id,
            result: Some(answer.unwrap_or_else(|error| {
                use_reply::Result::Error(wire::UseError {
                    code: error.code().into(),
                    reason: error.reason().to_string(),
                    message: error.to_string(),
                })
            })),
        };
        let mut reply = reply_of(answer);
        let bytes = reply.encoded_len();
        let memory = self.api.0.memory.take(&self.principal, bytes);
        if memory.is_none() && bytes > SMALL_ANSWER_BYTES_MAX {
            reply = reply_of(Err(unread()));
        }
        // This fails only if the session has ended.
        drop(self.replies.send(Box::new(Reply {
            message: reply,
            made: Instant::now(),
            _held: (ticket, memory),
        })));
    }
}
