//! The job that takes the keys out of a node that leaves the cluster.

use crate::context::NodeContext;
use crate::custody::{close, seal_by_itself};
use crate::limits::{HSM_CHECK_INTERVAL, LEAVE_CHECK_INTERVAL};
use crate::stopping::pause;
use std::sync::Arc;
use tokio::sync::watch;

pub(super) async fn leave(context: Arc<NodeContext>, mut stopping: watch::Receiver<bool>) {
    while pause(&mut stopping, LEAVE_CHECK_INTERVAL).await {
        let Ok(replica) = context.replica.get() else {
            continue;
        };
        if let Some(why) = replica.dismissal() {
            // The KEKs may be on the token even if the node is sealed.
            close(&context, why.clone()).await;
            if context.seal.is_uncleared() {
                tracing::error!(
                    "this node stops only when it has cleared its HSM: if you stop it now, initialise its token again"
                );
                pause(&mut stopping, HSM_CHECK_INTERVAL).await;
                continue;
            }
            context.dismissal.send_replace(Some(why));
            return;
        }
        // Clients now go to other nodes, while this node can still commit their last uses.
        if let Some(why) = context
            .why_keyless()
            .filter(|_| context.seal.reason().is_none())
        {
            seal_by_itself(&context, why.to_owned()).await;
        }
    }
}
