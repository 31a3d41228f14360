//! The peer port. Its connections and their streams of appends run in the commit path (docs/adr/0099), which tonic's server cannot do.

use crate::admission::CertifiedLayer;
use crate::context::NodeContext;
use crate::limits::{
    CALLS_PER_CONNECTION_MAX, HEADER_BYTES_MAX, KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT,
    PENDING_RESETS_MAX,
};
use crate::services::PeerGate;
use conclave_env::Incoming;
use conclave_env::task_group::{leave, spawn};
use conclave_proto::peer::v1::peer_service_server::PeerServiceServer;
use conclave_raft::limits::{MESSAGE_BYTES_MAX, PEER_WINDOW_BYTES};
use futures::StreamExt as _;
use http::Request;
use hyper::rt::Executor;
use hyper::server::conn::http2::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use std::sync::Arc;
use tonic::body::Body;
use tower::{Layer as _, ServiceExt as _};

const APPEND: &str = "/conclave.peer.v1.PeerService/Append";

/// Runs each call of a connection in the connection's group.
#[derive(Clone)]
struct InGroup;

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for InGroup {
    fn execute(&self, call: F) {
        spawn(call);
    }
}

/// Serves the other nodes until it is aborted, because their streams never end.
pub(crate) async fn peers(context: Arc<NodeContext>, mut incoming: Incoming) {
    let mut http = Builder::new(InGroup);
    http.timer(TokioTimer::new())
        .keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT)
        .max_header_list_size(HEADER_BYTES_MAX)
        .max_pending_accept_reset_streams(PENDING_RESETS_MAX)
        .max_concurrent_streams(CALLS_PER_CONNECTION_MAX)
        .initial_stream_window_size(PEER_WINDOW_BYTES);
    let service = PeerServiceServer::new(PeerGate(context.clone()))
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX);
    let service = CertifiedLayer(context.env.clock.clone()).layer(service);
    while let Some(io) = incoming.next().await {
        let Ok(io) =
            io.inspect_err(|error| tracing::debug!(%error, "a port lost a new connection"))
        else {
            continue;
        };
        context.observer.note_connection(io.remote());
        let (service, remote) = (service.clone(), io.remote().clone());
        let answer = service_fn(move |mut request: Request<hyper::body::Incoming>| {
            request.extensions_mut().insert(remote.clone());
            let service = service.clone();
            async move {
                // Other calls may block.
                if request.uri().path() != APPEND {
                    leave().await;
                }
                service.oneshot(request.map(Body::new)).await
            }
        });
        let connection = http.serve_connection(TokioIo::new(io), answer);
        context.env.commit_path.spawn(connection);
    }
}
