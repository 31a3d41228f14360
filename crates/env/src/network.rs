//! Connections. The node at the end of a connection has proved its identity. So has its caller, except on the port for strangers.

use async_trait::async_trait;
use conclave_types::Trust;
use conclave_types::{Authentication, ClusterId, NodeId, PrincipalName, TimeMs};
use futures::stream::BoxStream;
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::{fmt, io};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::transport::server::Connected;

/// The common name of the authority that signs the certificates of logins.
pub const LOGIN_AUTHORITY: &str = "Conclave logins";

/// Returns the Ed25519 key of this authority, if the node knows it by now.
pub type LoginAuthority = Arc<dyn Fn() -> Option<[u8; 32]> + Send + Sync>;

/// Hears the port and the address of each connection whose client certificate was refused. It must not block.
pub type RefusedCertificates = Arc<dyn Fn(Port, &str) + Send + Sync>;

/// The node or principal that a certificate names. Its one URI subject alternative name is `conclave://CLUSTER/node/ID` or
/// `conclave://CLUSTER/principal/NAME`; any other certificate is refused.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RemoteIdentity {
    Node(NodeId),
    /// A workload or a person.
    Principal(PrincipalName),
    /// Anybody, with the certificates that it showed. It has the key of the first one, but nobody has verified them.
    Stranger(Arc<[Vec<u8>]>),
}

impl fmt::Display for RemoteIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(id) => write!(f, "node {id}"),
            Self::Principal(name) => write!(f, "principal {name}"),
            Self::Stranger(_) => f.write_str("a stranger"),
        }
    }
}

/// The other end of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remote {
    pub identity: RemoteIdentity,
    /// For example `203.0.113.7:51234`.
    pub address: String,
    /// `None` for a stranger.
    pub authentication: Option<Authentication>,
    /// When the certificate ends. The connection may outlive the certificate, so servers must check each call.
    pub certified_until: TimeMs,
    pub chain: Chain,
}

/// A certificate and its intermediate ones, in DER. Empty where nobody needs it.
pub type Chain = Arc<[Vec<u8>]>;

impl Remote {
    /// For adapters without certificates.
    pub fn believed(identity: RemoteIdentity, address: String) -> Self {
        let is_known = !matches!(identity, RemoteIdentity::Stranger(_));
        Self {
            identity,
            address,
            authentication: is_known.then_some(Authentication::Certificate([1; 32])),
            certified_until: TimeMs(u64::MAX),
            chain: Chain::default(),
        }
    }
}

/// A certificate or list that a network uses to prove our identity, or to check that of others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Credential {
    pub kind: CredentialKind,
    pub path: String,
    /// When the certificate ends, or when the next revocation list is due.
    pub ends: TimeMs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CredentialKind {
    /// Our own certificate.
    Certificate,
    /// The certificate of an authority that we trust.
    Authority,
    RevocationList,
    /// Our certificate for browsers.
    Console,
}

/// Who may connect to a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience {
    /// Nodes only.
    Peers,
    /// Principals only.
    Clients,
    /// Like `Clients`, at the port for KMIP.
    KmipClients,
    /// The same, also with TLS 1.2.
    OldClients,
    /// Anybody. The listener names nobody.
    Strangers,
    /// Like `Strangers`, but under the certificate for browsers. The listener asks for no certificate.
    Browsers,
}

/// The ports of a node that have TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Port {
    Peer,
    Api,
    Web,
    Kmip,
    Console,
}

impl Port {
    pub const ALL: [Self; 5] = [Self::Peer, Self::Api, Self::Web, Self::Kmip, Self::Console];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Peer => "peer",
            Self::Api => "api",
            Self::Web => "web",
            Self::Kmip => "kmip",
            Self::Console => "console",
        }
    }
}

/// Incoming connections since the start whose key exchange was not post-quantum.
#[derive(Clone, Debug, Default)]
pub struct ClassicalConnections {
    pub totals: BTreeMap<Port, u64>,
    /// The latest ones, the oldest first.
    pub callers: Vec<(Port, String)>,
}

/// The node that a caller wants to reach. The connection fails if another node answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expect {
    Node(NodeId),
    AnyNode,
}

impl Audience {
    pub fn port(self) -> Port {
        match self {
            Self::Peers => Port::Peer,
            Self::Clients => Port::Api,
            Self::KmipClients | Self::OldClients => Port::Kmip,
            Self::Strangers => Port::Web,
            Self::Browsers => Port::Console,
        }
    }

    pub fn admits(self, identity: &RemoteIdentity) -> bool {
        match identity {
            RemoteIdentity::Node(_) => self == Self::Peers,
            RemoteIdentity::Principal(_) => {
                matches!(self, Self::Clients | Self::KmipClients | Self::OldClients)
            }
            RemoteIdentity::Stranger(_) => matches!(self, Self::Strangers | Self::Browsers),
        }
    }
}

impl Expect {
    pub fn accepts(self, identity: &RemoteIdentity) -> bool {
        match (self, identity) {
            (Self::Node(expected), RemoteIdentity::Node(found)) => expected == *found,
            (Self::AnyNode, RemoteIdentity::Node(_)) => true,
            (
                Self::Node(_) | Self::AnyNode,
                RemoteIdentity::Principal(_) | RemoteIdentity::Stranger(_),
            ) => false,
        }
    }
}

trait Duplex: AsyncRead + AsyncWrite + Send {}
impl<T: AsyncRead + AsyncWrite + Send> Duplex for T {}

/// An authenticated connection.
pub struct Io {
    stream: Pin<Box<dyn Duplex>>,
    remote: Remote,
}

impl Io {
    /// The caller must know that `remote` is at the other end.
    pub fn new(stream: impl AsyncRead + AsyncWrite + Send + 'static, remote: Remote) -> Self {
        Self {
            stream: Box::pin(stream),
            remote,
        }
    }

    pub fn remote(&self) -> &Remote {
        &self.remote
    }
}

impl AsyncRead for Io {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.stream.as_mut().poll_read(cx, buf)
    }
}

impl AsyncWrite for Io {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.stream.as_mut().poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream.as_mut().poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream.as_mut().poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.stream.as_mut().poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

/// A service finds its caller with `request.extensions().get::<Remote>()`.
impl Connected for Io {
    type ConnectInfo = Remote;

    fn connect_info(&self) -> Remote {
        self.remote.clone()
    }
}

/// Accepted and authenticated connections. The stream never ends by itself. The adapter counts and logs failed handshakes, and does
/// not yield them.
pub type Incoming = BoxStream<'static, io::Result<Io>>;

#[async_trait]
pub trait Network: Send + Sync + 'static {
    /// `address` is `host:port`. Gives `PermissionDenied` if the other end is not the expected node, or refuses us.
    async fn connect(&self, address: &str, expect: Expect) -> io::Result<Io>;

    async fn listen(&self, address: &str, audience: Audience) -> io::Result<Incoming>;

    /// Lets listeners for clients accept the certificates of logins. Listeners for peers never do, and outgoing connections neither.
    fn trust_logins(&self, _authority: LoginAuthority) {}

    fn report_refused_certificates(&self, _to: RefusedCertificates) {}

    /// The authorities and revocation lists that hold now, for the regions of this cluster.
    fn trust(&self) -> Trust {
        Trust::default()
    }

    /// In a region: lets listeners for clients accept the principals of home and of its other site, and [`Self::connect_home`] their
    /// nodes. After an error, the earlier trust stays.
    fn trust_homes(&self, _homes: &[(ClusterId, &Trust)]) -> io::Result<()> {
        Ok(())
    }

    /// In a region: connects to the web port of a node of one of these clusters, as a stranger.
    async fn connect_home(&self, _home: ClusterId, _address: &str) -> io::Result<Io> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// For a client that logs in: the same network, with these certificates and this private key, all in DER.
    fn presenting(&self, _chain: &[Vec<u8>], _key: &[u8]) -> io::Result<Arc<dyn Network>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Counts the incoming connections that were refused since the start. Either the certificate was missing, unknown, expired or
    /// for another port, or the handshake took too long. Open connections that were ended later count too. An adapter that refuses
    /// at the other end counts none.
    fn refused_connections(&self) -> u64 {
        0
    }

    fn classical_connections(&self) -> ClassicalConnections {
        ClassicalConnections::default()
    }

    /// Makes a TLS handshake with ourselves, without a socket.
    async fn check_own_handshake(&self) -> io::Result<()> {
        Ok(())
    }

    /// What a client with these certificates would prove now, or why it would be refused. `None` from an adapter without certificates.
    fn judge_client(&self, _chain: &[Vec<u8>]) -> Option<Result<Authentication, String>> {
        None
    }

    /// Empty for an adapter that needs no credentials.
    fn credentials(&self) -> Vec<Credential> {
        Vec::new()
    }
}
