//! Makes and verifies signatures and codes under one version: on all cores, or with several calls to the HSM at a time.
//! Each method returns one result for each item, in order.

use super::Ready;
use super::loaded::Loaded;
use super::signing::signing_kind;
use crate::error::{Computed, KeystoreError};
use crate::limits::HSM_CALLS_AHEAD;
use crate::parallel;
use conclave_crypto::mac;
use conclave_crypto::sign::{Input, Scheme, VerifyingKey};
use conclave_env::Turn;
use futures::{StreamExt as _, stream};

/// A message, and its code.
pub type Coded<'a> = (&'a [u8], &'a [u8]);

/// What was signed, and its signature.
pub type Signed<'a> = (Input<'a>, &'a [u8]);

/// The results of these calls, in order. Several calls wait at the HSM at the same time.
pub(super) async fn ahead<T>(calls: Vec<impl Future<Output = T>>) -> Vec<T> {
    stream::iter(calls)
        .buffered(HSM_CALLS_AHEAD)
        .collect()
        .await
}

fn length(input: Input<'_>) -> usize {
    let (Input::Message(bytes) | Input::Digest(bytes)) = input;
    bytes.len()
}

impl Ready<'_> {
    /// For batches that take long: waits until all but a few of the caller's earlier batches are done. A single item
    /// does not wait for them.
    async fn in_line(&self, items: usize) -> Result<Option<Turn>, KeystoreError> {
        if items <= 1 {
            return Ok(None);
        }
        let batches = &self.unsealed.long_batches;
        Ok(Some(batches.take(self.version.asker, 1).await?))
    }

    pub async fn sign(
        &self,
        scheme: Scheme,
        inputs: &[Input<'_>],
    ) -> Result<Computed<Vec<u8>>, KeystoreError> {
        let asker = self.version.asker;
        match &*self.loaded {
            Loaded::Signing(signing) => {
                let sign = |input: &Input<'_>| {
                    let signed = signing.key.sign(scheme, *input);
                    signed.map_err(|error| self.not_signed(&error))
                };
                if !self.signs_long() {
                    let bytes = inputs.iter().copied().map(length).sum();
                    return parallel::each_input(asker, inputs, bytes, sign).await;
                }
                let _turn = self.in_line(inputs.len()).await?;
                parallel::each_long(asker, inputs, sign).await
            }
            Loaded::Hsm(key, _) => {
                let kind = signing_kind(self.version.algorithm).ok_or(KeystoreError::Outdated)?;
                let _turn = self.in_line(inputs.len()).await?;
                let signed = inputs.iter();
                let signed = signed.map(|input| self.sign_inside(*key, kind, scheme, *input));
                Ok(ahead(signed.collect()).await)
            }
            Loaded::Software(_) | Loaded::Receiving(_) => Err(KeystoreError::Outdated),
        }
    }

    /// Needs only the public key, and no HSM.
    pub async fn verify(
        &self,
        scheme: Scheme,
        any_salt: bool,
        items: &[Signed<'_>],
    ) -> Result<Computed<()>, KeystoreError> {
        let verifier = match &*self.loaded {
            Loaded::Signing(signing) => &signing.verifier,
            Loaded::Hsm(_, Some(verifier)) => &**verifier,
            Loaded::Hsm(_, None) | Loaded::Software(_) | Loaded::Receiving(_) => {
                return Err(KeystoreError::Outdated);
            }
        };
        let verify = |(input, signature): &Signed<'_>| {
            let verify = if any_salt {
                VerifyingKey::verify_any_salt
            } else {
                VerifyingKey::verify
            };
            let outcome = verify(verifier, scheme, *input, signature);
            outcome.map_err(|error| self.not_signed(&error))
        };
        // One signature alone needs no turn.
        if items.len() > 1
            && (self.verifies_long() || (any_salt && matches!(scheme, Scheme::RsaPss(_))))
        {
            let _turn = self.in_line(items.len()).await?;
            return parallel::each_long(self.version.asker, items, verify).await;
        }
        let bytes = items.iter().map(|(input, _)| length(*input)).sum();
        parallel::each_input(self.version.asker, items, bytes, verify).await
    }

    /// A code has 32, 48 or 64 bytes, depending on the key's hash.
    pub async fn mac(&self, messages: &[&[u8]]) -> Result<Computed<Vec<u8>>, KeystoreError> {
        let hash = self.mac_hash()?;
        match &*self.loaded {
            Loaded::Software(material) => {
                let make = |message: &&[u8]| {
                    let made = mac::generate(hash, material, message);
                    made.map_err(|error| self.refused(&error))
                };
                let bytes = messages.iter().map(|message| message.len()).sum();
                parallel::each_input(self.version.asker, messages, bytes, make).await
            }
            Loaded::Hsm(key, _) => {
                let made = messages.iter();
                let made = made.map(|message| self.mac_inside(*key, hash, message));
                Ok(ahead(made.collect()).await)
            }
            Loaded::Signing(_) | Loaded::Receiving(_) => Err(KeystoreError::Outdated),
        }
    }

    pub async fn verify_mac(&self, items: &[Coded<'_>]) -> Result<Computed<()>, KeystoreError> {
        let refused = |error| self.refused(&error);
        if let Loaded::Software(material) = &*self.loaded {
            let hash = self.mac_hash()?;
            let verify = |(message, code): &Coded<'_>| {
                mac::verify(hash, material, message, code).map_err(refused)
            };
            let bytes = items.iter().map(|(message, _)| message.len()).sum();
            return parallel::each_input(self.version.asker, items, bytes, verify).await;
        }
        let messages: Vec<_> = items.iter().map(|(message, _)| *message).collect();
        let made = self.mac(&messages).await?.into_iter().zip(items);
        let verified = made.map(|(made, (_, code))| mac::compare(&made?, code).map_err(refused));
        Ok(verified.collect())
    }
}
