//! A cluster of three `conclaved` processes in a temporary directory.

mod ceremony;

pub use ceremony::{Ceremony, Hand};

use super::cli::{Cli, Ran};
use super::isolation::admit_cluster;
use super::layout::{Layout, NODES, Options};
use super::network;
use super::node::Node;
use super::poll::until;
use super::ports::free_address;
use anyhow::{Context as _, Result, bail, ensure};
use conclave_client::v1::{ClusterStatusRequest, NodeStatus, RaftRole, SealState};
use conclave_client::{Client, ClientConfig};
use conclave_env::os::OsEntropy;
use conclave_tls::TlsNetwork;
use std::collections::BTreeMap;
use std::env;
use std::net::TcpStream;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tempfile::TempDir;
use tonic::transport::Channel;

/// If this variable is set, the cluster's directory stays after the test.
const KEEP: &str = "CONCLAVE_KEEP";
/// The first node after the first restore.
const RESTORED: u64 = 10_000_000_000;
const LOG_TAIL_LINES: usize = 40;
const STATUS_DEADLINE: Duration = Duration::from_secs(2);
/// Includes retries.
const CALL_DEADLINE: Duration = Duration::from_secs(20);
/// For a new RSA key. The search for primes takes a random time, and sometimes very long.
pub const PRIMES_DEADLINE: Duration = Duration::from_secs(120);

/// A test must end with [`Cluster::finish`]. A cluster that is dropped before shows its logs and keeps its files.
pub struct Cluster {
    // Nodes come first, so that they are killed before their files are deleted.
    nodes: Vec<Node>,
    members: Vec<u64>,
    layout: Layout,
    ceremony: Option<Ceremony>,
    networks: Mutex<BTreeMap<String, Arc<TlsNetwork>>>,
    dir: Option<TempDir>,
    finished: bool,
}

impl Cluster {
    /// Writes a cluster's files and starts nothing.
    pub fn prepare(options: Options) -> Result<Self> {
        admit_cluster()?;
        let dir = TempDir::with_prefix("conclave-chaos-")?;
        let layout = Layout::create(dir.path(), options)?;
        Ok(Self {
            nodes: NODES.map(|id| layout.node(id)).collect(),
            members: NODES.collect(),
            layout,
            ceremony: None,
            networks: Mutex::default(),
            dir: Some(dir),
            finished: false,
        })
    }

    /// Enrols and starts three nodes. There was no ceremony yet.
    pub async fn boot_new(options: Options) -> Result<Self> {
        let mut cluster = Self::prepare(options)?;
        cluster.boot_all().await?;
        Ok(cluster)
    }

    /// Starts three unsealed nodes. Principal `app` may use the keys of keyring `demo`.
    pub async fn start(options: Options) -> Result<Self> {
        let mut cluster = Self::boot_new(options).await?;
        cluster.found().await?;
        Ok(cluster)
    }

    /// Enrols, starts and admits all nodes, as the README does. Waits for a leader.
    pub async fn boot_all(&mut self) -> Result<()> {
        futures::future::try_join_all(self.nodes.iter().map(Node::enrol)).await?;
        self.nodes.iter_mut().try_for_each(Node::spawn)?;
        for id in NODES {
            let listens = async || TcpStream::connect(self.layout.api(id)).ok();
            until(&format!("the port of node {id}"), listens).await?;
        }
        self.layout.authority().admit().await?;
        self.all_answer().await
    }

    /// Like [`Cluster::boot_all`], but the nodes are only formatted. So they use the certificates and lists that their
    /// configurations name.
    pub async fn boot_by_hand(&mut self) -> Result<()> {
        for id in NODES {
            self.node(id).format().await?;
            self.node(id).spawn()?;
        }
        self.all_answer().await
    }

    async fn all_answer(&mut self) -> Result<()> {
        for id in NODES {
            self.answers(id).await?;
        }
        self.leader().await.map(drop)
    }

    /// Holds the ceremony, lets all custodians confirm, unseals all nodes, and lets `app` use the keys of keyring
    /// `demo`.
    pub async fn found(&mut self) -> Result<()> {
        let ceremony = Ceremony::hold(self, 1).await?;
        ceremony.confirm(self).await?;
        self.ceremony = Some(ceremony);
        for id in NODES.skip(1) {
            self.unseal(id).await?;
        }
        self.grant("app", "demo", "user").await
    }

    /// The oldest first.
    pub fn members(&self) -> Vec<u64> {
        self.members.clone()
    }

    /// Runs `conclave` with the words of `line`.
    pub async fn run(&self, principal: &str, line: &str) -> Result<Ran> {
        let words: Vec<_> = line.split_whitespace().collect();
        self.cli(principal, &self.members)?.run(&words).await
    }

    /// Runs `conclave cluster` with `line` and new addresses, and does what the command says to do next. Returns the id of the new
    /// node when it has caught up. It is sealed.
    pub async fn add(&mut self, line: &str) -> Result<u64> {
        let id = self.join(line, free_address()?).await?;
        self.boot(id).await?;
        self.catches_up(id).await?;
        Ok(id)
    }

    /// Runs `conclaved restore` with the words of `line` on a new machine, and starts the node there, sealed. If this fails, it can be
    /// repeated. The old nodes are no members any more, but nobody stops them.
    pub async fn restore(&mut self, line: &str) -> Result<u64> {
        let id = RESTORED;
        if self.members != [id] {
            self.layout
                .add(id, [free_address()?, free_address()?], false)?;
            self.layout
                .edit_config(id, "[cluster]", "[cluster]\nmay_be_alone = true")?;
            self.nodes.push(self.layout.node(id));
            self.members = vec![id];
        }
        let task = format!(
            "restore --name restored --api {} --peer {} {line}",
            self.layout.api(id),
            self.layout.peer(id)
        );
        let request = self.node(id).output_of(&task)?;
        self.layout.pki().node_by_request(id, &request)?;
        self.boot(id).await?;
        Ok(id)
    }

    /// Like [`Cluster::add`], but does not start the node.
    pub async fn join(&mut self, line: &str, peer: String) -> Result<u64> {
        let api = free_address()?;
        let added = self
            .run(
                "admin",
                &format!("cluster {line} --api {api} --peer {peer} --output json"),
            )
            .await?;
        let added: serde_json::Value = serde_json::from_slice(&added.must_succeed()?.stdout)?;
        let id = added["node_id"].as_u64().context("an id")?;
        self.layout
            .add(id, [api, peer], line.contains("--tiebreaker"))?;
        std::fs::write(
            self.layout.node_dir(id).join("join"),
            added["join_file"].as_str().context("a join file")?,
        )?;
        self.nodes.push(self.layout.node(id));
        self.members.push(id);
        let request = self.node(id).join()?;
        if !request.is_empty() {
            self.layout.pki().node_by_request(id, &request)?;
        }
        Ok(id)
    }

    /// Waits until a removed node stops by itself.
    pub async fn leaves(&mut self, id: u64) -> Result<()> {
        let ended = until(&format!("the end of node {id}"), async || {
            self.node(id).reap().transpose()
        })
        .await??;
        ensure!(
            ended.success() && self.node(id).log().contains("was removed"),
            "node {id}: {ended}"
        );
        self.members.retain(|it| *it != id);
        Ok(())
    }

    pub fn layout(&self) -> &Layout {
        &self.layout
    }

    /// The ceremony that [`Cluster::found`] held. Panics if there was none.
    pub fn ceremony(&self) -> &Ceremony {
        self.ceremony.as_ref().expect("the ceremony comes first")
    }

    pub fn node(&mut self, id: u64) -> &mut Node {
        self.nodes
            .iter_mut()
            .find(|node| node.id() == id)
            .expect("ids are those of NODES")
    }

    pub fn others(id: u64) -> impl Iterator<Item = u64> {
        NODES.filter(move |other| *other != id)
    }

    /// A client that begins at the oldest member and turns to the others if it must.
    pub fn client(&self, principal: &str) -> Result<Client> {
        self.client_from(principal, self.members[0])
    }

    /// A client that begins at the given node and turns to the others if it must.
    pub fn client_from(&self, principal: &str, first: u64) -> Result<Client> {
        let ids =
            std::iter::once(first).chain(self.members().into_iter().filter(|id| *id != first));
        let endpoints = ids.map(|id| self.layout.api(id).to_owned()).collect();
        self.connect(principal, endpoints)
    }

    /// A client that knows only one node.
    pub fn client_at(&self, principal: &str, id: u64) -> Result<Client> {
        self.connect(principal, vec![self.layout.api(id).to_owned()])
    }

    /// A channel to one node, without the client's retries.
    pub fn channel(&self, principal: &str, id: u64) -> Result<Channel> {
        network::channel(self.network(principal)?, self.layout.api(id))
    }

    pub fn cli(&self, principal: &str, nodes: &[u64]) -> Result<Cli> {
        let environment = self.layout.environment(principal, nodes)?;
        Ok(Cli::new(environment, self.layout.dir().to_owned()))
    }

    fn connect(&self, principal: &str, endpoints: Vec<String>) -> Result<Client> {
        let network = self.network(principal)?;
        let config = ClientConfig::new(endpoints, network, Arc::new(OsEntropy::new()));
        Ok(Client::connect(config.with_deadline(CALL_DEADLINE))?)
    }

    fn network(&self, principal: &str) -> Result<Arc<TlsNetwork>> {
        let mut networks = self.networks.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(network) = networks.get(principal) {
            return Ok(network.clone());
        }
        let files = self.layout.principal(principal)?;
        let network = TlsNetwork::from_files(&self.layout.pki().ca(), &files.cert, &files.key)?;
        let network = Arc::new(network);
        networks.insert(principal.to_owned(), network.clone());
        Ok(network)
    }

    pub async fn status(&self, id: u64) -> Result<NodeStatus> {
        let client = self.client_at("admin", id)?.with_deadline(STATUS_DEADLINE);
        Ok(client
            .cluster_status(ClusterStatusRequest::default())
            .await?)
    }

    /// Starts a node and waits until it answers.
    pub async fn boot(&mut self, id: u64) -> Result<NodeStatus> {
        self.node(id).spawn()?;
        self.answers(id).await
    }

    /// Waits until a started node answers, for 20 seconds at most. Fails at once if the node ends.
    pub async fn answers(&mut self, id: u64) -> Result<NodeStatus> {
        let what = format!("an answer of node {id}");
        let waited = until(&what, async || {
            if self.node(id).has_ended().unwrap_or(true) {
                return Some(Err(anyhow::anyhow!(
                    "node {id} ended: {}",
                    self.node(id).log()
                )));
            }
            self.status(id).await.ok().map(Ok)
        });
        waited.await?
    }

    /// Waits for a leader, for 20 seconds at most. The leader is the node that says so itself in the latest known term.
    pub async fn leader(&self) -> Result<u64> {
        until("a leader", async || self.current_leader().await).await
    }

    async fn current_leader(&self) -> Option<u64> {
        let statuses = self
            .members()
            .into_iter()
            .filter(|id| self.runs(*id))
            .map(|id| self.status(id));
        let statuses = futures::future::join_all(statuses).await;
        let known: Vec<NodeStatus> = statuses.into_iter().filter_map(Result::ok).collect();
        let latest = known.iter().map(|status| status.term).max()?;
        let leads = |it: &&NodeStatus| it.term == latest && it.role() == RaftRole::Leader;
        known.iter().find(leads).map(|status| status.node_id)
    }

    fn runs(&self, id: u64) -> bool {
        self.nodes
            .iter()
            .any(|node| node.id() == id && node.is_started())
    }

    /// Custodians submit as many shares as the node needs. Fails if it is not unsealed then.
    pub async fn unseal(&self, id: u64) -> Result<()> {
        for hand in self
            .ceremony()
            .hands
            .iter()
            .take(self.ceremony().threshold())
        {
            let custodian = self.client_at(&hand.name, id)?;
            let answer = custodian.submit_share(hand.request.clone()).await;
            answer.with_context(|| format!("the share of {} at node {id}", hand.name))?;
        }
        let status = self.status(id).await?;
        ensure!(
            status.seal() == SealState::Unsealed,
            "node {id} is {:?}",
            status.seal()
        );
        Ok(())
    }

    /// Waits, for 20 seconds at most, until a node has applied everything that was committed when the wait began.
    pub async fn catches_up(&self, id: u64) -> Result<NodeStatus> {
        let leader = self.leader().await?;
        let goal = self.status(leader).await?.committed_index;
        let what = format!("is at entry {goal}");
        self.until(id, &what, |it| it.applied_index >= goal).await
    }

    pub fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter()
    }

    /// Ends the test: checks that no node panicked, and lets the files be deleted.
    pub fn finish(mut self) -> Result<()> {
        for node in &self.nodes {
            if let Some(at) = node.log().find("panicked at") {
                let text: String = node.log()[at..].chars().take(500).collect();
                bail!("node {} panicked: {text}", node.id());
            }
        }
        self.finished = true;
        Ok(())
    }

    fn show(&self, kept: &Path) {
        eprintln!("the cluster's files are kept in {}", kept.display());
        for node in &self.nodes {
            let log = node.log();
            let lines: Vec<&str> = log.lines().collect();
            let tail = &lines[lines.len().saturating_sub(LOG_TAIL_LINES)..];
            eprintln!(
                "--- the end of node {}'s log\n{}",
                node.id(),
                tail.join("\n")
            );
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let Some(dir) = self.dir.take() else { return };
        if self.finished && env::var_os(KEEP).is_none() {
            self.nodes.clear();
            drop(dir);
        } else {
            self.show(&dir.keep());
        }
    }
}
