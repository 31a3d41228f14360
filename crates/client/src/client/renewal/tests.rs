//! A client's logins over hours, with a paused clock.

use crate::client::proof::Proof;
use crate::client::renewal::*;
use crate::v1::login_service_server::{LoginService, LoginServiceServer};
use crate::v1::{LoginRequest, LoginResponse};
use conclave_env::{Audience, Expect, Incoming, Io, Network, RemoteIdentity};
use conclave_mem::{MemEntropy, MemNetwork};
use conclave_types::NodeId;
use futures::future::try_join_all;
use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::sleep;
use tonic::{Request, Response, Status};

const MINUTE: Duration = Duration::from_secs(60);

#[derive(Default)]
struct Node {
    keys: Mutex<BTreeSet<Vec<u8>>>,
    refuses: AtomicBool,
}

#[tonic::async_trait]
impl LoginService for Node {
    async fn login(
        &self,
        request: Request<LoginRequest>,
    ) -> Result<Response<LoginResponse>, Status> {
        if self.refuses.load(Ordering::Relaxed) {
            return Err(Status::permission_denied("no binding"));
        }
        self.keys.lock().insert(request.into_inner().public_key);
        let lifetime = (60 * MINUTE).try_into().ok();
        Ok(Response::new(LoginResponse {
            lifetime,
            ..LoginResponse::default()
        }))
    }
}

#[derive(Clone)]
struct Stranger(MemNetwork);

#[async_trait::async_trait]
impl Network for Stranger {
    async fn connect(&self, address: &str, expect: Expect) -> io::Result<Io> {
        self.0.connect(address, expect).await
    }

    async fn listen(&self, address: &str, audience: Audience) -> io::Result<Incoming> {
        self.0.listen(address, audience).await
    }

    fn presenting(&self, _: &[Vec<u8>], _: &[u8]) -> io::Result<Arc<dyn Network>> {
        Ok(Arc::new(self.clone()))
    }
}

/// The node serves `web:1`. At `silent:1`, nobody answers.
async fn world(endpoints: &[&str]) -> (Arc<Node>, Arc<Renewal>) {
    let (node, network) = (
        Arc::<Node>::default(),
        MemNetwork::new(RemoteIdentity::Node(NodeId(1))),
    );
    let incoming = network.listen("web:1", Audience::Strangers).await.unwrap();
    let silent = network
        .listen("silent:1", Audience::Strangers)
        .await
        .unwrap();
    tokio::spawn(futures::StreamExt::collect::<Vec<_>>(silent));
    let service = LoginServiceServer::from_arc(node.clone());
    tokio::spawn(
        tonic::transport::Server::builder()
            .add_service(service)
            .serve_with_incoming(incoming),
    );
    let network = Arc::new(Stranger(
        network.seen_by(RemoteIdentity::Stranger(Arc::default())),
    ));
    let login = Login {
        endpoints: endpoints.iter().map(|it| (*it).to_owned()).collect(),
        proof: Proof::Token(Arc::new(|| async { Ok("token".to_owned()) }.boxed())),
        principal: None,
    };
    let config = ClientConfig {
        deadline: Duration::from_secs(2),
        attempt: Duration::from_millis(500),
        ..ClientConfig::new(Vec::new(), network.clone(), Arc::new(MemEntropy::new(1)))
    };
    (node, Renewal::new(login, config, Networks::new(network)))
}

#[tokio::test(start_paused = true)]
async fn a_silent_node_does_not_take_the_whole_deadline() {
    let (_, renewal) = world(&["silent:1", "web:1"]).await;
    assert_eq!(renewal.ensure(Instant::now() + MINUTE).await.ok(), Some(1));
}

#[tokio::test(start_paused = true)]
async fn a_client_renews_early_and_keeps_its_certificate_while_it_cannot() {
    let (node, renewal) = world(&["web:1"]).await;
    let after = async |minutes| {
        sleep(MINUTE * minutes).await;
        let rounds = try_join_all((0..100).map(|_| renewal.ensure(Instant::now() + MINUTE))).await;
        rounds.map(|it| it[99]).map_err(|it| it.to_string())
    };
    assert_eq!(after(0).await, Ok(1));
    assert_eq!(after(29).await, Ok(1));
    // No call waits for the second login.
    assert_eq!(after(2).await, Ok(1));
    assert_eq!(after(1).await, Ok(2));
    node.refuses.store(true, Ordering::Relaxed);
    assert_eq!(after(57).await, Ok(2));
    assert_eq!(after(2).await, Err("cannot log in: no binding".to_owned()));
    node.refuses.store(false, Ordering::Relaxed);
    assert_eq!(after(0).await, Ok(3));
    for _ in 0..2 {
        renewal
            .replace(3, Code::Unauthenticated, Instant::now() + MINUTE)
            .await
            .unwrap();
    }
    assert_eq!(node.keys.lock().len(), 4);
}

#[tokio::test(start_paused = true)]
async fn a_function_for_tokens_is_asked_again_after_it_has_panicked() {
    let has_run = AtomicBool::new(false);
    let token = move || {
        assert!(
            has_run.swap(true, Ordering::Relaxed),
            "the first call panics"
        );
        async { Err(io::Error::other("asked again")) }.boxed()
    };
    let login = Login {
        endpoints: vec!["web:1".to_owned()],
        proof: Proof::Token(Arc::new(token)),
        principal: None,
    };
    let network = Arc::new(MemNetwork::new(RemoteIdentity::Stranger(Arc::default())));
    let config = ClientConfig::new(Vec::new(), network.clone(), Arc::new(MemEntropy::new(1)));
    let renewal = Renewal::new(login, config, Networks::new(network));
    for words in ["panicked", "asked again"] {
        let error = renewal.ensure(Instant::now() + MINUTE).await.unwrap_err();
        assert!(error.to_string().contains(words), "{error}");
    }
}
