//! A key version whose material is loaded, and what can be done with it.

use super::loaded::Loaded;
use super::{Unsealed, VersionRef};
use crate::error::KeystoreError;
use crate::limits::HSM_CALLS_AHEAD;
use conclave_core::Protection;
use conclave_core::algorithm::Mechanism;
use conclave_crypto::{CryptoError, Hash, MessagePrk, PrivateMaterial, Suite, message};
use std::sync::Arc;
use zeroize::Zeroizing;

pub struct Ready<'a> {
    pub(super) unsealed: &'a Unsealed,
    pub(super) version: VersionRef<'a>,
    pub(super) loaded: Arc<Loaded>,
}

impl Ready<'_> {
    /// The suite of the version's messages. The rules refuse keys that do not encrypt messages earlier.
    pub(super) fn suite(&self) -> Result<Suite, KeystoreError> {
        match (self.version.algorithm.mechanism(), self.version.protection) {
            (Mechanism::Aes128Gcm | Mechanism::Aes256Gcm, Protection::Software) => {
                Ok(Suite::Aes256GcmHkdf)
            }
            (Mechanism::Aes256Gcm, Protection::Hsm) => Ok(Suite::Aes256GcmHsm),
            (Mechanism::Aes256GcmSiv, Protection::Software) => Ok(Suite::Aes256GcmSivHkdf),
            (Mechanism::ChaCha20Poly1305 | Mechanism::XChaCha20Poly1305, Protection::Software) => {
                Ok(Suite::ChaCha20Poly1305Hkdf)
            }
            _ => Err(KeystoreError::Outdated),
        }
    }

    /// The version's material, unless it is inside the HSM.
    pub(super) fn material(&self) -> Option<&PrivateMaterial> {
        match &*self.loaded {
            Loaded::Software(material) => Some(material),
            Loaded::Signing(_) | Loaded::Receiving(_) | Loaded::Hsm(..) => None,
        }
    }

    /// The pseudorandom keys of messages with these salts, in order. An HSM gets several calls at a time.
    pub(super) async fn message_prks(
        &self,
        salts: Vec<[u8; 32]>,
    ) -> Vec<Result<MessagePrk, KeystoreError>> {
        let mut prks = Vec::with_capacity(salts.len());
        for salts in salts.chunks(HSM_CALLS_AHEAD) {
            match self.some_prks(salts).await {
                Ok(some) => prks.extend(some.into_iter().map(Ok)),
                Err(error) => prks.extend(salts.iter().map(|_| Err(error.clone()))),
            }
        }
        prks
    }

    async fn some_prks(&self, salts: &[[u8; 32]]) -> Result<Vec<MessagePrk>, KeystoreError> {
        match &*self.loaded {
            Loaded::Software(material) => {
                let prk = |salt| message::prk_software(material, salt);
                Ok(salts.iter().map(prk).collect())
            }
            Loaded::Hsm(key, _) => {
                let labels: Vec<_> = salts.iter().map(message::prk_hsm_message).collect();
                let labels: Vec<&[u8]> = labels.iter().map(|label| &label[..]).collect();
                let mut out = Zeroizing::new(vec![0; 32 * salts.len()]);
                self.hmac(*key, Hash::Sha256, &labels, &mut out).await?;
                let prk = |bytes: &[u8]| MessagePrk::from_fn(|prk| prk.copy_from_slice(bytes));
                Ok(out.chunks(32).map(prk).collect())
            }
            Loaded::Signing(_) | Loaded::Receiving(_) => Err(KeystoreError::Outdated),
        }
    }

    pub(super) fn mac_hash(&self) -> Result<Hash, KeystoreError> {
        let Mechanism::Mac(hash) = self.version.algorithm.mechanism() else {
            return Err(KeystoreError::Outdated);
        };
        Ok(hash)
    }

    pub(super) fn refused(&self, error: &CryptoError) -> KeystoreError {
        if *error == CryptoError::WrongMac {
            KeystoreError::MacInvalid {
                key: self.version.name.to_string(),
                version: self.version.number.0,
            }
        } else {
            KeystoreError::invalid("message", error)
        }
    }
}
