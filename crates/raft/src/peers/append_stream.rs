//! The gRPC stream of a leader's appends to one follower, and of their answers.

use crate::dialer::{Dialer, Line};
use crate::limits::{APPENDS_IN_FLIGHT_MAX, STREAM_IDLE_MAX};
use conclave_core::NodeId;
use conclave_proto::peer::v1::Frame;
use futures::{FutureExt as _, StreamExt as _};
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

pub(super) struct AppendStream {
    dialer: Arc<Dialer>,
    follower: NodeId,
    frames: mpsc::Sender<Frame>,
    replies: Streaming<Frame>,
    line: Line,
    opened_at: Instant,
}

impl AppendStream {
    pub(super) async fn open(
        dialer: &Arc<Dialer>,
        follower: NodeId,
        address: &str,
        first: Frame,
    ) -> Result<Self, Status> {
        let (frames, outgoing) = mpsc::channel(APPENDS_IN_FLIGHT_MAX);
        drop(frames.try_send(first));
        let (mut client, line) = dialer.client(follower, address);
        let opened = client.append(ReceiverStream::new(outgoing)).await;
        let replies = opened.inspect_err(|status| dialer.note(follower, &line, status))?;
        Ok(Self {
            dialer: Arc::clone(dialer),
            follower,
            frames,
            replies: replies.into_inner(),
            line,
            opened_at: Instant::now(),
        })
    }

    /// Whether a stream on which all is answered may carry the next heartbeat. An old one may lead to an address that is outdated.
    pub(super) fn can_go_on(&mut self) -> bool {
        self.opened_at.elapsed() < STREAM_IDLE_MAX && self.reply().now_or_never().is_none()
    }

    /// At most [`APPENDS_IN_FLIGHT_MAX`] appends may be without an answer. If the stream has ended, [`Self::reply`] shows it.
    pub(super) fn send(&self, frame: Frame) {
        drop(self.frames.try_send(frame));
    }

    /// Dropping this future loses nothing.
    pub(super) async fn reply(&mut self) -> Result<Frame, Status> {
        let reply = self.replies.next().await;
        let reply = reply.unwrap_or_else(|| Err(Status::unavailable("it closed the stream")));
        reply.inspect_err(|status| self.dialer.note(self.follower, &self.line, status))
    }
}
