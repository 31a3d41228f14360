//! Watches the HSM: seals the node when it may not use its keys any more, and unseals it with the KEKs on its token.

use crate::context::{NodeContext, ROOT_KEY_REPLACED};
use crate::custody::{clear_late, is_ordered, resume_from_token, seal_by_itself, suspend};
use crate::error::ServiceError;
use crate::limits::HSM_CHECK_INTERVAL;
use crate::seal::Closings;
use crate::stopping::pause;
use conclave_core::Custody;
use conclave_env::HsmError;
use conclave_raft::Replica;
use std::sync::Arc;
use tokio::sync::watch;

/// Also forgets unseal attempts whose time is up.
pub(super) async fn watch_hsm(context: Arc<NodeContext>, mut stopping: watch::Receiver<bool>) {
    // Set while the KEKs on the token may unseal the node: after its start, and after the loss of its HSM. Any later seal ends that.
    let mut resumable = Some(Closings::default());
    while pause(&mut stopping, HSM_CHECK_INTERVAL).await {
        forget_expired_attempt(&context);
        if context.seal.reason().is_none() {
            resumable = seal_if_lost(&context).await;
            if resumable.is_none() {
                continue;
            }
        }
        let is_there = answers(&context).await;
        // An order to seal shows in the status even while the HSM is away.
        if let Some(closings) = resumable
            && (is_there || is_ordered(&context))
            && resume(&context, closings).await
        {
            resumable = None;
        }
        if is_there {
            clear_late(&context).await;
        }
    }
}

/// Connects to the HSM again if it was lost. Logs only what has changed.
async fn answers(context: &NodeContext) -> bool {
    let trouble = context.env.hsm.ping().await.err();
    if context.seal.set_hsm_trouble(trouble.clone()) != trouble {
        if let Some(error) = &trouble {
            tracing::warn!(%error, "the HSM does not answer: this node tries again every second");
        } else {
            tracing::info!("the HSM answers again");
        }
    }
    trouble.is_none()
}

/// Seals the node if the HSM lost its keys, another ceremony replaced the root key, or the node's state differs from the cluster's.
/// Only in the first case may the KEKs on the token unseal it again.
async fn seal_if_lost(context: &NodeContext) -> Option<Closings> {
    // A ceremony on this node commits its set before it puts its own keys in place; sealing in between would clear
    // the HSM under it. The next check sees the result.
    let _turn = context.seal.turn.try_lock().ok()?;
    let closings = context.seal.closings().await;
    let (keys, replica) = (context.unsealed().ok()?, context.replica.get().ok()?);
    let (set, health) = (keys.set(), keys.check_hsm().await);
    drop(keys);
    let replaced = |custody: &Custody| custody.first_set() != set;
    let reason = match health {
        Err(error @ (HsmError::KeyGone | HsmError::Lost { .. })) => {
            suspend(context, closings, format!("the HSM lost its KEKs: {error}")).await;
            return Some(closings);
        }
        Err(error) => {
            tracing::warn!(%error, "the HSM does not answer");
            return None;
        }
        Ok(()) if replica.with_state(|state| state.custody().is_some_and(replaced)) => {
            ROOT_KEY_REPLACED.to_owned()
        }
        Ok(()) => replica.agreement().fault()?,
    };
    seal_by_itself(context, reason).await;
    None
}

/// Unseals the node with the KEKs on its token. Returns true if there is nothing more to try.
async fn resume(context: &NodeContext, closings: Closings) -> bool {
    let is_ready =
        |replica: Replica| replica.status().leader.is_some() && !replica.agreement().is_open();
    if !context.replica.get().is_ok_and(is_ready) {
        return false;
    }
    match resume_from_token(context, closings).await {
        // Without custody, the job tries again until there was a ceremony.
        Ok(resumed) => {
            resumed
                || context
                    .replica
                    .get()
                    .is_ok_and(|it| it.with_state(|state| state.custody().is_some()))
        }
        Err(error) => {
            tracing::warn!(%error, "this node could not use the KEKs on the token");
            // Any other error may pass, and then the node needs no custodians.
            matches!(error, ServiceError::StateDiffers { .. })
        }
    }
}

fn forget_expired_attempt(context: &NodeContext) {
    let seal = &context.seal;
    for slot in [&seal.attempt, &seal.approvals, &seal.for_hsm_keks] {
        if slot.clear_expired() {
            tracing::info!("submitted shares were forgotten: their time was up");
        }
    }
}
