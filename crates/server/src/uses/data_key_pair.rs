//! Key pairs for use outside the cluster.

use super::decision::{Chosen, Named};
use super::encrypt::encrypt_one;
use super::run::Use;
use crate::callers::Caller;
use crate::error::ServiceError;
use async_trait::async_trait;
use conclave_core::{Algorithm, Direction, EncryptionContext, Operation, State, UseRecord};
use conclave_crypto::PrivateMaterial;
use conclave_keystore::{Computed, KeystoreError, Plaintext, Unsealed};
use std::sync::Arc;

pub(crate) struct DrawPair<'a> {
    pub(crate) key: Named,
    pub(crate) algorithm: Algorithm,
    pub(crate) context: &'a EncryptionContext,
    pub(crate) aad: &'a [u8],
    /// The private and the public key. Kept if the use is decided again, because drawing primes takes long.
    pub(crate) pair: Option<Arc<(PrivateMaterial, Vec<u8>)>>,
}

#[async_trait]
impl Use for DrawPair<'_> {
    type Permit = Chosen;
    /// The pair, and the ciphertext of the private key.
    type Made = (Arc<(PrivateMaterial, Vec<u8>)>, Vec<u8>);

    fn operation(&self) -> Operation {
        Operation::GenerateDataKeyPair
    }

    fn decide(
        &self,
        state: &State,
        caller: &Caller,
        record: &mut UseRecord,
    ) -> Result<Chosen, ServiceError> {
        record.context = self.context.clone();
        self.key.decide(state, caller, Direction::Protect, record)
    }

    async fn compute(
        &mut self,
        unsealed: &Unsealed,
        chosen: &Chosen,
    ) -> Result<Computed<Self::Made>, KeystoreError> {
        let pair = if let Some(pair) = self.pair.take() {
            pair
        } else {
            let pair = unsealed.pair_for_outside(self.algorithm, &chosen.asker);
            Arc::new(pair.await?)
        };
        let pair = self.pair.insert(pair);
        let item = Plaintext {
            bytes: pair.0.expose(),
            aad: self.aad,
        };
        let encrypted = encrypt_one(unsealed, chosen, self.context, item).await?;
        Ok(vec![Ok((pair.clone(), encrypted))])
    }
}
