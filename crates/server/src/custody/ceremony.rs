//! The ceremony: makes a root key, splits it, gives the shares to the custodians, and puts the KEKs into this node's HSM.

use super::keeper::{check_caller, close, open};
use crate::callers::Caller;
use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::material::{self, Keks, Unsealed, keep_from_swap, random};
use conclave_core::{
    Action, Change, ClusterId, Custodian, Custody, Generation, Later, PrincipalName, Refusal,
    SetId, outcome::Malformation,
};
use conclave_crypto::{RootKey, Share, ShareFile, ShareSet, encrypt_to, root, share};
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
    threshold: u8,
) -> Result<Ceremony, ServiceError> {
    let replica = context.replica.get()?;
    check_caller(&replica, caller, Action::InitCustody)?;
    context.check_takes_keys()?;
    context.check_state(&replica, caller.deadline).await?;
    let _turn = context.seal.turn.lock().await;
    let closings = context.seal.closings().await;
    let recipients = check_before(context, caller, &custodians, threshold).await?;
    let custodians = custodians.into_iter().zip(recipients).collect();
    let drawn = draw(context, custodians, threshold).await?;
    let cluster = context.config.cluster;
    let keys = Unsealed::open(&context.env, cluster, &drawn.custody, drawn.keks).await?;
    if let Err(error) = settle(context, caller, &drawn.custody).await {
        close(context, "the ceremony failed".to_owned()).await;
        return Err(error);
    }
    tracing::info!(threshold, "the root key was made");
    // The ceremony counts, so the shares are needed even if somebody has sealed the node meanwhile.
    if let Err(error) = open(context, keys, closings).await {
        tracing::warn!(%error, "the ceremony was held, and this node stays sealed");
    }
    let names = drawn.custody.custodians.iter().map(|it| it.name.clone());
    Ok(Ceremony {
        shares: names.zip(drawn.shares).collect(),
        custody: drawn.custody,
    })
}

/// A new root key that is not committed yet.
struct Drawn {
    /// The KEKs under the new root key, in this node's HSM.
    keks: Keks,
    custody: Custody,
    /// Each is encrypted to its custodian.
    shares: Vec<Vec<u8>>,
}

async fn draw(
    context: &NodeContext,
    custodians: Vec<(PrincipalName, String)>,
    threshold: u8,
) -> Result<Drawn, ServiceError> {
    let (env, cluster, generation) = (&context.env, context.config.cluster, Generation(1));
    let mut set_id = [0; 16];
    env.entropy.fill(&mut set_id);
    let count = u8::try_from(custodians.len()).unwrap_or(u8::MAX);
    let set = ShareSet {
        set_id: SetId(set_id),
        generation,
        threshold,
        count,
    };
    let root_key = RootKey::new(random(env, b"conclave/1/root-key").await?);
    keep_from_swap(root_key.expose());
    let shares = share::split(&root_key, &set);
    let shares = shares.map_err(|e| ServiceError::invalid("threshold", e))?;
    let proofs: Vec<_> = shares.iter().map(Share::proof).collect();
    let shares = encrypt(cluster, &custodians, set, shares)?;
    let check_value = root::check_value(&root_key, cluster, set.set_id, generation);
    let (wrapped, audit_verifier_key) =
        material::create(env, cluster, generation, &root_key).await?;
    let custodian = |((name, recipient), proof): ((PrincipalName, String), &[u8; 32])| {
        Custodian::new(name, recipient, proof)
    };
    let custody = Custody {
        set: set.set_id,
        generation,
        threshold,
        custodians: custodians.into_iter().zip(&proofs).map(custodian).collect(),
        check_value,
        wrapped,
        audit_verifier_key,
        later: Later::default(),
    };
    Ok(Drawn {
        keks: Keks::import(env, cluster, &custody, &root_key).await?,
        custody,
        shares,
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
    Ok(replica.with_state(|state| state.recipients(custodians))?)
}

fn encrypt(
    cluster: ClusterId,
    custodians: &[(PrincipalName, String)],
    set: ShareSet,
    shares: Vec<Share>,
) -> Result<Vec<Vec<u8>>, ServiceError> {
    let one = |((name, recipient), share): (&(PrincipalName, String), Share)| {
        let custodian = name.clone();
        let file = ShareFile {
            cluster,
            set,
            custodian,
            share,
        }
        .to_bytes();
        encrypt_to(recipient, file.expose())
            .map_err(|e| ServiceError::invalid("custodians", format!("recipient of {name}: {e}")))
    };
    custodians.iter().zip(shares).map(one).collect()
}
