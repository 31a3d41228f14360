//! Data keys. The caller keeps them, or the cluster registers them and opens them by id.

use super::decision::{Chosen, check_anywhere, decide};
use super::decrypt;
use super::encrypt::encrypt_one;
use super::run::Use;
use crate::callers::Caller;
use crate::error::ServiceError;
use crate::limits::SHORT_DATA_KEY_BYTES_MAX;
use async_trait::async_trait;
use conclave_core::limits::REQUEST_MEMORY_MS;
use conclave_core::{
    Call, DataKey, DataKeyFields, DataKeyId, DataKeyLife, DataKeyUse, Direction, EncryptionContext,
    Feature, KeyName, Labels, NewDataKey, Operation, Refusal, State, TimeMs, UseRecord,
};
use conclave_crypto::{SecretBytes, mac};
use conclave_keystore::{Computed, KeystoreError, Message, Plaintext, Unsealed};

#[derive(Clone, Copy)]
pub(crate) enum Origin<'a> {
    Drawn {
        bytes: usize,
    },
    /// The caller's own material.
    Given(&'a [u8]),
}

/// How the cluster keeps a new data key.
pub(crate) struct Kept {
    pub(crate) id: DataKeyId,
    pub(crate) labels: Labels,
    pub(crate) life: Option<DataKeyLife>,
}

/// Makes a data key, or takes the caller's.
pub(crate) struct DrawDataKey<'a> {
    pub(crate) key: &'a KeyName,
    pub(crate) context: &'a EncryptionContext,
    pub(crate) aad: &'a [u8],
    pub(crate) origin: Origin<'a>,
    /// Only if the cluster keeps the data key.
    pub(crate) register: Option<Kept>,
    pub(crate) done: Option<DataKeyUse>,
}

#[async_trait]
impl Use for DrawDataKey<'_> {
    /// With the data key that an earlier attempt at this request registered.
    type Permit = (Chosen, Option<(DataKeyId, DataKey)>);
    /// The data key, and its ciphertext if the caller keeps it.
    type Made = (SecretBytes, Vec<u8>);

    fn operation(&self) -> Operation {
        match self.origin {
            Origin::Drawn { .. } => Operation::GenerateDataKey,
            Origin::Given(_) => Operation::RegisterDataKey,
        }
    }

    fn decide(
        &self,
        state: &State,
        caller: &Caller,
        record: &mut UseRecord,
    ) -> Result<Self::Permit, ServiceError> {
        record.context = self.context.clone();
        let register = self.register.as_ref();
        let earlier = register.and_then(|it| Some((it.id, state.keys().data_key(it.id)?.clone())));
        let (direction, version) = match &earlier {
            None => (Direction::Protect, None),
            Some((_, it)) => (Direction::Process, Some(it.version)),
        };
        let operation = self.operation();
        let decision = decide(
            state,
            caller,
            &record.context,
            operation,
            direction,
            self.key,
            version,
        );
        let chosen = decision.noted_in(&mut record.key)?;
        if let Some((_, it)) = &earlier {
            // Otherwise a caller who may only encrypt could open all its data keys again, with the request ids in the audit log.
            let end = TimeMs(it.created_at.0.saturating_add(REQUEST_MEMORY_MS));
            if state.time() >= end {
                return Err(Refusal::RequestReused.into());
            }
            record.hold_during(TimeMs(0)..end);
        }
        if let Some(kept) = register.filter(|_| earlier.is_none()) {
            // The request's data key is deleted or lost, and its id must get no other material.
            if state.erasures().spent.get(kept.id).is_some() {
                return Err(Refusal::RequestReused.into());
            }
            state.check_room_for_data_key(self.key)?;
            // Older nodes would not open the one, and would take the other for a key in clear.
            if matches!(self.origin, Origin::Given(it) if it.len() > SHORT_DATA_KEY_BYTES_MAX)
                || self.context.get(conclave_proto::KMIP_WRAPPED).is_some()
            {
                state.require(Feature::LongDataKeys)?;
            }
            if kept.life.is_some() {
                state.require(Feature::DataKeyLifecycle)?;
                state.keys().check_unique_labels(chosen.id, &kept.labels)?;
            }
        }
        Ok((chosen, earlier))
    }

    async fn compute(
        &mut self,
        unsealed: &Unsealed,
        (chosen, earlier): &Self::Permit,
    ) -> Result<Computed<Self::Made>, KeystoreError> {
        if let Some((id, earlier)) = earlier {
            let plaintext = self.repeat(unsealed, chosen, earlier).await?;
            let (id, revision) = (*id, earlier.revision);
            self.done = Some(DataKeyUse::Of { id, revision });
            return Ok(vec![Ok((plaintext, Vec::new()))]);
        }
        let plaintext = match self.origin {
            Origin::Drawn { bytes } => unsealed.data_key(bytes).await?,
            Origin::Given(material) => SecretBytes::from_vec(material.to_vec()),
        };
        let item = Plaintext {
            bytes: plaintext.expose(),
            aad: self.aad,
        };
        let encrypted = encrypt_one(unsealed, chosen, self.context, item).await?;
        let Some(kept) = &self.register else {
            return Ok(vec![Ok((plaintext, encrypted))]);
        };
        self.done = Some(DataKeyUse::Register(NewDataKey {
            id: kept.id,
            wrapped: encrypted.into(),
            labels: kept.labels.clone(),
            later: DataKeyFields::with(kept.life),
        }));
        Ok(vec![Ok((plaintext, Vec::new()))])
    }

    fn data_key(&mut self) -> Option<DataKeyUse> {
        self.done.take()
    }
}

impl DrawDataKey<'_> {
    /// Opens the data key again, because the earlier answer was lost.
    async fn repeat(
        &self,
        unsealed: &Unsealed,
        chosen: &Chosen,
        earlier: &DataKey,
    ) -> Result<SecretBytes, KeystoreError> {
        let kept = self
            .register
            .as_ref()
            .map(|it| (&it.labels, it.life.as_ref()));
        if earlier.key == chosen.id
            && earlier.context == *self.context
            && Some((&earlier.labels, earlier.life())) == kept
        {
            let plaintext = open(unsealed, chosen, earlier).await?;
            let is_same = match self.origin {
                Origin::Drawn { bytes } => plaintext.len() == bytes,
                Origin::Given(material) => mac::compare(plaintext.expose(), material).is_ok(),
            };
            if is_same {
                return Ok(plaintext);
            }
        }
        Err(Refusal::RequestReused.into())
    }
}

/// Opens a registered data key.
pub(crate) struct OpenDataKey {
    pub(crate) id: DataKeyId,
    /// Empty if the caller gave none.
    pub(crate) context: EncryptionContext,
    /// `None` if the caller only fetches the data key.
    pub(crate) intent: Option<Direction>,
}

#[async_trait]
impl Use for OpenDataKey {
    type Permit = (Chosen, DataKey);
    type Made = SecretBytes;

    fn operation(&self) -> Operation {
        Operation::DecryptDataKey
    }

    fn decide(
        &self,
        state: &State,
        caller: &Caller,
        record: &mut UseRecord,
    ) -> Result<Self::Permit, ServiceError> {
        let found = state.keys().data_key(self.id);
        let found = found.and_then(|it| Some((it, &state.keys().by_id(it.key)?.info.name)));
        let Some((found, name)) = found else {
            check_anywhere(state, caller, self.operation().act())?;
            return Err(ServiceError::UnknownDataKey(self.id));
        };
        record.context = found.context.clone();
        let (id, revision) = (self.id, found.revision);
        record.data_key = Some(Box::new(DataKeyUse::Of { id, revision }));
        // A suspended key lets none of its data keys protect new data either.
        let intent = self.intent.filter(|_| found.life().is_some());
        let (operation, direction) = (self.operation(), intent.unwrap_or(Direction::Process));
        let decision = decide(
            state,
            caller,
            &record.context,
            operation,
            direction,
            name,
            Some(found.version),
        );
        let chosen = decision.noted_in(&mut record.key)?;
        if !self.context.is_empty() && self.context != found.context {
            return Err(ServiceError::ContextMismatch(id));
        }
        let call = Call {
            context: Some(&found.context),
            ..caller.call(state)
        };
        state.decide_life(&call, (id, found), self.intent, record)?;
        Ok((chosen, found.clone()))
    }

    async fn compute(
        &mut self,
        unsealed: &Unsealed,
        (chosen, found): &Self::Permit,
    ) -> Result<Computed<SecretBytes>, KeystoreError> {
        Ok(vec![Ok(open(unsealed, chosen, found).await?)])
    }
}

/// Unwraps a registered data key. If it does not open, it was tampered with, because only nodes write data keys.
async fn open(
    unsealed: &Unsealed,
    chosen: &Chosen,
    data_key: &DataKey,
) -> Result<SecretBytes, KeystoreError> {
    let item = Message {
        blob: &data_key.wrapped,
        aad: &[],
    };
    let opened = decrypt::open(unsealed, chosen, &data_key.context, item).await;
    opened.map_err(|error| {
        if !matches!(error, KeystoreError::Ciphertext(_)) {
            return error;
        }
        KeystoreError::tampered(&chosen.name, chosen.number)
    })
}

/// Re-wraps a registered data key. The data key in clear never leaves the node.
pub(crate) async fn rewrap(
    unsealed: &Unsealed,
    data_key: &DataKey,
    (from, to): (&Chosen, &Chosen),
) -> Result<Box<[u8]>, KeystoreError> {
    let plaintext = open(unsealed, from, data_key).await?;
    let item = Plaintext {
        bytes: plaintext.expose(),
        aad: &[],
    };
    let encrypted = encrypt_one(unsealed, to, &data_key.context, item).await?;
    Ok(encrypted.into())
}
