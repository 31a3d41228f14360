//! Accepts connections at a port: does the handshakes, and limits their number and the number of open connections.

use super::connection::{Connection, Peer, denied};
use super::credentials::Credentials;
use super::places::{Places, Slot};
use super::refusals::Refusals;
use super::tls::{Side, Tls};
use crate::certificate_key::caller;
use crate::home::Home;
use crate::limits::{
    ACCEPT_PAUSE, GREETINGS_ANSWERED_MAX, HANDSHAKE_LIFE_MAX, HANDSHAKE_TIMEOUT, HANDSHAKES_MAX,
    LINGER, LINGER_BYTES_MAX, SECOND_GREETINGS_MAX, STRANGER_CHAIN_BYTES_MAX, STRANGER_CHAIN_MAX,
};
use crate::provider::{is_post_quantum, offers_hybrid, post_quantum_provider, provider};
use crate::proxy;
use conclave_env::{Audience, Io, Remote, RemoteIdentity, Turns};
use conclave_types::Authentication;
use rustls::server::{Acceptor, ClientHello};
use rustls::{HandshakeKind, ServerConfig};
use std::fmt::Display;
use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;

const TOO_LATE: &str = "no handshake in time";

/// The rules and limits of one listener.
pub(crate) struct Listener {
    credentials: Arc<Credentials>,
    audience: Audience,
    ready: mpsc::Sender<Io>,
    refusals: Arc<Refusals>,
    handshakes: Arc<Places<IpAddr>>,
    answers: Turns<IpAddr>,
    second_answers: Turns<IpAddr>,
    connections: Arc<Places<Holder>>,
}

/// Who holds a connection.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Holder {
    Known(RemoteIdentity),
    Network(IpAddr),
}

impl Listener {
    pub(crate) fn new(
        credentials: Arc<Credentials>,
        audience: Audience,
        ready: mpsc::Sender<Io>,
        refusals: Arc<Refusals>,
        connections_max: usize,
    ) -> Arc<Self> {
        Arc::new(Self {
            credentials,
            audience,
            ready,
            refusals,
            handshakes: Places::new(HANDSHAKES_MAX),
            answers: Turns::new(1, Some(GREETINGS_ANSWERED_MAX)),
            second_answers: Turns::new(1, Some(SECOND_GREETINGS_MAX)),
            connections: Places::new(connections_max),
        })
    }

    /// Accepts connections as long as somebody takes them. Errors do not end this. A newcomer never waits for a place.
    pub(crate) async fn accept(self: Arc<Self>, listener: TcpListener) {
        let mut handshakes = JoinSet::new();
        loop {
            while handshakes.try_join_next().is_some() {}
            match listener.accept().await {
                Ok((tcp, address)) => {
                    let address = canonical(address);
                    let place = self.handshakes.take(network_of(address.ip()));
                    handshakes.spawn(self.clone().admit(tcp, address, place));
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    async fn admit(
        self: Arc<Self>,
        mut tcp: TcpStream,
        mut address: SocketAddr,
        mut place: Slot<IpAddr>,
    ) {
        let end = Instant::now() + HANDSHAKE_TIMEOUT;
        let greeted = match within(&mut place, end, self.find_client(&mut tcp, address)).await {
            Ok(None) => return,
            Ok(Some(client)) => {
                // Otherwise all clients of a load balancer would count as one.
                if client != address {
                    drop(place);
                    (address, place) = (client, self.handshakes.take(network_of(client.ip())));
                }
                let end = Instant::now() + HANDSHAKE_LIFE_MAX;
                within(&mut place, end, self.greet_with_tls(tcp, address)).await
            }
            Err(reason) => Err(reason),
        };
        drop(place);
        match greeted {
            // Fails only if nobody listens any more. Then the connection is closed, which is right.
            Ok(io) => drop(self.ready.send(io).await),
            Err(reason) => self.refusals.note(address, &reason),
        }
    }

    /// `None` if the other end leaves without a byte of TLS, as the TCP check of a load balancer does.
    async fn find_client(
        &self,
        tcp: &mut TcpStream,
        address: SocketAddr,
    ) -> Result<Option<SocketAddr>, String> {
        let mut start = [0; 12];
        let Ok(count @ 1..) = tcp.peek(&mut start).await else {
            return Ok(None);
        };
        if !proxy::is_start(&start[..count]) {
            return Ok(Some(address));
        }
        if self.audience == Audience::Peers
            || !self.credentials.proxies.lock().contains(address.ip())
        {
            let why = "it begins with a PROXY header: switch off the PROXY protocol at the load balancer, or add its address to proxy.trusted";
            return Err(why.to_owned());
        }
        let client = proxy::read_source(tcp).await?.map_or(address, canonical);
        Ok(matches!(tcp.peek(&mut start).await, Ok(1..)).then_some(client))
    }

    async fn greet_with_tls(&self, tcp: TcpStream, address: SocketAddr) -> Result<Io, String> {
        tcp.set_nodelay(true).map_err(|error| error.to_string())?;
        let tls = self.credentials.current();
        let mut homes = self.credentials.homes.lock().clone();
        homes.retain(|_| self.audience != Audience::Peers);
        let shaken = caller::serve(tcp, |tcp| {
            self.shake_hands(tcp, address, (&tls, homes.clone()))
        });
        let mut stream = shaken.await.map_err(|error| {
            // A client without any certificate, such as a health check, has not tried to log in.
            let why = error.get_ref().and_then(|it| it.downcast_ref());
            if matches!(why, Some(rustls::Error::InvalidCertificate(_))) {
                self.report_certificate(address);
            }
            self.explain(&error)
        })?;
        let is_classical = !is_post_quantum(stream.get_ref().1);
        let note = |caller: &dyn Display| {
            if is_classical {
                self.credentials
                    .classical
                    .note(self.audience.port(), caller.to_string());
            }
        };
        if matches!(self.audience, Audience::Strangers | Audience::Browsers) {
            note(&address.ip());
            return self.greet_stranger(stream, address);
        }
        let peer = Peer::new(
            stream.get_ref().1.peer_certificates(),
            Side::Client,
            (tls, &self.credentials),
            &homes,
        );
        let peer = match peer.and_then(|peer| self.check_audience(peer)) {
            Ok(peer) => peer,
            Err(reason) => {
                self.report_certificate(address);
                // Tells the other end at once that the connection is over. The result does not matter.
                drop(stream.shutdown().await);
                return Err(reason);
            }
        };
        let remote = peer.remote(address.to_string());
        note(&remote.identity);
        // This door cannot know whether a login still counts. So its name counts for nothing here.
        let holder = if matches!(remote.authentication, Some(Authentication::Login(_))) {
            Holder::Network(network_of(address.ip()))
        } else {
            Holder::Known(remote.identity.clone())
        };
        let refused = peer.until_refused(self.credentials.clone());
        Ok(Io::new(
            self.hold(stream, (holder, address), refused),
            remote,
        ))
    }

    fn report_certificate(&self, address: SocketAddr) {
        if let Some(report) = self.credentials.refused.get() {
            report(self.audience.port(), &address.to_string());
        }
    }

    fn requires_post_quantum(&self) -> bool {
        self.credentials
            .post_quantum
            .lock()
            .contains(&self.audience.port())
    }

    fn explain(&self, error: &io::Error) -> String {
        let tls = error.get_ref().and_then(|it| it.downcast_ref());
        if matches!(tls, Some(rustls::Error::PeerIncompatible(_))) && self.requires_post_quantum() {
            return format!("{error}, and tls.require_post_quantum demands X25519MLKEM768");
        }
        error.to_string()
    }

    fn greet_stranger(
        &self,
        stream: TlsStream<TcpStream>,
        address: SocketAddr,
    ) -> Result<Io, String> {
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let bytes: usize = chain.iter().map(|it| it.len()).sum();
        if chain.len() > STRANGER_CHAIN_MAX || bytes > STRANGER_CHAIN_BYTES_MAX {
            self.report_certificate(address);
            return Err(format!(
                "{} certificates of {bytes} bytes are too many",
                chain.len()
            ));
        }
        let identity = RemoteIdentity::Stranger(chain.iter().map(|it| it.to_vec()).collect());
        let holder = Holder::Network(network_of(address.ip()));
        let connection = self.hold(stream, (holder, address), std::future::pending());
        Ok(Io::new(
            connection,
            Remote::believed(identity, address.to_string()),
        ))
    }

    /// The connection ends when it loses its place, or when `refused` says why.
    fn hold(
        &self,
        stream: TlsStream<TcpStream>,
        (holder, address): (Holder, SocketAddr),
        refused: impl Future<Output = io::Error> + Send + 'static,
    ) -> Connection<TlsStream<TcpStream>> {
        let (mut place, refusals) = (self.connections.take(holder), self.refusals.clone());
        let end = async move {
            let why = tokio::select! {
                biased;
                () = place.lost() => denied("this caller has the most connections, and the port is full".to_owned()),
                why = refused => why,
            };
            refusals.note(address, &why.to_string());
            why
        };
        Connection::new(stream, end)
    }

    /// Our answer to a greeting needs a signature, maybe of the HSM, before we know anything about the client. So clients get their
    /// answers in turns, and a client that leaves loses its turn.
    async fn shake_hands(
        &self,
        tcp: TcpStream,
        address: SocketAddr,
        trust: (&Tls, Vec<Arc<Home>>),
    ) -> io::Result<TlsStream<TcpStream>> {
        let network = network_of(address.ip());
        let greeting = in_time(LazyConfigAcceptor::new(Acceptor::default(), tcp)).await?;
        let turn = caller::unless_gone(self.answers.take(network, 1)).await?;
        let (config, mut kind) = (self.config_for(&greeting.client_hello(), trust), None);
        let accepting = greeting.into_stream_with(config, |it| {
            kind = it.handshake_kind();
        });
        drop(turn);
        // The client must greet again, with a key of another group. We sign only after that.
        let is_unsigned = kind == Some(HandshakeKind::FullWithHelloRetryRequest);
        let turn = if is_unsigned {
            Some(in_time(caller::unless_gone(self.second_answers.take(network, 1))).await?)
        } else {
            None
        };
        let accepted = in_time(async { Ok(accepting.into_fallible().await) }).await?;
        drop(turn);
        match accepted {
            Ok(stream) => Ok(stream),
            Err((error, tcp)) => {
                drop(timeout(LINGER, linger(tcp)).await);
                Err(error)
            }
        }
    }

    fn config_for(
        &self,
        greeting: &ClientHello<'_>,
        (tls, homes): (&Tls, Vec<Arc<Home>>),
    ) -> Arc<ServerConfig> {
        let site = self.credentials.site.lock().clone();
        let provider = if self.requires_post_quantum() || offers_hybrid(greeting) {
            post_quantum_provider()
        } else {
            provider()
        };
        let renewed = Some(self.credentials.renewed.lock().clone());
        let renewed = renewed.filter(|_| self.audience == Audience::Clients);
        match site.filter(|_| self.audience == Audience::Browsers) {
            Some(site) => site.config(provider),
            None => tls.server(
                self.audience,
                (
                    self.credentials.logins.lock().clone(),
                    homes,
                    renewed.unwrap_or_default(),
                ),
                provider,
            ),
        }
    }

    fn check_audience(&self, peer: Peer) -> Result<Peer, String> {
        let identity = peer.identity();
        if self.audience.admits(identity) {
            return Ok(peer);
        }
        let port = match self.audience {
            Audience::Peers => "nodes",
            Audience::Clients | Audience::KmipClients | Audience::OldClients => "clients",
            Audience::Strangers | Audience::Browsers => "strangers",
        };
        Err(format!("{identity} on the port for {port}"))
    }
}

/// In TLS 1.3 a client writes its request before it learns of a refusal. A closed socket would answer that with a reset, and the
/// client would never read the alert.
async fn linger(mut tcp: TcpStream) -> io::Result<u64> {
    tcp.shutdown().await?;
    tokio::io::copy(&mut tcp.take(LINGER_BYTES_MAX), &mut tokio::io::sink()).await
}

/// Runs a step that waits for clients.
async fn in_time<T>(step: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let done = timeout(HANDSHAKE_TIMEOUT, step).await;
    done.map_err(|_| io::Error::new(io::ErrorKind::TimedOut, TOO_LATE))?
}

/// Runs a step of a handshake until it loses its place or its time.
async fn within<T>(
    place: &mut Slot<IpAddr>,
    end: Instant,
    step: impl Future<Output = Result<T, String>>,
) -> Result<T, String> {
    tokio::select! {
        biased;
        () = place.lost() => Err("no handshake yet, and a newer connection needed its place".to_owned()),
        done = timeout_at(end, step) => done.unwrap_or_else(|_| Err(TOO_LATE.to_owned())),
    }
}

/// A listener for both families sees an IPv4 client as `::ffff:192.0.2.7`. Rules and the audit log need its usual form.
fn canonical(address: SocketAddr) -> SocketAddr {
    (address.ip().to_canonical(), address.port()).into()
}

/// `[::]` stands for all addresses of both families, also on a machine without IPv6.
pub async fn bind(address: &str) -> io::Result<TcpListener> {
    match (
        TcpListener::bind(address).await,
        address.strip_prefix("[::]:"),
    ) {
        (Err(error), Some(port)) if error.kind() != io::ErrorKind::AddrInUse => {
            TcpListener::bind(format!("0.0.0.0:{port}")).await
        }
        (bound, _) => bound,
    }
}

/// The addresses that one stranger can easily use: one IPv4 address, or an IPv6 /64 network.
pub fn network_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V4(address) => address.into(),
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ipv6_network_is_one_holder() {
        let network = |text: &str| network_of(text.parse().unwrap());
        assert_eq!(network("2001:db8::1"), network("2001:db8::ffff:0:0:2"));
        assert_ne!(network("2001:db8::1"), network("2001:db8:0:1::1"));
        assert_eq!(network("::ffff:203.0.113.7"), network("203.0.113.7"));
        assert_ne!(network("203.0.113.7"), network("203.0.113.8"));
    }
}
