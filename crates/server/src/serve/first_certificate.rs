//! The API port of a node that has only an invitation.

use super::dispatcher::Dispatcher;
use crate::certificate_store::CertificateStore;
use crate::limits::{FIRST_CERTIFICATE_FAREWELL, SMALL_REQUEST_BYTES_MAX};
use crate::services::CertificateApi;
use crate::stopping::stopped;
use conclave_core::NodeId;
use conclave_env::Incoming;
use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::sleep;
use tonic::transport::{Error, Server};

/// Serves until the authority has installed the node's certificate.
pub fn wait_for_certificate(
    node: NodeId,
    store: CertificateStore,
    incoming: Incoming,
) -> BoxFuture<'static, Result<(), Error>> {
    let ((is_done, done), store) = (watch::channel(false), Box::new(store));
    let service = Dispatcher::certificate(CertificateApi::Waiting {
        node,
        store,
        is_done,
    });
    let service = service.with_request_bytes_max(SMALL_REQUEST_BYTES_MAX);
    let served =
        Server::builder().serve_with_incoming_shutdown(service, incoming, stopped(done.clone()));
    let late = async {
        stopped(done).await;
        sleep(FIRST_CERTIFICATE_FAREWELL).await;
    };
    Box::pin(async {
        tokio::select! {
            biased;
            served = served => served,
            () = late => Ok(()),
        }
    })
}
