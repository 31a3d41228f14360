//! Connects to the web port of another site.

use crate::context::NodeContext;
use crate::limits::{
    LINK_CONNECT_MAX, LINK_KEEPALIVE_INTERVAL, LINK_KEEPALIVE_TIMEOUT, LINK_WINDOW_BYTES,
};
use conclave_core::ClusterId;
use hyper_util::rt::TokioIo;
use std::error::Error;
use tonic::transport::{Channel, Endpoint};

/// The error says why this has failed.
pub(crate) async fn channel_to_home(
    context: &NodeContext,
    cluster: ClusterId,
    address: &str,
) -> Result<Channel, String> {
    let (network, target) = (context.env.network.clone(), address.to_owned());
    let connector = tower::service_fn(move |_: http::Uri| {
        let (network, address) = (network.clone(), target.clone());
        async move {
            network
                .connect_home(cluster, &address)
                .await
                .map(TokioIo::new)
        }
    });
    let endpoint = Endpoint::from_static("http://home")
        .connect_timeout(LINK_CONNECT_MAX)
        .initial_connection_window_size(LINK_WINDOW_BYTES)
        .initial_stream_window_size(LINK_WINDOW_BYTES)
        .http2_keep_alive_interval(LINK_KEEPALIVE_INTERVAL)
        .keep_alive_timeout(LINK_KEEPALIVE_TIMEOUT);
    let channel = endpoint.connect_with_connector(connector).await;
    channel.map_err(|error| {
        format!(
            "cannot reach the web port of home at {address}: {}",
            cause(&error)
        )
    })
}

pub(crate) fn cause(error: &(dyn Error + 'static)) -> String {
    error.source().map_or_else(|| error.to_string(), cause)
}
