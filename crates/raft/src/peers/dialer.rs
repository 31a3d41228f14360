//! One HTTP/2 connection for each peer. It is opened when it is needed, and again after it broke.

use super::direct::Direct;
use super::out::Destination;
use crate::limits::{
    CONNECT_TIMEOUT, GREETING_MAX, KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT, MESSAGE_BYTES_MAX,
    PEER_WINDOW_BYTES,
};
use conclave_core::{ClusterId, NodeId};
use conclave_env::{Expect, Io, Network};
use conclave_proto::peer::v1::peer_service_client::PeerServiceClient;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};
use tower::Service;

/// Connects to the other nodes. A connection to a wrong node fails.
pub(crate) struct Dialer {
    network: Arc<dyn Network>,
    pub(crate) cluster: ClusterId,
    pub(crate) local: NodeId,
    channels: Mutex<Channels>,
}

#[derive(Default)]
struct Channels {
    open: BTreeMap<NodeId, Known>,
    opened: u64,
}

struct Known {
    address: String,
    channel: Channel,
    line: Line,
}

/// The number of a channel to a node. It shows whether the channel is still the current one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Line(u64);

impl Dialer {
    pub(crate) fn new(network: Arc<dyn Network>, cluster: ClusterId, local: NodeId) -> Self {
        Self {
            network,
            cluster,
            local,
            channels: Mutex::default(),
        }
    }

    /// A client of a node, and the line that it uses. This does not wait: the first call opens the connection.
    pub(crate) fn client(
        &self,
        target: NodeId,
        address: &str,
    ) -> (PeerServiceClient<Channel>, Line) {
        let mut channels = self.channels.lock();
        let current = channels
            .open
            .get(&target)
            .filter(|known| known.address == address);
        let (channel, line) = if let Some(known) = current {
            (known.channel.clone(), known.line)
        } else {
            channels.opened += 1;
            let line = Line(channels.opened);
            let (address, channel) = (address.to_owned(), self.open(target, address.to_owned()));
            channels.open.insert(
                target,
                Known {
                    address,
                    channel: channel.clone(),
                    line,
                },
            );
            (channel, line)
        };
        (client_on(channel), line)
    }

    /// A client with a separate connection for a snapshot. On a shared connection, heartbeats would wait behind the
    /// snapshot, and the follower would think that its leader is gone. The client sends no pings on this connection:
    /// the sender must notice silence itself.
    pub(crate) fn client_apart(&self, target: NodeId, address: &str) -> PeerServiceClient<Channel> {
        let connector = self.connector(target, address.to_owned());
        client_on(
            endpoint()
                .initial_stream_window_size(PEER_WINDOW_BYTES)
                .connect_with_connector_lazy(connector),
        )
    }

    /// Opens a direct connection to a follower.
    pub(super) fn direct(
        &self,
        to: &Destination,
    ) -> impl Future<Output = io::Result<Direct>> + use<> {
        let (network, to) = (Arc::clone(&self.network), to.clone());
        let opening = async move {
            Direct::open(network.connect(&to.address, Expect::Node(to.node)).await?).await
        };
        async { tokio::time::timeout(GREETING_MAX, opening).await? }
    }

    /// Notes how a call ended. `Unavailable` means that the node does not answer, or that its replica has stopped.
    /// The next call then opens a new connection, because the old one may lead to the stopped replica for ever.
    pub(crate) fn note(&self, target: NodeId, line: Line, status: &Status) {
        let mut channels = self.channels.lock();
        let is_current = channels
            .open
            .get(&target)
            .is_some_and(|known| known.line == line);
        if status.code() == Code::Unavailable && is_current {
            channels.open.remove(&target);
        }
    }

    /// Whether the node's machine says that nothing listens on the peer port.
    pub(crate) async fn is_refused_by(&self, target: NodeId, address: &str) -> bool {
        let connecting = self.network.connect(address, Expect::Node(target));
        let connected = tokio::time::timeout(CONNECT_TIMEOUT, connecting).await;
        matches!(connected, Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused)
    }

    /// Forgets all connections. Those in use end with their calls.
    pub(crate) fn close(&self) {
        self.channels.lock().open.clear();
    }

    fn open(&self, target: NodeId, address: String) -> Channel {
        endpoint()
            .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
            .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
            .keep_alive_while_idle(true)
            .connect_with_connector_lazy(self.connector(target, address))
    }

    fn connector(
        &self,
        target: NodeId,
        address: String,
    ) -> impl Service<http::Uri, Response = TokioIo<Io>, Error = io::Error, Future: Send> + Send + 'static
    {
        let network = Arc::clone(&self.network);
        tower::service_fn(move |_: http::Uri| {
            let (network, address) = (Arc::clone(&network), address.clone());
            async move {
                network
                    .connect(&address, Expect::Node(target))
                    .await
                    .map(TokioIo::new)
            }
        })
    }
}

/// The connector knows the address, so any valid URI will do. [`Network`](conclave_env::Network) does the TLS.
fn endpoint() -> Endpoint {
    Endpoint::from_static("http://peer").connect_timeout(CONNECT_TIMEOUT)
}

fn client_on(channel: Channel) -> PeerServiceClient<Channel> {
    PeerServiceClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}
