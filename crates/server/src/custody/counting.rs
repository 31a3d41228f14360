//! Counts the shares with which custodians approve one step on this node.

use super::keeper::refuse_share;
use super::{SubmittedShare, check_share};
use crate::callers::Caller;
use crate::context::NodeContext;
use crate::error::ServiceError;
use conclave_core::{AttemptId, Change, Custody, CustodyEvent, PrincipalName};
use conclave_keystore::{Attempt, Quorum, ShareSlot, keep_from_swap};

/// Checks and records a share for the step that has this digest. Returns all shares when it is the last one that is needed.
pub(super) async fn count_share(
    context: &NodeContext,
    (caller, submitted): (&Caller, SubmittedShare),
    custody: &Custody,
    (slot, digest): (&ShareSlot, &[u8]),
) -> Result<Option<Quorum>, ServiceError> {
    let named = PrincipalName::new(&submitted.custodian).ok();
    let share = match check_share(
        context.config.cluster,
        custody,
        &caller.principal,
        submitted,
    ) {
        Ok(share) => share,
        Err(problem) => {
            return refuse_share(context, caller, named, problem)
                .await
                .map(|()| None);
        }
    };
    keep_from_swap(share.expose());
    let (set, id) = (custody.set, AttemptId(custody.set.0));
    let event = CustodyEvent::ShareAccepted { set, attempt: id };
    context.write(caller, Change::Custody(event)).await?;
    let attempt = Attempt::new(id, set, digest);
    Ok(slot.count(attempt, custody.threshold, &caller.principal, share))
}
