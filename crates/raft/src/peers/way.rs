//! The way of a leader's appends to one follower: a gRPC call, and beside it a direct connection if the way is busy
//! (docs/adr/0039).
//!
//! All appends without an answer are on one of the two, so none overtakes another. The direct connection takes only short appends.
//! The call takes all others, because its window keeps a slow link free for heartbeats.

use super::dialer::{Dialer, Line};
use super::direct::Direct;
use super::out::Destination;
use crate::limits::{
    APPENDS_BEFORE_DIRECT, APPENDS_BEFORE_DIRECT_AGAIN, APPENDS_IN_FLIGHT_MAX, DIRECT_BYTES_MAX,
};
use conclave_proto::peer::v1::Frame;
use futures::future::{BoxFuture, poll_fn};
use futures::{FutureExt as _, StreamExt as _};
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

pub(super) struct Way {
    dialer: Arc<Dialer>,
    to: Destination,
    frames: mpsc::Sender<Frame>,
    replies: Streaming<Frame>,
    line: Line,
    beside: Beside,
    /// The lengths of the appends that have no answer yet.
    unanswered: VecDeque<usize>,
    /// Whether these appends are on the direct connection.
    is_direct: bool,
    /// An append for the call, which waits for the answers on the direct connection.
    waiting: Option<Frame>,
}

/// The direct connection.
enum Beside {
    /// It is opened after so many more answers.
    After(usize),
    Opening(BoxFuture<'static, io::Result<Direct>>),
    Open(Box<Direct>),
}

impl Way {
    pub(super) async fn open(
        dialer: &Arc<Dialer>,
        to: &Destination,
        first: Frame,
    ) -> Result<Self, Status> {
        let unanswered = VecDeque::from([first.payload.len()]);
        let (frames, outgoing) = mpsc::channel(APPENDS_IN_FLIGHT_MAX);
        drop(frames.try_send(first));
        let (mut client, line) = dialer.client(to.node, &to.address);
        let opened = client.append(ReceiverStream::new(outgoing)).await;
        let replies = opened.inspect_err(|status| dialer.note(to.node, &line, status))?;
        Ok(Self {
            dialer: Arc::clone(dialer),
            to: to.clone(),
            frames,
            replies: replies.into_inner(),
            line,
            beside: Beside::After(APPENDS_BEFORE_DIRECT),
            unanswered,
            is_direct: false,
            waiting: None,
        })
    }

    pub(super) fn has_room(&self) -> bool {
        self.unanswered.len() < APPENDS_IN_FLIGHT_MAX && self.waiting.is_none()
    }

    /// Call this only if the way [has room](Self::has_room). If the way has ended, [`Self::reply`] shows it.
    pub(super) fn send(&mut self, frame: Frame) {
        let length = frame.payload.len();
        // A follower that lies could answer appends that were never written. So unwritten bytes count, too.
        if let Beside::Open(direct) = &mut self.beside
            && (self.is_direct || self.unanswered.is_empty())
            && direct.unwritten().max(self.unanswered.iter().sum()) + length <= DIRECT_BYTES_MAX
        {
            self.is_direct = true;
            self.unanswered.push_back(length);
            direct.send(frame);
        } else if self.is_direct {
            self.waiting = Some(frame);
        } else {
            self.call(frame);
        }
    }

    fn call(&mut self, frame: Frame) {
        self.unanswered.push_back(frame.payload.len());
        drop(self.frames.try_send(frame));
    }

    /// Writes what was sent, and returns the next answer. Dropping this future loses nothing.
    pub(super) async fn reply(&mut self) -> Result<Frame, Status> {
        let reply = poll_fn(|cx| self.poll_reply(cx)).await?;
        self.unanswered.pop_front();
        if self.unanswered.is_empty() {
            self.is_direct = false;
            if let Some(frame) = self.waiting.take() {
                self.call(frame);
            }
        }
        match &mut self.beside {
            Beside::After(1) => self.beside = Beside::Opening(self.dialer.direct(&self.to).boxed()),
            Beside::After(answers) => *answers -= 1,
            Beside::Opening(_) | Beside::Open(_) => {}
        }
        Ok(reply)
    }

    fn poll_reply(&mut self, cx: &mut Context<'_>) -> Poll<Result<Frame, Status>> {
        match self.poll_direct(cx) {
            Poll::Ready(Err(error)) if !self.is_direct => {
                tracing::debug!(node = %self.to.node, %error, "there is no direct connection to this node");
                self.beside = Beside::After(APPENDS_BEFORE_DIRECT_AGAIN);
            }
            Poll::Ready(reply) => return Poll::Ready(Ok(reply?)),
            Poll::Pending => {}
        }
        let reply = ready!(self.replies.poll_next_unpin(cx));
        let reply = reply.unwrap_or_else(|| Err(Status::unavailable("it closed the stream")));
        Poll::Ready(reply.inspect_err(|status| self.dialer.note(self.to.node, &self.line, status)))
    }

    fn poll_direct(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Frame>> {
        loop {
            match &mut self.beside {
                Beside::After(_) => return Poll::Pending,
                Beside::Opening(opening) => {
                    self.beside = Beside::Open(Box::new(ready!(opening.poll_unpin(cx))?));
                }
                Beside::Open(direct) => return direct.poll_reply(cx),
            }
        }
    }
}
