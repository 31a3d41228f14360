//! Decrypts ciphertexts in the formats that other systems demand (docs/internals/format/foreign.md). The request names the key, the version
//! and the format. So no ciphertext can choose a format without commitment for a caller who did not ask for it.

use super::decision::{Chosen, Named};
use super::decrypt::Message;
use super::run::{ONE_EACH, Results, Use};
use super::vault;
use crate::callers::{Caller, parallel};
use crate::error::ServiceError;
use crate::material::{Ready, Unsealed};
use async_trait::async_trait;
use conclave_core::{Direction, EncryptionContext, Operation, State, UseRecord};
use conclave_crypto::message::Bare;
use conclave_crypto::{CryptoError, MessagePrk, SecretBytes};
use conclave_env::Env;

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
        _: &Env,
        unsealed: &Unsealed,
        chosen: &Chosen,
    ) -> Result<Results<SecretBytes>, ServiceError> {
        let version = unsealed.ready(chosen.version_ref()).await?;
        let context = match self.format {
            Format::Bare(context) => return self.open_bare(&version, chosen, context).await,
            Format::Vault(context) => context,
        };
        if !chosen.origin.is_vault() {
            return Err(ServiceError::Ciphertext(CryptoError::NotFromVault));
        }
        if chosen.algorithm.signing_rsa().is_some() {
            vault::check_no_aad(self.items.iter().map(|it| it.aad), vault::RSA_AAD)?;
            let ciphertexts: Vec<_> = self.items.iter().map(|it| it.blob).collect();
            return version.open_with_rsa(&ciphertexts).await;
        }
        let opener = version.vault_cipher(vault::keying(chosen.origin, context)?)?;
        let open = |it: &Message<'_>| {
            opener
                .open(it.blob, it.aad)
                .map_err(ServiceError::Ciphertext)
        };
        parallel::each_message(&chosen.asker, &self.items, self.bytes(), open).await
    }
}

impl DecryptForeign<'_> {
    fn bytes(&self) -> usize {
        let each = self.items.iter().map(|it| it.blob.len() + it.aad.len());
        each.sum()
    }

    async fn open_bare(
        &self,
        version: &Ready<'_>,
        chosen: &Chosen,
        context: &EncryptionContext,
    ) -> Result<Results<SecretBytes>, ServiceError> {
        let place = (version.suite()?, chosen.id, chosen.number);
        let parsed: Vec<_> = self.items.iter().map(|it| Bare::parse(it.blob)).collect();
        let salts = parsed.iter().flatten().map(|it| *it.salt).collect();
        let mut prks = version.message_prks(salts).await.into_iter();
        let keyed = parsed.into_iter().zip(&self.items).map(|(bare, item)| {
            let bare = bare.map_err(ServiceError::Ciphertext)?;
            Ok((bare, prks.next().expect(ONE_EACH)?, item.aad))
        });
        let keyed: Results<_> = keyed.collect();
        let open = |it: &Result<(Bare<'_>, MessagePrk, &[u8]), ServiceError>| {
            let (bare, prk, aad) = it.as_ref().map_err(Clone::clone)?;
            bare.open(prk, place, context, aad)
                .map_err(ServiceError::Ciphertext)
        };
        parallel::each_message(&chosen.asker, &keyed, self.bytes(), open).await
    }
}
