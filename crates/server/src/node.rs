//! A node from start to stop: its replica, its services on their ports, and its jobs.

use crate::callers::{LogReaders, Pool};
use crate::config::Config;
use crate::context::{Links, NodeContext, PortOrder};
use crate::host::Host;
use crate::jobs;
use crate::limits::{
    BACKUPS_MAX, BATCH_ITEMS_EACH, CALLS_IN_FLIGHT_MAX, LONG_BODIES_BYTES_EACH, READ_AT_ONCE_BYTES,
    REQUESTS_BYTES_MAX, SESSION_USES_EACH, SHUTDOWN_MAX, STRANGERS_EACH, STRANGERS_MAX,
};
use crate::observer::Observer;
use crate::pipeline::{Refusals, UsePipeline};
use crate::regions;
use crate::replica::{Reads, ReplicaSlot, Slot};
use crate::seal::Seal;
use crate::serve::{self, ListenError, Listeners, Ports};
use crate::telemetry::Telemetry;
use arc_swap::ArcSwap;
use conclave_core::members::Member;
use conclave_env::{Env, Turns};
use conclave_keystore::Keystore;
use conclave_raft::{RaftError, Replica, ReplicaConfig};
use futures::future::BoxFuture;
use std::sync::{Arc, OnceLock};
use thiserror::Error;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, timeout};

#[derive(Debug, Error)]
pub enum StartError {
    #[error(transparent)]
    Replica(#[from] RaftError),
    #[error(transparent)]
    Listen(#[from] ListenError),
}

pub type MakeHost = Box<dyn FnOnce(&Arc<NodeContext>) -> Arc<dyn Host> + Send>;

pub struct Node {
    context: Arc<NodeContext>,
    stop: watch::Sender<bool>,
    /// The ports for callers, and the jobs.
    tasks: JoinSet<()>,
    /// The peer port. Other nodes need it until this node has stopped replicating.
    peer_port: JoinHandle<()>,
}

pub(crate) fn replica_config(config: &Config, seed: u64) -> ReplicaConfig {
    ReplicaConfig {
        verify: conclave_crypto::approval::verify,
        cluster: config.incarnation,
        node: config.node,
        members: config.members.clone(),
        initialize: !config.joins && config.members.keys().next() == Some(&config.node),
        joins: config.joins,
        may_be_alone: config.may_be_alone,
        heartbeat_ms: config.raft.heartbeat_ms,
        election_timeout_min_ms: config.raft.election_timeout_min_ms,
        election_timeout_max_ms: config.raft.election_timeout_max_ms,
        snapshot_every_entries: config.raft.snapshot_every_entries,
        keep_log_bytes: config.raft.keep_log_bytes,
        level: config.level,
        seed,
    }
}

/// A number that differs at each start of a node.
pub(crate) fn draw(env: &Env) -> u64 {
    u64::from_be_bytes(env.entropy.draw())
}

impl Node {
    /// Starts a node. It is sealed, unless its HSM kept the KEKs. After an error, nothing is left running.
    #[inline(never)]
    pub fn start(
        env: Env,
        keystore: Keystore,
        config: Config,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        // An async function is compiled in each crate that awaits it, with all that it spawns. A boxed one is compiled once.
        Box::pin(Self::launch(env, keystore, config, None))
    }

    /// Like [`Self::start`], for a node that has files. `host` is called before the node serves anybody.
    #[inline(never)]
    pub fn start_in(
        env: Env,
        keystore: Keystore,
        config: Config,
        host: MakeHost,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(Self::launch(env, keystore, config, Some(host)))
    }

    async fn launch(
        env: Env,
        keystore: Keystore,
        config: Config,
        host: Option<MakeHost>,
    ) -> Result<Self, StartError> {
        let Member { api, peer, .. } = config.this_member().clone();
        let listeners = Listeners::open(&env, &config).await?;
        let replica = Replica::start(&env, replica_config(&config, draw(&env))).await?;
        let slot = ReplicaSlot::new(replica, env.entropy.clone());
        let pipeline = UsePipeline::start(&env.commit_path, slot.clone(), config.node, draw(&env));
        let (stop, stopping) = watch::channel(false);
        let (port_orders, orders) = mpsc::channel(1);
        let context = Arc::new(NodeContext::new(
            env,
            keystore,
            config,
            (slot, pipeline),
            (stopping.clone(), port_orders),
        ));
        if let Some(make) = host {
            context.host.get_or_init(|| make(&context));
        }
        let weak = Arc::downgrade(&context);
        let authority = move || weak.upgrade()?.login_authority();
        context.env.network.trust_logins(Arc::new(authority));
        context.count_refused_certificates();
        let mut tasks = JoinSet::new();
        let (ports, clients, peers) = Ports::new(context.clone(), listeners);
        tasks.spawn(ports.run(orders, stopping.clone()));
        tasks.spawn(serve::clients(context.clone(), clients, stopping.clone()));
        let peer_port = tokio::spawn(serve::peers(context.clone(), peers));
        jobs::spawn(&context, &stopping, &mut tasks);
        regions::jobs::spawn(&context, &stopping, &mut tasks);
        tracing::info!(node = %context.config.node, api, peer, "the node runs");
        Ok(Self {
            context,
            stop,
            tasks,
            peer_port,
        })
    }

    pub fn context(&self) -> &Arc<NodeContext> {
        &self.context
    }

    /// Waits until this node knows that it is no member, and returns why. The owner must then shut the node down.
    pub async fn dismissed(&self) -> String {
        let mut dismissal = self.context.dismissal.subscribe();
        let why = dismissal.wait_for(Option::is_some).await;
        why.ok()
            .and_then(|why| why.clone())
            .expect("the context has the sender")
    }

    /// Stops in order: takes no new calls, finishes those under way, hands over leadership, and syncs the
    /// storage.
    pub fn shutdown(mut self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            self.stop.send_replace(true);
            let ended = async { while self.tasks.join_next().await.is_some() {} };
            if timeout(SHUTDOWN_MAX / 2, ended).await.is_err() {
                tracing::warn!("some calls did not end in time and were cut off");
                self.tasks.abort_all();
            }
            if let Slot::Running(replica) = self.context.replica.peek() {
                replica.shutdown(SHUTDOWN_MAX / 2).await;
            }
            self.peer_port.abort();
            // Waits until the aborted task has freed its address.
            drop(self.peer_port.await);
            self.context.seal.close("the node stopped".to_owned());
            tracing::info!("the node stopped");
        })
    }
}

impl NodeContext {
    fn new(
        env: Env,
        keystore: Keystore,
        config: Config,
        (slot, pipeline): (ReplicaSlot, UsePipeline),
        (stopping, port_orders): (watch::Receiver<bool>, mpsc::Sender<PortOrder>),
    ) -> Self {
        Self {
            settings: ArcSwap::from_pointee(config.clone()),
            host: OnceLock::new(),
            port_orders,
            seal: Seal::new(&keystore),
            telemetry: Telemetry::new(&env, &config),
            refusals: Refusals::new(pipeline.clone(), slot.clone(), config.node),
            pipeline,
            started: Instant::now(),
            dismissal: watch::Sender::default(),
            tls_checks: watch::Sender::default(),
            stopping,
            reads: Reads::new(slot.clone()),
            links: Links::default(),
            observer: Observer::default(),
            notice_senders: crate::context::NoticeSenders::default(),
            replica: slot,
            // Two places for each connection. One principal alone gets half of them, so each client has room for its
            // session.
            open_calls: Pool::new(
                CALLS_IN_FLIGHT_MAX.max(config.connections_max.saturating_mul(2)),
            ),
            calls: Pool::new(CALLS_IN_FLIGHT_MAX),
            session_uses: Arc::new(Turns::new(SESSION_USES_EACH, None)),
            session_refusals: Arc::new(Turns::new(SESSION_USES_EACH, None)),
            reading: Arc::new(Turns::new(READ_AT_ONCE_BYTES, Some(READ_AT_ONCE_BYTES))),
            items: crate::callers::Turns::new(
                "earlier batches of this caller kept the node busy",
                BATCH_ITEMS_EACH,
                None,
            ),
            memory: Pool::new(REQUESTS_BYTES_MAX),
            long_bodies: crate::callers::Turns::new(
                "other long requests kept the node busy",
                LONG_BODIES_BYTES_EACH,
                Some(2 * LONG_BODIES_BYTES_EACH),
            ),
            backups: crate::callers::Turns::new(
                "other backups were under way",
                1,
                Some(BACKUPS_MAX),
            ),
            log_readers: LogReaders::new(),
            strangers: Turns::new(STRANGERS_EACH, Some(STRANGERS_MAX)),
            bearers: parking_lot::Mutex::default(),
            config,
            env,
            keystore,
        }
    }

    /// An unsealed node derives the key itself. A sealed one reads it in the state, and so does one whose service secret was replaced.
    fn login_authority(&self) -> Option<[u8; 32]> {
        let unsealed = self.unsealed().ok();
        let Some(replica) = self.replica.any() else {
            return unsealed.map(|it| it.login_authority());
        };
        replica.with_state(|state| {
            let own = unsealed.filter(|it| self.check_service_key(state, it).is_ok());
            own.map(|it| it.login_authority())
                .or_else(|| Some(state.custody()?.service()?.login_authority))
                .or_else(|| state.logins().authority())
        })
    }

    /// Replaces a replica whose storage failed.
    pub(crate) async fn restart_replica(&self) -> Result<(), RaftError> {
        let config = replica_config(&self.config, draw(&self.env));
        let replica = Replica::start(&self.env, config).await?;
        self.replica.put(Slot::Running(replica));
        Ok(())
    }
}
