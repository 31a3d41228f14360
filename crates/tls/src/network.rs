//! TCP with TLS, for nodes and for clients with certificate files.

use super::connection::{Connection, Peer, denied};
use super::credentials::Credentials;
use super::identity::host_of;
use super::listener::{Listener, bind};
use super::refusals::Refusals;
use super::site::Site;
use super::tls::{Side, Tls};
use crate::files::{PrivateKey, TlsFiles};
use crate::home::Home;
use crate::identity::{server_name, subject_of};
use crate::limits::{CONNECT_TIMEOUT, CONNECTIONS_MAX_DEFAULT, HANDSHAKES_MAX};
use crate::lock_out::check_own;
use crate::provider::{is_post_quantum, provider};
use crate::proxy::Proxies;
use crate::routes::Routes;
use crate::tls_error::TlsError;
use async_trait::async_trait;
use conclave_env::network::{
    Audience, ClassicalConnections, Credential, Expect, Incoming, Io, LoginAuthority, Network,
    Port, RefusedCertificates, RemoteIdentity,
};
use conclave_types::Trust;
use conclave_types::{Authentication, ClusterId};
use futures::StreamExt;
use futures::stream::{BoxStream, unfold};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::client::TlsStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// More than one side of a handshake sends.
const HANDSHAKE_BYTES: usize = 64 << 10;

/// Makes and accepts connections with our certificate. Loads the files again when they change.
pub struct TlsNetwork {
    credentials: Arc<Credentials>,
    connections_max: usize,
    refusals: Arc<Refusals>,
    routes: Routes,
    /// Watches the files, from the first connection on.
    watcher: Mutex<JoinSet<()>>,
}

/// Settings that were checked, and are not in use yet.
pub struct Prepared {
    tls: Tls,
    site: Option<Site>,
    proxies: Proxies,
}

impl TlsNetwork {
    /// The files of the authorities, of our certificate with its chain, and of its private key.
    pub fn from_files(ca: &Path, cert: &Path, key: &Path) -> Result<Self, TlsError> {
        Self::open(TlsFiles {
            ca: ca.to_owned(),
            cert: cert.to_owned(),
            key: PrivateKey::File(key.to_owned()),
            crl: Vec::new(),
        })
    }

    /// Like [`TlsNetwork::from_files`], with revocation lists.
    #[expect(
        clippy::needless_pass_by_value,
        reason = "callers make the files for this call"
    )]
    pub fn open(files: TlsFiles) -> Result<Self, TlsError> {
        Self::open_with(&files, false)
    }

    /// With `may_have_ended`, our own certificate may be over. Then only the authority talks to this node, and brings a new one.
    pub fn open_with(files: &TlsFiles, may_have_ended: bool) -> Result<Self, TlsError> {
        Ok(Self {
            credentials: Credentials::load(files, may_have_ended)?,
            connections_max: CONNECTIONS_MAX_DEFAULT,
            refusals: Arc::default(),
            routes: Routes::default(),
            watcher: Mutex::default(),
        })
    }

    #[must_use]
    pub fn with_connections_max(mut self, connections_max: usize) -> Self {
        self.connections_max = connections_max;
        self
    }

    /// Listeners for browsers show this certificate.
    #[must_use]
    pub fn with_site(self, site: Option<Site>) -> Self {
        *self.credentials.site.lock() = site.map(Arc::new);
        self
    }

    /// These load balancers may name the real client, at all ports but that for nodes.
    #[must_use]
    pub fn with_proxies(self, proxies: Proxies) -> Self {
        *self.credentials.proxies.lock() = proxies;
        self
    }

    /// Whether this address is one of these load balancers now.
    pub fn is_proxy(&self, address: IpAddr) -> bool {
        self.credentials.proxies.lock().contains(address)
    }

    /// New connections to these ports must agree on X25519MLKEM768. [`Port::Peer`] also holds for our own connections to other nodes.
    pub fn require_post_quantum(&self, ports: Vec<Port>) {
        *self.credentials.post_quantum.lock() = ports;
    }

    /// The owners of these keys can connect to the API port after their certificates have ended, to fetch the renewed ones.
    pub fn set_renewed(&self, keys: BTreeSet<[u8; 32]>) {
        *self.credentials.renewed.lock() = Arc::new(keys);
    }

    /// Certificates that name no cluster count as those of this one.
    #[must_use]
    pub fn with_default_cluster(self, cluster: Option<ClusterId>) -> Self {
        if let Some(cluster) = cluster {
            self.credentials.default_cluster.get_or_init(|| cluster);
        }
        self
    }

    /// For a client: it also accepts the nodes of this region of its cluster.
    #[must_use]
    pub fn with_region(self, region: Option<ClusterId>) -> Self {
        if let Some(region) = region {
            self.credentials.region.get_or_init(|| region);
        }
        self
    }

    /// Where others call this node. A new certificate must be valid for these addresses, too.
    #[must_use]
    pub fn with_addresses(self, addresses: Vec<String>) -> Self {
        self.set_addresses(addresses);
        self
    }

    pub fn set_addresses(&self, addresses: Vec<String>) {
        *self.credentials.addresses.lock() = addresses;
    }

    /// Fails if others would refuse this node at one of these addresses.
    pub fn check_addresses(&self, addresses: &[String]) -> Result<(), TlsError> {
        let tls = self.credentials.current();
        check_own(&tls, &tls.files, addresses)
    }

    /// Loads other settings, and checks them as it checks changed files. Nothing changes before [`TlsNetwork::commit`].
    pub fn prepare(
        &self,
        files: &TlsFiles,
        site: Option<Site>,
        proxies: Proxies,
    ) -> Result<Prepared, TlsError> {
        let tls = self.credentials.load_successor(files)?;
        Ok(Prepared { tls, site, proxies })
    }

    pub fn commit(&self, prepared: Prepared) {
        *self.credentials.site.lock() = prepared.site.map(Arc::new);
        *self.credentials.proxies.lock() = prepared.proxies;
        self.credentials.replace(prepared.tls);
    }

    /// Fails if this node could not work with these files. They may lock others out.
    pub fn check_files(&self, files: &TlsFiles) -> Result<(), TlsError> {
        self.credentials.check_successor(&Tls::load(files)?)
    }

    /// Uses these files from now on, also if they lock others out.
    pub fn use_files(&self, files: &TlsFiles) -> Result<(), TlsError> {
        self.credentials.replace(Tls::load(files)?);
        Ok(())
    }

    pub fn files(&self) -> TlsFiles {
        self.credentials.current().files.clone()
    }

    /// Yields whenever the files were loaded again.
    pub fn changes(&self) -> BoxStream<'static, ()> {
        let next = |mut it: watch::Receiver<Arc<Tls>>| async move {
            it.changed().await.ok()?;
            Some(((), it))
        };
        unfold(self.credentials.subscribe(), next).boxed()
    }

    /// Our own certificate, in DER.
    pub fn certificate(&self) -> Vec<u8> {
        self.credentials.current().own.chain[0].to_vec()
    }

    /// In DER.
    pub fn authorities(&self) -> Vec<Vec<u8>> {
        self.credentials.current().trust.authorities()
    }

    /// In DER.
    pub fn revocation_lists(&self) -> Vec<Vec<u8>> {
        self.credentials.current().trust.revocation_lists()
    }

    /// Fails if others who trust our authorities would refuse the certificate of this node.
    pub fn check_own_certificate(&self) -> Result<(), TlsError> {
        self.credentials.check_own(&self.credentials.current())
    }

    /// The cluster of our own certificate.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.credentials
            .cluster_of(&self.credentials.current().own.subject)
    }

    /// The identity in our own certificate.
    pub fn identity(&self) -> RemoteIdentity {
        self.credentials.current().own.subject.identity.clone()
    }

    fn watch_files(&self) {
        let mut watcher = self.watcher.lock();
        // The watcher ends only with its runtime. If it has ended, this removes it and starts another one.
        while watcher.try_join_next().is_some() {}
        if watcher.is_empty() {
            watcher.spawn(self.credentials.clone().watch());
        }
    }

    fn admit_node(
        &self,
        (address, expect): (&str, Expect),
        tls: Arc<Tls>,
        stream: TlsStream<TcpStream>,
    ) -> io::Result<Io> {
        if !is_post_quantum(stream.get_ref().1)
            && self.credentials.post_quantum.lock().contains(&Port::Peer)
        {
            return Err(denied(format!(
                "{address} lacks X25519MLKEM768, which tls.require_post_quantum demands: upgrade that node"
            )));
        }
        let certificates = stream.get_ref().1.peer_certificates();
        let peer = Peer::new(
            certificates,
            Side::Server(server_name(address)?),
            (tls, &self.credentials),
            &[],
        )
        .map_err(|reason| denied(format!("{address} is refused: {reason}")))?;
        let remote = peer.remote(address.to_owned());
        check_expected(address, &remote.identity, expect)?;
        let end = peer.until_refused(self.credentials.clone());
        Ok(Io::new(Connection::new(stream, end), remote))
    }
}

#[async_trait]
impl Network for TlsNetwork {
    async fn connect(&self, address: &str, expect: Expect) -> io::Result<Io> {
        self.watch_files();
        let tls = self.credentials.current();
        let admit = |stream| self.admit_node((address, expect), tls.clone(), stream);
        self.routes.dial(address, tls.client.clone(), admit).await
    }

    async fn listen(&self, address: &str, audience: Audience) -> io::Result<Incoming> {
        let listener = bind(address).await.map_err(|error| {
            io::Error::new(error.kind(), format!("cannot listen on {address}: {error}"))
        })?;
        self.watch_files();
        let (ready, mut accepted) = mpsc::channel(HANDSHAKES_MAX);
        let door = Listener::new(
            self.credentials.clone(),
            audience,
            ready,
            self.refusals.clone(),
            self.connections_max,
        );
        // The stream owns the task. Dropping the stream ends the task, the listener and all handshakes.
        let mut owner = JoinSet::new();
        owner.spawn(door.accept(listener));
        let incoming = futures::stream::poll_fn(move |cx| {
            let _ = &owner;
            accepted.poll_recv(cx)
        });
        Ok(incoming.map(Ok).boxed())
    }

    fn trust_logins(&self, authority: LoginAuthority) {
        *self.credentials.logins.lock() = Some(authority);
    }

    fn report_refused_certificates(&self, to: RefusedCertificates) {
        self.credentials.refused.get_or_init(|| to);
    }

    fn trust(&self) -> Trust {
        let trust = &self.credentials.current().trust;
        Trust {
            authorities: trust.valid_authorities(),
            revocation_lists: trust.revocation_lists(),
        }
    }

    fn trust_homes(&self, homes: &[(ClusterId, &Trust)]) -> io::Result<()> {
        let mut known = self.credentials.homes.lock();
        // Connections last as long as the trust that has let them in.
        let renew = |&(cluster, trust): &(ClusterId, &Trust)| {
            let mut all = known.iter();
            match all.find(|it| it.cluster == cluster && it.trust == *trust) {
                Some(same) => Ok(same.clone()),
                None => Home::new(cluster, trust).map(Arc::new),
            }
        };
        *known = homes.iter().map(renew).collect::<io::Result<_>>()?;
        Ok(())
    }

    async fn connect_home(&self, cluster: ClusterId, address: &str) -> io::Result<Io> {
        let homes = self.credentials.homes.lock().clone();
        let home = homes.into_iter().find(|it| it.cluster == cluster);
        let home = home.ok_or_else(|| denied("no authority of home is known".to_owned()))?;
        let admit = |stream| admit_home(address, home.cluster, stream);
        self.routes.dial(address, home.dialing.clone(), admit).await
    }

    async fn check_own_handshake(&self) -> io::Result<()> {
        let tls = self.credentials.current();
        let name = tls.own.chain.first().and_then(|it| host_of(it));
        let name = name.ok_or_else(|| io::Error::other("the certificate names no host"))?;
        let (near, far) = tokio::io::duplex(HANDSHAKE_BYTES);
        let client = TlsConnector::from(tls.client.clone()).connect(name, near);
        let server = TlsAcceptor::from(tls.server(
            Audience::Peers,
            (None, Vec::new(), Arc::default()),
            provider(),
        ))
        .accept(far);
        let (server, client) =
            timeout(CONNECT_TIMEOUT, futures::future::join(server, client)).await?;
        match (server, client) {
            (Ok(_), Ok(_)) => Ok(()),
            (Err(error), Ok(_)) | (Ok(_), Err(error)) => Err(error),
            (Err(server), Err(client)) => Err(io::Error::other(format!("{server}; {client}"))),
        }
    }

    fn judge_client(&self, chain: &[Vec<u8>]) -> Option<Result<Authentication, String>> {
        let chain: Vec<_> = chain.iter().map(|it| it.as_slice().into()).collect();
        let peer = Peer::new(
            Some(&chain),
            Side::Client,
            (self.credentials.current(), &self.credentials),
            &[],
        );
        Some(peer.and_then(|peer| {
            peer.judge().map_err(|error| error.to_string())?;
            Ok(peer.authentication())
        }))
    }

    fn classical_connections(&self) -> ClassicalConnections {
        self.credentials.classical.all()
    }

    fn refused_connections(&self) -> u64 {
        self.refusals.count()
    }

    fn credentials(&self) -> Vec<Credential> {
        let mut all = self.credentials.current().credentials();
        all.extend(
            self.credentials
                .site
                .lock()
                .as_ref()
                .map(|it| it.credential()),
        );
        all
    }
}

fn admit_home(address: &str, home: ClusterId, stream: TlsStream<TcpStream>) -> io::Result<Io> {
    let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
    let subject = subject_of(chain.first().map_or(&[], |it| it));
    let subject = subject.map_err(|why| denied(format!("{address} is refused: {why}")))?;
    if subject.cluster.is_some_and(|it| it != home) {
        return Err(denied(format!(
            "{address} is {subject}, but home is cluster {home}"
        )));
    }
    check_expected(address, &subject.identity, Expect::AnyNode)?;
    let connection = Connection::new(stream, std::future::pending());
    Ok(Io::new(connection, subject.remote(address.to_owned())))
}

pub(crate) fn check_expected(
    address: &str,
    identity: &RemoteIdentity,
    expect: Expect,
) -> io::Result<()> {
    if expect.accepts(identity) {
        return Ok(());
    }
    let expected = match expect {
        Expect::Node(id) => RemoteIdentity::Node(id).to_string(),
        Expect::AnyNode => "a node".to_owned(),
    };
    Err(denied(format!(
        "{address} is {identity}, expected {expected}"
    )))
}
