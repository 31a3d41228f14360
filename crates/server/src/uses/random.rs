//! Random bytes for callers: those of the HSM, mixed with the operating system's.

use super::decision::check_anywhere;
use super::run::Use;
use crate::callers::{Asker, Caller};
use crate::error::ServiceError;
use async_trait::async_trait;
use conclave_core::{Operation, State, UseRecord};
use conclave_crypto::SecretBytes;
use conclave_keystore::{Computed, KeystoreError, Unsealed};

pub(crate) struct DrawRandom {
    pub(crate) bytes: usize,
}

#[async_trait]
impl Use for DrawRandom {
    type Permit = Asker;
    type Made = SecretBytes;

    fn operation(&self) -> Operation {
        Operation::GenerateRandom
    }

    fn decide(
        &self,
        state: &State,
        caller: &Caller,
        _: &mut UseRecord,
    ) -> Result<Asker, ServiceError> {
        check_anywhere(state, caller, self.operation().act())?;
        Ok(caller.asker())
    }

    async fn compute(
        &mut self,
        unsealed: &Unsealed,
        asker: &Asker,
    ) -> Result<Computed<SecretBytes>, KeystoreError> {
        Ok(vec![Ok(unsealed.random_bytes(asker, self.bytes).await?)])
    }
}
