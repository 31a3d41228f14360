//! Exports the material of an exportable key, wrapped under another key.

use super::decision::{Chosen, Named, decide};
use super::delivery::Delivery;
use super::run::Use;
use crate::callers::Caller;
use crate::error::ServiceError;
use async_trait::async_trait;
use conclave_core::{Direction, EncryptionContext, KeyName, Operation, State, UseRecord, access};
use conclave_crypto::oaep::EncryptingKey;
use conclave_keystore::exits::{self, Wrapping};
use conclave_keystore::{Computed, KeystoreError, Unsealed};

/// The key that wraps the exported material.
pub(crate) enum Recipient {
    Public {
        key: EncryptingKey,
        sha256: [u8; 32],
        /// RSA encrypts the material itself.
        without_aes_key: bool,
    },
    Key(KeyName),
}

pub(crate) struct Export {
    pub(crate) key: Named,
    pub(crate) recipient: Recipient,
    pub(crate) context: EncryptionContext,
    pub(crate) delivery: Option<Delivery>,
}

#[async_trait]
impl Use for &Export {
    /// The exported version, and the version that wraps it. `None` if a public key wraps it.
    type Permit = (Chosen, Option<Chosen>);
    type Made = Vec<u8>;

    fn operation(&self) -> Operation {
        Operation::ExportKey
    }

    fn decide(
        &self,
        state: &State,
        caller: &Caller,
        record: &mut UseRecord,
    ) -> Result<Self::Permit, ServiceError> {
        record.context = self.context.clone();
        record.later.target = self.delivery.as_ref().map(|it| it.target.clone());
        let out = self
            .key
            .decide_export(state, caller, self.delivery.as_ref());
        let out = out.noted_in(&mut record.key);
        let under = match &self.recipient {
            Recipient::Public { sha256, .. } => {
                record.exported_to = Some(*sha256);
                None
            }
            Recipient::Key(name) => {
                let (operation, direction) = (Operation::Encrypt, Direction::Protect);
                let under = decide(
                    state,
                    caller,
                    &record.context,
                    operation,
                    direction,
                    name,
                    None,
                );
                Some(under.noted_in(&mut record.destination))
            }
        };
        let permit = (out?, under.transpose()?);
        match access::Export::of(record).filter(|_| !state.is_use_approved(record)) {
            Some(export) => Err(ServiceError::Unapproved(export.into())),
            None => Ok(permit),
        }
    }

    async fn compute(
        &mut self,
        unsealed: &Unsealed,
        (out, under): &Self::Permit,
    ) -> Result<Computed<Vec<u8>>, KeystoreError> {
        let wrapping = match &self.recipient {
            Recipient::Public {
                key,
                without_aes_key,
                ..
            } if *without_aes_key => Wrapping::Rsa(key),
            Recipient::Public { key, .. } => Wrapping::RsaAes(key),
            Recipient::Key(_) => {
                let under = under
                    .as_ref()
                    .expect("the key that wraps is decided on with the other");
                Wrapping::Version(under.version_ref(), &self.context)
            }
        };
        let wrapped = exits::export(unsealed, out.version_ref(), wrapping).await?;
        Ok(vec![Ok(wrapped)])
    }
}
