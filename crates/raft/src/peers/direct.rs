//! Direct connections: a leader's appends and their answers, without HTTP/2 and gRPC (docs/adr/0039).
//!
//! A direct connection goes to the peer port, with the same TLS. The leader sends [`GREETING`], and the follower repeats it.
//! After this, each message is a [`Frame`], with its length in four bytes before it. A follower that refuses a message closes
//! the connection. The leader then tries again with a call, and the answer to the call gives the reason.

use super::gate::node_of;
use super::service::PeerApi;
use crate::limits::{APPENDS_IN_FLIGHT_MAX, DIRECT_SILENCE_MAX, GREETING_MAX, MESSAGE_BYTES_MAX};
use bytes::{BufMut as _, BytesMut};
use conclave_env::{Incoming, Io};
use conclave_proto::peer::v1::Frame;
use futures::{SinkExt as _, StreamExt as _, TryStreamExt as _, future, stream};
use prost::Message as _;
use std::io::{self, ErrorKind};
use std::pin::pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::codec::{Decoder, Encoder, Framed, LengthDelimitedCodec};
use tonic::Status;

/// Names the protocol and its version. No HTTP/2 connection begins with this first byte.
const GREETING: &[u8; 18] = b"conclave direct 1\n";

struct Frames(LengthDelimitedCodec);

impl Decoder for Frames {
    type Item = Frame;
    type Error = io::Error;

    fn decode(&mut self, read: &mut BytesMut) -> io::Result<Option<Frame>> {
        let bytes = self.0.decode(read)?;
        Ok(bytes.map(Frame::decode).transpose()?)
    }
}

impl Encoder<Frame> for Frames {
    type Error = io::Error;

    fn encode(&mut self, frame: Frame, unsent: &mut BytesMut) -> io::Result<()> {
        let length = frame.encoded_len();
        unsent.reserve(size_of::<u32>() + length);
        unsent.put_u32(u32::try_from(length).map_err(io::Error::other)?);
        Ok(frame.encode(unsent)?)
    }
}

fn framed(io: Io) -> Framed<Io, Frames> {
    let mut lengths = LengthDelimitedCodec::new();
    lengths.set_max_frame_length(MESSAGE_BYTES_MAX);
    Framed::new(io, Frames(lengths))
}

async fn greet(io: &mut Io) -> io::Result<()> {
    io.write_all(GREETING).await?;
    io.flush().await
}

async fn hear_greeting(io: &mut Io) -> io::Result<()> {
    let mut heard = [0; GREETING.len()];
    io.read_exact(&mut heard).await?;
    if heard != *GREETING {
        return Err(ErrorKind::Unsupported.into());
    }
    Ok(())
}

/// The leader's end of a direct connection.
pub(super) struct Direct(Framed<Io, Frames>);

impl Direct {
    /// Fails if the follower is of a version that does not know direct connections.
    pub(super) async fn open(mut io: Io) -> io::Result<Self> {
        greet(&mut io).await?;
        hear_greeting(&mut io).await?;
        Ok(Self(framed(io)))
    }

    /// Queues a frame. [`Self::poll_reply`] writes it.
    pub(super) fn send(&mut self, frame: Frame) {
        let queued = self.0.start_send_unpin(frame);
        queued.expect("an append is much shorter than 4 GiB");
    }

    pub(super) fn unwritten(&self) -> usize {
        self.0.write_buffer().len()
    }

    pub(super) fn poll_reply(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Frame>> {
        // Answers are read while a write waits, because the follower may wait for this.
        let _ = self.0.poll_flush_unpin(cx)?;
        let closed = || Err(io::Error::other("it closed the direct connection"));
        self.0
            .poll_next_unpin(cx)
            .map(|it| it.unwrap_or_else(closed))
    }
}

/// Serves the direct connections of a peer port, and returns the other connections, for gRPC. `api` gives the replica that runs
/// at that time. The direct connections end when the returned stream is dropped.
pub fn serve_direct(
    incoming: Incoming,
    api: impl Fn() -> Option<PeerApi> + Send + 'static,
) -> Incoming {
    let (others, sorted) = mpsc::channel(1);
    let mut tasks = JoinSet::new();
    let failures = incoming.try_filter_map(move |io| {
        while tasks.try_join_next().is_some() {}
        tasks.spawn(sort(io, api(), others.clone()));
        future::ok(None)
    });
    let sorted = ReceiverStream::new(sorted).map(Ok);
    stream::select(failures, sorted).boxed()
}

async fn sort(io: Io, api: Option<PeerApi>, others: mpsc::Sender<Io>) {
    let remote = io.remote().clone();
    // This buffer holds only the first byte. Later reads go past it.
    let mut io = BufReader::with_capacity(1, io);
    let Ok(Ok(&[first])) = timeout(GREETING_MAX, io.fill_buf()).await else {
        return;
    };
    let io = Io::new(io, remote);
    if first != GREETING[0] {
        drop(others.send(io).await);
    } else if let Some(api) = api
        && let Err(status) = api.answer_directly(io).await
    {
        tracing::debug!(reason = status.message(), "a direct connection ended");
    }
}

impl PeerApi {
    async fn answer_directly(self, mut io: Io) -> Result<(), Status> {
        let silent = || Status::deadline_exceeded("the leader is silent");
        let caller = self.admit(node_of(Some(io.remote()))?)?;
        let certified_until = io.remote().certified_until;
        let heard = timeout(GREETING_MAX, hear_greeting(&mut io)).await;
        heard.map_err(|_| silent())??;
        greet(&mut io).await?;
        let (writer, frames) = framed(io).split();
        let frames = frames.map(|frame| {
            if self.0.time.own() > certified_until {
                return Err(Status::unauthenticated(
                    "the leader's certificate has ended",
                ));
            }
            Ok(frame?)
        });
        let answers = self.answer_appends(caller, frames);
        let mut answers = pin!(answers.ready_chunks(APPENDS_IN_FLIGHT_MAX));
        let mut writer = writer.sink_map_err(Status::from);
        // The time limit includes the write, because a leader may stop reading.
        loop {
            let writing = async {
                let ready = answers.next().await;
                let ready = ready
                    .ok_or_else(|| Status::cancelled("the leader closed it, or this node stops"))?;
                writer.send_all(&mut stream::iter(ready)).await
            };
            let written = timeout(DIRECT_SILENCE_MAX, writing).await;
            written.map_err(|_| silent())??;
        }
    }
}
