//! The port for browsers. It is not the web port, because that one asks for a client certificate, and a browser would show a dialog.

use super::web::Port;
use crate::admission::Door;
use crate::context::NodeContext;
use crate::login::Passkeys;
use crate::services::{AccessApi, AuditApi, CloudApi, ClusterApi, CustodyApi, KeyApi, RegionApi};
use conclave_console::{Services, Site};
use conclave_env::Incoming;
use std::sync::Arc;
use tokio::sync::watch;

/// Serves until the node stops, and then finishes the requests under way.
pub(crate) async fn console(
    context: Arc<NodeContext>,
    (domain, host): (String, String),
    incoming: Incoming,
    stopping: watch::Receiver<bool>,
) {
    let node = || context.clone();
    let services = Services::new(
        AccessApi(node()),
        AuditApi(node()),
        CloudApi::new(node()),
        ClusterApi(node()),
        CustodyApi(node()),
        KeyApi(node()),
        RegionApi(node()),
    );
    let passkeys = Passkeys::new(node(), host.clone(), domain.clone());
    let protocol = Box::new(conclave_console::Door::new(
        Site { host, domain },
        services,
        passkeys,
    ));
    let port = Port::new(
        &context,
        None,
        vec![(
            None,
            Door {
                name: "console",
                protocol,
            },
        )],
    );
    port.run(incoming, stopping).await;
}
