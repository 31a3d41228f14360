//! Decrypts ciphertexts in the formats that other systems demand (docs/internals/format/foreign.md). The request names the key, the version
//! and the format. So no ciphertext can choose a format without commitment for a caller who did not ask for it.

use super::decision::{Chosen, Named};
use super::run::Use;
use super::vault;
use crate::callers::Caller;
use crate::error::ServiceError;
use async_trait::async_trait;
use conclave_core::{Direction, EncryptionContext, Operation, State, UseRecord};
use conclave_crypto::{CryptoError, SecretBytes};
use conclave_keystore::{Computed, KeystoreError, Message, Unsealed};

pub(crate) enum Format<'a> {
    Bare(EncryptionContext),
    /// With Vault's own context.
    Vault(&'a [u8]),
}

pub(crate) struct DecryptForeign<'a> {
    pub(crate) key: &'a Named,
    pub(crate) format: &'a Format<'a>,
    pub(crate) items: Vec<Message<'a>>,
}

#[async_trait]
impl Use for DecryptForeign<'_> {
    type Permit = Chosen;
    type Made = SecretBytes;

    fn operation(&self) -> Operation {
        Operation::DecryptForeign
    }

    fn count(&self) -> usize {
        self.items.len()
    }

    fn decide(
        &self,
        state: &State,
        caller: &Caller,
        record: &mut UseRecord,
    ) -> Result<Self::Permit, ServiceError> {
        match self.format {
            Format::Bare(context) => {
                record.context = context.clone();
                self.key.decide(state, caller, Direction::Process, record)
            }
            Format::Vault(context) => {
                let key = state.keys().named(&self.key.name);
                // Rules may see only a context that the ciphertext is bound to.
                if key.is_some_and(|(it, _)| it.info.fields().origin.is_derived()) {
                    record.context = vault::hashed(context);
                }
                self.key
                    .decide_as_vault(state, caller, Direction::Process, record)
            }
        }
    }

    async fn compute(
        &mut self,
        unsealed: &Unsealed,
        chosen: &Chosen,
    ) -> Result<Computed<SecretBytes>, KeystoreError> {
        let version = unsealed.ready(chosen.version_ref()).await?;
        let context = match self.format {
            Format::Bare(context) => return version.decrypt_bare(context, &self.items).await,
            Format::Vault(context) => context,
        };
        if !chosen.origin.is_vault() {
            return Err(KeystoreError::Ciphertext(CryptoError::NotFromVault));
        }
        if chosen.algorithm.signing_rsa().is_some() {
            vault::check_no_aad(self.items.iter().map(|it| it.aad), vault::RSA_AAD)?;
            let ciphertexts: Vec<_> = self.items.iter().map(|it| it.blob).collect();
            return version.open_with_rsa(&ciphertexts).await;
        }
        let keying = vault::keying(chosen.origin, context)?;
        version.decrypt_as_vault(keying, &self.items).await
    }
}
