//! The job that indexes the audit log by keyring, so that the list of one keyring does not read the records of the others.

use crate::context::NodeContext;
use crate::limits::{AUDIT_INDEX_INTERVAL, AUDIT_INDEX_SEGMENTS_AT_ONCE};
use crate::stopping::pause;
use std::sync::Arc;
use tokio::sync::watch;

pub(super) async fn index_keyrings(context: Arc<NodeContext>, mut stopping: watch::Receiver<bool>) {
    while pause(&mut stopping, AUDIT_INDEX_INTERVAL).await {
        let Ok(replica) = context.replica.get() else {
            continue;
        };
        for _ in 0..AUDIT_INDEX_SEGMENTS_AT_ONCE {
            // Lists stay complete without the index, and other jobs report a damaged segment or archive.
            let indexed = replica.index_keyrings().await.inspect_err(|error| {
                tracing::debug!(%error, "new audit records are not indexed yet");
            });
            if indexed != Ok(true) {
                break;
            }
        }
    }
}
