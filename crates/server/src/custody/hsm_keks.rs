//! Collects the shares with which custodians give the HSM KEK to another site, or take that site's (docs/adr/0080). The shares are the
//! decision: they count only for the fingerprint that each custodian has typed, so this needs no signatures and no trust in the state.

use super::SubmittedShare;
use super::counting::count_share;
use super::keeper::{clear_hsm, next_request, prepare_share};
use crate::callers::Caller;
use crate::context::NodeContext;
use crate::error::ServiceError;
use conclave_core::custody::{HsmKekEvent, HsmKekStep};
use conclave_core::{Change, Custody, CustodyEvent, Feature, Later, Refusal, State};
use conclave_keystore::{KeystoreError, Quorum, Unsealed, exits};
use std::collections::BTreeMap;

/// The step that a share with this digest is for. `None` if it is for something else.
pub(crate) fn hsm_kek_step(context: &NodeContext, digest: &[u8]) -> Option<HsmKekStep> {
    context.replica.any()?.with_state(|state| {
        let set = (context.config.cluster, state.custody()?.set);
        let sites = state.hsm_sites().map(|(_, it)| it.receiver.fingerprint());
        let steps = sites.flat_map(|it| [HsmKekStep::Give(it), HsmKekStep::Take(it)]);
        let mut steps = steps.chain([HsmKekStep::Load]);
        steps.find(|it| it.digest(set) == digest)
    })
}

/// Counts one share. With the last one that is needed, this node rebuilds the root key, and takes the step.
pub(crate) async fn approve_hsm_kek_step(
    context: &NodeContext,
    caller: &Caller,
    step: HsmKekStep,
    submitted: SubmittedShare,
) -> Result<(), ServiceError> {
    let replica = prepare_share(context, caller).await?;
    let _turn = context.seal.turn.lock().await;
    let (cluster, closings) = (context.config.cluster, context.seal.closings().await);
    let custody = replica.with_state(|state| {
        state.require(Feature::HsmKeysInRegions)?;
        state.custody().cloned().ok_or(Refusal::NoCustody)
    })?;
    let unsealed = context.unsealed()?;
    if (unsealed.set(), unsealed.generation()) != (custody.first_set(), custody.generation) {
        let rule = "this node still has an earlier root key: run `conclave custody unseal` first";
        return Err(ServiceError::invalid("share", rule));
    }
    // A client repeats a call that the HSM has failed, and the share would then begin another attempt.
    context.env.hsm.ping().await?;
    if matches!(step, HsmKekStep::Take(_)) && !context.env.hsm.keeps_keys() {
        return Err(KeystoreError::NotOffered {
            hsm: context.env.hsm.description(),
            algorithm: "keys of protection HSM",
        }
        .into());
    }
    let digest = step.digest((cluster, custody.set));
    let step_to_approve = (&context.seal.for_hsm_keks, &digest[..]);
    let counted = count_share(context, (caller, submitted), &custody, step_to_approve).await?;
    let Some(complete) = counted else {
        return Ok(());
    };
    let event = carry_out(context, (&unsealed, &custody), step, complete).await;
    {
        // Sealing does not wait for this work, so a KEK may have entered the HSM after the HSM was cleared.
        let now = context.seal.closings.lock().await;
        if *now != closings {
            clear_hsm(context).await;
        }
    }
    let event = event.inspect_err(|error| {
        tracing::warn!(%error, ?step, "the custodians' shares were spent in vain");
    })?;
    let change = Change::Custody(CustodyEvent::HsmKek(event.into()));
    let next = next_request(context, caller);
    let recorded = context.write_here(&next, change).await;
    // The audit log already has the share.
    recorded.map(drop).map_err(ServiceError::after_commit)
}

/// The root key and all KEKs are wiped when this returns.
async fn carry_out(
    context: &NodeContext,
    (unsealed, custody): (&Unsealed, &Custody),
    step: HsmKekStep,
    shares: Quorum,
) -> Result<HsmKekEvent, ServiceError> {
    let own = shares
        .rebuild(context.config.cluster, custody)?
        .own_kek(custody)?;
    drop(shares);
    let read = |state: &State| state.custodians().hsm_keks().clone();
    let keks = context.replica.get()?.with_state(read);
    let mut event = HsmKekEvent {
        step,
        own: unsealed.learn_hsm_receiver(&own)?,
        given: None,
        taken: BTreeMap::new(),
        later: Later::default(),
    };
    match step {
        HsmKekStep::Give(receiver) => {
            event.given = Some(exits::give_hsm_keks(&own, &keks, receiver)?);
        }
        HsmKekStep::Take(giver) => {
            let taking = unsealed.take_hsm_keks(custody, &own, &keks, giver);
            event.taken = taking.await?;
        }
        HsmKekStep::Load => {}
    }
    unsealed.load_hsm_keks(&own, &keks).await?;
    Ok(event)
}
