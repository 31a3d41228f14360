//! Encrypts messages under one key and context.

use super::decision::{Chosen, Named};
use super::run::{ONE_EACH, Use};
use crate::callers::Caller;
use crate::error::ServiceError;
use async_trait::async_trait;
use conclave_core::{Direction, EncryptionContext, Operation, State, UseRecord};
use conclave_keystore::{Computed, KeystoreError, Plaintext, Unsealed};

pub(crate) struct Encrypt<'a> {
    pub(crate) key: &'a Named,
    pub(crate) context: &'a EncryptionContext,
    pub(crate) items: Vec<Plaintext<'a>>,
}

#[async_trait]
impl Use for Encrypt<'_> {
    type Permit = Chosen;
    type Made = Vec<u8>;

    fn operation(&self) -> Operation {
        Operation::Encrypt
    }

    fn count(&self) -> usize {
        self.items.len()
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
    ) -> Result<Computed<Vec<u8>>, KeystoreError> {
        encrypt_all(unsealed, chosen, self.context, &self.items).await
    }
}

pub(super) async fn encrypt_all(
    unsealed: &Unsealed,
    chosen: &Chosen,
    context: &EncryptionContext,
    items: &[Plaintext<'_>],
) -> Result<Computed<Vec<u8>>, KeystoreError> {
    if items.is_empty() {
        return Ok(Vec::new());
    }
    let version = unsealed.ready(chosen.version_ref()).await?;
    version.encrypt(context, items).await
}

pub(super) async fn encrypt_one(
    unsealed: &Unsealed,
    chosen: &Chosen,
    context: &EncryptionContext,
    item: Plaintext<'_>,
) -> Result<Vec<u8>, KeystoreError> {
    let mut encrypted = encrypt_all(unsealed, chosen, context, &[item]).await?;
    encrypted.pop().expect(ONE_EACH)
}
