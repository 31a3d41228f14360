//! Gives a set of shares its signers: at a handover, and when the custodians of an existing cluster begin to require signatures.

use super::SubmittedShare;
use super::counting::count_share;
use super::keeper::{prepare_share, rebuild, share_set};
use crate::callers::Caller;
use crate::context::NodeContext;
use crate::error::{ServiceError, ShareProblem};
use crate::material::{anchor, check_anchor, keep_from_swap};
use conclave_core::custody::{RequireSignatures, Signers, require_signatures_digest};
use conclave_core::refusal::HandoverRefusal;
use conclave_core::{Change, Custody, Feature, Refusal, State, sha256};
use conclave_crypto::custodian::CustodianKey;
use conclave_crypto::{RootKey, Share, approval, share};
use std::collections::BTreeSet;

pub(super) fn key_ids(shares: &[Share]) -> Vec<[u8; 32]> {
    shares.iter().map(|it| CustodianKey::of(it).id()).collect()
}

/// The custody from which a handover begins. It inherits the links that the present custodians have signed or inherited, and no others.
pub(super) fn with_inherited_links(
    context: &NodeContext,
    now: &Custody,
    root_key: &RootKey,
) -> Result<Custody, ServiceError> {
    let (cluster, mut custody) = (context.config.cluster, now.clone());
    check_anchor(cluster, root_key, now)?;
    if let Some(signers) = &mut custody.later.signers {
        signers.inherited = context.replica.get()?.with_state(|state| {
            let signed = state.regions().linked().filter(|(decision, signatures)| {
                now.has_decided((cluster, approval::verify), decision, signatures)
            });
            signed.map(|(it, _)| sha256(it.as_bytes())).collect()
        });
    }
    Ok(custody)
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
    let (mut custody, inherited) = replica.with_state(|state| {
        state.require(Feature::CustodianSignatures)?;
        let custody = state.custodians().check_requiring_signatures()?.clone();
        let approved = proposal(context, state).filter(|it| it.0 == digest);
        Ok::<_, Refusal>((custody, approved.ok_or(HandoverRefusal::NotFound)?.1))
    })?;
    if custody.signers().is_some() {
        return Ok(());
    }
    let (set, step_to_approve) = (custody.set, (&context.seal.approvals, digest));
    let counted = count_share(context, (caller, submitted), &custody, step_to_approve).await?;
    let Some(complete) = counted else {
        return Ok(());
    };
    let root_key = rebuild(context, &custody, &complete)?;
    keep_from_swap(root_key.expose());
    let given: Vec<_> = complete.shares.values().collect();
    let all = share::complete(&given, &share_set(&custody));
    let keys = key_ids(&all.map_err(|it| ShareProblem::NotRebuilt {
        detail: it.to_string(),
    })?);
    drop(complete);
    custody.later.signers = Some(Signers {
        keys,
        inherited,
        ..Signers::default()
    });
    anchor(cluster, &root_key, &mut custody)?;
    drop(root_key);
    let new = RequireSignatures {
        set,
        signers: custody.signers().cloned().unwrap_or_default(),
        integrity_tag: custody.wrapped.integrity_key.tag,
    };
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
