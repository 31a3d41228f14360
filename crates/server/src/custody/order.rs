//! The order to seal this node, kept on its own disk. So KEKs that were left on the token do not unseal the node after
//! a restart: only shares or a ceremony do.

use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::seal::Closings;
use conclave_raft::Replica;
use std::sync::Arc;
use tokio::sync::Mutex;

/// The name of the replica's note that holds the order.
const ORDER: &str = "sealed";

/// The reason of the order, if there is one.
pub(super) fn given(replica: &Replica) -> Result<Option<String>, ServiceError> {
    Ok(replica.note(ORDER)?)
}

/// Writes the order to the disk. The caller spawns this, so that the order is written even if nobody waits for it.
pub(super) async fn keep(turn: Arc<Mutex<()>>, replica: Replica, reason: String) {
    let _turn = turn.lock().await;
    if let Err(error) = replica.set_note(ORDER, Some(&reason)).await {
        tracing::warn!(
            %error,
            "the order to seal this node could not be written to its disk: if KEKs are on the \
             token, a restart may unseal the node"
        );
    }
}

/// Removes the order because the node is about to be unsealed, unless somebody has sealed the node again since
/// `closings`.
pub(super) async fn end(context: &NodeContext, closings: Closings) {
    let Ok(replica) = context.replica.get() else {
        return;
    };
    let _turn = context.seal.order.lock().await;
    if context.seal.closings().await != closings || matches!(given(&replica), Ok(None)) {
        return;
    }
    if let Err(error) = replica.set_note(ORDER, None).await {
        tracing::warn!(
            %error,
            "an earlier order to seal this node is still on its disk: after a restart, custodians \
             must unseal the node"
        );
    }
}
