//! The ceremony: makes a root key, splits it, gives the shares to the custodians, and puts the KEKs into this node's HSM.

use super::keeper::{add_hsm_keks, check_caller, close, open};
use crate::callers::Caller;
use crate::context::NodeContext;
use crate::error::ServiceError;
use conclave_core::refusal::Malformation;
use conclave_core::{Change, Custody, Feature, Permission, PrincipalName, Refusal};
use conclave_keystore::{Unsealed, exits};
use std::collections::BTreeSet;

/// The result of a ceremony: for each custodian a share that only that custodian can read.
pub(crate) struct Ceremony {
    pub(crate) shares: Vec<(PrincipalName, Vec<u8>)>,
    pub(crate) custody: Custody,
}

/// Holds the ceremony on this node, which is unsealed afterwards, unless somebody seals it meanwhile. After an error
/// there is no new root key.
pub(crate) async fn hold_ceremony(
    context: &NodeContext,
    caller: &Caller,
    custodians: Vec<PrincipalName>,
    (threshold, requires_signatures): (u8, bool),
) -> Result<Ceremony, ServiceError> {
    let replica = context.replica.get()?;
    check_caller(&replica, caller, Permission::InitCustody)?;
    context.check_takes_keys()?;
    context.check_state(&replica, caller.deadline).await?;
    let _turn = context.seal.turn.lock().await;
    let closings = context.seal.closings().await;
    let recipients = check_before(context, caller, &custodians, threshold).await?;
    let custodians = custodians.into_iter().zip(recipients).collect();
    let (cluster, level) = (context.config.cluster, context.level()?);
    let terms = conclave_keystore::Ceremony {
        cluster,
        threshold,
        requires_signatures: requires_signatures && level.has(Feature::CustodianSignatures),
        has_service_secret: level.has(Feature::ServiceKeyRotation),
    };
    let (root, drawn) = exits::deal_first_shares(&context.keystore, terms, custodians).await?;
    let keks = root.import_keks(&drawn.custody).await?;
    let own = root.own_kek(&drawn.custody)?;
    drop(root);
    let unsealed = Unsealed::open(&context.keystore, cluster, &drawn.custody, keks).await?;
    add_hsm_keks(context, &unsealed, Some(own)).await;
    let names = drawn.custody.custodians.iter().map(|it| it.name.clone());
    let shares: Vec<_> = names.zip(drawn.shares).collect();
    // Before the commit, so that nobody sees the ceremony without its shares.
    *context.seal.dealt.lock() = Some((drawn.custody.set, shares.iter().cloned().collect()));
    if let Err(error) = settle(context, caller, &drawn.custody).await {
        close(context, "the ceremony failed".to_owned()).await;
        return Err(error);
    }
    tracing::info!(threshold, "the root key was made");
    // The ceremony counts, so the shares are needed even if somebody has sealed the node meanwhile.
    if let Err(error) = open(context, unsealed, closings).await {
        tracing::warn!(%error, "the ceremony was held, and this node stays sealed");
    }
    Ok(Ceremony {
        shares,
        custody: drawn.custody,
    })
}

/// Commits the result. If another node committed a later ceremony, that ceremony counts, and the shares of this one are
/// void.
async fn settle(
    context: &NodeContext,
    caller: &Caller,
    custody: &Custody,
) -> Result<(), ServiceError> {
    let change = Change::InitCustody(Box::new(custody.clone()));
    match context.write_here(caller, change).await {
        // A custodian has joined again meanwhile, with another recipient.
        Err(ServiceError::Refused(Refusal::Conflict)) => return Err(ServiceError::Contended),
        answer => answer?,
    };
    let replica = context.replica.get()?;
    let ours = |it: &Custody| it.set == custody.set;
    if replica.with_state(|state| state.custody().is_some_and(ours)) {
        Ok(())
    } else {
        Err(ServiceError::Refused(Refusal::StaleSet))
    }
}

/// Refuses early what `apply` would refuse, before the HSM is used. Returns the custodians' recipients.
async fn check_before(
    context: &NodeContext,
    caller: &Caller,
    custodians: &[PrincipalName],
    threshold: u8,
) -> Result<Vec<String>, ServiceError> {
    let names: BTreeSet<_> = custodians.iter().collect();
    let count = custodians.len();
    let numbers = (2..=255).contains(&count) && (2..=count).contains(&usize::from(threshold));
    if !numbers || names.len() != count {
        return Err(ServiceError::Refused(Refusal::Malformed(
            Malformation::Custody,
        )));
    }
    let replica = context.replica.get()?;
    context.catch_up(&replica, caller.deadline).await?;
    Ok(replica.with_state(|state| state.custodians().recipients(custodians))?)
}
