//! The only ways in which a key leaves the keystore. All but the last encrypt it for a recipient whom the caller names, so the caller
//! must have checked that recipient. The threat model lists the callers, and `.ci/wall` keeps that list true.

use crate::error::KeystoreError;
use crate::keystore::Keystore;
use crate::root::{Ceremony, Quorum, Root};
use crate::unsealed::{Lacking, OwnKek, Plaintext, Unsealed, VersionRef};
use conclave_core::custody::{Drawn, Handover, HandoverStep, HsmKeks, Parcel};
use conclave_core::regions::{Reply, Update};
use conclave_core::{
    ClusterId, Custody, EncryptionContext, Fingerprint, Later, PrincipalName, SetId,
};
use conclave_crypto::oaep::EncryptingKey;
use conclave_crypto::{KeyMaterial, SecretBytes, backup_identity, rsa_aes};
use std::collections::BTreeSet;

/// What wraps an exported version.
pub enum Wrapping<'a> {
    /// RSA encrypts the material itself.
    Rsa(&'a EncryptingKey),
    /// RSA encrypts an AES key, which wraps the material.
    RsaAes(&'a EncryptingKey),
    /// A version of this cluster encrypts the material as a message.
    Version(VersionRef<'a>, &'a EncryptionContext),
}

/// Exports a version with protection SOFTWARE. Fails for material that is locked in, whatever the state says of its key.
pub async fn export(
    unsealed: &Unsealed,
    version: VersionRef<'_>,
    wrapping: Wrapping<'_>,
) -> Result<Vec<u8>, KeystoreError> {
    let material = unsealed.give_out(version)?;
    match wrapping {
        Wrapping::Rsa(key) => {
            let wrapped = key.encrypt(material.expose());
            wrapped.map_err(|error| KeystoreError::invalid("method", error))
        }
        Wrapping::RsaAes(key) => {
            let _turn = unsealed.turn_at_hsm(version.asker, 1).await?;
            let ephemeral = unsealed.keystore.random(b"conclave/1/export").await?;
            let wrapped = rsa_aes::wrap(key, &KeyMaterial::new(ephemeral), &material);
            wrapped.map_err(|error| KeystoreError::invalid("public_key", error))
        }
        Wrapping::Version(under, context) => {
            let (bytes, under) = (material.expose(), unsealed.ready(under).await?);
            let mut wrapped = under
                .encrypt(context, &[Plaintext { bytes, aad: &[] }])
                .await?;
            wrapped.pop().expect("the one item has a result")
        }
    }
}

/// At home: wraps the versions in a reply for the region that has `receiving_key`, and adds the service keys that it lacks.
pub fn send_to_region(
    unsealed: &Unsealed,
    reply: &mut Reply,
    receiving_key: &[u8],
    lacking: Option<Lacking>,
) -> Result<(), KeystoreError> {
    let is_key = |update: &Update| matches!(update, Update::Key(_));
    if lacking.is_none() && !reply.updates.iter().any(is_key) {
        return Ok(());
    }
    let key = unsealed.wrap_items(reply, receiving_key)?;
    if let Some(lacking) = lacking {
        let keys = unsealed.wrap_credential_keys(&key, lacking);
        reply.updates.insert(0, keys);
    }
    Ok(())
}

/// In a region: wraps the versions in `items` for the home that has `receiving_key`.
pub fn hand_back(
    unsealed: &Unsealed,
    items: &mut Reply,
    receiving_key: &[u8],
) -> Result<(), KeystoreError> {
    unsealed.wrap_items(items, receiving_key).map(drop)
}

/// Wraps all HSM KEKs of this cluster for the site with this fingerprint.
pub fn give_hsm_keks(
    own: &OwnKek,
    keks: &HsmKeks,
    receiver: Fingerprint,
) -> Result<Parcel, KeystoreError> {
    let unknown = || KeystoreError::invalid("fingerprint", "no linked site has it");
    let key = &keks.site(receiver).ok_or_else(unknown)?.receiver.key;
    let taken = keks.taken.iter().map(|(name, kek)| own.fetch(*name, kek));
    let taken = taken.collect::<Result<Vec<_>, _>>()?;
    let wrapped = own.kek.wrap_for(key, own.keystore.entropy.draw(), &taken);
    let names = keks.taken.keys().copied();
    Ok(Parcel {
        keks: names.chain([own.fingerprint()?]).collect(),
        wrapped: wrapped.map_err(|why| KeystoreError::invalid("fingerprint", why))?,
        later: Later::default(),
    })
}

/// Generates a root key, and encrypts a share of it to the age recipient of each custodian.
pub async fn deal_first_shares(
    keystore: &Keystore,
    ceremony: Ceremony,
    custodians: Vec<(PrincipalName, String)>,
) -> Result<(Root, Drawn), KeystoreError> {
    let (root, custody) = Root::first(keystore, ceremony).await?;
    let drawn = root.deal(custodians, custody)?;
    Ok((root, drawn))
}

/// Carries out a handover that the quorum has approved, and encrypts any new shares to the recipients that `handover` names.
pub async fn deal_next_shares(
    approvals: Quorum,
    cluster: ClusterId,
    now: &Custody,
    handover: &Handover,
    inherited_links: BTreeSet<[u8; 32]>,
) -> Result<HandoverStep, KeystoreError> {
    let root = approvals.rebuild(cluster, now)?;
    let drawn = root.hand_over(now, handover, inherited_links).await?;
    Ok(approvals.sign(now, handover, drawn))
}

/// Derives the identities that open the backups of these sets, in clear. They change with the audit key, so an intruder opens no
/// backup from after the replacement of the secrets.
pub fn backup_identities(unsealed: &Unsealed, sets: &[SetId]) -> SecretBytes {
    backup_identity::identities(&unsealed.audit_seed, sets)
}
