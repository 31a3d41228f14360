//! The network of simulated nodes and clients, over turmoil's TCP. Each end of a connection states its identity, and is
//! believed. Certificates belong to the real network (`tls/src/tls.rs`), and TLS would make the lengths of messages
//! random. The rules for who is admitted are the real ones.

use super::plan::Plan;
use super::shared::elapsed;
use async_trait::async_trait;
use conclave_core::regions::Trust;
use conclave_core::{Authentication, ClusterId, NodeId, PrincipalName};
use conclave_env::{Audience, Expect, Incoming, Io, Network, Remote, RemoteIdentity};
use conclave_tls::subject_of;
use futures::StreamExt as _;
use futures::task::AtomicWaker;
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::Ipv4Addr;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::time::{Sleep, sleep, timeout};
use turmoil::net::{TcpListener, TcpStream};

/// How long it may take to open a connection, including the introductions.
const CONNECT_MAX: Duration = Duration::from_secs(5);
/// TCP sends the first packet of a connection again after this time (RFC 6298).
const SYN_PAUSE: Duration = Duration::from_secs(1);
/// A late connection ends this long after its bytes have arrived.
const LINGER: Duration = Duration::from_secs(1);
const INTRODUCTION_BYTES_MAX: usize = 128;
/// Introductions that are under way at once on one listener.
const INTRODUCTIONS_MAX: usize = 64;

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
    /// The host to which nobody can open a connection.
    walled: Option<String>,
    /// The cluster that each host's certificate names.
    clusters: BTreeMap<String, ClusterId>,
    hash: Sha256,
}

/// One end of an open connection.
#[derive(Default)]
struct Line {
    /// The host that this end has called. `None` at the end that was called.
    called: Option<String>,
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

    /// Holds back what a node sends on the connections that it has opened, and returns their number. New connections overtake them.
    pub(crate) fn delay(&self, node: NodeId, until: Duration) -> usize {
        let inner = self.0.lock();
        let lines = inner
            .open
            .values()
            .filter(|it| it.caller.get() == Some(&node));
        let late = lines.filter(|it| it.late_until.set(until).is_ok());
        late.inspect(|it| it.reader.wake()).count()
    }

    pub(crate) fn certify(&self, host: String, cluster: ClusterId) {
        self.0.lock().clusters.insert(host, cluster);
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
    async fn connect(&self, address: &str) -> io::Result<TcpStream> {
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

    fn open(&self, called: Option<&str>) -> (u64, Arc<Line>) {
        let mut inner = self.0.lock();
        inner.opened += 1;
        let called = called.map(|it| host_of(it).to_owned());
        let (id, line) = (
            inner.opened,
            Arc::new(Line {
                called,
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

/// The simulated network of one node or client.
#[derive(Clone)]
pub(crate) struct SimNetwork {
    identity: RemoteIdentity,
    /// The SHA-256 of the key, if the certificate is from a login.
    login: Option<[u8; 32]>,
    /// For calls to a region, with a certificate of its home.
    is_of_home: bool,
    wires: Wires,
}

impl SimNetwork {
    pub(crate) fn new(identity: RemoteIdentity, wires: Wires) -> Self {
        Self {
            identity,
            login: None,
            is_of_home: false,
            wires,
        }
    }

    pub(crate) fn of_home(self, is_of_home: bool) -> Self {
        Self { is_of_home, ..self }
    }

    fn wrap(&self, stream: TcpStream, called: Option<&str>) -> Wire {
        let (id, line) = self.wires.open(called);
        Wire {
            stream,
            id,
            line,
            wires: self.wires.clone(),
            busy: None,
            alarm: None,
        }
    }

    async fn introduce(&self, address: &str, expect: Expect) -> io::Result<Io> {
        let mut wire = self.wrap(self.wires.connect(address).await?, Some(address));
        say(&mut wire, self).await?;
        let owner = hear(&mut wire, address.to_owned()).await?;
        let admitted = wire.read_u8().await? == 1;
        if !admitted || !expect.accepts(&owner.identity) {
            return Err(ErrorKind::PermissionDenied.into());
        }
        Ok(Io::new(wire, owner))
    }
}

async fn say(wire: &mut Wire, network: &SimNetwork) -> io::Result<()> {
    let text = match (&network.identity, network.login) {
        (RemoteIdentity::Node(id), _) => format!("node/{id}"),
        (RemoteIdentity::Principal(name), None) if network.is_of_home => format!("home/{name}"),
        (RemoteIdentity::Principal(name), None) => format!("principal/{name}"),
        (RemoteIdentity::Principal(name), Some(key)) => format!("{}/{name}", hex::encode(key)),
        (RemoteIdentity::Stranger(_), _) => "stranger/".to_owned(),
    };
    let length = u8::try_from(text.len()).map_err(io::Error::other)?;
    let mut bytes = vec![length];
    bytes.extend_from_slice(text.as_bytes());
    wire.write_all(&bytes).await
}

/// Simulated certificates never expire. So only the replicated state ends a login.
async fn hear(wire: &mut Wire, address: String) -> io::Result<Remote> {
    let length = usize::from(wire.read_u8().await?);
    if length > INTRODUCTION_BYTES_MAX {
        return Err(ErrorKind::InvalidData.into());
    }
    let mut bytes = vec![0; length];
    wire.read_exact(&mut bytes).await?;
    let text = String::from_utf8(bytes).map_err(io::Error::other)?;
    let (kind, name) = text.split_once('/').ok_or(ErrorKind::InvalidData)?;
    let identity = match kind {
        "node" => name.parse().ok().map(|id| RemoteIdentity::Node(NodeId(id))),
        "stranger" => Some(RemoteIdentity::Stranger(Arc::default())),
        _ => PrincipalName::new(name).ok().map(RemoteIdentity::Principal),
    };
    let mut remote = Remote::believed(identity.ok_or(ErrorKind::InvalidData)?, address);
    if let Ok(key) = hex::FromHex::from_hex(kind) {
        remote.authentication = Some(Authentication::Login(key));
    } else if kind == "home" {
        remote.authentication = Some(Authentication::HomeCertificate([1; 32]));
    }
    Ok(remote)
}

/// The listener's part of an introduction.
async fn welcome(
    network: SimNetwork,
    stream: TcpStream,
    address: String,
    audience: Audience,
) -> io::Result<Io> {
    let mut wire = network.wrap(stream, None);
    let remote = hear(&mut wire, address).await?;
    say(&mut wire, &network).await?;
    let admitted = audience.admits(&remote.identity);
    wire.write_all(&[u8::from(admitted)]).await?;
    if let RemoteIdentity::Node(caller) = remote.identity {
        wire.line.caller.get_or_init(|| caller);
    }
    if !admitted {
        return Err(ErrorKind::PermissionDenied.into());
    }
    Ok(Io::new(wire, remote))
}

#[async_trait]
impl Network for SimNetwork {
    async fn connect(&self, address: &str, expect: Expect) -> io::Result<Io> {
        timeout(CONNECT_MAX, self.introduce(address, expect))
            .await
            .unwrap_or_else(|_| Err(ErrorKind::TimedOut.into()))
    }

    async fn listen(&self, address: &str, audience: Audience) -> io::Result<Incoming> {
        let port = address.rsplit_once(':').map_or("", |(_, port)| port);
        let port: u16 = port.parse().map_err(io::Error::other)?;
        let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).await?;
        let network = self.clone();
        let accepted = futures::stream::unfold(listener, |listener| async move {
            Some((listener.accept().await, listener))
        });
        let introduced = accepted.map(move |accepted| {
            let network = network.clone();
            async move {
                let (stream, from) = accepted?;
                let welcomed = welcome(network, stream, from.to_string(), audience);
                timeout(CONNECT_MAX, welcomed)
                    .await
                    .unwrap_or_else(|_| Err(ErrorKind::TimedOut.into()))
            }
        });
        // `Network::listen` must not yield failed introductions.
        let incoming = introduced
            .buffer_unordered(INTRODUCTIONS_MAX)
            .filter(|welcomed| std::future::ready(welcomed.is_ok()));
        Ok(incoming.boxed())
    }

    fn trust(&self) -> Trust {
        Trust {
            authorities: vec![conclave_mem::AUTHORITY.to_vec()],
            ..Trust::default()
        }
    }

    async fn connect_home(&self, home: ClusterId, address: &str) -> io::Result<Io> {
        let stranger = Self::new(RemoteIdentity::Stranger(Arc::default()), self.wires.clone());
        let io = stranger.connect(address, Expect::AnyNode).await?;
        if self.wires.0.lock().clusters.get(host_of(address)) != Some(&home) {
            return Err(ErrorKind::PermissionDenied.into());
        }
        Ok(io)
    }

    fn presenting(&self, chain: &[Vec<u8>], _: &[u8]) -> io::Result<Arc<dyn Network>> {
        let subject = subject_of(&chain[0]).map_err(io::Error::other)?;
        Ok(Arc::new(Self {
            login: subject.authentication.id().try_into().ok(),
            ..Self::new(subject.identity, self.wires.clone())
        }))
    }
}

/// One end of a connection.
struct Wire {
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
    fn wait_until(&mut self, at: Duration, cx: &mut Context<'_>) -> Poll<()> {
        match at.checked_sub(elapsed()).filter(|it| !it.is_zero()) {
            Some(left) => self.alarm.insert(Box::pin(sleep(left))).as_mut().poll(cx),
            None => Poll::Ready(()),
        }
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
