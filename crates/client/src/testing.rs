//! A cluster that does what a test tells it, over in-memory connections and the real transport.

use crate::{Client, ClientConfig, v1};
use async_trait::async_trait;
use conclave_env::os::OsEntropy;
use conclave_env::{Audience, Expect, Incoming, Io, Network, Remote, RemoteIdentity};
use conclave_types::NodeId;
use futures::{Stream, StreamExt as _};
use parking_lot::Mutex;
use std::collections::{HashMap, VecDeque};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, mpsc};
use tonic::{Request, Response, Status, Streaming};
use tonic_types::StatusExt as _;
use v1::crypto_service_server::{CryptoService, CryptoServiceServer};
use v1::use_reply;
use v1::use_request::Use;

/// A use of this key is answered when the test says so.
pub(crate) const HELD_KEY: &str = "held/back";

/// What happens to a connection to an address.
enum Door {
    /// A node serves.
    Open(mpsc::UnboundedSender<io::Result<Io>>),
    /// The connection opens, and the node never answers.
    Frozen(Mutex<Vec<Io>>),
    /// It does not open.
    Closed(io::ErrorKind),
}

/// All nodes by address.
#[derive(Default)]
pub(crate) struct TestNetwork {
    doors: HashMap<String, Door>,
    /// How long a connection takes to open.
    handshakes: HashMap<String, Duration>,
}

fn io(stream: tokio::io::DuplexStream) -> Io {
    Io::new(
        stream,
        Remote::believed(RemoteIdentity::Node(NodeId(1)), "test".into()),
    )
}

#[async_trait]
impl Network for TestNetwork {
    async fn connect(&self, address: &str, expect: Expect) -> io::Result<Io> {
        if !expect.accepts(&RemoteIdentity::Node(NodeId(1))) {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        if let Some(time) = self.handshakes.get(address) {
            tokio::time::sleep(*time).await;
        }
        let (ours, theirs) = tokio::io::duplex(64 * 1024);
        match &self.doors[address] {
            Door::Open(node) => node
                .send(Ok(io(theirs)))
                .map_err(|_| io::ErrorKind::BrokenPipe)?,
            Door::Frozen(held) => held.lock().push(io(theirs)),
            Door::Closed(kind) => return Err((*kind).into()),
        }
        Ok(io(ours))
    }

    async fn listen(&self, _: &str, _: Audience) -> io::Result<Incoming> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// The plaintexts that all nodes of a cluster know. A ciphertext is only a number, the index in
/// this list.
type Vault = Arc<Mutex<Vec<v1::EncryptRequest>>>;

#[derive(Default)]
pub(crate) struct TestNode {
    /// Answers to give before working.
    pub(crate) script: Mutex<VecDeque<Status>>,
    /// Request id and attempt of each call.
    pub(crate) seen: Mutex<Vec<(Vec<u8>, String)>>,
    /// Sessions opened.
    pub(crate) sessions: AtomicUsize,
    /// How many sessions will end after reading a request, without answering it.
    pub(crate) cuts: AtomicUsize,
    /// Releases held answers.
    pub(crate) release: Arc<Notify>,
    vault: Vault,
}

#[derive(Default)]
pub(crate) struct TestCluster {
    network: TestNetwork,
    addresses: Vec<String>,
    vault: Vault,
}

impl TestCluster {
    fn add(&mut self, door: Door) {
        let address = format!("node{}:1", self.addresses.len() + 1);
        self.network.doors.insert(address.clone(), door);
        self.addresses.push(address);
    }

    /// Adds a node that answers `script` first and then works.
    pub(crate) fn serving(&mut self, script: impl IntoIterator<Item = Status>) -> Arc<TestNode> {
        let (door, connections) = mpsc::unbounded_channel();
        self.add(Door::Open(door));
        let script = Mutex::new(script.into_iter().collect());
        let node = TestNode {
            script,
            vault: Arc::clone(&self.vault),
            ..TestNode::default()
        };
        let node = Arc::new(node);
        let service = CryptoServiceServer::new(Serving(Arc::clone(&node)));
        let accepted = futures::stream::unfold(connections, |mut connections| async move {
            connections
                .recv()
                .await
                .map(|connection| (connection, connections))
        });
        let server = tonic::transport::Server::builder().add_service(service);
        tokio::spawn(server.serve_with_incoming(accepted));
        node
    }

    /// Adds a node that accepts connections and says nothing.
    pub(crate) fn frozen(&mut self) {
        self.add(Door::Frozen(Mutex::default()));
    }

    /// Each connection to the node that was added last takes this long to open.
    pub(crate) fn delay_handshakes(&mut self, time: Duration) {
        let address = self.addresses.last().unwrap().clone();
        self.network.handshakes.insert(address, time);
    }

    /// Adds a node that cannot be connected to.
    pub(crate) fn closed(&mut self, kind: io::ErrorKind) {
        self.add(Door::Closed(kind));
    }

    /// A client of all nodes, in their order, that gives up a silent one soon.
    pub(crate) fn client(self, deadline: Duration) -> Client {
        self.client_as(deadline, |config| config)
    }

    /// The same, with its configuration changed.
    pub(crate) fn client_as(
        self,
        deadline: Duration,
        change: impl FnOnce(ClientConfig) -> ClientConfig,
    ) -> Client {
        Client::connect(change(self.config().with_deadline(deadline))).unwrap()
    }

    pub(crate) fn config(self) -> ClientConfig {
        let (network, entropy) = (Arc::new(self.network), Arc::new(OsEntropy::new()));
        ClientConfig {
            attempt: Duration::from_millis(200),
            ..ClientConfig::new(self.addresses, network, entropy)
        }
    }
}

impl TestNode {
    fn enter<T>(&self, request: &Request<T>, id: &[u8]) -> Result<(), Status> {
        let metadata = request.metadata();
        assert!(metadata.contains_key("grpc-timeout"));
        let attempt = metadata.get("conclave-attempt").unwrap();
        self.note(id, attempt.to_str().unwrap())
    }

    fn note(&self, id: &[u8], attempt: &str) -> Result<(), Status> {
        self.seen.lock().push((id.to_vec(), attempt.to_owned()));
        self.script.lock().pop_front().map_or(Ok(()), Err)
    }

    fn keep(&self, request: v1::EncryptRequest) -> Vec<u8> {
        let mut vault = self.vault.lock();
        vault.push(request);
        vec![1, u8::try_from(vault.len() - 1).unwrap()]
    }

    fn seal(&self, request: v1::EncryptRequest) -> v1::EncryptResponse {
        let key = request.key.clone();
        let ciphertext = self.keep(request);
        v1::EncryptResponse {
            ciphertext,
            key,
            key_id: vec![1; 16],
            version: 1,
        }
    }

    fn open(&self, request: &v1::DecryptRequest) -> Result<v1::DecryptResponse, Status> {
        let vault = self.vault.lock();
        let kept = match *request.ciphertext {
            [1, place] => vault.get(usize::from(place)),
            _ => None,
        };
        let matching = kept.filter(|kept| {
            kept.context == request.context && [&kept.key, ""].contains(&request.key.as_str())
        });
        let kept = matching.ok_or_else(|| Status::invalid_argument("does not open"))?;
        let (plaintext, key) = (kept.plaintext.clone(), kept.key.clone());
        Ok(v1::DecryptResponse {
            plaintext,
            key,
            key_id: vec![1; 16],
            version: 1,
        })
    }

    fn data_key(&self, request: v1::GenerateDataKeyRequest) -> v1::GenerateDataKeyResponse {
        let v1::GenerateDataKeyRequest {
            key,
            context,
            length,
            ..
        } = request;
        let plaintext = vec![0x5a; usize::try_from(length).unwrap()];
        let kept = v1::EncryptRequest {
            key: key.clone(),
            context,
            plaintext: plaintext.clone(),
            ..v1::EncryptRequest::default()
        };
        let ciphertext = self.keep(kept);
        v1::GenerateDataKeyResponse {
            plaintext,
            ciphertext,
            key,
            key_id: vec![1; 16],
            version: 1,
            data_key_id: Vec::new(),
        }
    }

    async fn answer(&self, request: v1::UseRequest) -> Result<use_reply::Result, Status> {
        assert!(request.timeout_ms > 0);
        let asked = request.r#use.unwrap();
        self.note(request_id(&asked), &request.attempt.to_string())?;
        if let Use::Encrypt(it) = &asked
            && it.key == HELD_KEY
        {
            self.release.notified().await;
        }
        self.work(asked)
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "these tests use no others")]
    fn work(&self, asked: Use) -> Result<use_reply::Result, Status> {
        match asked {
            Use::Encrypt(it) => Ok(use_reply::Result::Encrypt(self.seal(it))),
            Use::Decrypt(it) => self.open(&it).map(use_reply::Result::Decrypt),
            Use::GenerateDataKey(it) => Ok(use_reply::Result::GenerateDataKey(self.data_key(it))),
            _ => Err(Status::unimplemented("not in these tests")),
        }
    }

    /// As in the real server, a session outlives the call that opens it.
    async fn converse(
        self: Arc<Self>,
        mut requests: Streaming<v1::UseRequest>,
    ) -> Result<Response<Replies>, Status> {
        let node = self;
        node.sessions.fetch_add(1, Ordering::Relaxed);
        let take = |left: usize| left.checked_sub(1);
        let cut = node
            .cuts
            .try_update(Ordering::Relaxed, Ordering::Relaxed, take);
        if cut.is_ok() {
            let request = requests.message().await?.unwrap();
            drop(node.answer(request).await);
            return Ok(Response::new(Box::pin(futures::stream::empty())));
        }
        let answer = move |request: Result<v1::UseRequest, Status>| {
            let node = Arc::clone(&node);
            async move {
                let request = request?;
                let id = request.id;
                let result = node.answer(request).await;
                let result = Some(result.unwrap_or_else(|status| use_error(&status)));
                Ok(v1::UseReply { id, result })
            }
        };
        Ok(Response::new(Box::pin(
            requests.map(answer).buffer_unordered(256),
        )))
    }
}

fn use_error(status: &Status) -> use_reply::Result {
    let info = status.get_details_error_info();
    use_reply::Result::Error(v1::UseError {
        code: status.code().into(),
        reason: info.map_or_default(|info| info.reason),
        message: status.message().to_owned(),
    })
}

type Replies = Pin<Box<dyn Stream<Item = Result<v1::UseReply, Status>> + Send>>;

/// The gRPC service of a node.
pub(crate) struct Serving(pub(crate) Arc<TestNode>);

macro_rules! serve {
    ($($call:ident: $Call:ident($Request:ident) -> $Response:ident;)+) => {
        #[async_trait]
        impl CryptoService for Serving {
            type SessionStream = Replies;

            async fn session(
                &self,
                request: Request<Streaming<v1::UseRequest>>,
            ) -> Result<Response<Replies>, Status> {
                Arc::clone(&self.0).converse(request.into_inner()).await
            }

            $(async fn $call(
                &self,
                request: Request<v1::$Request>,
            ) -> Result<Response<v1::$Response>, Status> {
                self.0.enter(&request, &request.get_ref().request_id)?;
                let use_reply::Result::$Call(answer) =
                    self.0.work(Use::$Call(request.into_inner()))?
                else {
                    unreachable!("the answer to another use")
                };
                Ok(Response::new(answer))
            })+
        }

        fn request_id(asked: &Use) -> &[u8] {
            match asked {
                $(Use::$Call(it) => &it.request_id,)+
            }
        }
    };
}

conclave_proto::for_each_use!(serve);
