//! Collects the shares with which custodians approve a handover. With the last share that is needed, this node rebuilds the root
//! key and draws the new custody. The node need not be unsealed (docs/adr/0027).

use super::keeper::{prepare_share, refuse_share};
use super::signatures::inherited_links;
use super::{SubmittedShare, check_share};
use crate::callers::Caller;
use crate::context::NodeContext;
use crate::error::ServiceError;
use conclave_core::custody::{Handover, HandoverStep};
use conclave_core::refusal::HandoverRefusal;
use conclave_core::{AttemptId, Change, PrincipalName, Refusal};
use conclave_keystore::{Attempt, exits, keep_from_swap};

pub(crate) async fn approve(
    context: &NodeContext,
    caller: &Caller,
    digest: &[u8],
    submitted: SubmittedShare,
) -> Result<(), ServiceError> {
    let replica = prepare_share(context, caller).await?;
    let _turn = context.seal.turn.lock().await;
    let look = || {
        let found = replica.with_state(|state| {
            state
                .custody()
                .cloned()
                .zip(state.custodians().succession().handover.clone())
        });
        found
            .filter(|(_, it)| it.digest() == digest)
            .ok_or(Refusal::from(HandoverRefusal::NotFound))
    };
    let (custody, Handover { id, .. }) = look()?;
    let named = PrincipalName::new(&submitted.custodian).ok();
    let share = match check_share(
        context.config.cluster,
        &custody,
        &caller.principal,
        submitted,
    ) {
        Ok(share) => share,
        Err(problem) => return refuse_share(context, caller, named, problem).await,
    };
    keep_from_swap(share.expose());
    context
        .write_here(caller, Change::Handover(HandoverStep::Approve { id }))
        .await?;
    // From the first approval on, the recipients no longer change.
    let (custody, handover) = look()?;
    if handover.drawn.is_some() {
        return Ok(());
    }
    let (attempt, slot) = (
        Attempt::new(AttemptId(id.0), id, digest),
        &context.seal.approvals,
    );
    let complete = slot.count(attempt, custody.threshold, &caller.principal, share);
    let Some(complete) = complete else {
        return Ok(());
    };
    let (cluster, links) = (context.config.cluster, inherited_links(context, &custody)?);
    let step = exits::deal_next_shares(complete, cluster, &custody, &handover, links).await?;
    let committed = async {
        match context
            .write_as_node(Change::Handover(step), caller.deadline)
            .await
        {
            // After a conflict, another node was faster.
            Ok(_) | Err(ServiceError::Refused(Refusal::Conflict)) => {
                context.catch_up(&replica, caller.deadline).await.map(drop)
            }
            Err(error) => Err(error),
        }
    };
    committed.await.map_err(ServiceError::after_commit)
}
