//! Makes and verifies signatures and message authentication codes. They cover only the message, and no context, so that
//! others can verify them.

use super::decision::{Chosen, Named};
use super::run::Use;
use crate::callers::Caller;
use crate::error::ServiceError;
use async_trait::async_trait;
use conclave_core::{Algorithm, Direction, Operation, State, UseRecord};
use conclave_crypto::sign::{Input, Scheme};
use conclave_keystore::{Coded, Computed, KeystoreError, Signed, Unsealed};

/// `M` is what a signature or code is made for, and `V` is the same with the signature or code.
pub(crate) enum Task<M, V> {
    Make(Vec<M>),
    Verify(Vec<V>),
}

impl<M, V> Task<M, V> {
    fn count(&self) -> usize {
        match self {
            Self::Make(items) => items.len(),
            Self::Verify(items) => items.len(),
        }
    }

    fn direction(&self) -> Direction {
        match self {
            Self::Make(_) => Direction::Protect,
            Self::Verify(_) => Direction::Process,
        }
    }
}

/// A successful verification gives no bytes.
fn no_bytes(verified: Computed<()>) -> Computed<Vec<u8>> {
    let made = verified.into_iter().map(|it| it.map(|()| Vec::new()));
    made.collect()
}

/// The scheme that the caller asked for. If the caller named none, the key's algorithm decides.
pub(crate) type SchemeOf<'a> = dyn Fn(Algorithm) -> Result<Scheme, ServiceError> + Sync + 'a;

pub(crate) struct Signatures<'a> {
    pub(crate) key: &'a Named,
    pub(crate) scheme: &'a SchemeOf<'a>,
    /// Whether PSS verifies with a salt of any length.
    pub(crate) any_salt: bool,
    pub(crate) task: Task<Input<'a>, Signed<'a>>,
}

#[async_trait]
impl Use for Signatures<'_> {
    type Permit = (Chosen, Scheme);
    type Made = Vec<u8>;

    fn operation(&self) -> Operation {
        match self.task {
            Task::Make(_) => Operation::Sign,
            Task::Verify(_) => Operation::Verify,
        }
    }

    fn count(&self) -> usize {
        self.task.count()
    }

    fn decide(
        &self,
        state: &State,
        caller: &Caller,
        record: &mut UseRecord,
    ) -> Result<Self::Permit, ServiceError> {
        let direction = self.task.direction();
        let chosen = self.key.decide(state, caller, direction, record)?;
        let scheme = (self.scheme)(chosen.algorithm)?;
        Ok((chosen, scheme))
    }

    async fn compute(
        &mut self,
        unsealed: &Unsealed,
        (chosen, scheme): &Self::Permit,
    ) -> Result<Computed<Vec<u8>>, KeystoreError> {
        let version = unsealed.ready(chosen.version_ref()).await?;
        match &self.task {
            Task::Make(inputs) => version.sign(*scheme, inputs).await,
            Task::Verify(items) => version
                .verify(*scheme, self.any_salt, items)
                .await
                .map(no_bytes),
        }
    }
}

pub(crate) struct Codes<'a> {
    pub(crate) key: &'a Named,
    pub(crate) task: Task<&'a [u8], Coded<'a>>,
}

#[async_trait]
impl Use for Codes<'_> {
    type Permit = Chosen;
    type Made = Vec<u8>;

    fn operation(&self) -> Operation {
        match self.task {
            Task::Make(_) => Operation::GenerateMac,
            Task::Verify(_) => Operation::VerifyMac,
        }
    }

    fn count(&self) -> usize {
        self.task.count()
    }

    fn decide(
        &self,
        state: &State,
        caller: &Caller,
        record: &mut UseRecord,
    ) -> Result<Chosen, ServiceError> {
        let direction = self.task.direction();
        self.key.decide(state, caller, direction, record)
    }

    async fn compute(
        &mut self,
        unsealed: &Unsealed,
        chosen: &Chosen,
    ) -> Result<Computed<Vec<u8>>, KeystoreError> {
        let version = unsealed.ready(chosen.version_ref()).await?;
        match &self.task {
            Task::Make(messages) => version.mac(messages).await,
            Task::Verify(items) => version.verify_mac(items).await.map(no_bytes),
        }
    }
}
