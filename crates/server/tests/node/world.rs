//! One node over stand-ins for clock, storage, network and HSM, and a client that talks gRPC to it.

#![expect(
    clippy::unwrap_used,
    reason = "a world that does not stand fails its test"
)]

use conclave_core::{ClusterId, Level, NodeId, PrincipalName, TimeMs};
use conclave_crypto::ShareFile;
use conclave_env::{Env, Expect, Hsm, Network as _, RemoteIdentity, StoreError};
use conclave_hsm::SoftwareHsm;
use conclave_keystore::Keystore;
use conclave_mem::{MemClock, MemEntropy, MemNetwork, MemStorage};
use conclave_proto::v1::access_service_client::AccessServiceClient;
use conclave_proto::v1::audit_service_client::AuditServiceClient;
use conclave_proto::v1::cluster_service_client::ClusterServiceClient;
use conclave_proto::v1::crypto_service_client::CryptoServiceClient;
use conclave_proto::v1::custody_service_client::CustodyServiceClient;
use conclave_proto::v1::key_service_client::KeyServiceClient;
use conclave_proto::v1::{self as wire};
use conclave_server::{Config, Node};
use hyper_util::rt::TokioIo;
use std::fmt::Debug;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

/// A node and its world. Storage and HSM outlive the node.
pub(crate) struct World {
    id: u64,
    /// How many nodes the cluster has.
    nodes: u64,
    pub(crate) storage: MemStorage,
    pub(crate) hsm: Arc<SoftwareHsm>,
    /// What the node is given: `hsm`, or something in front of it.
    front: Arc<dyn Hsm>,
    pub(crate) shares: Vec<ShareFile>,
    network: MemNetwork,
    pub(crate) clock: Arc<MemClock>,
    starts: u64,
    /// The highest level that the node supports from its next start.
    pub(crate) level: Level,
    /// Its settings for keys from its next start.
    pub(crate) keys: conclave_server::config::Keys,
    /// What the ceremony asks for.
    pub(crate) requires_signatures: bool,
    pub(crate) node: Option<Node>,
}

fn api(node: u64) -> String {
    format!("127.0.0.1:{}", 7100 + node)
}

fn peer(node: u64) -> String {
    format!("127.0.0.1:{}", 7200 + node)
}

/// Nodes 1 to 9 are one cluster, nodes 11 to 19 another, and so on.
fn cluster_of(node: u64) -> ClusterId {
    ClusterId([7 + u8::try_from(node / 10).unwrap(); 16])
}

fn config(id: u64, nodes: u64) -> Config {
    let member = |id: u64| {
        let (api, peer) = (api(id), peer(id));
        format!(
            "[[cluster.members]]\nid = {id}\nname = \"n{id}\"\napi = \"{api}\"\npeer = \"{peer}\"\n"
        )
    };
    let text = format!(
        "[cluster]\nid = \"{}\"\nadmins = [\"admin\"]\n{}[node]\nid = {id}\ndata_dir = \"unused\"\n\
         [tls]\nca = \"unused\"\ncert = \"unused\"\nkey = \"unused\"\n[hsm]\nkind = \"software\"\n\
         [web]\nlisten = \"web:{id}\"\ndoors = [\"aws\", \"vault\"]\n",
        cluster_of(id),
        (1..=nodes)
            .map(|it| member(id / 10 * 10 + it))
            .collect::<String>()
    );
    Config::parse(&text, Path::new("node.toml")).unwrap()
}

fn channel(network: MemNetwork, address: String) -> Channel {
    let connect = tower::service_fn(move |_: http::Uri| {
        let (network, address) = (network.clone(), address.clone());
        async move {
            network
                .connect(&address, Expect::AnyNode)
                .await
                .map(TokioIo::new)
        }
    });
    let endpoint = Endpoint::from_static("http://node").timeout(Duration::from_secs(60));
    endpoint.connect_with_connector_lazy(connect)
}

/// The stable reason of an error, as programs see it.
pub(crate) fn reason(status: &Status) -> String {
    status
        .get_error_details()
        .error_info()
        .map_or_default(|info| info.reason.clone())
}

/// Returns the error's text.
#[track_caller]
pub(crate) fn assert_refused<T: Debug>(answer: Result<T, Status>, code: Code, why: &str) -> String {
    let refused = answer.unwrap_err();
    assert_eq!(
        (refused.code(), reason(&refused).as_str()),
        (code, why),
        "{refused}"
    );
    refused.message().to_owned()
}

/// Checks the reason of an error.
#[track_caller]
pub(crate) fn assert_reason<T: Debug>(answer: Result<T, Status>, why: &str) {
    assert_says(answer, why, "");
}

/// Checks the reason of an error, and a part of its text.
#[track_caller]
pub(crate) fn assert_says<T: Debug>(answer: Result<T, Status>, why: &str, text: &str) {
    let refused = answer.unwrap_err();
    assert_eq!(reason(&refused), why, "{refused}");
    assert!(refused.message().contains(text), "{refused} lacks {text:?}");
}

impl World {
    /// A formatted node that runs, sealed and without custody.
    pub(crate) async fn start() -> Self {
        let hsm = Arc::new(conclave_mem::seeded_hsm(1));
        Self::start_with(MemStorage::new(), hsm.clone(), hsm).await
    }

    async fn start_with(storage: MemStorage, hsm: Arc<SoftwareHsm>, front: Arc<dyn Hsm>) -> Self {
        let network = MemNetwork::new(RemoteIdentity::Node(NodeId(1)));
        let mut world = Self::prepare(1, 1, network, (storage, hsm, front)).await;
        world.run().await;
        world
    }

    /// The running nodes of one cluster, sealed and without custody.
    pub(crate) async fn cluster(nodes: u64) -> Vec<Self> {
        Self::cluster_at(nodes, Level::NEWEST).await
    }

    pub(crate) async fn cluster_at(nodes: u64, level: Level) -> Vec<Self> {
        let network = MemNetwork::new(RemoteIdentity::Node(NodeId(1)));
        let mut worlds = Vec::new();
        for id in 1..=nodes {
            let network = network.seen_by(RemoteIdentity::Node(NodeId(id)));
            let hsm = Arc::new(conclave_mem::seeded_hsm(id));
            let storage = MemStorage::with_sync_delay(Duration::ZERO);
            let machine = (storage, hsm.clone(), hsm as Arc<dyn Hsm>);
            let mut world = Self::prepare(id, nodes, network, machine).await;
            world.level = level;
            worlds.push(world);
        }
        futures::future::join_all(worlds.iter_mut().map(Self::run)).await;
        worlds
    }

    /// Another cluster of one node on the same network and at the same level, unsealed and without keys.
    pub(crate) async fn neighbour(&self, number: u64) -> Self {
        let id = 10 * number + 1;
        let network = self.network.seen_by(RemoteIdentity::Node(NodeId(id)));
        let hsm = Arc::new(conclave_mem::seeded_hsm(id));
        let mut world = Self::prepare(id, 1, network, (MemStorage::new(), hsm.clone(), hsm)).await;
        (world.level, world.requires_signatures) = (self.level, self.requires_signatures);
        world.run().await;
        world.hold_ceremony().await;
        world
    }

    pub(crate) fn cluster_id(&self) -> ClusterId {
        cluster_of(self.id)
    }

    async fn prepare(
        id: u64,
        nodes: u64,
        network: MemNetwork,
        (storage, hsm, front): (MemStorage, Arc<SoftwareHsm>, Arc<dyn Hsm>),
    ) -> Self {
        conclave_raft::format(&storage, cluster_of(id), NodeId(id))
            .await
            .unwrap();
        Self {
            id,
            nodes,
            storage,
            hsm,
            front,
            shares: Vec::new(),
            network,
            clock: Arc::new(MemClock::new(TimeMs(1_800_000_000_000))),
            starts: 0,
            level: Level::NEWEST,
            keys: conclave_server::config::Keys::default(),
            requires_signatures: true,
            node: None,
        }
    }

    /// Starts the node on the storage and HSM that it left.
    pub(crate) async fn run(&mut self) {
        self.starts += 1;
        let env = Env {
            commit_path: conclave_env::TaskGroup::default(),
            archive: None,
            clock: self.clock.clone(),
            entropy: Arc::new(MemEntropy::new(self.id << 32 | self.starts)),
            network: Arc::new(self.network.clone()),
            storage: Arc::new(self.storage.clone()),
            hsm: self.front.clone().into(),
        };
        let keystore = Keystore::new(self.front.clone(), env.entropy.clone());
        let config = Config {
            level: self.level,
            keys: self.keys.clone(),
            ..config(self.id, self.nodes)
        };
        self.node = Some(Node::start(env, keystore, config).await.unwrap());
        let mut custody = self.custody("admin");
        eventually("the cluster is formed", async || {
            let cancel = wire::CancelRequest {
                request_id: vec![],
                attempt_id: vec![9],
            };
            let answer = custody.cancel(cancel).await;
            answer.is_err_and(|status| status.code() == Code::InvalidArgument)
                && self
                    .access("admin")
                    .who_am_i(wire::WhoAmIRequest {})
                    .await
                    .is_ok()
        })
        .await;
    }

    pub(crate) async fn stop(&mut self) {
        self.node.take().unwrap().shutdown().await;
    }

    pub(crate) async fn restart(&mut self) {
        self.stop().await;
        self.run().await;
    }

    /// Like [`Self::run`], and then two custodians unseal the node.
    pub(crate) async fn run_unsealed(&mut self) {
        self.run().await;
        self.submit(0).await.unwrap();
        self.submit(1).await.unwrap();
    }

    /// A world whose node is unsealed, where `app` may use keyring `demo` and `demo/first` exists.
    pub(crate) async fn unsealed() -> Self {
        Self::start().await.unseal().await
    }

    /// Like [`Self::unsealed`], after a ceremony that does not ask for signatures.
    pub(crate) async fn without_signatures() -> Self {
        let mut world = Self::start().await;
        world.requires_signatures = false;
        world.unseal().await
    }

    /// Like [`Self::unsealed`], with a node of the release that has this level.
    pub(crate) async fn unsealed_at(level: Level) -> Self {
        let network = MemNetwork::new(RemoteIdentity::Node(NodeId(1)));
        let hsm = Arc::new(conclave_mem::seeded_hsm(1));
        let mut world = Self::prepare(1, 1, network, (MemStorage::new(), hsm.clone(), hsm)).await;
        world.level = level;
        world.run().await;
        world.unseal().await
    }

    /// Like [`Self::unsealed`], with something in front of the HSM.
    pub(crate) async fn unsealed_behind(
        front: impl FnOnce(Arc<SoftwareHsm>) -> Arc<dyn Hsm>,
    ) -> Self {
        let hsm = Arc::new(conclave_mem::seeded_hsm(1));
        let front = front(hsm.clone());
        let world = Self::start_with(MemStorage::new(), hsm, front).await;
        world.unseal().await
    }

    /// Like [`Self::unsealed`], on a disk that a test can slow down.
    pub(crate) async fn unsealed_on(storage: MemStorage) -> Self {
        let hsm = Arc::new(conclave_mem::seeded_hsm(1));
        let world = Self::start_with(storage, hsm.clone(), hsm).await;
        world.unseal().await
    }

    /// Makes the HSM in front forget the key pairs that it holds.
    pub(crate) async fn forget_pairs(&self) {
        self.front.ping().await.unwrap();
    }

    async fn unseal(self) -> Self {
        let mut world = self;
        world.hold_ceremony().await;
        world.grant("app", "demo").await;
        world.create("demo/first", wire::Protection::Software).await;
        world
    }

    pub(crate) async fn status(&self) -> wire::NodeStatus {
        let mut cluster = ClusterServiceClient::new(self.channel("admin"));
        let status = cluster.status(wire::ClusterStatusRequest::default()).await;
        status.unwrap().into_inner()
    }

    pub(crate) async fn grant(&self, principal: &str, keyring: &str) {
        let rule = format!("allow {principal} user on {keyring}");
        self.add_rule(&rule).await;
    }

    pub(crate) async fn add_rule(&self, rule: &str) {
        let request = wire::ChangeRulesRequest {
            add: vec![rule.to_owned()],
            ..Default::default()
        };
        self.access("admin").change_rules(request).await.unwrap();
    }

    pub(crate) async fn encrypt(
        &self,
        principal: &str,
        key: &str,
        plaintext: &[u8],
    ) -> Result<Vec<u8>, Status> {
        let request = wire::EncryptRequest {
            key: key.to_owned(),
            plaintext: plaintext.to_vec(),
            ..wire::EncryptRequest::default()
        };
        Ok(self
            .crypto(principal)
            .encrypt(request)
            .await?
            .into_inner()
            .ciphertext)
    }

    pub(crate) async fn decrypt(
        &self,
        principal: &str,
        ciphertext: &[u8],
    ) -> Result<Vec<u8>, Status> {
        let ciphertext = ciphertext.to_vec();
        let request = wire::DecryptRequest {
            ciphertext,
            ..wire::DecryptRequest::default()
        };
        Ok(self
            .crypto(principal)
            .decrypt(request)
            .await?
            .into_inner()
            .plaintext)
    }

    /// The whole audit log.
    pub(crate) async fn log(&self) -> Vec<conclave_proto::store::v1::AuditRecord> {
        let entries = self.log_entries().await.into_iter();
        entries.map(|entry| entry.record.unwrap()).collect()
    }

    /// The whole audit log, with personal data.
    pub(crate) async fn log_entries(&self) -> Vec<wire::AuditEntry> {
        let mut audit = self.audit("admin");
        let mut entries = Vec::new();
        loop {
            let request = wire::ListAuditRequest {
                start: entries.len().try_into().unwrap(),
                page_size: 1_000,
                ..Default::default()
            };
            let page = audit.list(request).await.unwrap().into_inner();
            if page.entries.is_empty() {
                return entries;
            }
            entries.extend(page.entries);
        }
    }

    /// The record at the end of the log, of a use by `app`: operation, outcome, reason, version.
    pub(crate) async fn last_use(&self) -> (String, i32, String, u32) {
        let last = self.log().await.pop().unwrap();
        assert_eq!(last.principal, "app");
        (last.operation, last.outcome, last.reason, last.version)
    }

    /// Makes every write fail as a full disk does, or work again.
    pub(crate) fn fill_disk(&self, full: bool) {
        let path = "memory".to_owned();
        self.storage
            .fail_writes(full.then_some(StoreError::NoSpace { path }));
    }

    pub(crate) fn request_bytes(&self) -> usize {
        self.node.as_ref().unwrap().context().request_bytes()
    }

    /// In a region, `app@home` is `app` with a certificate of home.
    pub(crate) fn channel(&self, principal: &str) -> Channel {
        let named = |name| {
            self.network
                .seen_by(RemoteIdentity::Principal(PrincipalName::new(name).unwrap()))
        };
        let network = principal
            .strip_suffix("@home")
            .map_or_else(|| named(principal), |it| named(it).of_home());
        channel(network, api(self.id))
    }

    /// Connects `identity` to the port for it, with a certificate that ends at `end`.
    pub(crate) fn channel_until(&self, identity: RemoteIdentity, end: TimeMs) -> Channel {
        let address = match identity {
            RemoteIdentity::Node(_) => peer(self.id),
            RemoteIdentity::Principal(_) | RemoteIdentity::Stranger(_) => api(self.id),
        };
        channel(self.network.seen_by(identity).certified_until(end), address)
    }

    pub(crate) async fn connect_to_web(&self) -> conclave_env::Io {
        let stranger = self.network.seen_by(RemoteIdentity::Stranger([].into()));
        stranger
            .connect(&self.web(), Expect::AnyNode)
            .await
            .unwrap()
    }

    pub(crate) fn web(&self) -> String {
        format!("web:{}", self.id)
    }

    pub(crate) fn keys(&self, principal: &str) -> KeyServiceClient<Channel> {
        KeyServiceClient::new(self.channel(principal))
    }

    pub(crate) fn crypto(&self, principal: &str) -> CryptoServiceClient<Channel> {
        CryptoServiceClient::new(self.channel(principal))
    }

    pub(crate) fn custody(&self, principal: &str) -> CustodyServiceClient<Channel> {
        CustodyServiceClient::new(self.channel(principal))
    }

    pub(crate) fn audit(&self, principal: &str) -> AuditServiceClient<Channel> {
        AuditServiceClient::new(self.channel(principal))
    }

    pub(crate) fn access(&self, principal: &str) -> AccessServiceClient<Channel> {
        AccessServiceClient::new(self.channel(principal))
    }
}

/// Waits until `holds` is true, and panics with `what` if that takes too long.
pub(crate) async fn eventually(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(20);
    while !holds().await {
        assert!(Instant::now() < deadline, "in vain: {what}");
        sleep(Duration::from_millis(20)).await;
    }
}
