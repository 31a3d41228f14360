//! Encrypts messages under one key and context.

use super::decision::{Chosen, Named};
use super::run::{ONE_EACH, Results, Use};
use crate::callers::{Caller, parallel};
use crate::error::ServiceError;
use crate::material::Unsealed;
use async_trait::async_trait;
use conclave_core::{Direction, EncryptionContext, Operation, State, UseRecord};
use conclave_crypto::MessagePrk;
use conclave_crypto::message::{self, Encrypting};
use conclave_env::{Entropy, Env};

#[derive(Clone, Copy)]
pub(crate) struct Plaintext<'a> {
    pub(crate) bytes: &'a [u8],
    pub(crate) aad: &'a [u8],
}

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
        env: &Env,
        unsealed: &Unsealed,
        chosen: &Chosen,
    ) -> Result<Results<Vec<u8>>, ServiceError> {
        encrypt_all(&*env.entropy, unsealed, chosen, self.context, &self.items).await
    }
}

pub(super) async fn encrypt_all(
    entropy: &dyn Entropy,
    unsealed: &Unsealed,
    chosen: &Chosen,
    context: &EncryptionContext,
    items: &[Plaintext<'_>],
) -> Result<Results<Vec<u8>>, ServiceError> {
    if items.is_empty() {
        return Ok(Vec::new());
    }
    let refused = |e| ServiceError::invalid("plaintext", e);
    let version = unsealed.ready(chosen.version_ref()).await?;
    let encrypting = Encrypting::new(version.suite()?, chosen.id, chosen.number, context);
    let encrypting = encrypting.map_err(refused)?;
    // Drawn together, because each draw is a call into the kernel.
    let mut salts = vec![0; 32 * items.len()];
    if version.suite()?.is_salted() {
        entropy.fill(&mut salts);
    }
    let salted: Vec<_> = items.iter().zip(salts.as_chunks::<32>().0).collect();
    let encrypt = |prk: &MessagePrk, item: &Plaintext<'_>, salt: &[u8; 32]| {
        let blob = encrypting.encrypt(prk, salt, item.aad, item.bytes);
        blob.map_err(refused)
    };
    if let Some(material) = version.material() {
        let encrypt = |(item, salt): &(&Plaintext<'_>, &[u8; 32])| {
            encrypt(&message::prk_software(material, salt), item, salt)
        };
        let bytes = items.iter().map(|it| it.bytes.len() + it.aad.len()).sum();
        return parallel::each_message(&chosen.asker, &salted, bytes, encrypt).await;
    }
    let prks = version.message_prks(salted.iter().map(|(_, salt)| **salt).collect());
    let prks = prks.await.into_iter().zip(salted);
    Ok(prks
        .map(|(prk, (item, salt))| encrypt(&prk?, item, salt))
        .collect())
}

pub(super) async fn encrypt_one(
    entropy: &dyn Entropy,
    unsealed: &Unsealed,
    chosen: &Chosen,
    context: &EncryptionContext,
    item: Plaintext<'_>,
) -> Result<Vec<u8>, ServiceError> {
    let mut encrypted = encrypt_all(entropy, unsealed, chosen, context, &[item]).await?;
    encrypted.pop().expect(ONE_EACH)
}
