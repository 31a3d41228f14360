//! The ceremony: makes a root key, splits it, gives the shares to the custodians, and puts the KEKs into this node's HSM.

use super::keeper::{add_hsm_keks, check_caller, close, open};
use super::signatures::key_ids;
use crate::callers::Caller;
use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::material::{self, Keks, Unsealed, keep_from_swap, own_hsm_kek, random};
use conclave_core::custody::{Drawn, Signers};
use conclave_core::refusal::Malformation;
use conclave_core::{
    Act, Change, ClusterId, Custodian, Custody, Feature, Generation, Later, PrincipalName, Refusal,
    SetId,
};
use conclave_crypto::hsm_kek::HsmKek;
use conclave_crypto::{RootKey, Share, ShareFile, ShareSet, encrypt_to, share};
use conclave_env::Env;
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
    check_caller(&replica, caller, Act::InitCustody)?;
    context.check_takes_keys()?;
    context.check_state(&replica, caller.deadline).await?;
    let _turn = context.seal.turn.lock().await;
    let closings = context.seal.closings().await;
    let recipients = check_before(context, caller, &custodians, threshold).await?;
    let custodians = custodians.into_iter().zip(recipients).collect();
    let is_signed = requires_signatures && context.level()?.has(Feature::CustodianSignatures);
    let signers = is_signed.then(Signers::default);
    let (drawn, keks, own) = draw(context, custodians, threshold, signers).await?;
    let cluster = context.config.cluster;
    let unsealed = Unsealed::open(&context.env, cluster, &drawn.custody, keks).await?;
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

/// A new root key that is not committed yet, and its KEKs in this node's HSM.
async fn draw(
    context: &NodeContext,
    custodians: Vec<(PrincipalName, String)>,
    threshold: u8,
    signers: Option<Signers>,
) -> Result<(Drawn, Keks, HsmKek), ServiceError> {
    let (env, cluster) = (&context.env, context.config.cluster);
    let (root_key, mut custody) = new_custody(env, cluster, threshold).await?;
    custody.later.signers = signers;
    if context.level()?.has(Feature::ServiceKeyRotation) {
        let service = material::first_service(env, (cluster, custody.generation), &root_key);
        custody.later.service = Some(service.await?);
    }
    let drawn = deal(cluster, &root_key, custodians, custody)?;
    let keks = Keks::import(env, cluster, &drawn.custody, &root_key).await?;
    let own = own_hsm_kek(cluster, &drawn.custody, &root_key)?;
    Ok((drawn, keks, own))
}

/// A first root key, and its custody, which has no custodians yet.
pub(super) async fn new_custody(
    env: &Env,
    cluster: ClusterId,
    threshold: u8,
) -> Result<(RootKey, Custody), ServiceError> {
    let (set, generation) = (SetId(env.entropy.draw()), Generation(1));
    let root_key = new_root_key(env).await?;
    let (wrapped, audit_verifier_key) =
        material::create(env, cluster, generation, &root_key).await?;
    let custody = Custody {
        set,
        generation,
        threshold,
        custodians: Vec::new(),
        check_value: [0; 32],
        wrapped,
        audit_verifier_key,
        later: Later::default(),
    };
    Ok((root_key, custody))
}

pub(super) async fn new_root_key(env: &Env) -> Result<RootKey, ServiceError> {
    let root_key = RootKey::new(random(env, b"conclave/1/root-key").await?);
    keep_from_swap(root_key.expose());
    Ok(root_key)
}

/// Splits the root key, and gives `custody` its custodians, their signing keys, and its check value.
pub(super) fn deal(
    cluster: ClusterId,
    root_key: &RootKey,
    custodians: Vec<(PrincipalName, String)>,
    mut custody: Custody,
) -> Result<Drawn, ServiceError> {
    let set = ShareSet {
        set_id: custody.set,
        generation: custody.generation,
        threshold: custody.threshold,
        count: u8::try_from(custodians.len()).unwrap_or(u8::MAX),
    };
    let shares = share::split(root_key, &set).map_err(|e| ServiceError::invalid("threshold", e))?;
    let proofs: Vec<_> = shares.iter().map(Share::proof).collect();
    if let Some(signers) = &mut custody.later.signers {
        signers.keys = key_ids(&shares);
    }
    material::anchor(cluster, root_key, &mut custody)?;
    let shares = encrypt(cluster, &custodians, set, shares)?;
    let custodians = custodians.into_iter().zip(&proofs);
    custody.custodians = custodians
        .map(|((name, recipient), proof)| Custodian::new(name, recipient, proof))
        .collect();
    custody.check_value = material::check_value(root_key, cluster, &custody);
    Ok(Drawn { custody, shares })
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
