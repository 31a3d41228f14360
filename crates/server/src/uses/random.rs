//! Random bytes for callers: those of the HSM, mixed with the operating system's.

use super::decision::check_anywhere;
use super::run::{Results, Use};
use crate::callers::{Asker, Caller};
use crate::error::ServiceError;
use crate::material::{self, Unsealed};
use async_trait::async_trait;
use conclave_core::{Operation, State, UseRecord};
use conclave_crypto::{Secret, SecretBytes};
use conclave_env::Env;

const BLOCK_BYTES: usize = 64;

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
        env: &Env,
        unsealed: &Unsealed,
        asker: &Asker,
    ) -> Result<Results<SecretBytes>, ServiceError> {
        let _turn = unsealed.turn_at_hsm(asker, 1).await?;
        let mut random = Vec::with_capacity(self.bytes);
        while random.len() < self.bytes {
            let block: Secret<BLOCK_BYTES> =
                material::random(env, b"conclave/1/generate-random").await?;
            let wanted = (self.bytes - random.len()).min(BLOCK_BYTES);
            random.extend(block.expose().iter().take(wanted));
        }
        Ok(vec![Ok(SecretBytes::from_vec(random))])
    }
}
