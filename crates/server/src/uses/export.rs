//! Exports the material of an exportable key, wrapped under another key.

use super::decision::{Chosen, Named, decide};
use super::encrypt::{Plaintext, encrypt_one};
use super::run::{Results, Use};
use crate::callers::Caller;
use crate::error::ServiceError;
use crate::material::Unsealed;
use async_trait::async_trait;
use conclave_core::{Direction, EncryptionContext, KeyName, Operation, State, UseRecord, approval};
use conclave_crypto::oaep::EncryptingKey;
use conclave_env::Env;

/// The key that wraps the exported material.
pub(crate) enum Recipient {
    /// With the key's SHA-256.
    Public(EncryptingKey, [u8; 32]),
    Key(KeyName),
}

pub(crate) struct Export {
    pub(crate) key: Named,
    pub(crate) recipient: Recipient,
    pub(crate) context: EncryptionContext,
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
        let out = self.key.decide_export(state, caller);
        let out = out.noted_in(&mut record.key);
        let under = match &self.recipient {
            Recipient::Public(_, digest) => {
                record.exported_to = Some(*digest);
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
        match approval::Export::of(record).filter(|_| !state.is_use_approved(record)) {
            Some(export) => Err(ServiceError::Unapproved(export.into())),
            None => Ok(permit),
        }
    }

    async fn compute(
        &mut self,
        env: &Env,
        unsealed: &Unsealed,
        (out, under): &Self::Permit,
    ) -> Result<Results<Vec<u8>>, ServiceError> {
        let material = unsealed.give_out(out.version_ref())?;
        let wrapped = match (&self.recipient, under) {
            (Recipient::Public(key, _), _) => {
                unsealed.wrap_for(env, key, &material, &out.asker).await?
            }
            (Recipient::Key(_), None) => {
                unreachable!("the key that wraps is decided on with the other")
            }
            (Recipient::Key(_), Some(under)) => {
                let item = Plaintext {
                    bytes: material.expose(),
                    aad: &[],
                };
                encrypt_one(&*env.entropy, unsealed, under, &self.context, item).await?
            }
        };
        Ok(vec![Ok(wrapped)])
    }
}
