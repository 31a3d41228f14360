//! Data keys, key pairs for use outside the cluster, and random bytes.

use super::messages::check_vault_context;
use super::{CryptoApi, check_size};
use crate::callers::Caller;
use crate::error::ServiceError;
use crate::limits::{DATA_KEY_BYTES, OWN_DATA_KEY_BYTES_MAX, RANDOM_BYTES_MAX};
use crate::services::convert;
use crate::uses::{
    Chosen, DataKeyAsVault, DrawDataKey, DrawPair, DrawRandom, Kept, Named, OpenDataKey, Origin,
    Use,
};
use conclave_core::{DataKeyLife, Direction, KeyState, NewDataKey};
use conclave_crypto::SecretBytes;
use conclave_proto::v1 as wire;
use zeroize::Zeroizing;

fn length(asked: u32) -> Result<usize, ServiceError> {
    let length = if asked == 0 { 32 } else { asked };
    if !DATA_KEY_BYTES.contains(&length) {
        let rule = "1 to 1024 bytes, or 0 for 32";
        return Err(ServiceError::invalid("length", rule));
    }
    Ok(usize::try_from(length).expect("the length is small"))
}

fn life(asked: wire::DataKeyLife) -> Result<DataKeyLife, ServiceError> {
    let time = |it| convert::optional_time("life", it);
    let reached = match (asked.state.try_into(), asked.compromised_at) {
        (Ok(wire::KeyState::Unspecified | wire::KeyState::PreActive), None) => KeyState::PreActive,
        (Ok(wire::KeyState::Active), None) => KeyState::Active,
        (Ok(wire::KeyState::Deactivated), None) => KeyState::Deactivated,
        (Ok(wire::KeyState::Compromised), _) => KeyState::Compromised,
        _ => {
            let rule = "the state must be PRE_ACTIVE, ACTIVE, DEACTIVATED or COMPROMISED, and only the last has `compromised_at`";
            return Err(ServiceError::invalid("life", rule));
        }
    };
    Ok(DataKeyLife {
        reached,
        compromised_at: time(asked.compromised_at)?,
        ..DataKeyLife::new(time(asked.activate_at)?, time(asked.deactivate_at)?)
    })
}

impl CryptoApi {
    pub(super) async fn generate_data_key(
        &self,
        caller: &Caller,
        asked: wire::GenerateDataKeyRequest,
    ) -> Result<wire::GenerateDataKeyResponse, ServiceError> {
        let (call, here) = ((caller, "generate_data_key"), |it| {
            self.generate_here(caller, it)
        });
        self.0.here_or_at_home(call, asked, here).await
    }

    pub(super) async fn register_data_key(
        &self,
        caller: &Caller,
        asked: wire::RegisterDataKeyRequest,
    ) -> Result<wire::RegisterDataKeyResponse, ServiceError> {
        let (call, here) = ((caller, "register_data_key"), |it| {
            self.register_here(caller, it)
        });
        self.0.here_or_at_home(call, asked, here).await
    }

    async fn generate_here(
        &self,
        caller: &Caller,
        asked: wire::GenerateDataKeyRequest,
    ) -> Result<wire::GenerateDataKeyResponse, ServiceError> {
        check_size("aad", &asked.aad)?;
        let bytes = length(asked.length)?;
        let name = self.0.key_name(caller, &asked.key).await?;
        let context = convert::context(asked.context)?;
        let labels = convert::labels(asked.labels)?;
        let life = asked.life.map(life).transpose()?;
        if !asked.register && life.is_some() {
            let rule = "only registered data keys have a life: set `register`, or give no life";
            return Err(ServiceError::invalid("life", rule));
        }
        if asked.register && !asked.aad.is_empty() {
            let rule = "a registered data key can have a context, but no aad";
            return Err(ServiceError::invalid("aad", rule));
        }
        if !asked.register && !labels.is_empty() {
            let rule = "only registered data keys have labels: set `register`, or give no labels";
            return Err(ServiceError::invalid("labels", rule));
        }
        let id = NewDataKey::id_of_request(&caller.principal, caller.request);
        let answer = |(plaintext, ciphertext): (SecretBytes, _), chosen: &Chosen| {
            wire::GenerateDataKeyResponse {
                plaintext: if asked.without_plaintext {
                    Vec::new()
                } else {
                    plaintext.expose().to_vec()
                },
                ciphertext,
                key: chosen.name.to_string(),
                key_id: chosen.id.as_bytes().to_vec(),
                version: chosen.number.0,
                data_key_id: if asked.register {
                    id.as_bytes().to_vec()
                } else {
                    Vec::new()
                },
            }
        };
        if let Some(vault_context) = asked.as_vault.map(|it| Zeroizing::new(it.context)) {
            check_vault_context(&vault_context, context.is_empty() && !asked.register)?;
            let key = &Named {
                name,
                version: None,
            };
            let draw = DataKeyAsVault {
                key,
                context: &vault_context,
                aad: &asked.aad,
                bytes,
            };
            return self
                .0
                .run_one(caller, draw, |made, permit| answer(made, &permit.chosen))
                .await;
        }
        let draw = DrawDataKey {
            key: &name,
            context: &context,
            aad: &asked.aad,
            origin: Origin::Drawn { bytes },
            register: asked.register.then_some(Kept { id, labels, life }),
            done: None,
        };
        self.make_data_key(caller, draw, answer).await
    }

    /// Makes the data key. One that is registered in a keyring that needs a second site is held back until a region has it.
    async fn make_data_key<T>(
        &self,
        caller: &Caller,
        draw: DrawDataKey<'_>,
        answer: impl Fn((SecretBytes, Vec<u8>), &Chosen) -> T,
    ) -> Result<T, ServiceError> {
        let answer = |made, (chosen, _): &(Chosen, _)| answer(made, chosen);
        let Some(id) = draw.register.as_ref().map(|it| it.id) else {
            return self.0.run_one(caller, draw, answer).await;
        };
        let (key, act) = (draw.key, draw.operation().act());
        let is_shared = self.0.replica.get()?.with_state(|state| {
            if state.has_second_sites()
                && state.keys().data_key(id).is_none()
                && caller.may(state, act, state.keys().target(key)).is_ok()
            {
                self.0.check_second_site_answers(state, key)?;
            }
            Ok::<_, ServiceError>(state.is_shared(key))
        })?;
        let made = self.0.run_one(caller, draw, answer).await?;
        // This node may not know the setting yet.
        if is_shared {
            let waited = self.0.await_second_site_of_data_key(caller, id).await;
            waited.map_err(ServiceError::after_commit)?;
        }
        Ok(made)
    }

    async fn register_here(
        &self,
        caller: &Caller,
        asked: wire::RegisterDataKeyRequest,
    ) -> Result<wire::RegisterDataKeyResponse, ServiceError> {
        let material = Zeroizing::new(asked.plaintext);
        if !(1..=OWN_DATA_KEY_BYTES_MAX).contains(&material.len()) {
            let rule = format!(
                "1 to {OWN_DATA_KEY_BYTES_MAX} bytes, {} were given",
                material.len()
            );
            return Err(ServiceError::invalid("plaintext", rule));
        }
        let id = NewDataKey::id_of_own_material(&caller.principal, caller.request);
        let register = DrawDataKey {
            key: &self.0.key_name(caller, &asked.key).await?,
            context: &convert::context(asked.context)?,
            aad: &[],
            origin: Origin::Given(&material),
            register: Some(Kept {
                id,
                labels: convert::labels(asked.labels)?,
                life: asked.life.map(life).transpose()?,
            }),
            done: None,
        };
        let answer = |_, chosen: &Chosen| wire::RegisterDataKeyResponse {
            data_key_id: id.as_bytes().to_vec(),
            key: chosen.name.to_string(),
            version: chosen.number.0,
            key_id: chosen.id.as_bytes().to_vec(),
        };
        self.make_data_key(caller, register, answer).await
    }

    pub(super) async fn decrypt_data_key(
        &self,
        caller: &Caller,
        asked: wire::DecryptDataKeyRequest,
    ) -> Result<wire::DecryptDataKeyResponse, ServiceError> {
        let open = OpenDataKey {
            id: convert::data_key_id(&asked.data_key_id)?,
            intent: match asked
                .intent
                .try_into()
                .map_err(|_| convert::unknown("intent"))?
            {
                wire::DataKeyIntent::Unspecified => None,
                wire::DataKeyIntent::Protect => Some(Direction::Protect),
                wire::DataKeyIntent::Process => Some(Direction::Process),
            },
            context: convert::context(asked.context)?,
        };
        let answer =
            |plaintext: SecretBytes, (chosen, _): &(Chosen, _)| wire::DecryptDataKeyResponse {
                plaintext: plaintext.expose().to_vec(),
                key: chosen.name.to_string(),
                version: chosen.number.0,
            };
        self.0.run_one(caller, open, answer).await
    }

    pub(super) async fn generate_data_key_pair(
        &self,
        caller: &Caller,
        asked: wire::GenerateDataKeyPairRequest,
    ) -> Result<wire::GenerateDataKeyPairResponse, ServiceError> {
        check_size("aad", &asked.aad)?;
        let draw = DrawPair {
            key: self.named(caller, &asked.key, 0).await?,
            algorithm: convert::approved(
                convert::algorithm(asked.algorithm)?,
                conclave_crypto::is_fips(),
            )?,
            context: &convert::context(asked.context)?,
            aad: &asked.aad,
            pair: None,
        };
        let answer = |(pair, ciphertext): <DrawPair<'_> as Use>::Made, chosen: &Chosen| {
            let (private, public) = &*pair;
            let private: &[u8] = if asked.without_private_key {
                &[]
            } else {
                private.expose()
            };
            wire::GenerateDataKeyPairResponse {
                private_key: private.to_vec(),
                ciphertext,
                public_key: public.clone(),
                key: chosen.name.to_string(),
                key_id: chosen.id.as_bytes().to_vec(),
                version: chosen.number.0,
            }
        };
        self.0.run_one(caller, draw, answer).await
    }

    pub(super) async fn generate_random(
        &self,
        caller: &Caller,
        asked: wire::GenerateRandomRequest,
    ) -> Result<wire::GenerateRandomResponse, ServiceError> {
        if !(1..=RANDOM_BYTES_MAX).contains(&asked.length) {
            let rule = format!("1 to {RANDOM_BYTES_MAX} bytes");
            return Err(ServiceError::invalid("length", rule));
        }
        let bytes = usize::try_from(asked.length).unwrap_or(0);
        let answer = |random: SecretBytes, _: &_| wire::GenerateRandomResponse {
            random: random.expose().to_vec(),
        };
        self.0.run_one(caller, DrawRandom { bytes }, answer).await
    }
}
