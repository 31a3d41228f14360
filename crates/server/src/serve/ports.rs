//! Opens and closes the ports of a running node, so that neither a door nor a move needs a restart.

use crate::config::Config;
use crate::context::{NodeContext, PortOrder};
use crate::limits::{PORT_FREE_PAUSE, PORT_FREE_TRIES, PORTS_LOOK_INTERVAL};
use crate::stopping::stopped;
use conclave_core::members::Addresses;
use conclave_env::{Audience, Env, Incoming};
use futures::StreamExt as _;
use futures::stream::{SelectAll, poll_fn};
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::Poll;
use thiserror::Error;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::sleep;

#[derive(Debug, Error)]
#[error("cannot listen on {address} ({source}): {}", advice(source))]
pub struct ListenError {
    address: String,
    source: io::Error,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Port {
    kind: Kind,
    address: String,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Api,
    Peer,
    Web,
    Kmip { allow_tls_1_2: bool },
    Console { domain: String, host: String },
}

/// Listeners that nobody serves yet.
pub(crate) struct Listeners(Vec<(Port, Incoming)>);

pub(crate) struct Ports {
    context: Arc<NodeContext>,
    /// Each with the switch that closes it.
    open: BTreeMap<Port, watch::Sender<bool>>,
    /// The API and the peer port each have one server for all their listeners. So their connections outlive a move.
    api: mpsc::UnboundedSender<Incoming>,
    peer: mpsc::UnboundedSender<Incoming>,
    doors: JoinSet<()>,
}

impl Listeners {
    pub(crate) async fn open(env: &Env, config: &Config) -> Result<Self, ListenError> {
        let mut all = Vec::new();
        for port in own(config, &config.this_member().addresses())
            .into_iter()
            .chain(doors(config))
        {
            let incoming = port.listen(env).await?;
            all.push((port, incoming));
        }
        Ok(Self(all))
    }
}

impl Ports {
    /// Also returns the connections of the API port, and those of the peer port.
    pub(crate) fn new(
        context: Arc<NodeContext>,
        listeners: Listeners,
    ) -> (Self, Incoming, Incoming) {
        let ((api, clients), (peer, peers)) = (merged(), merged());
        let (open, doors) = (BTreeMap::new(), JoinSet::new());
        let mut ports = Self {
            context,
            open,
            api,
            peer,
            doors,
        };
        for (port, incoming) in listeners.0 {
            ports.serve(port, incoming);
        }
        (ports, clients, peers)
    }

    /// Follows orders and the node's address until the node stops. Then it waits for the doors.
    pub(crate) async fn run(
        mut self,
        mut orders: mpsc::Receiver<PortOrder>,
        stopping: watch::Receiver<bool>,
    ) {
        let mut complaint = None;
        loop {
            while self.doors.try_join_next().is_some() {}
            tokio::select! {
                biased;
                () = stopped(stopping.clone()) => break,
                Some(order) = orders.recv() => {
                    let config = order.config.unwrap_or_else(|| self.context.settings());
                    let done = self.follow(&config, order.moving_to).await;
                    if done.is_ok() {
                        self.context.settings.store(config);
                    }
                    drop(order.done.send(done.map_err(|it| it.to_string())));
                }
                () = sleep(PORTS_LOOK_INTERVAL) => {
                    let error = self.follow(&self.context.settings(), None).await.err().map(|it| it.to_string());
                    if let Some(error) = error.as_ref().filter(|_| error != complaint) {
                        tracing::error!(error, "this node cannot follow its move");
                    }
                    complaint = error;
                }
            }
        }
        for (_, close) in self.open.iter().filter(|(port, _)| port.kind != Kind::Peer) {
            close.send_replace(true);
        }
        while self.doors.join_next().await.is_some() {}
    }

    /// While a move is not confirmed, the node listens at both places, as far as it can.
    async fn follow(
        &mut self,
        config: &Config,
        moving_to: Option<Addresses>,
    ) -> Result<(), ListenError> {
        let (mut needed, mut spare) = (doors(config), Vec::new());
        if let Some(replica) = self.context.replica.any() {
            let confirmed = replica.member(config.node).map(|it| it.addresses());
            let mut places = [
                moving_to,
                replica.unconfirmed_addresses(config.node),
                confirmed,
            ]
            .into_iter()
            .flatten();
            needed.extend(places.next().iter().flat_map(|it| own(config, it)));
            spare.extend(places.flat_map(|it| own(config, &it)));
        } else {
            needed.extend(self.open.keys().filter(|it| !it.is_door()).cloned());
        }
        self.change_to(&needed, &spare).await
    }

    /// After an error, the same ports are open as before.
    async fn change_to(&mut self, needed: &[Port], spare: &[Port]) -> Result<(), ListenError> {
        let (context, is_kept) = (self.context.clone(), |it: &Port| {
            needed.contains(it) || spare.contains(it)
        });
        let (mut opened, mut displaced) = (Vec::<(Port, Incoming)>::new(), Vec::new());
        for port in needed.iter().chain(spare) {
            if self.open.contains_key(port) || opened.iter().any(|(it, _)| it == port) {
                continue;
            }
            let mut listened = port.listen(&context.env).await;
            if listened.as_ref().is_err_and(ListenError::is_taken) {
                let mut holders: Vec<_> = self
                    .open
                    .keys()
                    .filter(|it| it.may_overlap(port))
                    .cloned()
                    .collect();
                // Two names for one socket.
                if holders.iter().any(|it| it.kind == port.kind && is_kept(it)) {
                    continue;
                }
                holders.retain(|it| !is_kept(it) && (it.is_door() || it.kind == port.kind));
                if !holders.is_empty() {
                    self.close(&holders);
                    displaced.extend(holders);
                    listened = port.listen_when_free(&context.env).await;
                }
            }
            match listened {
                Ok(incoming) => opened.push((port.clone(), incoming)),
                Err(error) if needed.contains(port) => {
                    drop(opened);
                    self.reopen(displaced).await;
                    return Err(error);
                }
                Err(_) => {}
            }
        }
        let unwanted: Vec<_> = self
            .open
            .keys()
            .filter(|it| !is_kept(it))
            .cloned()
            .collect();
        self.close(&unwanted);
        for (port, incoming) in opened {
            tracing::info!(address = port.address, "opened a port");
            self.serve(port, incoming);
        }
        Ok(())
    }

    /// What fails here is tried again at the next look.
    async fn reopen(&mut self, ports: Vec<Port>) {
        for port in ports {
            if let Ok(incoming) = port.listen_when_free(&self.context.env).await {
                self.serve(port, incoming);
            }
        }
    }

    fn close(&mut self, ports: &[Port]) {
        for (port, close) in ports.iter().filter_map(|it| self.open.remove_entry(it)) {
            close.send_replace(true);
            tracing::info!(address = port.address, "closed a port");
        }
    }

    fn serve(&mut self, port: Port, incoming: Incoming) {
        let (context, (close, mut closed)) = (self.context.clone(), watch::channel(false));
        match port.kind.clone() {
            Kind::Api | Kind::Peer => {
                let server = if port.kind == Kind::Api {
                    &self.api
                } else {
                    &self.peer
                };
                // The peer port outlives this task.
                let end = async move {
                    if closed.wait_for(|it| *it).await.is_err() {
                        std::future::pending::<()>().await;
                    }
                };
                // This fails only if the node stops.
                drop(server.send(incoming.take_until(end).boxed()));
            }
            Kind::Web => drop(self.doors.spawn(super::web::web(context, incoming, closed))),
            Kind::Kmip { .. } => drop(
                self.doors
                    .spawn(super::kmip::kmip(context, incoming, closed)),
            ),
            Kind::Console { domain, host } => drop(self.doors.spawn(super::console::console(
                context,
                (domain, host),
                incoming,
                closed,
            ))),
        }
        self.open.insert(port, close);
    }
}

impl Port {
    fn is_door(&self) -> bool {
        !matches!(self.kind, Kind::Api | Kind::Peer)
    }

    /// A name can stand for any address.
    fn may_overlap(&self, other: &Self) -> bool {
        let [one, other] = [self, other].map(|it| {
            let ip = it.address.parse().ok().map(|it: SocketAddr| it.ip());
            (
                it.address.rsplit(':').next(),
                ip.filter(|it| !it.is_unspecified()),
            )
        });
        one.0 == other.0 && one.1.zip(other.1).is_none_or(|(one, other)| one == other)
    }

    async fn listen(&self, env: &Env) -> Result<Incoming, ListenError> {
        let audience = match self.kind {
            Kind::Api => Audience::Clients,
            Kind::Kmip {
                allow_tls_1_2: false,
            } => Audience::KmipClients,
            Kind::Kmip {
                allow_tls_1_2: true,
            } => Audience::OldClients,
            Kind::Peer => Audience::Peers,
            Kind::Web => Audience::Strangers,
            Kind::Console { .. } => Audience::Browsers,
        };
        let address = self.address.clone();
        env.network
            .listen(&self.address, audience)
            .await
            .map_err(|source| ListenError { address, source })
    }

    /// A listener that we have closed needs a moment to let go.
    async fn listen_when_free(&self, env: &Env) -> Result<Incoming, ListenError> {
        for _ in 1..PORT_FREE_TRIES {
            match self.listen(env).await {
                Err(error) if error.is_taken() => sleep(PORT_FREE_PAUSE).await,
                listened => return listened,
            }
        }
        self.listen(env).await
    }
}

impl ListenError {
    fn is_taken(&self) -> bool {
        self.source.kind() == io::ErrorKind::AddrInUse
    }
}

fn advice(error: &io::Error) -> &'static str {
    if error.kind() == io::ErrorKind::AddrInUse {
        "is another process there? See `ss -ltnp`"
    } else {
        "this must be an address of this machine. If the node's address has changed, set node.bind to \"[::]\", and run `conclave cluster move`"
    }
}

fn own(config: &Config, addresses: &Addresses) -> [Port; 2] {
    [(Kind::Api, &addresses.api), (Kind::Peer, &addresses.peer)].map(|(kind, address)| Port {
        kind,
        address: config.bound(address),
    })
}

fn doors(config: &Config) -> Vec<Port> {
    let web = config.web.iter().map(|it| (Kind::Web, &it.listen));
    let kmip = config.kmip.iter().map(|it| {
        (
            Kind::Kmip {
                allow_tls_1_2: it.allow_tls_1_2,
            },
            &it.listen,
        )
    });
    let console = config.console.iter().map(|it| {
        let (domain, host) = (
            it.domain.clone(),
            config.this_member().console_host(&it.domain),
        );
        (Kind::Console { domain, host }, &it.listen)
    });
    let all = web.chain(kmip).chain(console);
    all.map(|(kind, address)| Port {
        kind,
        address: address.clone(),
    })
    .collect()
}

/// The connections of all listeners that are sent into the channel. The stream never ends.
fn merged() -> (mpsc::UnboundedSender<Incoming>, Incoming) {
    let ((sender, mut receiver), mut all) =
        (mpsc::unbounded_channel::<Incoming>(), SelectAll::new());
    let connections = poll_fn(move |task| {
        while let Poll::Ready(Some(incoming)) = receiver.poll_recv(task) {
            all.push(incoming);
        }
        match all.poll_next_unpin(task) {
            Poll::Ready(None) | Poll::Pending => Poll::Pending,
            ready @ Poll::Ready(Some(_)) => ready,
        }
    });
    (sender, connections.boxed())
}
