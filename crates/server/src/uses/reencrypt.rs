//! Re-encrypts messages of one key version inside the node: the plaintext never leaves it.

use super::decision::{Chosen, decide, name_of};
use super::decrypt::open_all;
use super::encrypt::encrypt_all;
use super::run::{ONE_EACH, Use, check_common};
use crate::callers::Caller;
use crate::error::ServiceError;
use async_trait::async_trait;
use conclave_core::{
    Direction, EncryptionContext, KeyId, KeyName, Operation, State, UseRecord, VersionNumber,
};
use conclave_keystore::{Computed, KeystoreError, Message, Plaintext, Unsealed};

pub(crate) struct Moved<'a> {
    pub(crate) message: Message<'a>,
    /// The additional data of the new message.
    pub(crate) new_aad: &'a [u8],
}

impl Moved<'_> {
    pub(crate) fn replaces_aad(&self) -> bool {
        self.new_aad != self.message.aad
    }
}

pub(crate) struct ReEncrypt<'a> {
    pub(crate) from: (KeyId, VersionNumber),
    /// `None`: each message stays under its key.
    pub(crate) to: Option<&'a KeyName>,
    pub(crate) context: &'a EncryptionContext,
    pub(crate) new_context: &'a EncryptionContext,
    /// Whether a message is bound to other additional data than before.
    pub(crate) replaces_aad: bool,
    pub(crate) items: Vec<Moved<'a>>,
}

#[async_trait]
impl Use for ReEncrypt<'_> {
    /// The version that opens the messages, and the version that encrypts them again.
    type Permit = (Chosen, Chosen);
    type Made = Vec<u8>;

    fn operation(&self) -> Operation {
        Operation::ReEncrypt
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
        let (id, version) = self.from;
        record.context = self.context.clone();
        let name = name_of(state, caller, id)?;
        record.destination_context = self.new_context.clone();
        record.aad_replaced = self.replaces_aad;
        let decide = |context, direction, name, version| {
            decide(
                state,
                caller,
                context,
                self.operation(),
                direction,
                name,
                version,
            )
        };
        let opens =
            decide(self.context, Direction::Process, name, Some(version)).noted_in(&mut record.key);
        let encrypts = decide(
            self.new_context,
            Direction::Protect,
            self.to.unwrap_or(name),
            None,
        );
        let encrypts = encrypts.noted_in(&mut record.destination);
        Ok((opens?, encrypts?))
    }

    async fn compute(
        &mut self,
        unsealed: &Unsealed,
        permit: &Self::Permit,
    ) -> Result<Computed<Vec<u8>>, KeystoreError> {
        let mut results = self
            .convert(unsealed, permit, [self.context, self.new_context])
            .await?;
        // What has opened without a context must still do so, unless the caller asks for another binding.
        if permit.0.opens_unbound && self.to.is_none() && self.context == self.new_context {
            let none = EncryptionContext::default();
            let unbound = self.convert(unsealed, permit, [&none; 2]).await?;
            for (result, unbound) in results.iter_mut().zip(unbound).filter(|it| it.1.is_ok()) {
                *result = unbound;
            }
        }
        Ok(results)
    }
}

impl ReEncrypt<'_> {
    async fn convert(
        &self,
        unsealed: &Unsealed,
        (opens, encrypts): &(Chosen, Chosen),
        [context, new_context]: [&EncryptionContext; 2],
    ) -> Result<Computed<Vec<u8>>, KeystoreError> {
        let messages: Vec<_> = self.items.iter().map(|item| item.message).collect();
        let opened = open_all(unsealed, opens, context, &messages).await;
        let opened = opened.and_then(check_common)?;
        let plaintexts = opened.iter().zip(&self.items).filter_map(|(opened, item)| {
            Some(Plaintext {
                bytes: opened.as_ref().ok()?.expose(),
                aad: item.new_aad,
            })
        });
        let plaintexts: Vec<_> = plaintexts.collect();
        let encrypted = encrypt_all(unsealed, encrypts, new_context, &plaintexts);
        let mut encrypted = encrypted.await?.into_iter();
        let mut encrypt =
            |opened: Result<_, _>| opened.and_then(|_| encrypted.next().expect(ONE_EACH));
        Ok(opened.into_iter().map(&mut encrypt).collect())
    }
}
