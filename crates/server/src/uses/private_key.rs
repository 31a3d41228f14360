//! Uses of a private key on something that others made with its public half: decryption, decapsulation and agreement.

use super::decision::{Chosen, Named};
use super::run::Use;
use crate::callers::Caller;
use crate::error::ServiceError;
use async_trait::async_trait;
use conclave_core::{Direction, Operation, State, UseRecord};
use conclave_crypto::{OaepHash, SecretBytes};
use conclave_keystore::{Computed, KeystoreError, Unsealed};

/// The input that others made. They made it outside the cluster, so it has no context.
pub(crate) enum Received {
    /// For RSA-OAEP.
    Ciphertext {
        bytes: Vec<u8>,
        label: Vec<u8>,
        hash: Option<OaepHash>,
    },
    /// An ML-KEM ciphertext.
    Encapsulated(Vec<u8>),
    /// For an agreement, in DER. It is parsed inside the use, so that the audit log shows callers who try bad points.
    PublicKey(Vec<u8>),
}

pub(crate) struct UsePrivateKey {
    pub(crate) key: Named,
    pub(crate) received: Received,
}

#[async_trait]
impl Use for UsePrivateKey {
    type Permit = Chosen;
    type Made = SecretBytes;

    fn operation(&self) -> Operation {
        match self.received {
            Received::Ciphertext { .. } => Operation::AsymmetricDecrypt,
            Received::Encapsulated(_) => Operation::Decapsulate,
            Received::PublicKey(_) => Operation::DeriveSharedSecret,
        }
    }

    fn decide(
        &self,
        state: &State,
        caller: &Caller,
        record: &mut UseRecord,
    ) -> Result<Chosen, ServiceError> {
        self.key.decide(state, caller, Direction::Process, record)
    }

    async fn compute(
        &mut self,
        unsealed: &Unsealed,
        chosen: &Chosen,
    ) -> Result<Computed<SecretBytes>, KeystoreError> {
        let version = unsealed.ready(chosen.version_ref()).await?;
        let secret = match &self.received {
            Received::Ciphertext { bytes, label, hash } => {
                version.decrypt_oaep(*hash, bytes, label).await?
            }
            Received::Encapsulated(bytes) => {
                SecretBytes::from_vec(version.decapsulate(bytes)?.expose().to_vec())
            }
            Received::PublicKey(peer) => version.agree(peer).await?,
        };
        Ok(vec![Ok(secret)])
    }
}
