//! One HTTP/2 connection for each peer. It is opened when it is needed, and again after it broke.

use crate::config::ReplicaConfig;
use crate::limits::{
    CONNECT_TIMEOUT, KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT, LINE_SPARE_TASKS_MAX,
    MESSAGE_BYTES_MAX, PEER_WINDOW_BYTES, REFUSAL_MAX,
};
use crate::patience::Patience;
use crate::roster::Roster;
use conclave_core::{ClusterId, NodeId};
use conclave_env::task_group::apart;
use conclave_env::{Env, Expect, Io, Network, TaskGroup};
use conclave_proto::peer::v1::peer_service_client::PeerServiceClient;
use futures::future::{BoxFuture, select_ok};
use hyper::rt::Executor;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};
use tower::Service;

/// Connects to the other nodes. A connection to a wrong node fails.
pub(crate) struct Dialer {
    connector: Arc<Connector>,
    commit_path: TaskGroup,
    pub(crate) cluster: ClusterId,
    pub(crate) local: NodeId,
    pub(crate) patience: Patience,
    channels: Mutex<BTreeMap<NodeId, Known>>,
}

struct Connector {
    network: Arc<dyn Network>,
    roster: Arc<Roster>,
    /// The nodes that have had a time-out since their last connection.
    late: Mutex<BTreeSet<NodeId>>,
}

struct Known {
    address: String,
    channel: Channel,
    line: Line,
}

/// Keeps a channel alive. Hold it as long as a call lasts: the connection and all its tasks end with the last clone.
///
/// hyper keeps an abandoned call alive while the call waits to send. If a peer never read, all unsent data would stay in memory.
#[derive(Clone)]
pub(crate) struct Line {
    tasks: Tasks,
    users: Arc<DropGuard>,
}

/// Runs the tasks of one channel. Each task holds `running`.
#[derive(Clone)]
struct Tasks {
    /// `None` for a channel whose calls read the disk.
    group: Option<TaskGroup>,
    end: CancellationToken,
    running: Arc<()>,
}

impl Executor<BoxFuture<'static, ()>> for Tasks {
    fn execute(&self, task: BoxFuture<'static, ()>) {
        let (end, running) = (self.end.clone(), Arc::clone(&self.running));
        let task = async move {
            end.run_until_cancelled(task).await;
            drop(running);
        };
        match &self.group {
            Some(group) => drop(group.spawn(task)),
            None => drop(tokio::spawn(task)),
        }
    }
}

impl Line {
    fn new(group: Option<TaskGroup>) -> Self {
        let tasks = Tasks {
            group,
            end: CancellationToken::new(),
            running: Arc::default(),
        };
        let users = Arc::new(tasks.end.clone().drop_guard());
        Self { tasks, users }
    }

    /// Whether too many tasks run for calls that were given up. A call has one clone of the line, and at most two tasks.
    fn is_clogged(&self) -> bool {
        Arc::strong_count(&self.tasks.running)
            > 2 * Arc::strong_count(&self.users) + LINE_SPARE_TASKS_MAX
    }

    /// The connector knows the address, so any valid URI will do. [`Network`] does the TLS.
    fn endpoint(&self) -> Endpoint {
        Endpoint::from_static("http://peer").executor(self.tasks.clone())
    }
}

impl Dialer {
    pub(crate) fn new(env: &Env, roster: Arc<Roster>, config: &ReplicaConfig) -> Self {
        Self {
            commit_path: env.commit_path.clone(),
            connector: Arc::new(Connector {
                network: Arc::clone(&env.network),
                roster,
                late: Mutex::default(),
            }),
            cluster: config.cluster,
            local: config.node,
            patience: config.patience(),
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
        let is_usable = |known: &&Known| known.address == address && !known.line.is_clogged();
        if let Some(known) = channels.get(&target).filter(is_usable) {
            return (client_on(known.channel.clone()), known.line.clone());
        }
        let line = Line::new(Some(self.commit_path.clone()));
        let channel = line
            .endpoint()
            .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
            .keep_alive_timeout(self.patience.stretch(KEEP_ALIVE_TIMEOUT))
            .keep_alive_while_idle(true)
            .connect_with_connector_lazy(self.connector(target, address.to_owned()));
        let known = Known {
            address: address.to_owned(),
            channel: channel.clone(),
            line: line.clone(),
        };
        channels.insert(target, known);
        (client_on(channel), line)
    }

    /// A client with a separate connection for a snapshot. On a shared connection, heartbeats would wait behind the
    /// snapshot, and the follower would think that its leader is gone. The client sends no pings on this connection:
    /// the sender must notice silence itself.
    pub(crate) fn client_apart(
        &self,
        target: NodeId,
        address: &str,
    ) -> (PeerServiceClient<Channel>, Line) {
        let line = Line::new(None);
        let endpoint = line
            .endpoint()
            .initial_stream_window_size(PEER_WINDOW_BYTES);
        let connector = self.connector(target, address.to_owned());
        (
            client_on(endpoint.connect_with_connector_lazy(connector)),
            line,
        )
    }

    /// Notes how a call ended. `Unavailable` means that the node does not answer, or that its replica has stopped.
    /// The next call then opens a new connection, because the old one may lead to the stopped replica for ever.
    pub(crate) fn note(&self, target: NodeId, line: &Line, status: &Status) {
        let mut channels = self.channels.lock();
        let is_it = |known: &Known| Arc::ptr_eq(&known.line.users, &line.users);
        if status.code() == Code::Unavailable && channels.get(&target).is_some_and(is_it) {
            channels.remove(&target);
        }
    }

    /// Whether the node's machine says that nothing listens on the peer port.
    pub(crate) async fn is_refused_by(&self, target: NodeId, address: &str) -> bool {
        let connecting = self.connector.connect(target, address);
        let connected = timeout(self.patience.stretch(REFUSAL_MAX), connecting).await;
        matches!(connected, Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused)
    }

    /// Forgets all connections. Those in use end with their calls.
    pub(crate) fn close(&self) {
        self.channels.lock().clear();
    }

    fn connector(
        &self,
        target: NodeId,
        address: String,
    ) -> impl Service<http::Uri, Response = TokioIo<Io>, Error = io::Error, Future: Send> + Send + 'static
    {
        let (connector, limit) = (
            self.connector.clone(),
            self.patience.stretch(CONNECT_TIMEOUT),
        );
        tower::service_fn(move |_: http::Uri| {
            let (connector, address) = (connector.clone(), address.clone());
            // The handshake waits for the HSM.
            apart(async move {
                let connected = connector.connect_within(limit, target, &address).await;
                connected.map(TokioIo::new)
            })
        })
    }
}

impl Connector {
    /// Logs a time-out, because the calls that wait for the connection give up earlier, and never learn of it.
    async fn connect_within(
        &self,
        limit: Duration,
        target: NodeId,
        address: &str,
    ) -> io::Result<Io> {
        let Ok(connected) = timeout(limit, self.connect(target, address)).await else {
            let why = format!("no connection within {} ms", limit.as_millis());
            if self.late.lock().insert(target) {
                tracing::warn!(
                    node = %target,
                    address,
                    "{why}: check that the member runs, and the firewall. If its link or its HSM is slow, raise raft.heartbeat_ms"
                );
            }
            return Err(io::Error::new(io::ErrorKind::TimedOut, why));
        };
        if connected.is_ok() {
            self.late.lock().remove(&target);
        }
        connected
    }

    /// A move can stop halfway. So until it is confirmed, the node may be at either of its addresses.
    async fn connect(&self, target: NodeId, address: &str) -> io::Result<Io> {
        let confirmed = self
            .roster
            .confirmed(target)
            .map(|it| it.peer)
            .filter(|it| it != address);
        let addresses = std::iter::once(address).chain(confirmed.as_deref());
        let connected =
            select_ok(addresses.map(|it| self.network.connect(it, Expect::Node(target))));
        connected.await.map(|(io, _)| io)
    }
}

fn client_on(channel: Channel) -> PeerServiceClient<Channel> {
    PeerServiceClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}
