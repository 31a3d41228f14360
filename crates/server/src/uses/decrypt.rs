//! Decrypts messages of one key version. Key and version are found in each message.

use super::decision::{Chosen, decide, name_of};
use super::run::{ONE_EACH, Use};
use crate::callers::Caller;
use crate::error::ServiceError;
use async_trait::async_trait;
use conclave_core::{
    Direction, EncryptionContext, KeyId, KeyName, Operation, State, UseRecord, VersionNumber,
};
use conclave_crypto::{Header, SecretBytes};
use conclave_keystore::{Computed, KeystoreError, Message, Unsealed};

/// The key version that a message was encrypted with.
pub(crate) fn version_of(blob: &[u8]) -> Result<(KeyId, VersionNumber), ServiceError> {
    let header = Header::parse(blob).map_err(KeystoreError::Ciphertext)?;
    Ok((header.key_id, header.version))
}

pub(crate) struct Decrypt<'a> {
    pub(crate) version: (KeyId, VersionNumber),
    /// The key that the caller named, if any.
    pub(crate) named: Option<&'a KeyName>,
    pub(crate) context: &'a EncryptionContext,
    pub(crate) items: Vec<Message<'a>>,
}

#[async_trait]
impl Use for Decrypt<'_> {
    type Permit = Chosen;
    type Made = SecretBytes;

    fn operation(&self) -> Operation {
        Operation::Decrypt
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
        let (id, version) = self.version;
        record.context = self.context.clone();
        let name = name_of(state, caller, id)?;
        let (operation, direction) = (self.operation(), Direction::Process);
        let decision = decide(
            state,
            caller,
            &record.context,
            operation,
            direction,
            name,
            Some(version),
        );
        let chosen = decision.noted_in(&mut record.key);
        let Some(named) = self.named else {
            return chosen;
        };
        // The caller may have named an alias. If the alias moves to the key or away from it, the key's revision changes,
        // and the use is decided again.
        let found = state.keys().named(named);
        let alias = found.and_then(|(key, alias)| (key.info.id == id).then_some(alias));
        if let (Some(key), Some(alias)) = (&mut record.key, alias) {
            key.alias = alias.cloned();
        }
        let chosen = chosen?;
        if alias.is_some() {
            return Ok(chosen);
        }
        Err(ServiceError::KeyMismatch {
            actual: name.to_string(),
        })
    }

    async fn compute(
        &mut self,
        unsealed: &Unsealed,
        chosen: &Chosen,
    ) -> Result<Computed<SecretBytes>, KeystoreError> {
        open_all(unsealed, chosen, self.context, &self.items).await
    }
}

pub(super) async fn open_all(
    unsealed: &Unsealed,
    chosen: &Chosen,
    context: &EncryptionContext,
    items: &[Message<'_>],
) -> Result<Computed<SecretBytes>, KeystoreError> {
    let version = unsealed.ready(chosen.version_ref()).await?;
    version.decrypt(context, chosen.opens_unbound, items).await
}

pub(super) async fn open(
    unsealed: &Unsealed,
    chosen: &Chosen,
    context: &EncryptionContext,
    item: Message<'_>,
) -> Result<SecretBytes, KeystoreError> {
    let mut opened = open_all(unsealed, chosen, context, &[item]).await?;
    opened.pop().expect(ONE_EACH)
}
