//! The connections of a run, over turmoil's TCP. Faults reset, delay and narrow them here.

use super::time::elapsed;
use crate::plan::Plan;
use conclave_core::{ClusterId, NodeId};
use futures::task::AtomicWaker;
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::io::ErrorKind;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};
use turmoil::net::TcpStream;

/// TCP sends the first packet of a connection again after this time (RFC 6298).
const SYN_PAUSE: Duration = Duration::from_secs(1);

/// A late connection ends this long after its bytes have arrived.
const LINGER: Duration = Duration::from_secs(1);

/// All connections of a run: which are open, and a hash of what they carried.
#[derive(Clone)]
pub(crate) struct Wires(Arc<Mutex<Inner>>);

#[derive(Default)]
struct Inner {
    /// Whether the hash includes the bytes, or only their number.
    is_exact: bool,
    cut_links_refuse: bool,
    refused_by_ports: u64,
    unanswered: u64,
    opened: u64,
    open: BTreeMap<u64, Arc<Line>>,
    bytes: u64,
    /// How many bytes a second each connection carries; `None`: no limit.
    rate: Option<u64>,
    last_late_end: Duration,
    /// The host to which nobody can open a connection.
    walled: Option<String>,
    /// Nodes, each with a host that it cannot call.
    barred: BTreeSet<(NodeId, String)>,
    /// The cluster that each host's certificate names.
    clusters: BTreeMap<String, ClusterId>,
    hash: Sha256,
}

/// One end of an open connection.
#[derive(Default)]
struct Line {
    /// The host that this end has called. `None` at the end that was called.
    called: Option<String>,
    /// The node that has opened the connection, at its own end.
    opener: Option<NodeId>,
    /// The node that has called this end.
    caller: OnceLock<NodeId>,
    /// This end hears nothing until this time, and nobody hears this end any more.
    late_until: OnceLock<Duration>,
    is_reset: AtomicBool,
    reader: AtomicWaker,
    writer: AtomicWaker,
}

impl Line {
    fn reset(&self) {
        self.is_reset.store(true, Ordering::Relaxed);
        self.reader.wake();
        self.writer.wake();
    }
}

fn host_of(address: &str) -> &str {
    address.split_once(':').map_or(address, |(host, _)| host)
}

impl Wires {
    /// Unless `is_exact`, the digest covers only the lengths and times of messages.
    pub(crate) fn new(plan: &Plan, is_exact: bool) -> Self {
        let inner = Inner {
            is_exact,
            cut_links_refuse: plan.cut_links_refuse(),
            ..Inner::default()
        };
        Self(Arc::new(Mutex::new(inner)))
    }

    /// Resets each open end of a connection for which `picks` returns true, and returns how many.
    pub(crate) fn reset(&self, mut picks: impl FnMut() -> bool) -> usize {
        let inner = self.0.lock();
        let lines = inner.open.values().filter(|_| picks());
        lines.inspect(|line| line.reset()).count()
    }

    /// Ends the connections that others have opened to a host, and leaves new ones without an answer. `None` ends this.
    pub(crate) fn wall(&self, host: Option<String>) {
        let mut inner = self.0.lock();
        let lines = inner.open.values();
        lines
            .filter(|it| host.is_some() && it.called == host)
            .for_each(|it| it.reset());
        inner.walled = host;
    }

    /// Keeps each of these nodes from calling a host, and lets all others call again. Open connections stall meanwhile.
    pub(crate) fn bar(&self, calls: BTreeSet<(NodeId, String)>) {
        let mut inner = self.0.lock();
        inner.barred = calls;
        for line in inner.open.values() {
            line.reader.wake();
            line.writer.wake();
        }
    }

    fn is_barred(&self, opener: Option<NodeId>, called: Option<&str>) -> bool {
        let inner = self.0.lock();
        let mut barred = inner.barred.iter();
        barred.any(|(node, host)| opener == Some(*node) && called == Some(host))
    }

    /// Holds back what a node sends on the connections that it has opened, and returns their number. New connections overtake them.
    pub(crate) fn delay(&self, node: NodeId, until: Duration) -> usize {
        let mut inner = self.0.lock();
        inner.last_late_end = inner.last_late_end.max(until + LINGER);
        let lines = inner
            .open
            .values()
            .filter(|it| it.caller.get() == Some(&node));
        let late = lines.filter(|it| it.late_until.set(until).is_ok());
        late.inspect(|it| it.reader.wake()).count()
    }

    /// Whether a late connection may still deliver a request.
    pub(crate) fn is_any_late(&self, at: Duration) -> bool {
        at < self.0.lock().last_late_end
    }

    pub(crate) fn certify(&self, host: String, cluster: ClusterId) {
        self.0.lock().clusters.insert(host, cluster);
    }

    /// The cluster that the certificate at this address names.
    pub(super) fn cluster_at(&self, address: &str) -> Option<ClusterId> {
        self.0.lock().clusters.get(host_of(address)).copied()
    }

    fn is_walled(&self, address: &str) -> bool {
        self.0.lock().walled.as_deref() == Some(host_of(address))
    }

    /// Limits the rate of each connection; `None`: no limit.
    pub(crate) fn narrow(&self, bytes_per_second: Option<u64>) {
        self.0.lock().rate = bytes_per_second;
    }

    /// How long this many bytes occupy a connection; `None` without a limit.
    fn busy(&self, bytes: usize) -> Option<Duration> {
        let rate = self.0.lock().rate?;
        let micros = u64::try_from(bytes).ok()?.saturating_mul(1_000_000);
        micros.checked_div(rate).map(Duration::from_micros)
    }

    /// The number of bytes on all connections, and a hash of the messages (or their lengths) and their times.
    pub(crate) fn digest(&self) -> (u64, [u8; 32]) {
        let inner = self.0.lock();
        (inner.bytes, inner.hash.clone().finalize().into())
    }

    /// Counts for the report.
    pub(crate) fn seen(&self) -> [(&'static str, u64); 2] {
        let inner = self.0.lock();
        [
            (
                "connection refused by a closed port",
                inner.refused_by_ports,
            ),
            ("connection without an answer", inner.unanswered),
        ]
    }

    /// turmoil refuses a connection at once if its link is cut. On most real networks, the caller hears nothing.
    pub(super) async fn connect(
        &self,
        opener: Option<NodeId>,
        address: &str,
    ) -> io::Result<TcpStream> {
        while self.is_barred(opener, Some(host_of(address))) {
            if self.0.lock().cut_links_refuse {
                return Err(ErrorKind::ConnectionRefused.into());
            }
            sleep(SYN_PAUSE).await;
        }
        loop {
            while self.is_walled(address) {
                sleep(SYN_PAUSE).await;
            }
            let mut connecting = pin!(TcpStream::connect(address));
            match futures::poll!(&mut connecting) {
                Poll::Pending => {
                    let connected = connecting.await;
                    self.0.lock().refused_by_ports += u64::from(connected.is_err());
                    if !self.is_walled(address) {
                        return connected;
                    }
                }
                Poll::Ready(refused) if self.0.lock().cut_links_refuse => return refused,
                Poll::Ready(_) => self.0.lock().unanswered += 1,
            }
            sleep(SYN_PAUSE).await;
        }
    }

    pub(super) fn wrap(
        &self,
        stream: TcpStream,
        opener: Option<NodeId>,
        called: Option<&str>,
    ) -> Wire {
        let (id, line) = self.open(opener, called);
        Wire {
            stream,
            id,
            line,
            wires: self.clone(),
            busy: None,
            alarm: None,
        }
    }

    fn open(&self, opener: Option<NodeId>, called: Option<&str>) -> (u64, Arc<Line>) {
        let mut inner = self.0.lock();
        inner.opened += 1;
        let called = called.map(|it| host_of(it).to_owned());
        let (id, line) = (
            inner.opened,
            Arc::new(Line {
                called,
                opener,
                ..Line::default()
            }),
        );
        inner.open.insert(id, Arc::clone(&line));
        (id, line)
    }

    fn note(&self, id: u64, bytes: &[u8]) {
        let at = elapsed().as_nanos();
        let mut inner = self.0.lock();
        inner.bytes += u64::try_from(bytes.len()).unwrap_or(0);
        inner.hash.update(at.to_be_bytes());
        inner.hash.update(id.to_be_bytes());
        inner.hash.update(bytes.len().to_be_bytes());
        if inner.is_exact {
            inner.hash.update(bytes);
        }
    }
}

/// One end of a connection.
pub(super) struct Wire {
    stream: TcpStream,
    id: u64,
    line: Arc<Line>,
    wires: Wires,
    /// Runs while earlier bytes occupy the connection.
    busy: Option<Pin<Box<Sleep>>>,
    /// Wakes the reader of a late connection.
    alarm: Option<Pin<Box<Sleep>>>,
}

impl Wire {
    pub(super) fn set_caller(&self, caller: NodeId) {
        self.line.caller.get_or_init(|| caller);
    }

    fn wait_until(&mut self, at: Duration, cx: &mut Context<'_>) -> Poll<()> {
        match at.checked_sub(elapsed()).filter(|it| !it.is_zero()) {
            Some(left) => self.alarm.insert(Box::pin(sleep(left))).as_mut().poll(cx),
            None => Poll::Ready(()),
        }
    }

    fn is_barred(&self) -> bool {
        self.wires
            .is_barred(self.line.opener, self.line.called.as_deref())
    }

    fn check(&self) -> io::Result<()> {
        if self.line.is_reset.load(Ordering::Relaxed) {
            return Err(ErrorKind::ConnectionReset.into());
        }
        Ok(())
    }
}

impl Drop for Wire {
    fn drop(&mut self) {
        self.wires.0.lock().open.remove(&self.id);
    }
}

impl AsyncRead for Wire {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check()?;
        self.line.reader.register(cx.waker());
        if self.is_barred() {
            return Poll::Pending;
        }
        let Some(until) = self.line.late_until.get().copied() else {
            return Pin::new(&mut self.stream).poll_read(cx, buf);
        };
        ready!(self.wait_until(until, cx));
        let had = buf.filled().len();
        if Pin::new(&mut self.stream).poll_read(cx, buf).is_ready() && buf.filled().len() > had {
            return Poll::Ready(Ok(()));
        }
        ready!(self.wait_until(until + LINGER, cx));
        self.line.reset();
        Poll::Ready(self.check())
    }
}

impl AsyncWrite for Wire {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check()?;
        if self.line.late_until.get().is_some() {
            return Poll::Ready(Ok(buf.len()));
        }
        self.line.writer.register(cx.waker());
        if self.is_barred() {
            return Poll::Pending;
        }
        if let Some(busy) = &mut self.busy {
            ready!(busy.as_mut().poll(cx));
            self.busy = None;
        }
        let written = ready!(Pin::new(&mut self.stream).poll_write(cx, buf))?;
        self.busy = self.wires.busy(written).map(|it| Box::pin(sleep(it)));
        self.wires.note(self.id, &buf[..written]);
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check()?;
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
