//! A network in memory for the tests. Its connections know the node at each end, as certificates would tell, and can be cut or
//! slowed down.

use async_trait::async_trait;
use conclave_core::NodeId;
use conclave_env::{Audience, Expect, Incoming, Io, Network, Remote, RemoteIdentity};
use futures::StreamExt;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf};
use tokio::sync::mpsc;
use tokio::time::{Sleep, sleep};

#[derive(Default)]
struct Switchboard {
    listeners: BTreeMap<String, (NodeId, mpsc::Sender<Io>)>,
    cut: BTreeSet<NodeId>,
    barred: Option<[NodeId; 2]>,
    walled: BTreeSet<NodeId>,
    /// The first node cannot call the second one.
    blocked: BTreeSet<[NodeId; 2]>,
    /// How often each node was cut off. Connections from before a cut stay broken.
    cuts: BTreeMap<NodeId, usize>,
    /// How many connections each node has tried to open.
    tried: BTreeMap<NodeId, usize>,
    /// How many connections each node has opened.
    opened: BTreeMap<NodeId, usize>,
    /// How many bytes went to each node.
    carried: BTreeMap<NodeId, u64>,
    /// How many bytes may still go to a node whose link is slow.
    allowed: BTreeMap<NodeId, u64>,
    /// How long each write on a connection takes.
    delay: Option<Duration>,
    /// How long a connection takes to open.
    handshake: Option<Duration>,
    waiting: Vec<Waker>,
}

impl Switchboard {
    fn wake(&mut self) {
        self.waiting.drain(..).for_each(Waker::wake);
    }

    /// How many of `bytes` may go to a node now.
    fn room(&self, node: NodeId, bytes: usize) -> usize {
        let allowed = self.allowed.get(&node).copied().unwrap_or(u64::MAX);
        bytes.min(usize::try_from(allowed).unwrap_or(usize::MAX))
    }

    fn carry(&mut self, node: NodeId, bytes: usize) {
        let bytes = u64::try_from(bytes).unwrap();
        *self.carried.entry(node).or_default() += bytes;
        if let Some(allowed) = self.allowed.get_mut(&node) {
            *allowed = allowed.saturating_sub(bytes);
        }
    }
}

#[derive(Clone, Default)]
pub(crate) struct Wires(Arc<Mutex<Switchboard>>);

impl Wires {
    pub(crate) fn of(&self, node: NodeId) -> TestNetwork {
        TestNetwork {
            wires: self.clone(),
            node,
        }
    }

    /// Cuts a node off, and breaks its connections.
    pub(crate) fn cut(&self, node: NodeId) {
        let mut switchboard = self.0.lock();
        switchboard.cut.insert(node);
        *switchboard.cuts.entry(node).or_default() += 1;
        switchboard.wake();
    }

    /// These two nodes cannot reach each other, but all others.
    pub(crate) fn bar(&self, pair: Option<[NodeId; 2]>) {
        self.0.lock().barred = pair;
    }

    /// Only nodes behind the wall can call this node, but it can call all others.
    pub(crate) fn wall(&self, node: NodeId) {
        self.0.lock().walled.insert(node);
    }

    /// In each pair, the first node cannot call the second one, and is not told why. Replaces the earlier pairs.
    pub(crate) fn block(&self, calls: impl IntoIterator<Item = [u64; 2]>) {
        self.0.lock().blocked = calls.into_iter().map(|ends| ends.map(NodeId)).collect();
    }

    fn are_walled(&self, [from, to]: [NodeId; 2]) -> bool {
        let Switchboard {
            walled, blocked, ..
        } = &*self.0.lock();
        (walled.contains(&to) && !walled.contains(&from)) || blocked.contains(&[from, to])
    }

    fn are_barred(&self, ends: [NodeId; 2]) -> bool {
        let barred = self.0.lock().barred;
        barred.is_some_and(|pair| ends.iter().all(|end| pair.contains(end)))
    }

    pub(crate) fn mend(&self, node: NodeId) {
        self.0.lock().cut.remove(&node);
    }

    /// Makes the link to a node slow: only this many more bytes may go to the node.
    pub(crate) fn allow(&self, node: NodeId, bytes: u64) {
        let mut switchboard = self.0.lock();
        *switchboard.allowed.entry(node).or_default() += bytes;
        switchboard.wake();
    }

    /// `None` if the link is not slow.
    pub(crate) fn allowed(&self, node: NodeId) -> Option<u64> {
        self.0.lock().allowed.get(&node).copied()
    }

    /// Ends the limit of [`Self::allow`].
    pub(crate) fn speed_up(&self, node: NodeId) {
        let mut switchboard = self.0.lock();
        switchboard.allowed.remove(&node);
        switchboard.wake();
    }

    pub(crate) fn delay(&self, each_write: Duration) {
        self.0.lock().delay = Some(each_write);
    }

    pub(crate) fn delay_handshakes(&self, time: Duration) {
        self.0.lock().handshake = Some(time);
    }

    pub(crate) fn carried(&self, node: NodeId) -> u64 {
        self.0.lock().carried.get(&node).copied().unwrap_or(0)
    }

    pub(crate) fn attempts(&self, node: NodeId) -> usize {
        self.0.lock().tried.get(&node).copied().unwrap_or(0)
    }

    pub(crate) fn connections(&self, node: NodeId) -> usize {
        self.0.lock().opened.get(&node).copied().unwrap_or(0)
    }

    fn cuts(&self, ends: [NodeId; 2]) -> [usize; 2] {
        let switchboard = self.0.lock();
        ends.map(|node| switchboard.cuts.get(&node).copied().unwrap_or(0))
    }

    fn are_cut(&self, ends: [NodeId; 2]) -> bool {
        let switchboard = self.0.lock();
        ends.iter().any(|node| switchboard.cut.contains(node))
    }
}

struct Wire {
    stream: DuplexStream,
    /// The node at the other end.
    to: NodeId,
    ends: [NodeId; 2],
    cuts: [usize; 2],
    pause: Option<Pin<Box<Sleep>>>,
    wires: Wires,
}

impl Wire {
    fn is_broken(&self) -> bool {
        self.wires.cuts(self.ends) != self.cuts
            || self.wires.are_barred(self.ends)
            || self.wires.are_walled(self.ends)
    }
}

fn broken() -> io::Error {
    io::ErrorKind::ConnectionReset.into()
}

impl AsyncRead for Wire {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.is_broken() {
            return Poll::Ready(Err(broken()));
        }
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for Wire {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.is_broken() {
            return Poll::Ready(Err(broken()));
        }
        let (wires, to) = (self.wires.clone(), self.to);
        let mut switchboard = wires.0.lock();
        if let Some(delay) = switchboard.delay {
            let pause = self.pause.get_or_insert_with(|| Box::pin(sleep(delay)));
            ready!(pause.as_mut().poll(cx));
            self.pause = None;
        }
        let room = switchboard.room(to, buf.len());
        if room == 0 && !buf.is_empty() {
            switchboard.waiting.push(cx.waker().clone());
            return Poll::Pending;
        }
        let written = ready!(Pin::new(&mut self.stream).poll_write(cx, &buf[..room]))?;
        switchboard.carry(to, written);
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

/// The network as one node sees it.
pub(crate) struct TestNetwork {
    wires: Wires,
    node: NodeId,
}

#[async_trait]
impl Network for TestNetwork {
    async fn connect(&self, address: &str, expect: Expect) -> io::Result<Io> {
        *self.wires.0.lock().tried.entry(self.node).or_default() += 1;
        let handshake = self.wires.0.lock().handshake;
        if let Some(time) = handshake {
            sleep(time).await;
        }
        let listener = self.wires.0.lock().listeners.get(address).cloned();
        let (node, accept) = listener.ok_or(io::ErrorKind::ConnectionRefused)?;
        let ends = [self.node, node];
        if self.wires.are_walled(ends) {
            return Err(io::ErrorKind::TimedOut.into());
        }
        if self.wires.are_cut(ends) || self.wires.are_barred(ends) {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        if let Expect::Node(expected) = expect
            && expected != node
        {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        let (ours, theirs) = tokio::io::duplex(1 << 20);
        let cuts = self.wires.cuts(ends);
        let wire = |stream, to| Wire {
            stream,
            to,
            ends,
            cuts,
            pause: None,
            wires: self.wires.clone(),
        };
        let remote =
            |node: NodeId| Remote::believed(RemoteIdentity::Node(node), format!("memory-{node}"));
        let theirs = Io::new(wire(theirs, self.node), remote(self.node));
        accept
            .send(theirs)
            .await
            .map_err(|_| io::ErrorKind::ConnectionRefused)?;
        *self.wires.0.lock().opened.entry(self.node).or_default() += 1;
        Ok(Io::new(wire(ours, node), remote(node)))
    }

    async fn listen(&self, address: &str, _audience: Audience) -> io::Result<Incoming> {
        let (accept, accepted) = mpsc::channel(16);
        self.wires
            .0
            .lock()
            .listeners
            .insert(address.to_owned(), (self.node, accept));
        Ok(tokio_stream::wrappers::ReceiverStream::new(accepted)
            .map(Ok)
            .boxed())
    }
}
