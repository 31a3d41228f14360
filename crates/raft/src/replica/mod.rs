//! [`Replica`]: this node's part in the cluster.

mod agreement;
mod audit;
mod claim;
mod erase;
mod keys;
mod members;
mod notes;
mod port;
mod propose;
mod read;
mod reconciler;
mod rollbacks;
mod vacancy;

pub use members::Follower;
pub use port::PeerApi;

use crate::config::ReplicaConfig;
use crate::dialer::Dialer;
use crate::error::{ProposeError, RaftError, ReadError};
use crate::fault::Fault;
use crate::identity::{self, Identity};
use crate::limits::{KEPT_LOG_PARTS, LEADER_PAUSE, MESSAGE_BYTES_MAX};
use crate::log::{LOG, LogStore};
use crate::machine::{Raft, STATE, StateMachine, Tile};
use crate::peers::{Links, Peers, Spares};
use crate::purge::Purger;
use crate::roster::Roster;
use crate::slot::{JournalSlot, StoreSlot};
use crate::standing::Agreement;
use crate::status::{self, ReplicaStatus, Role};
use crate::time::AgreedTime;
use crate::types::{LogId, Runtime, Vote};
use crate::validation::Validator;
use conclave_core::{Command, Level, LogIndex, NodeId, Outcome, State, TimeMs};
use conclave_env::Env;
use conclave_proto::peer::v1::peer_service_server::PeerServiceServer;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use port::tiles::scrub;
use reconciler::{Reconciler, closest};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use tokio::sync::{RwLock, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};

/// This node's part in the cluster. Clones share it.
#[derive(Clone)]
pub struct Replica(pub(crate) Arc<Core>);

/// The part that the clones and the peer port share.
pub(crate) struct Core {
    pub(crate) config: ReplicaConfig,
    pub(crate) raft: Raft,
    pub(crate) machine: StateMachine,
    log: Arc<JournalSlot>,
    pub(crate) dialer: Arc<Dialer>,
    pub(crate) links: Links,
    pub(crate) fault: Fault,
    pub(crate) time: Arc<AgreedTime>,
    pub(crate) validator: Arc<Validator>,
    pub(crate) spares: Arc<Spares>,
    pub(crate) roster: Arc<Roster>,
    /// Whether the cluster has accepted this data directory. Until then, the node neither stores nor votes.
    pub(crate) is_seated: AtomicBool,
    /// When a leader last spoke to this node.
    pub(crate) led_at: Mutex<Instant>,
    /// The leader whose lease this node has ended, and when that leader had last spoken.
    pub(crate) abandoned: Mutex<Option<(Vote, Instant)>>,
    /// How many bytes of the last snapshot have arrived, and its size.
    pub(crate) arrival: Mutex<Option<(u64, u64)>>,
    /// Tiles that were fetched for a snapshot, by segment. The next attempt need not read them all again.
    pub(crate) fetched: Mutex<BTreeMap<u64, Vec<Tile>>>,
    /// A damaged segment of the audit log of which no node has sent a good copy.
    pub(crate) unmended: Mutex<Option<u64>>,
    status: Arc<watch::Sender<ReplicaStatus>>,
    /// Tasks that run as long as openraft does. They publish the status, compare clocks and states, and purge the log.
    tasks: Mutex<JoinSet<()>>,
    /// Held for writing while a snapshot is installed, for reading while entries are appended.
    pub(crate) append_gate: RwLock<()>,
    /// Counts the snapshots that leaders began to send.
    pub(crate) transfers: watch::Sender<u64>,
    /// This node erases material that was destroyed up to this entry. It refuses older snapshots.
    pub(crate) erasing: watch::Sender<LogIndex>,
}

impl Core {
    pub(crate) fn log(&self) -> &JournalSlot {
        &self.log
    }

    /// The node that this node thinks leads.
    pub(crate) fn leader(&self) -> Option<NodeId> {
        self.raft
            .server_metrics()
            .borrow_watched()
            .current_leader
            .map(NodeId)
    }

    pub(crate) fn vote(&self) -> Vote {
        self.raft.server_metrics().borrow_watched().vote
    }

    /// The last entry that this node knows to be committed.
    pub(crate) fn local_committed(&self) -> Option<LogId> {
        self.raft.data_metrics().borrow_watched().local_committed
    }

    fn spawn_tasks(self: &Arc<Self>, env: &Env, log: LogStore, on_disk: Option<LogIndex>) {
        let Self { raft, roster, .. } = &**self;
        let mut tasks = self.tasks.lock();
        let (publish, publishing) = status::publish(
            raft.metrics(),
            raft.server_metrics(),
            self.fault.clone(),
            Arc::clone(&self.status),
        )
        .remote_handle();
        // Each append wakes it.
        env.commit_path.spawn(publish);
        tasks.spawn(publishing);
        tasks.spawn(Arc::clone(&self.time).keep(Arc::clone(&self.dialer), Arc::clone(roster)));
        tasks.spawn(
            Purger::new(
                raft.clone(),
                self.machine.clone(),
                log,
                self.config.keep_log_bytes,
            )
            .run(),
        );
        let reconciler = Reconciler::new(raft.clone(), Arc::clone(roster), self.config.patience());
        tasks.spawn(reconciler.run(self.status.subscribe()));
        tasks.spawn(agreement::keep(self, on_disk));
        tasks.spawn(scrub(self));
        tasks.spawn(vacancy::watch(self));
    }

    /// The address of a member's peer port. The log may know a member that the state does not know yet.
    pub(crate) fn address(&self, node: NodeId) -> Option<String> {
        if let Some(address) = self.roster.address(node) {
            return Some(address);
        }
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let replicated = metrics.membership_config.membership().get_node(&node.0);
        replicated.map(|member| member.peer.clone())
    }
}

/// Opens the log, and checks that it belongs to this node.
async fn open_log(
    env: &Env,
    config: &ReplicaConfig,
    fault: &Fault,
) -> Result<Arc<JournalSlot>, RaftError> {
    let storage = &*env.storage;
    crate::check_format(storage, config.level)?;
    let log = JournalSlot::open(storage, LOG, fault.clone())?;
    let wanted = Identity {
        cluster: config.cluster,
        node: config.node,
    };
    identity::check(log.with(identity::read)?, wanted, storage.location())?;
    // After a restart, the node can read a vote or an entry that was never synced, and that a power failure could still take. So
    // the log is synced before any other node hears of it.
    log.sync().await?;
    Ok(log)
}

async fn start_openraft(
    config: &ReplicaConfig,
    peers: Peers,
    log: LogStore,
    fault: &Fault,
) -> Result<Raft, RaftError> {
    let machine = peers.machine.clone();
    let starting = Raft::new(config.node.0, config.openraft()?, peers, log, machine);
    // openraft draws its random timeouts from this scope, and all its tasks inherit the scope. Later calls neither start tasks
    // nor draw random numbers, so they need no scope.
    let started = Runtime::scope(config.seed, Box::pin(starting)).await;
    started.map_err(|fatal| RaftError::Stopped {
        fault: fault.get().unwrap_or_else(|| fatal.to_string()),
    })
}

impl Replica {
    /// Opens the node's databases, loads its state and starts replicating. Nothing can be decided until other nodes can reach
    /// [`Replica::peer_service`].
    #[inline(never)]
    pub fn start(env: &Env, config: ReplicaConfig) -> BoxFuture<'_, Result<Self, RaftError>> {
        // Without the box, each crate that awaits this would compile all of openraft again.
        Box::pin(Self::launch(env, config))
    }

    async fn launch(env: &Env, config: ReplicaConfig) -> Result<Self, RaftError> {
        let fault = Fault::none();
        let log = open_log(env, &config, &fault).await?;
        let mark_bytes = config.keep_log_bytes / KEPT_LOG_PARTS;
        let log_store = LogStore::load(config.node, Arc::clone(&log), mark_bytes)?;
        let state = StoreSlot::open(&*env.storage, STATE, fault.clone())?;
        let machine = StateMachine::load(state, config.level, config.verify, env.archive.clone())?;
        machine.check_reaches(log_store.purged())?;
        let on_disk = log_store.last();
        let roster = Arc::new(Roster::new(&config, machine.members()));
        let dialer = Arc::new(Dialer::new(env, Arc::clone(&roster), &config));
        let time = Arc::new(AgreedTime::new(
            Arc::clone(&env.clock),
            roster.others().is_empty(),
        ));
        let validator = Arc::new(Validator::new(Arc::clone(&time), config.level));
        let spares = Arc::new(Spares::new(config.node, Arc::clone(&roster)));
        let peers = Peers {
            roster: Arc::clone(&roster),
            dialer: Arc::clone(&dialer),
            machine: machine.clone(),
            validator: Arc::clone(&validator),
            spares: Arc::clone(&spares),
        };

        let starting = start_openraft(&config, peers, log_store.clone(), &fault);
        let raft = env.commit_path.scope(starting).await?;
        let now = ReplicaStatus::of(&raft.metrics().borrow_watched(), None);
        let status = Arc::new(watch::Sender::new(now));
        let core = Arc::new(Core {
            links: Links::new(Arc::clone(&dialer), Arc::clone(&status)),
            tasks: Mutex::default(),
            is_seated: AtomicBool::new(false),
            led_at: Mutex::new(Instant::now()),
            abandoned: Mutex::default(),
            arrival: Mutex::default(),
            fetched: Mutex::default(),
            unmended: Mutex::default(),
            append_gate: RwLock::new(()),
            transfers: watch::Sender::default(),
            erasing: watch::Sender::new(LogIndex(0)),
            config,
            raft,
            machine,
            log,
            dialer,
            fault,
            time,
            validator,
            spares,
            roster,
            status,
        });
        core.spawn_tasks(env, log_store, on_disk);
        let replica = Self(core);
        replica.load_addresses()?;
        let keep_rollbacks = rollbacks::load(&replica)?;
        replica.0.tasks.lock().spawn(keep_rollbacks);
        if let Some(claim) = claim::begin(&replica, &*env.entropy).await? {
            replica.0.tasks.lock().spawn(claim);
        }
        if replica.0.config.initialize {
            replica.initialize().await?;
        }
        Ok(replica)
    }

    /// Forms the cluster, unless this node is already part of one.
    async fn initialize(&self) -> Result<(), RaftError> {
        let Core {
            raft,
            config,
            fault,
            ..
        } = &*self.0;
        let stopped = |text: String| RaftError::Stopped {
            fault: fault.get().unwrap_or(text),
        };
        if raft
            .is_initialized()
            .await
            .map_err(|fatal| stopped(fatal.to_string()))?
        {
            return Ok(());
        }
        let members: BTreeMap<u64, _> = config
            .members
            .iter()
            .map(|(id, member)| (id.0, member.clone()))
            .collect();
        match raft.initialize(members).await {
            // Not allowed any more: another node has already formed the cluster.
            Ok(())
            | Err(openraft::errors::RaftError::APIError(
                openraft::errors::InitializeError::NotAllowed(_),
            )) => Ok(()),
            Err(error) => Err(stopped(error.to_string())),
        }
    }

    /// Reads the state that this node has applied. `look` must be fast, because nothing is applied meanwhile.
    pub fn with_state<R>(&self, look: impl FnOnce(&State) -> R) -> R {
        self.0.machine.with_state(look)
    }

    /// Commits a command, wherever the leader is. Returns the outcome when this node or the leader has applied the command. The
    /// leader replaces the command's time with [`Replica::time`].
    ///
    /// [`ProposeError`] says whether the command may be in the log. Panics if the command names another node, because a leader
    /// would refuse it.
    pub async fn propose(
        &self,
        command: &Command,
        deadline: Instant,
    ) -> Result<Outcome, ProposeError> {
        assert_eq!(command.node, self.0.config.node, "not this node's command");
        self.0.propose(command, deadline).await
    }

    /// Waits until this node has applied everything that was acknowledged on any node before the call.
    pub async fn read_index(&self, deadline: Instant) -> Result<LogIndex, ReadError> {
        self.0.read_index(deadline).await
    }

    pub fn applied(&self) -> watch::Receiver<LogIndex> {
        self.0.machine.applied()
    }

    pub async fn wait_applied(&self, index: LogIndex, deadline: Instant) -> Result<(), ReadError> {
        self.0.wait_applied(index, deadline).await
    }

    pub fn status(&self) -> ReplicaStatus {
        let metrics = self.0.raft.metrics();
        let status = ReplicaStatus::of(&metrics.borrow_watched(), self.0.fault.get());
        let applied = self.applied().borrow().0.max(status.applied);
        ReplicaStatus { applied, ..status }
    }

    /// How often the disk was synced for the log since this replica was opened. Entries that wait together share one sync.
    pub fn log_syncs(&self) -> u64 {
        self.0.log.syncs()
    }

    /// How often this replica has waited for a sync of its log, and how long in all.
    pub fn log_waits(&self) -> (u64, Duration) {
        self.0.log.waits()
    }

    /// The same fault as in [`Replica::status`], but faster to get.
    pub fn fault(&self) -> Option<String> {
        self.0.fault.get()
    }

    /// What is missing or changed on this node's disk, if this is why the replica has stopped. The node must not come back, because
    /// it may have lost entries that it acknowledged.
    pub fn damage(&self) -> Option<String> {
        self.0.fault.damage()
    }

    /// Whether the replica has stopped because this version is too old for the cluster.
    pub fn is_too_old(&self) -> bool {
        self.0.fault.is_too_old()
    }

    /// Why this node does not follow the leader, if this version is too old for the cluster.
    pub fn level_fault(&self) -> Option<String> {
        self.0.validator.too_old().map(|why| why.to_string())
    }

    /// The highest level that each member supports. `None` for members that have not told this node since it started.
    pub fn levels(&self) -> BTreeMap<NodeId, Option<Level>> {
        self.0.levels()
    }

    pub fn changed(&self) -> watch::Receiver<ReplicaStatus> {
        self.0.status.subscribe()
    }

    /// The time by the clocks of most nodes. If this node leads, it stamps commands with this time. `None` while the node does
    /// not know the time.
    pub fn time(&self) -> Option<TimeMs> {
        self.0.time.now()
    }

    /// The number of a damaged segment of the audit log of which no node has sent a good copy.
    pub fn unmended_segment(&self) -> Option<u64> {
        *self.0.unmended.lock()
    }

    pub fn clock_fault(&self) -> Option<String> {
        self.0.time.fault()
    }

    pub fn agreement(&self) -> Agreement {
        self.0.machine.standing().borrow().agreement()
    }

    /// Waits for the result of [`Replica::agreement`], at most until the deadline.
    pub async fn agreed(&self, deadline: Instant) -> Agreement {
        self.0.agreed(deadline).await
    }

    /// Asks for a snapshot of the applied state, and does not wait for it.
    pub async fn trigger_snapshot(&self) {
        // A replica that has stopped takes none; its status says why.
        drop(self.0.raft.trigger().snapshot().await);
    }

    /// If this node leads, hands leadership to `to`, or to the follower with the newest log. This may fail: check the status
    /// afterwards.
    pub async fn transfer_leadership(&self, to: Option<NodeId>) {
        if let Some(to) = to.or_else(|| self.closest_follower()) {
            drop(self.0.raft.trigger().transfer_leader(to.0).await);
        }
    }

    /// A tiebreaker only if no other voter answers.
    fn closest_follower(&self) -> Option<NodeId> {
        let (members, metrics) = (self.members(), self.0.raft.metrics());
        let metrics = metrics.borrow_watched();
        let patience = self.0.dialer.patience;
        closest(&metrics, &members.may_lead(), patience)
            .or_else(|| closest(&metrics, &members.those(|seat| seat.votes), patience))
    }

    /// For a peer port that outlives this replica.
    pub fn peer_api(&self) -> PeerApi {
        PeerApi::new(Arc::clone(&self.0))
    }

    /// The service for the peer port. The port's connections must carry their [`Remote`](conclave_env::Remote). The service refuses
    /// all calls when this replica has stopped.
    pub fn peer_service(&self) -> PeerServiceServer<PeerApi> {
        PeerServiceServer::new(PeerApi::new(Arc::clone(&self.0)))
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// Stops in order: hands over leadership, stops replicating, syncs the disk, and closes the databases, so that the same
    /// process can open them again. Takes at most about `within`. Also works for a replica that has failed.
    pub async fn shutdown(&self, within: Duration) {
        let start = Instant::now();
        let core = &*self.0;
        self.step_down(start + within / 3).await;
        core.fault.end();
        core.links.close().await;
        if timeout_at(start + within * 2 / 3, core.raft.shutdown())
            .await
            .is_err()
        {
            tracing::warn!("replication did not stop in time; closing its databases under it");
        }
        let syncs = async { tokio::join!(core.machine.slot().sync(), core.log.sync()) };
        match timeout_at(start + within, syncs).await {
            Ok((Ok(()), Ok(()))) => {}
            Ok((Err(error), _) | (_, Err(error))) => {
                tracing::warn!(%error, "the last sync failed; what was acknowledged is durable");
            }
            Err(_) => tracing::warn!("the last sync did not end in time"),
        }
        core.machine.slot().close();
        core.log.close();
        let mut tasks = std::mem::take(&mut *core.tasks.lock());
        tasks.shutdown().await;
        core.dialer.close();
    }

    pub(crate) fn core(&self) -> &Arc<Core> {
        &self.0
    }

    async fn step_down(&self, deadline: Instant) {
        let leads = |status: &ReplicaStatus| status.role == Role::Leader;
        if !leads(&self.status()) || self.closest_follower().is_none() {
            return;
        }
        self.transfer_leadership(None).await;
        while leads(&self.status()) && Instant::now() + LEADER_PAUSE < deadline {
            sleep(LEADER_PAUSE).await;
        }
    }
}

impl Core {
    /// `None` for members that do not answer.
    pub(crate) fn levels(&self) -> BTreeMap<NodeId, Option<Level>> {
        let others = self
            .roster
            .others()
            .into_iter()
            .map(|(id, _)| (id, self.roster.level_of(id)));
        others
            .chain([(self.config.node, Some(self.config.level))])
            .collect()
    }

    /// Refuses a command that a member may not be able to read or to apply. Otherwise this member would stop.
    pub(crate) fn check_level(&self, command: &Command) -> Result<(), String> {
        let needs = command.since();
        if needs > Level::FIRST && needs > self.machine.level() {
            return Err(format!("the cluster has not reached level {needs}"));
        }
        let Some(to) = command.raises_to() else {
            return Ok(());
        };
        // A majority may form a cluster while the other members have not started yet.
        let is_formed = self.machine.with_state(|state| state.cluster().is_some());
        let lags = |level: Option<Level>| level.map_or(is_formed, |it| it < to);
        match self.levels().into_iter().find(|(_, level)| lags(*level)) {
            Some((node, _)) => Err(format!(
                "node {node} has not said that it supports level {to}"
            )),
            None => Ok(()),
        }
    }
}
