//! The job that erases destroyed keys and forgotten personal data from this node's disk, and records this in the log. It
//! needs no keys, so a sealed node does it too.

use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::limits::{ERASURE_PATIENCE, TICK_INTERVAL};
use crate::stopping::pause;
use conclave_core::{Change, Refusal, Revision};
use conclave_raft::{EraseError, Replica};
use std::mem::replace;
use std::sync::Arc;
use tokio::sync::watch;
use tokio::time::Instant;

pub(crate) async fn erase_destroyed(
    context: Arc<NodeContext>,
    mut stopping: watch::Receiver<bool>,
) {
    let mut forgotten = Revision::default();
    while pause(&mut stopping, TICK_INTERVAL).await {
        let Ok(replica) = context.replica.get() else {
            continue;
        };
        // The material of a lent key leaves the memory now, although its erasure may wait for the next round.
        if replace(
            &mut forgotten,
            replica.with_state(|state| state.erasures().forgotten()),
        ) != forgotten
        {
            forget(&context, &replica);
        }
        let due = replica.with_state(|state| state.erasures().due(context.config.node));
        let Some(through) = due else { continue };
        forget(&context, &replica);
        match replica.erase(through).await {
            Ok(()) => {}
            Err(error @ EraseError::Unfinished { .. }) => {
                tracing::info!(%error, "what was destroyed or forgotten is not erased from this node yet");
                continue;
            }
            Err(error) => {
                tracing::error!(%error, "what was destroyed or forgotten could not be erased from this node");
                continue;
            }
        }
        // A use that was decided before the destruction may have loaded a version again.
        forget(&context, &replica);
        tell(&context, through).await;
    }
}

/// Removes versions without material from memory and from the HSM.
fn forget(context: &NodeContext, replica: &Replica) {
    let Ok(unsealed) = context.unsealed() else {
        return;
    };
    let forgotten = replica.with_state(|state| {
        unsealed.forget_versions(|id, number| {
            let version = state
                .keys()
                .by_id(id)
                .and_then(|key| key.versions.get(number));
            version.is_none_or(|version| version.wrapped.is_none())
        })
    });
    forgotten.remove();
}

async fn tell(context: &NodeContext, through: Revision) {
    let deadline = Instant::now() + ERASURE_PATIENCE;
    match context
        .write_as_node(Change::Erased { through }, deadline)
        .await
    {
        // A conflict means that the log already has it, and the earlier answer was lost.
        Ok(_) | Err(ServiceError::Refused(Refusal::Conflict)) => {
            tracing::info!(%through, "what was destroyed or forgotten is erased from this node");
        }
        Err(error) => {
            tracing::warn!(
                %error,
                "this node has erased what was destroyed or forgotten, but the audit log does not say so yet"
            );
        }
    }
}
