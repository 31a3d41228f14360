//! Encrypts with the public half of a key, for protocols whose clients expect this of the service.

use super::decision::{Chosen, Named};
use super::run::Use;
use crate::callers::Caller;
use crate::error::ServiceError;
use async_trait::async_trait;
use conclave_core::{Direction, Operation, State, UseRecord};
use conclave_crypto::OaepHash;
use conclave_keystore::{Computed, KeystoreError, Unsealed, parallel};

pub(crate) struct UsePublicKey<'a> {
    pub(crate) key: Named,
    pub(crate) hash: Option<OaepHash>,
    pub(crate) plaintext: &'a [u8],
}

#[async_trait]
impl Use for UsePublicKey<'_> {
    type Permit = Chosen;
    type Made = Vec<u8>;

    fn operation(&self) -> Operation {
        Operation::AsymmetricEncrypt
    }

    fn decide(
        &self,
        state: &State,
        caller: &Caller,
        record: &mut UseRecord,
    ) -> Result<Chosen, ServiceError> {
        self.key.decide(state, caller, Direction::Protect, record)
    }

    async fn compute(
        &mut self,
        unsealed: &Unsealed,
        chosen: &Chosen,
    ) -> Result<Computed<Vec<u8>>, KeystoreError> {
        let version = unsealed.ready(chosen.version_ref()).await?;
        let encrypt = || version.encrypt_oaep(self.hash, self.plaintext);
        Ok(vec![parallel::long(&chosen.asker, encrypt).await?])
    }
}
