//! Encrypts and decrypts messages under one version and one context (docs/internals/format/message.md).

use super::Ready;
use crate::error::{Computed, KeystoreError};
use crate::parallel;
use conclave_core::EncryptionContext;
use conclave_crypto::message::{self, Bare, Encrypting};
use conclave_crypto::{CryptoError, Header, MessagePrk, SecretBytes};

const ONE_EACH: &str = "there is one key for each salt";

#[derive(Clone, Copy)]
pub struct Plaintext<'a> {
    pub bytes: &'a [u8],
    pub aad: &'a [u8],
}

#[derive(Clone, Copy)]
pub struct Message<'a> {
    pub blob: &'a [u8],
    pub aad: &'a [u8],
}

impl Plaintext<'_> {
    pub(super) fn bytes_of(items: &[Self]) -> usize {
        items
            .iter()
            .map(|item| item.bytes.len() + item.aad.len())
            .sum()
    }
}

impl Message<'_> {
    pub(super) fn bytes_of(items: &[Self]) -> usize {
        items
            .iter()
            .map(|item| item.blob.len() + item.aad.len())
            .sum()
    }
}

impl Ready<'_> {
    pub async fn encrypt(
        &self,
        context: &EncryptionContext,
        items: &[Plaintext<'_>],
    ) -> Result<Computed<Vec<u8>>, KeystoreError> {
        let refused = |error| KeystoreError::invalid("plaintext", error);
        let (suite, version) = (self.suite()?, self.version);
        let encrypting = Encrypting::new(suite, version.id, version.number, context);
        let encrypting = encrypting.map_err(refused)?;
        // Drawn together, because each draw is a call into the kernel.
        let mut salts = vec![0; 32 * items.len()];
        if suite.is_salted() {
            self.unsealed.keystore.entropy.fill(&mut salts);
        }
        let salted: Vec<_> = items.iter().zip(salts.as_chunks::<32>().0).collect();
        let encrypt = |prk: &MessagePrk, item: &Plaintext<'_>, salt: &[u8; 32]| {
            let blob = encrypting.encrypt(prk, salt, item.aad, item.bytes);
            blob.map_err(refused)
        };
        if let Some(material) = self.material() {
            let encrypt = |(item, salt): &(&Plaintext<'_>, &[u8; 32])| {
                encrypt(&message::prk_software(material, salt), item, salt)
            };
            let bytes = Plaintext::bytes_of(items);
            return parallel::each_message(version.asker, &salted, bytes, encrypt).await;
        }
        let prks = self.message_prks(salted.iter().map(|(_, salt)| **salt).collect());
        let prks = prks.await.into_iter().zip(salted);
        Ok(prks
            .map(|(prk, (item, salt))| encrypt(&prk?, item, salt))
            .collect())
    }

    /// Decrypts messages. With `opens_unbound`, a version with protection SOFTWARE also opens messages that have no context.
    pub async fn decrypt(
        &self,
        context: &EncryptionContext,
        opens_unbound: bool,
        items: &[Message<'_>],
    ) -> Result<Computed<SecretBytes>, KeystoreError> {
        if let Some(material) = self.material() {
            let open_in = |context: &EncryptionContext, item: &Message<'_>| {
                let prk = message::prk_software(material, self.header_of(item)?.salt());
                message::open(&prk, item.blob, context, item.aad).map_err(KeystoreError::Ciphertext)
            };
            let open = |item: &Message<'_>| match open_in(context, item) {
                Err(_) if opens_unbound => open_in(&EncryptionContext::default(), item),
                opened => opened,
            };
            let bytes = Message::bytes_of(items);
            return parallel::each_message(self.version.asker, items, bytes, open).await;
        }
        let headers: Vec<_> = items.iter().map(|item| self.header_of(item)).collect();
        let salts = headers.iter().flatten().map(|header| *header.salt());
        let mut prks = self.message_prks(salts.collect()).await.into_iter();
        let open = |(item, header): (&Message<'_>, Result<Header, KeystoreError>)| {
            header?;
            let prk = prks.next().expect(ONE_EACH)?;
            message::open(&prk, item.blob, context, item.aad).map_err(KeystoreError::Ciphertext)
        };
        Ok(items.iter().zip(headers).map(open).collect())
    }

    /// Decrypts messages that have no header (docs/internals/format/foreign.md).
    pub async fn decrypt_bare(
        &self,
        context: &EncryptionContext,
        items: &[Message<'_>],
    ) -> Result<Computed<SecretBytes>, KeystoreError> {
        let place = (self.suite()?, self.version.id, self.version.number);
        let parsed: Vec<_> = items.iter().map(|item| Bare::parse(item.blob)).collect();
        let salts = parsed.iter().flatten().map(|bare| *bare.salt).collect();
        let mut prks = self.message_prks(salts).await.into_iter();
        let keyed = parsed.into_iter().zip(items).map(|(bare, item)| {
            let bare = bare.map_err(KeystoreError::Ciphertext)?;
            Ok((bare, prks.next().expect(ONE_EACH)?, item.aad))
        });
        let keyed: Computed<_> = keyed.collect();
        let open = |keyed: &Result<(Bare<'_>, MessagePrk, &[u8]), KeystoreError>| {
            let (bare, prk, aad) = keyed.as_ref().map_err(Clone::clone)?;
            bare.open(prk, place, context, aad)
                .map_err(KeystoreError::Ciphertext)
        };
        parallel::each_message(self.version.asker, &keyed, Message::bytes_of(items), open).await
    }

    fn header_of(&self, item: &Message<'_>) -> Result<Header, KeystoreError> {
        let header = Header::parse(item.blob).map_err(KeystoreError::Ciphertext)?;
        if header.suite != self.suite()? {
            return Err(KeystoreError::Ciphertext(CryptoError::DoesNotOpen));
        }
        Ok(header)
    }
}
