//! Generates a root key, and splits it into shares for the custodians.

use super::Root;
use crate::error::KeystoreError;
use crate::keystore::Keystore;
use crate::unsealed::{anchor, check_value, create, first_service};
use conclave_core::custody::{Drawn, Signers};
use conclave_core::{ClusterId, Custodian, Custody, Generation, Later, PrincipalName, SetId};
use conclave_crypto::custodian::CustodianKey;
use conclave_crypto::{RootKey, Share, ShareFile, ShareSet, encrypt_to, share};

/// The terms of a cluster's first root key.
#[derive(Clone, Copy)]
pub struct Ceremony {
    pub cluster: ClusterId,
    pub threshold: u8,
    pub requires_signatures: bool,
    /// Otherwise the integrity key takes its place.
    pub has_service_secret: bool,
}

impl Root {
    /// Generates a first root key and its custody, which has no custodians yet.
    pub(crate) async fn first(
        keystore: &Keystore,
        ceremony: Ceremony,
    ) -> Result<(Self, Custody), KeystoreError> {
        let (cluster, set, generation) = (
            ceremony.cluster,
            SetId(keystore.entropy.draw()),
            Generation(1),
        );
        let root = Self::generate(keystore, cluster).await?;
        let (wrapped, audit_verifier_key) =
            create(keystore, cluster, generation, &root.key).await?;
        let mut custody = Custody {
            set,
            generation,
            threshold: ceremony.threshold,
            custodians: Vec::new(),
            check_value: [0; 32],
            wrapped,
            audit_verifier_key,
            later: Later::default(),
        };
        custody.later.signers = ceremony.requires_signatures.then(Signers::default);
        if ceremony.has_service_secret {
            let service = first_service(keystore, (cluster, generation), &root.key);
            custody.later.service = Some(service.await?);
        }
        Ok((root, custody))
    }

    pub(super) async fn generate(
        keystore: &Keystore,
        cluster: ClusterId,
    ) -> Result<Self, KeystoreError> {
        let key = RootKey::new(keystore.random(b"conclave/1/root-key").await?);
        Ok(Self::new(keystore, cluster, key))
    }

    /// Splits the root key, and encrypts each share to the recipient of its custodian. Gives `custody` its custodians, their signing
    /// keys, and its check value.
    pub(crate) fn deal(
        &self,
        custodians: Vec<(PrincipalName, String)>,
        mut custody: Custody,
    ) -> Result<Drawn, KeystoreError> {
        let (cluster, set) = (self.cluster, share_set(&custody, custodians.len()));
        let shares = share::split(&self.key, &set);
        let shares = shares.map_err(|error| KeystoreError::invalid("threshold", error))?;
        let proofs: Vec<_> = shares.iter().map(Share::proof).collect();
        if let Some(signers) = &mut custody.later.signers {
            signers.keys = key_ids(&shares);
        }
        anchor(cluster, &self.key, &mut custody)?;
        let encrypt = |((name, recipient), share): (&(PrincipalName, String), Share)| {
            let custodian = name.clone();
            let file = ShareFile {
                cluster,
                set,
                custodian,
                share,
            };
            encrypt_to(recipient, file.to_bytes().expose()).map_err(|error| {
                KeystoreError::invalid("custodians", format!("recipient of {name}: {error}"))
            })
        };
        let shares = custodians.iter().zip(shares).map(encrypt);
        let shares = shares.collect::<Result<_, _>>()?;
        let custodians = custodians.into_iter().zip(&proofs);
        custody.custodians = custodians
            .map(|((name, recipient), proof)| Custodian::new(name, recipient, proof))
            .collect();
        custody.check_value = check_value(&self.key, cluster, &custody);
        Ok(Drawn { custody, shares })
    }
}

pub(super) fn share_set(custody: &Custody, custodians: usize) -> ShareSet {
    ShareSet {
        set_id: custody.set,
        generation: custody.generation,
        threshold: custody.threshold,
        count: u8::try_from(custodians).unwrap_or(u8::MAX),
    }
}

pub(super) fn key_ids(shares: &[Share]) -> Vec<[u8; 32]> {
    shares
        .iter()
        .map(|share| CustodianKey::of(share).id())
        .collect()
}
