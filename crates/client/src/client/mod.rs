//! [`Client`]: calls a cluster, no matter which node answers.

pub(crate) mod config;
mod discovery;
mod failover;
pub(crate) mod login;
pub(crate) mod proof;
mod regions;
mod renewal;
pub(crate) mod route;
mod uses;

use crate::channel::{Networks, Node};
use crate::client::config::ClientConfig;
use crate::client::discovery::Discovery;
use crate::client::regions::Clusters;
use crate::client::renewal::Renewal;
use crate::client::route::Route;
use crate::error::{CallFailure, ClientError};
use crate::limits::{ATTEMPTS_MAX, BALANCER_TRIES, REQUEST_BYTES_MAX, limited};
use crate::pool::Pool;
use crate::retry::{Verdict, is_about_certificate, is_out_of_service, judge, leaves_open, pause};
use conclave_env::{Entropy, Expect};
use conclave_proto::grpc::{AnyMethod, Method, Outgoing, Received};
use conclave_proto::{ApiRequest, Reason};
use conclave_types::NodeId;
use futures::future::BoxFuture;
use prost::Message;
use std::error::Error as _;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use tokio::time::Instant;
use tonic::client::Grpc;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status, TimeoutExpired};
use zeroize::Zeroizing;

/// The header that counts the attempts at one request, from 0.
const ATTEMPT_HEADER: &str = "conclave-attempt";
pub(crate) const REQUEST_ID_BYTES: usize = 16;

/// A call with all its attempts.
pub(crate) type Call<'a, A> = BoxFuture<'a, Result<A, ClientError>>;

/// Calls a cluster. Cheap to clone; clones share their connections.
#[derive(Clone)]
pub struct Client {
    /// The nodes of the configuration.
    pub(crate) given: Arc<Pool>,
    discovery: Option<Arc<Discovery>>,
    /// Only with regions.
    clusters: Option<Arc<Clusters>>,
    /// Only for one cluster's turn at a call: whether the call may have taken effect there.
    left_open: Option<Arc<AtomicBool>>,
    networks: Arc<Networks>,
    renewal: Option<Arc<Renewal>>,
    entropy: Arc<dyn Entropy>,
    deadline: Duration,
    attempt: Duration,
    connections: usize,
    shares_stream: bool,
    traceparent: Option<Arc<str>>,
}

impl Client {
    /// A client of the given nodes. Connects when it is first used, inside a tokio runtime.
    ///
    /// # Errors
    /// [`ClientError::Endpoint`] if an endpoint is not `host:port`, [`ClientError::EndpointCount`]
    /// if there are no endpoints or too many, [`ClientError::ConnectionCount`] for the connections.
    pub fn connect(config: ClientConfig) -> Result<Self, ClientError> {
        config.check()?;
        let networks = Networks::new(config.network.clone());
        let login = config.login.clone();
        let renewal = login.map(|it| Renewal::new(it, config.clone(), networks.clone()));
        let ClientConfig {
            endpoints,
            entropy,
            deadline,
            attempt,
            connections,
            shares_stream,
            learns_members,
            ..
        } = config;
        let open = |address: &String| {
            Node::new(
                (address, Expect::AnyNode),
                Arc::clone(&networks),
                connections,
            )
            .map(Arc::new)
        };
        let nodes = endpoints.iter().map(open).collect::<Result<_, _>>()?;
        let given = Arc::new(Pool::new(nodes));
        Ok(Self {
            discovery: learns_members.then(|| Arc::new(Discovery::new(given.clone()))),
            given,
            clusters: None,
            left_open: None,
            networks,
            renewal,
            entropy,
            deadline,
            attempt,
            connections,
            shares_stream,
            traceparent: None,
        })
    }

    /// This client, with another deadline for its calls.
    #[must_use]
    pub fn with_deadline(&self, deadline: Duration) -> Self {
        Self {
            deadline,
            ..self.clone()
        }
    }

    /// This client, with calls that belong to a trace. `traceparent` is the header of W3C Trace Context. Nodes ignore a value that
    /// is not valid.
    #[must_use]
    pub fn with_traceparent(&self, traceparent: &str) -> Self {
        Self {
            traceparent: Some(traceparent.into()),
            ..self.clone()
        }
    }

    /// A client that calls only one node, `host:port`. Use it for calls that concern the node that answers: its status, its seal and its
    /// certificates.
    ///
    /// # Errors
    /// [`ClientError::Endpoint`] if that is not an address.
    pub fn node(&self, address: &str) -> Result<Self, ClientError> {
        Ok(self.only(Arc::new(Pool::new(vec![self.open(address)?]))))
    }

    /// Like [`Client::node`], but the node at this address must prove by its certificate that it has this id.
    ///
    /// # Errors
    /// [`ClientError::Endpoint`] if that is not an address.
    pub fn member(&self, id: u64, address: &str) -> Result<Self, ClientError> {
        let target = (address, Expect::Node(NodeId(id)));
        let node = Node::new(target, Arc::clone(&self.networks), self.connections)?;
        Ok(self.only(Arc::new(Pool::new(vec![Arc::new(node)]))))
    }

    /// Like [`Client::member`], but each connection must also prove one public key. So a new certificate from the authority is not enough
    /// to pose as this node. `key` is the SHA-256 of the `SubjectPublicKeyInfo`.
    ///
    /// # Errors
    /// [`ClientError::Endpoint`] if that is not an address.
    pub fn member_with_key(
        &self,
        id: u64,
        address: &str,
        key: [u8; 32],
    ) -> Result<Self, ClientError> {
        let target = (address, Expect::Node(NodeId(id)));
        let node = Node::new(target, Arc::clone(&self.networks), self.connections)?;
        Ok(self.only(Arc::new(Pool::new(vec![Arc::new(node.pinned(key))]))))
    }

    /// The key that the node has proved on its latest connection, as [`Client::member_with_key`] takes it. `None` before the first call,
    /// and for a client of several nodes.
    pub fn node_key(&self) -> Option<[u8; 32]> {
        let key = self.given.node(0).proved_key();
        key.filter(|_| self.given.len() == 1)
    }

    pub(crate) fn only(&self, given: Arc<Pool>) -> Self {
        Self {
            given,
            discovery: None,
            clusters: None,
            left_open: None,
            ..self.clone()
        }
    }

    pub(crate) fn open(&self, address: &str) -> Result<Arc<Node>, ClientError> {
        match self.given.find(address) {
            Some(node) => Ok(node),
            None => Node::new(
                (address, Expect::AnyNode),
                Arc::clone(&self.networks),
                self.connections,
            )
            .map(Arc::new),
        }
    }

    fn pool(&self) -> Arc<Pool> {
        match &self.discovery {
            Some(discovery) => discovery.pool(self),
            None => self.given.clone(),
        }
    }

    /// The nodes that this client was given.
    pub fn endpoints(&self) -> impl Iterator<Item = &str> {
        self.given.addresses()
    }

    /// A fresh request id.
    pub fn request_id(&self) -> [u8; REQUEST_ID_BYTES] {
        self.random()
    }

    /// Makes the next call begin at another node. Returns the address of the present one.
    pub(crate) fn leave_current(&self) -> String {
        let pool = self.pool();
        let place = pool.current();
        pool.leave(place);
        pool.node(place).address().to_owned()
    }

    pub(crate) fn random<const N: usize>(&self) -> [u8; N] {
        let mut bytes = [0; N];
        self.entropy.fill(&mut bytes);
        bytes
    }

    /// For calls that generate a key. An HSM can need many seconds for RSA, and an attempt at another node would begin anew.
    pub(crate) fn patient(&self) -> Self {
        Self {
            attempt: self.attempt.max(self.deadline / 2),
            ..self.clone()
        }
    }

    /// How long a call may take, including all attempts.
    pub fn deadline(&self) -> Duration {
        self.deadline
    }

    /// Makes one call, and tries other nodes if necessary. All attempts send the same message, so also the same request
    /// id. Wipes the message at the end, but cannot wipe the transport's own buffers.
    pub(crate) fn call<Q: ApiRequest, A: Message + Default + 'static>(
        &self,
        method: Method<Q, A>,
        message: Q,
    ) -> Call<'_, A> {
        self.call_by(None, method, message)
    }

    /// Like [`Client::call`]. With regions, the route says which other clusters may answer.
    pub(crate) fn call_by<Q: ApiRequest, A: Message + Default + 'static>(
        &self,
        route: Option<Route>,
        method: Method<Q, A>,
        mut message: Q,
    ) -> Call<'_, A> {
        message.identify(|| self.request_id().to_vec());
        let (bytes, message) = (message.encoded_len(), Zeroizing::new(message));
        let answer = self.call_erased(route, method.erase(), Outgoing::new(message), bytes);
        Box::pin(async { answer.await.map(Received::into_message) })
    }

    /// All unary calls share this code (docs/adr/0047).
    fn call_erased(
        &self,
        route: Option<Route>,
        method: AnyMethod,
        message: Outgoing,
        bytes: usize,
    ) -> Call<'_, Received> {
        if let Some((clusters, route)) = self.clusters.as_ref().zip(route) {
            let ask = move |client: Self| -> Call<'static, Received> {
                let message = message.clone();
                Box::pin(async move { client.call_erased(None, method, message, bytes).await })
            };
            return Box::pin(clusters.call(self, route, ask));
        }
        let invoke = move |channel, request| async move {
            check_length(bytes)?;
            let answer = method.call(limited!(Grpc<_>, channel), request).await;
            answer.map(Response::new)
        };
        Box::pin(self.attempts(move || message.clone(), invoke))
    }

    /// Tries until an attempt succeeds, the cluster finally refuses, or the time is up.
    pub(crate) async fn attempts<M, R, F>(
        &self,
        prepare: impl Fn() -> M,
        invoke: impl Fn(Channel, Request<M>) -> F,
    ) -> Result<R, ClientError>
    where
        F: Future<Output = Result<Response<R>, Status>>,
    {
        self.try_nodes(|node, attempt, time| {
            let answer = invoke(
                node.channel(),
                stamped(prepare(), attempt, time, self.traceparent.as_deref()),
            );
            async move {
                let answer = tokio::time::timeout(time, answer).await.ok()?;
                Some(answer.map(Response::into_inner))
            }
        })
        .await
    }

    /// `ask` returns `None` when the given time has passed.
    async fn try_nodes<R, F>(
        &self,
        ask: impl Fn(&Node, u32, Duration) -> F,
    ) -> Result<R, ClientError>
    where
        F: Future<Output = Option<Result<R, Status>>>,
    {
        let end = Instant::now() + self.deadline;
        // Taken when the call has asked for a new certificate. It does so only once.
        let mut login = match &self.renewal {
            Some(renewal) => Some((renewal, Box::pin(renewal.ensure(end)).await?)),
            None => None,
        };
        let pool = self.pool();
        let mut place = pool.current();
        let (mut hopeless, mut attempt, mut is_refused) = (0, 0, false);
        let (mut open, mut told) = (None, None);
        loop {
            let node = pool.node(place);
            let (time, reconnects) = (self.attempt_time(&pool, end), node.reconnects());
            let status = match ask(node, attempt, time).await {
                Some(Ok(answer)) => return Ok(answer),
                Some(Err(status)) if !is_silence(&status) => status,
                Some(Err(_)) | None => silence(node.address(), time),
            };
            attempt += 1;
            let verdict = judge(&status);
            if verdict != Verdict::Final {
                place = pool.leave(place);
            }
            hopeless = if verdict == Verdict::OnlyElsewhere {
                hopeless + 1
            } else {
                0
            };
            let failure = || CallFailure::from_status(&status, node.address(), attempt);
            if verdict != Verdict::Final && leaves_open(&status) {
                open = Some(more_telling(open, failure()));
            } else if status.source().is_none() {
                told = Some(failure());
            }
            let has_tried_all = attempt as usize >= pool.len();
            let may_be_balancer =
                pool.len() == 1 && is_out_of_service(&status) && node.reconnect(reconnects);
            let give_up = if self.ends_turn(open.is_some(), has_tried_all) {
                true
            } else if may_be_balancer && hopeless > 0 {
                hopeless >= BALANCER_TRIES || attempt >= ATTEMPTS_MAX || Instant::now() >= end
            } else {
                verdict == Verdict::Final
                    || hopeless >= pool.len()
                    || attempt >= ATTEMPTS_MAX
                    || !self.pause_before(&pool, attempt, end).await
            };
            // A node that is down must not hide that the others refuse the certificate.
            is_refused = is_about_certificate(&status) || (is_refused && verdict != Verdict::Final);
            let is_due = is_refused && (give_up || has_tried_all);
            if let Some((renewal, round)) = login.take_if(|_| is_due) {
                match Box::pin(renewal.replace(round, status.code(), end)).await {
                    Ok(()) if Instant::now() < end => {
                        hopeless = 0;
                        continue;
                    }
                    Err(error) if open.is_none() => return Err(error),
                    Ok(()) | Err(_) => {}
                }
            }
            if give_up {
                return Err(most_telling(failure(), verdict, open, told));
            }
        }
    }

    /// How long the next attempt may take.
    fn attempt_time(&self, pool: &Pool, end: Instant) -> Duration {
        let rest = end.saturating_duration_since(Instant::now());
        if pool.len() == 1 {
            rest
        } else {
            rest.min(self.attempt)
        }
    }

    /// Pauses when every node has been tried; false if the deadline passes before another attempt
    /// could be made.
    async fn pause_before(&self, pool: &Pool, attempt: u32, end: Instant) -> bool {
        let nodes = u32::try_from(pool.len()).unwrap_or(u32::MAX);
        if attempt.is_multiple_of(nodes) {
            let [jitter] = self.random();
            let wake = Instant::now() + pause(attempt / nodes, jitter);
            if wake >= end {
                return false;
            }
            tokio::time::sleep_until(wake).await;
        }
        Instant::now() < end
    }
}

/// The last attempt may say "nothing was done", but an earlier one may have done something. And what a node said tells more than a node
/// that cannot be reached.
fn most_telling(
    last: CallFailure,
    verdict: Verdict,
    open: Option<CallFailure>,
    told: Option<CallFailure>,
) -> ClientError {
    let earlier = if last.code == Code::Unauthenticated || last.reason == Reason::AskHome {
        open
    } else {
        open.or(told).filter(|_| verdict != Verdict::Final)
    };
    ClientError::Call(Box::new(CallFailure {
        attempts: last.attempts,
        ..earlier.unwrap_or(last)
    }))
}

/// The last attempt is short, and its silence says less than which region a change waits for.
fn more_telling(earlier: Option<CallFailure>, later: CallFailure) -> CallFailure {
    let is_pending =
        |it: &CallFailure| it.reason == Reason::RegionsPending || it.reason == Reason::NoSecondSite;
    earlier
        .filter(|it| is_pending(it) && !is_pending(&later))
        .unwrap_or(later)
}

/// tonic would break off the call, which looks like a broken connection.
fn check_length(bytes: usize) -> Result<(), Status> {
    if bytes <= REQUEST_BYTES_MAX {
        return Ok(());
    }
    let text = format!("{bytes} bytes, and a request has at most {REQUEST_BYTES_MAX}");
    Err(Status::out_of_range(text))
}

fn stamped<M>(message: M, attempt: u32, time: Duration, traceparent: Option<&str>) -> Request<M> {
    let mut request = Request::new(message);
    if let Some(value) = traceparent.and_then(|it| it.parse().ok()) {
        request.metadata_mut().insert("traceparent", value);
    }
    request.set_timeout(time);
    request
        .metadata_mut()
        .insert(ATTEMPT_HEADER, MetadataValue::<Ascii>::from(attempt));
    request
}

/// The transport has the same deadline as this client, and may report it first.
fn is_silence(status: &Status) -> bool {
    let mut next = status.source();
    while let Some(error) = next {
        if error.is::<TimeoutExpired>() {
            return true;
        }
        next = error.source();
    }
    false
}

fn silence(address: &str, time: Duration) -> Status {
    let text = format!(
        "node {address} did not answer within {} ms",
        time.as_millis()
    );
    Status::new(Code::DeadlineExceeded, text)
}
