//! Collects the shares with which custodians approve a handover. With the last share that is needed, this node rebuilds the root
//! key and draws the new custody. The node need not be unsealed (docs/adr/0027).

use super::ceremony::{deal, new_root_key};
use super::keeper::{prepare_share, rebuild, refuse_share};
use super::signatures::with_inherited_links;
use super::{SubmittedShare, check_share};
use crate::callers::Caller;
use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::material::{self, Attempt, keep_from_swap};
use conclave_core::custody::{Drawn, Handover, HandoverKind, HandoverStep};
use conclave_core::refusal::HandoverRefusal;
use conclave_core::{AttemptId, Change, Custody, Generation, PrincipalName, Refusal};
use conclave_crypto::RootKey;
use conclave_crypto::custodian::CustodianKey;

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
    let mut attempt = Attempt::new(AttemptId(id.0), id);
    attempt.approves = digest.to_vec();
    let slot = &context.seal.approvals;
    let complete = attempt.count(slot, custody.threshold, &caller.principal, share);
    let Some(complete) = complete else {
        return Ok(());
    };
    let step = draw_and_sign(context, &custody, &handover, complete).await?;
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

/// The shares of `approvals` also give the keys with which their custodians sign the result.
async fn draw_and_sign(
    context: &NodeContext,
    now: &Custody,
    handover: &Handover,
    approvals: Attempt,
) -> Result<HandoverStep, ServiceError> {
    let root_key = rebuild(context, now, &approvals)?;
    keep_from_swap(root_key.expose());
    let (id, drawn) = (
        handover.id,
        Box::new(draw(context, now, handover, root_key).await?),
    );
    if now.signers().is_none() {
        return Ok(HandoverStep::Draw { id, drawn });
    }
    let statement = drawn.statement(handover, now);
    let keys = approvals.shares.values().map(CustodianKey::of);
    Ok(HandoverStep::DrawSigned {
        id,
        drawn,
        signatures: keys.map(|key| key.sign(&statement)).collect(),
    })
}

async fn draw(
    context: &NodeContext,
    now: &Custody,
    handover: &Handover,
    old_root: RootKey,
) -> Result<Drawn, ServiceError> {
    let (env, cluster) = (&context.env, context.config.cluster);
    let mut custody = with_inherited_links(context, now, &old_root)?;
    // A renewal may drop its old KEK before the new custody is in the log.
    custody.later.old_kek = None;
    let mut new_root = None;
    if handover.kind == HandoverKind::RotateRoot {
        new_root = Some(new_root_key(env).await?);
        custody.generation = Generation(now.generation.0.saturating_add(1));
    }
    let root_key = new_root.as_ref().unwrap_or(&old_root);
    if handover.kind != HandoverKind::Reshare {
        let (wrapped, old_kek) = material::renew(
            env,
            cluster,
            (now, &old_root),
            (custody.generation, root_key),
        )
        .await?;
        (custody.wrapped, custody.later.old_kek) = (wrapped, Some(old_kek));
    }
    if handover.kind == HandoverKind::RotateRoot {
        let overlap_ms = handover.replaces_secrets().then(|| handover.overlap_ms());
        let new = (custody.generation, root_key);
        let service = material::next_service(env, cluster, (now, &old_root), new, overlap_ms);
        custody.later.service = service.await?;
    }
    if handover.replaces_secrets() {
        material::replace_audit_key(env, cluster, &mut custody, root_key).await?;
    }
    if handover.kind == HandoverKind::RotateKek {
        material::anchor(cluster, root_key, &mut custody)?;
        return Ok(Drawn {
            custody,
            shares: Vec::new(),
        });
    }
    (custody.set, custody.threshold) = (handover.id, handover.threshold);
    deal(
        cluster,
        root_key,
        handover.recipients().map_err(Refusal::NotJoined)?,
        custody,
    )
}
