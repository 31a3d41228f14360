//! Custodians join before the ceremony, and confirm their shares after it.

use super::keeper::check_caller;
use crate::callers::Caller;
use crate::context::NodeContext;
use crate::error::ServiceError;
use conclave_core::{Change, Permission, SetId};
use conclave_crypto::check_recipient;

/// Registers the caller's recipient, so that a ceremony can name the caller. Refused once all custodians have
/// confirmed, unless a handover names the caller.
pub(crate) async fn join(
    context: &NodeContext,
    caller: &Caller,
    recipient: String,
) -> Result<(), ServiceError> {
    check_recipient(&recipient).map_err(|e| ServiceError::invalid("recipient", e))?;
    let replica = context.replica.get()?;
    // A handover that names the caller may be only a moment old.
    context.catch_up(&replica, caller.deadline).await?;
    if !replica.with_state(|state| state.custodians().check_join(&caller.principal, &recipient))? {
        return Ok(());
    }
    let change = Change::JoinCustody { recipient };
    context.write(caller, change).await.map(drop)
}

/// Records that the caller can read their share, and waits until this node has applied the record.
pub(crate) async fn confirm(
    context: &NodeContext,
    caller: &Caller,
    set: SetId,
    proof: [u8; 32],
) -> Result<(), ServiceError> {
    let replica = context.replica.get()?;
    context.catch_up(&replica, caller.deadline).await?;
    if !replica.with_state(|state| {
        state
            .custodians()
            .succession()
            .will_hold(&caller.principal, set)
    }) {
        check_caller(&replica, caller, Permission::Unseal)?;
    }
    let change = Change::ConfirmShare { set, proof };
    context.write_here(caller, change).await.map(drop)
}
