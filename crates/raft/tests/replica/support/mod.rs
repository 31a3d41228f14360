//! For the tests: a cluster in one process, with disks and a network in memory.

mod commands;
mod network;

pub(crate) use commands::{by, form, grant, long, write_with};
use conclave_core::members::Member;
use conclave_core::{ClusterId, Command, Level, NodeId, Outcome, PrincipalName, Revision, TimeMs};
use conclave_env::{Audience, Env, Storage};
use conclave_mem::{MemArchive, MemClock, MemEntropy, MemStorage};
use conclave_raft::limits::PEER_WINDOW_BYTES;
use conclave_raft::{Agreement, ProposeError, Replica, ReplicaConfig, Role as RaftRole};
pub(crate) use network::Wires;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

pub(crate) const CLUSTER: ClusterId = ClusterId([9; 16]);
pub(crate) const PATIENCE: Duration = Duration::from_secs(20);

pub(crate) fn soon() -> Instant {
    Instant::now() + PATIENCE
}

/// A running node: its replica and its peer port.
pub(crate) struct Node {
    pub(crate) replica: Replica,
    server: JoinHandle<()>,
    stop: oneshot::Sender<()>,
}

pub(crate) struct Cluster {
    pub(crate) wires: Wires,
    pub(crate) disks: BTreeMap<u64, MemStorage>,
    /// The clocks stand still unless a test sets them.
    pub(crate) clocks: BTreeMap<u64, MemClock>,
    /// The parent of the nodes' directories, if their disks are real.
    pub(crate) real: Option<TempDir>,
    pub(crate) nodes: BTreeMap<u64, Node>,
    pub(crate) heartbeat_ms: u64,
    pub(crate) snapshot_every: u64,
    pub(crate) keep: u64,
    /// The first node's file has a wrong address of the second node.
    pub(crate) mistake: Option<(u64, u64)>,
    /// The highest levels that nodes support, if they run another version.
    pub(crate) levels: BTreeMap<u64, Level>,
    /// Members that came later.
    pub(crate) added: BTreeMap<u64, Member>,
    pub(crate) archives: BTreeMap<u64, MemArchive>,
    starts: u64,
    founders: u64,
}

impl Cluster {
    /// Formats the disks, and starts nothing.
    pub(crate) async fn prepare(size: u64) -> Self {
        let mut disks = BTreeMap::new();
        for id in 1..=size {
            let disk = MemStorage::with_sync_delay(Duration::from_micros(500));
            conclave_raft::format(&disk, CLUSTER, NodeId(id))
                .await
                .unwrap();
            disks.insert(id, disk);
        }
        let (wires, nodes) = (Wires::default(), BTreeMap::new());
        let clocks = (1..=size).map(|id| (id, MemClock::new(TimeMs(1_000))));
        Self {
            wires,
            disks,
            clocks: clocks.collect(),
            real: None,
            nodes,
            heartbeat_ms: 50,
            snapshot_every: 10_000,
            keep: 1 << 20,
            mistake: None,
            levels: BTreeMap::new(),
            added: BTreeMap::new(),
            archives: BTreeMap::new(),
            starts: 0,
            founders: size,
        }
    }

    /// Starts all nodes, and forms the cluster.
    pub(crate) async fn start(size: u64) -> Self {
        let mut cluster = Self::prepare(size).await;
        cluster.form().await;
        cluster
    }

    /// Starts the prepared nodes, and forms the cluster.
    pub(crate) async fn form(&mut self) {
        self.run_all().await;
        self.propose(1, form()).await.unwrap();
    }

    pub(crate) async fn run_all(&mut self) {
        let ids: Vec<u64> = self.disks.keys().copied().collect();
        for id in ids {
            self.run(id).await;
        }
    }

    fn storage(&self, id: u64) -> Arc<dyn Storage> {
        match self.directory(id) {
            Some(directory) => Arc::new(conclave_storage::RocksStorage::new(directory)),
            None => Arc::new(self.disks[&id].clone()),
        }
    }

    /// `None` if the node's disk is in memory.
    pub(crate) fn directory(&self, id: u64) -> Option<PathBuf> {
        let all = self.real.as_ref()?;
        Some(all.path().join(id.to_string()))
    }

    /// Like [`Self::prepare`], but with directories on a real disk.
    pub(crate) async fn prepare_real(size: u64) -> Self {
        let mut cluster = Self::prepare(size).await;
        cluster.real = Some(tempfile::tempdir().unwrap());
        for id in 1..=size {
            let storage = cluster.storage(id);
            conclave_raft::format(&*storage, CLUSTER, NodeId(id))
                .await
                .unwrap();
        }
        cluster
    }

    pub(crate) fn env(&self, id: u64) -> Env {
        Env {
            commit_path: conclave_env::TaskGroup::default(),
            clock: Arc::new(self.clocks[&id].clone()),
            entropy: Arc::new(MemEntropy::new(id)),
            network: Arc::new(self.wires.of(NodeId(id))),
            storage: self.storage(id),
            hsm: Arc::new(conclave_mem::seeded_hsm(id)).into(),
            archive: self.archives.get(&id).map(|it| Arc::new(it.clone()) as _),
        }
    }

    pub(crate) fn config(&self, id: u64) -> ReplicaConfig {
        let member = |other: u64| Member {
            name: format!("node{other}"),
            api: format!("api-{other}:1"),
            peer: if self.mistake == Some((id, other)) {
                "node-99:1".to_owned()
            } else {
                format!("node-{other}:1")
            },
            ..Member::default()
        };
        ReplicaConfig {
            verify: conclave_core::no_signatures,
            cluster: CLUSTER,
            node: NodeId(id),
            members: self
                .disks
                .keys()
                .filter(|it| **it <= id.max(self.founders))
                .map(|id| {
                    (
                        NodeId(*id),
                        self.added.get(id).cloned().unwrap_or_else(|| member(*id)),
                    )
                })
                .collect(),
            initialize: id == 1,
            joins: id > self.founders,
            may_be_alone: self.founders == 1,
            heartbeat_ms: self.heartbeat_ms,
            election_timeout_min_ms: 6 * self.heartbeat_ms,
            election_timeout_max_ms: 12 * self.heartbeat_ms,
            snapshot_every_entries: self.snapshot_every,
            keep_log_bytes: self.keep,
            level: self.levels.get(&id).copied().unwrap_or(Level::NEWEST),
            seed: id << 32 | self.starts,
        }
    }

    pub(crate) async fn run(&mut self, id: u64) {
        self.starts += 1;
        let (env, config) = (self.env(id), self.config(id));
        let address = config.members[&NodeId(id)].peer.clone();
        let incoming = env.network.listen(&address, Audience::Peers).await.unwrap();
        let replica = Replica::start(&env, config).await.unwrap();
        let (stop, stopped) = oneshot::channel::<()>();
        let service = replica.peer_service();
        let server = tokio::spawn(async move {
            let server = tonic::transport::Server::builder()
                .initial_stream_window_size(PEER_WINDOW_BYTES)
                .add_service(service);
            // The server is dropped without waiting for its calls, so that clients see the connection break.
            tokio::select! {
                biased;
                _ = stopped => {}
                end = server.serve_with_incoming(incoming) => end.unwrap(),
            }
        });
        self.nodes.insert(
            id,
            Node {
                replica,
                server,
                stop,
            },
        );
    }

    /// Shuts the node down in order.
    pub(crate) async fn stop(&mut self, id: u64) {
        let Node {
            replica,
            server,
            stop,
        } = self.nodes.remove(&id).unwrap();
        replica.shutdown(Duration::from_secs(3)).await;
        assert_eq!(stop.send(()), Ok(()), "the server ended by itself");
        server.await.unwrap();
    }

    /// The power fails: the node says nothing to the others, and loses what was not synced.
    ///
    /// For a leader this can take so long that the others have elected a new one.
    pub(crate) async fn kill(&mut self, id: u64) {
        self.kill_together(&[id]).await;
    }

    /// The power of these nodes fails at the same moment.
    pub(crate) async fn kill_together(&mut self, ids: &[u64]) {
        for id in ids {
            self.wires.cut(NodeId(*id));
            self.disks[id].crash(*id);
        }
        for id in ids {
            let node = self.nodes.remove(id).unwrap();
            assert_eq!(node.stop.send(()), Ok(()), "the server ended by itself");
            node.server.await.unwrap();
            // This only frees the tasks. It can no longer change the disk.
            node.replica.shutdown(Duration::from_secs(1)).await;
            self.wires.mend(NodeId(*id));
        }
    }

    pub(crate) fn replica(&self, id: u64) -> &Replica {
        &self.nodes[&id].replica
    }

    /// Proposes as a node of the server does: in its own name, and again under the same request id if the outcome is unknown.
    pub(crate) async fn propose(&self, id: u64, command: Command) -> Result<Outcome, ProposeError> {
        let command = by(id, command);
        let deadline = soon();
        loop {
            match self.replica(id).propose(&command, deadline).await {
                Err(ProposeError::Unknown { .. }) if Instant::now() < deadline => {
                    sleep(Duration::from_millis(20)).await;
                }
                answer => return answer,
            }
        }
    }

    /// Proposes a write that must succeed.
    pub(crate) async fn must(&self, id: u64, command: Command) {
        let outcome = self.propose(id, command).await.unwrap();
        assert!(is_done(&outcome), "{outcome:?}");
    }

    /// Has these nodes purge their logs, so that a node that lags needs a snapshot.
    pub(crate) async fn purge(&self, ids: &[u64]) {
        let (behind, deadline) = (self.replica(ids[0]).status().last_log, soon());
        for id in ids {
            while self.replica(*id).erase(Revision(behind)).await.is_err() {
                assert!(Instant::now() < deadline, "node {id} keeps its log");
            }
        }
    }

    /// Waits until these nodes have found that their states are those of the others.
    pub(crate) async fn assert_confirmed(&self, ids: &[u64]) {
        for id in ids {
            let agreement = self.replica(*id).agreed(soon()).await;
            assert_eq!(agreement, Agreement::Confirmed, "node {id}");
        }
    }

    pub(crate) fn running(&self) -> Vec<u64> {
        self.nodes.keys().copied().collect()
    }

    pub(crate) async fn leader(&self) -> u64 {
        self.eventually("a leader", |cluster| {
            cluster.nodes.iter().find_map(|(id, node)| {
                (node.replica.status().role == RaftRole::Leader).then_some(*id)
            })
        })
        .await
    }

    pub(crate) async fn followers(&self) -> Vec<u64> {
        let leader = self.leader().await;
        let running = self.running().into_iter();
        running.filter(|id| *id != leader).collect()
    }

    pub(crate) async fn eventually<T>(&self, what: &str, look: impl Fn(&Self) -> Option<T>) -> T {
        let deadline = soon();
        loop {
            if let Some(found) = look(self) {
                return found;
            }
            assert!(
                Instant::now() < deadline,
                "still waiting for {what}: {:?}",
                self.statuses()
            );
            sleep(Duration::from_millis(10)).await;
        }
    }

    fn statuses(&self) -> Vec<String> {
        self.nodes
            .iter()
            .map(|(id, node)| format!("{id}: {:?}", node.replica.status()))
            .collect()
    }

    /// Waits until all running nodes have applied the same entries and have the same audit log. Returns the log's size and root.
    pub(crate) async fn converge(&self) -> (u64, [u8; 32]) {
        let audit = |id: &u64| {
            self.replica(*id)
                .with_state(|state| (state.audit().size(), state.audit().root()))
        };
        let first = *self.nodes.keys().next().unwrap();
        let read = self.replica(first).read_index(soon()).await;
        read.unwrap_or_else(|error| panic!("{error}: {:?}", self.statuses()));
        let target = self.replica(first).status().applied;
        self.eventually("equal audit logs", |cluster| {
            let are_level = cluster
                .nodes
                .values()
                .all(|node| node.replica.status().applied >= target);
            (are_level && cluster.nodes.keys().all(|id| audit(id) == audit(&first))).then_some(())
        })
        .await;
        audit(&first)
    }
}

pub(crate) fn is_done(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Written(Ok(_)))
}

pub(crate) fn has_grant(replica: &Replica, number: u64) -> bool {
    let name = PrincipalName::new(&format!("user-{number}")).unwrap();
    replica.with_state(|state| state.access().of(&name).next().is_some())
}
