//! Gives a set of shares its signers: at a handover, and when the custodians of an existing cluster begin to require signatures.

use super::SubmittedShare;
use super::counting::count_share;
use super::keeper::prepare_share;
use crate::callers::Caller;
use crate::context::NodeContext;
use crate::error::ServiceError;
use conclave_core::custody::require_signatures_digest;
use conclave_core::refusal::HandoverRefusal;
use conclave_core::{Change, Custody, Feature, Refusal, State, sha256};
use conclave_crypto::approval;
use std::collections::BTreeSet;

/// The digests of the links that the present custodians have signed or inherited. The next custodians inherit these, and no others.
pub(super) fn inherited_links(
    context: &NodeContext,
    now: &Custody,
) -> Result<BTreeSet<[u8; 32]>, ServiceError> {
    if now.signers().is_none() {
        return Ok(BTreeSet::new());
    }
    let cluster = context.config.cluster;
    Ok(context.replica.get()?.with_state(|state| {
        let signed = state.regions().linked().filter(|(decision, signatures)| {
            now.has_decided((cluster, approval::verify), decision, signatures)
        });
        signed
            .map(|(decision, _)| sha256(decision.as_bytes()))
            .collect()
    }))
}

/// Whether a share with this digest is for requiring signatures, and not for a handover.
pub(crate) fn is_for_signatures(context: &NodeContext, digest: &[u8]) -> bool {
    let is_it = |state: &State| proposal(context, state).is_some_and(|it| it.0 == digest);
    (context.replica.any()).is_some_and(|it| it.with_state(is_it))
}

/// Counts one share. With the last one that is needed, the cluster requires signatures.
pub(crate) async fn require_signatures(
    context: &NodeContext,
    caller: &Caller,
    digest: &[u8],
    submitted: SubmittedShare,
) -> Result<(), ServiceError> {
    let (replica, cluster) = (
        prepare_share(context, caller).await?,
        context.config.cluster,
    );
    let _turn = context.seal.turn.lock().await;
    let (custody, inherited) = replica.with_state(|state| {
        state.require(Feature::CustodianSignatures)?;
        let custody = state.custodians().check_requiring_signatures()?.clone();
        let approved = proposal(context, state).filter(|it| it.0 == digest);
        Ok::<_, Refusal>((custody, approved.ok_or(HandoverRefusal::NotFound)?.1))
    })?;
    if custody.signers().is_some() {
        return Ok(());
    }
    let step_to_approve = (&context.seal.approvals, digest);
    let counted = count_share(context, (caller, submitted), &custody, step_to_approve).await?;
    let Some(complete) = counted else {
        return Ok(());
    };
    let new = complete.require_signatures(cluster, custody, inherited)?;
    let committed = async {
        match context
            .write_as_node(Change::RequireSignatures(new.into()), caller.deadline)
            .await
        {
            // Another node was faster, or a region was linked meanwhile. The status shows which.
            Ok(_) | Err(ServiceError::Refused(Refusal::Conflict)) => {
                context.catch_up(&replica, caller.deadline).await.map(drop)
            }
            Err(error) => Err(error),
        }
    };
    committed.await.map_err(ServiceError::after_commit)
}

/// The digest that custodians approve now, and the links that the signers then inherit.
fn proposal(context: &NodeContext, state: &State) -> Option<([u8; 32], BTreeSet<[u8; 32]>)> {
    let links: Vec<_> = state.regions().linked().map(|(it, _)| it).collect();
    let set = (context.config.cluster, state.custody()?.set);
    let digest = require_signatures_digest(set, links.iter().map(String::as_str));
    Some((
        digest,
        links.iter().map(|it| sha256(it.as_bytes())).collect(),
    ))
}
