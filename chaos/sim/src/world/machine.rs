//! One simulated machine: the disk, clock and HSM, which outlive the node, and the node that runs on it.

use super::config::config;
use super::hosts::{CLUSTER, host};
use super::network::SimNetwork;
use super::orders::Order;
use super::orders::import::import;
use super::orders::reload::reload;
use super::scratch::Scratch;
use super::time::{EPOCH_MS, elapsed};
use super::wires::Wires;
use crate::plan::{Plan, Stream, rng};
use conclave_core::{ClusterId, Level, LogIndex, NodeId, Table, TimeMs};
use conclave_env::{Env, RemoteIdentity};
use conclave_hsm::SoftwareHsm;
use conclave_keystore::Keystore;
use conclave_mem::{MemClock, MemEntropy, MemStorage};
use conclave_raft::inspect::STATE_DATABASE;
use conclave_raft::{Replica, Role};
use conclave_server::config::JoinFile;
use conclave_server::{Config, Node, NodeContext};
use conclave_storage::RocksStorage;
use parking_lot::Mutex;
use rand::Rng as _;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::sleep;
use turmoil::Sim;

/// How soon an ended process is started again, as in `cluster/deploy/conclaved.service`.
const RESTART_PAUSE: Duration = Duration::from_secs(5);
const SPARE_PAUSE: Duration = Duration::from_millis(200);

/// One machine. Clones are the same machine.
#[derive(Clone)]
pub(crate) struct Machine {
    /// From 1. Only the first members have this number as the id of their node.
    pub(crate) id: u64,
    pub(crate) disk: MemStorage,
    pub(crate) hsm: Arc<SoftwareHsm>,
    pub(crate) clock: MemClock,
    inner: Arc<Mutex<Inner>>,
    seed: u64,
    /// When the node begins to run the next version. `None` if all nodes run the same version.
    upgraded_at: Option<Duration>,
    old_level: Level,
    wires: Wires,
}

#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
struct Inner {
    /// `None` until the operator needs the machine.
    config: Option<Config>,
    /// The node has learnt that it was removed, and has stopped for good.
    is_dismissed: bool,
    lives: u64,
    /// Supported by the version that runs.
    level: Level,
    is_formatted: bool,
    is_up: bool,
    /// The machine has power, but no process of a node.
    is_empty: bool,
    /// How far the clock is ahead; negative if it is behind.
    skew_ms: i64,
    running: Option<Running>,
    refused: Option<String>,
    is_damaged: bool,
}

struct Running {
    context: Arc<NodeContext>,
    orders: mpsc::UnboundedSender<Order>,
    /// The last replica that was seen.
    replica: Option<Replica>,
}

impl Machine {
    /// The disk is empty. With `scratch`, it runs RocksDB beneath the model of a disk.
    pub(crate) fn new(plan: &Plan, id: u64, wires: &Wires, scratch: Option<&Scratch>) -> Self {
        let disk = match scratch {
            Some(scratch) => {
                // The checks also search the disk of a spare machine that never starts.
                std::fs::create_dir_all(scratch.node(id)).expect("this process made the parent");
                let beneath = Arc::new(RocksStorage::inline(scratch.node(id)));
                MemStorage::over(beneath, plan.sync_delay)
            }
            None => MemStorage::with_sync_delay(plan.sync_delay),
        };
        disk.keep_journal();
        let place = usize::try_from(id - 1).expect("ids are small");
        let hsm_seed = rng(plan.seed, Stream::Node(id, 99_999)).next_u64();
        let hsm = Arc::new(conclave_mem::seeded_hsm(hsm_seed));
        if plan.tokens_keep_keks() {
            hsm.keep_keks();
        }
        Self {
            id,
            disk,
            hsm,
            clock: MemClock::new(TimeMs(EPOCH_MS)),
            inner: Arc::new(Mutex::new(Inner {
                config: (id <= plan.founders)
                    .then(|| config(plan, id, (CLUSTER, 1..=plan.founders), None)),
                ..Inner::default()
            })),
            seed: plan.seed,
            upgraded_at: plan.upgrades.get(place).or(plan.upgrades.first()).copied(),
            old_level: plan.old_level,
            wires: wires.clone(),
        }
    }

    /// A founder of one of several clusters. Its token keeps the KEKs.
    pub(crate) fn founding(
        plan: &Plan,
        id: u64,
        wires: &Wires,
        cluster: (ClusterId, RangeInclusive<u64>),
    ) -> Self {
        let machine = Self::new(plan, id, wires, None);
        machine.hsm.keep_keks();
        machine.inner.lock().config = Some(config(plan, id, cluster, None));
        machine
    }

    /// The nemesis switches the machine on at its next step.
    pub(crate) fn join(&self, plan: &Plan, join_file: &str) {
        let file = JoinFile::parse(join_file, Path::new("join file")).expect("a node wrote it");
        let cluster = (file.cluster, 1..=plan.founders);
        self.inner.lock().config = Some(config(plan, self.id, cluster, Some(file)));
    }

    /// For a restored cluster that does not grow. Its node must not have started.
    pub(crate) fn let_be_alone(&self) {
        if let Some(config) = &mut self.inner.lock().config {
            config.may_be_alone = true;
        }
    }

    pub(crate) fn node(&self) -> Option<NodeId> {
        self.inner.lock().config.as_ref().map(|it| it.node)
    }

    /// 0 while the machine has no node.
    pub(crate) fn node_id(&self) -> NodeId {
        self.node().unwrap_or_default()
    }

    pub(crate) fn is_in_use(&self) -> bool {
        self.node().is_some() && !self.is_dismissed()
    }

    pub(crate) fn is_dismissed(&self) -> bool {
        self.inner.lock().is_dismissed
    }

    /// Like [`Self::live`], for a machine that gets its node later.
    pub(crate) async fn live_when_used(self) {
        while !self.is_in_use() {
            sleep(SPARE_PAUSE).await;
        }
        self.live().await;
    }

    /// Runs the node from power-on to power failure. If the node refuses to start, it is started again after a pause.
    pub(crate) async fn live(self) {
        if self.inner.lock().is_empty {
            // A host of turmoil refuses connections only while something runs on it.
            return std::future::pending().await;
        }
        while self.is_in_use() {
            let life = self.begin_life();
            match self.start(life).await {
                Ok(node) => return self.run(node).await,
                Err(refusal) => self.inner.lock().refused = Some(refusal),
            }
            sleep(RESTART_PAUSE).await;
        }
    }

    /// Decides whether the machine starts without a node.
    pub(crate) fn set_empty(&self, is_empty: bool) {
        self.inner.lock().is_empty = is_empty;
    }

    fn begin_life(&self) -> u64 {
        let mut inner = self.inner.lock();
        inner.lives += 1;
        inner.is_up = true;
        inner.refused = None;
        inner.lives
    }

    async fn start(&self, life: u64) -> Result<Node, String> {
        if !self.inner.lock().is_formatted {
            let incarnation = self
                .inner
                .lock()
                .config
                .as_ref()
                .map_or(CLUSTER, |it| it.incarnation);
            let formatted = conclave_raft::format(&self.disk, incarnation, self.node_id()).await;
            match formatted {
                // An earlier life formatted the disk, but ended before it could note this.
                Ok(()) | Err(conclave_raft::RaftError::AlreadyFormatted { .. }) => {
                    self.inner.lock().is_formatted = true;
                }
                Err(error) => return Err(error.to_string()),
            }
        }
        let entropy = rng(self.seed, Stream::Node(self.id, life)).next_u64();
        let identity = RemoteIdentity::Node(self.node_id());
        let env = Env {
            commit_path: conclave_env::TaskGroup::default(),
            clock: Arc::new(self.clock.clone()),
            entropy: Arc::new(MemEntropy::new(entropy)),
            network: Arc::new(SimNetwork::new(identity, self.wires.clone())),
            storage: Arc::new(self.disk.clone()),
            hsm: self.hsm.clone().into(),
            archive: None,
        };
        let keystore = Keystore::new(self.hsm.clone(), env.entropy.clone());
        let level = match self.upgraded_at {
            None => Level::NEWEST,
            Some(at) if elapsed() < at => self.old_level,
            Some(_) => self.old_level.next(),
        };
        self.inner.lock().level = level;
        let config = Config {
            level,
            ..self
                .inner
                .lock()
                .config
                .clone()
                .expect("the machine is in use")
        };
        self.wires.certify(host(self.id), config.cluster);
        let started = Node::start(env, keystore, config).await;
        started.map_err(|error| error.to_string())
    }

    async fn run(&self, node: Node) {
        let (orders, mut given) = mpsc::unbounded_channel();
        self.inner.lock().running = Some(Running {
            context: Arc::clone(node.context()),
            orders,
            replica: None,
        });
        loop {
            let order = tokio::select! {
                biased;
                order = given.recv() => order.unwrap_or(Order::Stop),
                _ = node.dismissed() => {
                    self.inner.lock().is_dismissed = true;
                    Order::Stop
                }
            };
            match order {
                Order::Transfer => {
                    if let Ok(replica) = node.context().replica.get() {
                        replica.transfer_leadership(None).await;
                    }
                }
                Order::Snapshot => {
                    if let Ok(replica) = node.context().replica.get() {
                        replica.trigger_snapshot().await;
                    }
                }
                Order::Stop => break,
                Order::Reload => reload(node.context()).await,
                // The audit log says what was done.
                Order::Import(key, what) => {
                    tokio::task::spawn_local(import(Arc::clone(node.context()), key, what));
                }
                #[cfg(feature = "next-level")]
                Order::Note(key) => super::orders::next_level::note(node.context(), key),
            }
        }
        node.shutdown().await;
        let mut inner = self.inner.lock();
        inner.running = None;
        inner.is_up = false;
    }

    /// Sends an order to the running node. Returns false if no node runs.
    pub(crate) fn order(&self, order: Order) -> bool {
        let inner = self.inner.lock();
        inner
            .running
            .as_ref()
            .is_some_and(|running| running.orders.send(order).is_ok())
    }

    /// Drops everything that holds the node. Must be called before the host is crashed.
    pub(crate) fn forget_node(&self) {
        let mut inner = self.inner.lock();
        inner.running = None;
        inner.is_up = false;
        inner.refused = None;
        // The keys of an HSM session end with the process.
        self.hsm.lose();
    }

    #[cfg(feature = "next-level")]
    pub(crate) fn is_upgraded(&self) -> bool {
        self.is_up() && self.inner.lock().level > self.old_level
    }

    /// Whether the node still runs the old version after the time of its upgrade.
    pub(crate) fn awaits_upgrade(&self, at: Duration) -> bool {
        let is_due = self
            .upgraded_at
            .is_some_and(|upgraded_at| upgraded_at <= at);
        is_due && self.is_up() && self.inner.lock().level == self.old_level
    }

    /// Whether the power is on and the node was not stopped.
    pub(crate) fn is_up(&self) -> bool {
        self.inner.lock().is_up
    }

    pub(crate) fn context(&self) -> Option<Arc<NodeContext>> {
        let inner = self.inner.lock();
        inner.running.as_ref().map(|it| Arc::clone(&it.context))
    }

    pub(crate) fn is_unsealed(&self) -> bool {
        self.context().is_some_and(|it| it.seal.keys().is_ok())
    }

    /// The set of shares whose root key the node has. `None` while it is sealed.
    pub(crate) fn unsealed_by(&self) -> Option<conclave_core::SetId> {
        Some(self.context()?.seal.keys().ok()?.set())
    }

    pub(crate) fn seal_reason(&self) -> Option<String> {
        self.context()?.seal.reason()
    }

    /// The replica of the running node, if it takes part in the cluster.
    pub(crate) fn replica(&self) -> Option<Replica> {
        self.context()?.replica.get().ok()
    }

    /// The last replica of the running node, even if it has failed: it may have committed something since.
    pub(crate) fn any_replica(&self) -> Option<Replica> {
        let current = self.context()?.replica.any();
        let mut inner = self.inner.lock();
        let running = inner.running.as_mut()?;
        if current.is_some() {
            running.replica = current;
        }
        running.replica.clone()
    }

    /// The last entry that the node has applied; `None` if the node takes no part.
    pub(crate) fn applied(&self) -> Option<LogIndex> {
        self.replica().map(|replica| *replica.applied().borrow())
    }

    /// Why the node refused to start.
    pub(crate) fn refused(&self) -> Option<String> {
        self.inner.lock().refused.clone()
    }

    /// Notes that bytes at rest were changed. The node may then refuse to start, or take no part.
    pub(crate) fn set_damaged(&self) {
        self.inner.lock().is_damaged = true;
    }

    pub(crate) fn is_damaged(&self) -> bool {
        self.inner.lock().is_damaged
    }

    /// How far the clock will be ahead of the right time.
    pub(crate) fn set_skew_ms(&self, skew_ms: i64) {
        self.inner.lock().skew_ms = skew_ms;
    }

    /// Sets the clock to the right time plus its skew.
    pub(crate) fn set_clock(&self, right: TimeMs) {
        let skew_ms = self.inner.lock().skew_ms;
        self.clock
            .set(TimeMs(right.0.saturating_add_signed(skew_ms)));
    }

    /// How often the node was started.
    pub(crate) fn lives(&self) -> u64 {
        self.inner.lock().lives
    }
}

/// The rows from which the node would load its state.
pub(crate) fn state_rows(machine: &Machine) -> impl Iterator<Item = (Table, Vec<u8>, Vec<u8>)> {
    state_rows_on(&machine.disk)
}

pub(crate) fn state_rows_on(disk: &MemStorage) -> impl Iterator<Item = (Table, Vec<u8>, Vec<u8>)> {
    let tables = Table::ALL.into_iter();
    let loaded = tables.filter(|table| !Table::ON_DISK_ONLY.contains(table));
    loaded.flat_map(|table| {
        let rows = disk.rows(STATE_DATABASE, table.name());
        rows.into_iter()
            .map(move |(key, value)| (table, key, value))
    })
}

/// The node that leads the latest term, if there is one.
pub(crate) fn leader(machines: &[Machine]) -> Option<u64> {
    let leads = |machine: &Machine| {
        let status = machine.replica()?.status();
        (status.role == Role::Leader).then_some((status.term, machine.id))
    };
    machines.iter().filter_map(leads).max().map(|(_, id)| id)
}

/// Cuts the power. `seed` decides which unsynced writes the disk keeps.
pub(crate) fn switch_off(sim: &mut Sim<'_>, machine: &Machine, seed: u64) {
    machine.forget_node();
    sim.crash(host(machine.id));
    machine.disk.crash(seed);
}
