//! The ports: for clients, for nodes, for KMIP, for browsers, and the web port for callers without a certificate.

mod console;
mod dispatcher;
mod first_certificate;
mod json;
mod jwks;
mod kmip;
mod peers;
mod ports;
mod web;

pub use first_certificate::wait_for_certificate;
pub(crate) use peers::peers;
pub use ports::ListenError;
pub(crate) use ports::{Listeners, Ports};

use crate::admission::{CertifiedLayer, Intake, watched};
use crate::context::NodeContext;
use crate::limits::{
    CALLS_PER_CONNECTION_MAX, HEADER_BYTES_MAX, KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT,
    PENDING_RESETS_MAX, WINDOW_BYTES,
};
use crate::regions::RegionApi;
use crate::services::{
    AccessApi, AuditApi, CertificateApi, CloudApi, ClusterApi, CryptoApi, CustodyApi, KeyApi,
    health,
};
use crate::stopping::stopped;
use conclave_env::{Incoming, Io};
use dispatcher::Dispatcher;
use futures::StreamExt as _;
use std::convert::identity;
use std::sync::Arc;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tonic::service::Routes;
use tonic::transport::Server;
use tower::layer::layer_fn;

/// All services but that for logins.
fn services(context: &Arc<NodeContext>) -> Vec<Dispatcher> {
    let node = || context.clone();
    vec![
        Dispatcher::access(AccessApi(node())),
        Dispatcher::audit(AuditApi(node())),
        Dispatcher::certificate(CertificateApi::Running(node())),
        Dispatcher::cloud(CloudApi::new(node())),
        Dispatcher::cluster(ClusterApi(node())),
        Dispatcher::crypto(CryptoApi::new(node())),
        Dispatcher::custody(CustodyApi(node())),
        Dispatcher::key(KeyApi(node())),
        Dispatcher::region(RegionApi(node())),
    ]
}

fn api(context: &Arc<NodeContext>) -> Routes {
    let add = |routes, service: Dispatcher| service.add_to(routes, identity);
    services(context).into_iter().fold(Routes::default(), add)
}

pub(crate) async fn clients(
    context: Arc<NodeContext>,
    incoming: Incoming,
    stopping: watch::Receiver<bool>,
) {
    let (reporter, health) = tonic_health::server::health_reporter();
    let watcher = tokio::spawn(health::watch(context.clone(), reporter, stopping.clone()));
    let reflection = context.config.reflection.then(|| {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(conclave_proto::DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
            .register_encoded_file_descriptor_set(tonic_types::pb::FILE_DESCRIPTOR_SET)
            .build_v1()
            .expect("our own descriptors are well-formed")
    });
    let (intake, incoming) = (context.clone(), watched(context.clone(), incoming));
    let served = Server::builder()
        .http2_keepalive_interval(Some(KEEPALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEPALIVE_TIMEOUT))
        .http2_max_header_list_size(HEADER_BYTES_MAX)
        .http2_max_pending_accept_reset_streams(Some(PENDING_RESETS_MAX))
        .max_concurrent_streams(CALLS_PER_CONNECTION_MAX)
        .layer(CertifiedLayer(context.env.clock.clone()))
        .initial_connection_window_size(WINDOW_BYTES)
        .initial_stream_window_size(WINDOW_BYTES)
        .layer(layer_fn(move |inner| Intake {
            context: intake.clone(),
            inner,
        }))
        .add_routes(api(&context))
        .add_service(health)
        .add_optional_service(reflection)
        .serve_with_incoming_shutdown(incoming, stopped(stopping))
        .await;
    if let Err(error) = served {
        tracing::error!(%error, "the client port failed");
    }
    watcher.abort();
}

/// Serves each connection in its own task until the node stops, and then waits for these tasks.
async fn each_connection<F: Future<Output = ()> + Send + 'static>(
    context: Arc<NodeContext>,
    incoming: Incoming,
    stopping: watch::Receiver<bool>,
    serve: impl Fn(Io, watch::Receiver<bool>) -> F,
) {
    let mut incoming = Box::pin(watched(context, incoming).take_until(stopped(stopping.clone())));
    let mut connections = JoinSet::new();
    while let Some(io) = incoming.next().await {
        while connections.try_join_next().is_some() {}
        match io {
            Ok(io) => drop(connections.spawn(serve(io, stopping.clone()))),
            Err(error) => tracing::debug!(%error, "a port lost a new connection"),
        }
    }
    drop(incoming);
    while connections.join_next().await.is_some() {}
}
