//! Makes and verifies signatures and message authentication codes.

use super::batches::{batch_calls, each, only};
use super::{CryptoApi, check_size};
use crate::callers::Caller;
use crate::error::ServiceError;
use crate::services::convert;
use crate::uses::{Chosen, Codes, HmacAsVault, Results, Signatures, Task};
use conclave_core::Algorithm;
use conclave_crypto::sign::{Input, Scheme};
use conclave_crypto::vault::HmacHash;
use conclave_proto::v1 as wire;
use wire::batch_sign_request::item::Input as ToSign;
use wire::batch_verify_request::item::Input as ToVerify;
use zeroize::Zeroizing;

/// The input that is to be signed, or that was signed.
enum Given {
    Message(Zeroizing<Vec<u8>>),
    Digest(Zeroizing<Vec<u8>>),
}

impl From<ToSign> for Given {
    fn from(input: ToSign) -> Self {
        match input {
            ToSign::Message(message) => Self::Message(message.into()),
            ToSign::Digest(digest) => Self::Digest(digest.into()),
        }
    }
}

impl From<ToVerify> for Given {
    fn from(input: ToVerify) -> Self {
        match input {
            ToVerify::Message(message) => Self::Message(message.into()),
            ToVerify::Digest(digest) => Self::Digest(digest.into()),
        }
    }
}

fn input(given: Option<&Given>) -> Result<Input<'_>, ServiceError> {
    match given {
        Some(Given::Message(message)) => {
            check_size("message", message)?;
            Ok(Input::Message(message))
        }
        Some(Given::Digest(digest)) => Ok(Input::Digest(digest)),
        None => {
            let rule = "a message or a digest of it must be given";
            Err(ServiceError::invalid("input", rule))
        }
    }
}

fn vault_hash(value: i32) -> Result<Option<HmacHash>, ServiceError> {
    Ok(
        match value
            .try_into()
            .map_err(|_| convert::unknown("vault_hash"))?
        {
            wire::VaultHash::Unspecified => None,
            wire::VaultHash::Sha224 => Some(HmacHash::Sha224),
            wire::VaultHash::Sha256 => Some(HmacHash::Sha256),
            wire::VaultHash::Sha384 => Some(HmacHash::Sha384),
            wire::VaultHash::Sha512 => Some(HmacHash::Sha512),
        },
    )
}

batch_calls! {
    batch_sign(BatchSignRequest) -> BatchSignResponse, batch_sign_response: sign_items;
    batch_verify(BatchVerifyRequest) -> BatchVerifyResponse, batch_verify_response: verify_items;
    batch_generate_mac(BatchGenerateMacRequest) -> BatchGenerateMacResponse, batch_generate_mac_response: generate_macs;
    batch_verify_mac(BatchVerifyMacRequest) -> BatchVerifyMacResponse, batch_verify_mac_response: verify_macs;
}

impl CryptoApi {
    pub(super) async fn sign(
        &self,
        caller: &Caller,
        asked: wire::SignRequest,
    ) -> Result<wire::SignResponse, ServiceError> {
        use wire::sign_request::Input;
        let input = asked.input.map(|input| match input {
            Input::Message(message) => ToSign::Message(message),
            Input::Digest(digest) => ToSign::Digest(digest),
        });
        let batch = wire::BatchSignRequest {
            request_id: asked.request_id,
            key: asked.key,
            version: asked.version,
            scheme: asked.scheme,
            items: vec![wire::batch_sign_request::Item { input }],
        };
        only(self.sign_items(caller, batch).await?)
    }

    async fn sign_items(
        &self,
        caller: &Caller,
        asked: wire::BatchSignRequest,
    ) -> Result<Results<wire::SignResponse>, ServiceError> {
        let items = asked.items.into_iter();
        let items: Vec<_> = items.map(|it| it.input.map(Given::from)).collect();
        let key = self.named(caller, &asked.key, asked.version).await?;
        let items = items.iter().map(|it| Ok(((), input(it.as_ref())?)));
        let scheme = |algorithm: Algorithm| convert::scheme(asked.scheme, algorithm);
        let sign = |(), inputs| Signatures {
            key: &key,
            scheme: &scheme,
            any_salt: false,
            task: Task::Make(inputs),
        };
        let answer = |signature, (chosen, scheme): &(Chosen, Scheme)| wire::SignResponse {
            signature,
            key: chosen.name.to_string(),
            key_id: chosen.id.as_bytes().to_vec(),
            version: chosen.number.0,
            scheme: convert::wire_scheme(*scheme).into(),
        };
        Ok(self
            .0
            .run_items(caller, items.collect(), sign, answer)
            .await)
    }

    pub(super) async fn verify(
        &self,
        caller: &Caller,
        asked: wire::VerifyRequest,
    ) -> Result<wire::VerifyResponse, ServiceError> {
        use wire::verify_request::Input;
        let input = asked.input.map(|input| match input {
            Input::Message(message) => ToVerify::Message(message),
            Input::Digest(digest) => ToVerify::Digest(digest),
        });
        let item = wire::batch_verify_request::Item {
            input,
            signature: asked.signature,
        };
        let batch = wire::BatchVerifyRequest {
            request_id: asked.request_id,
            key: asked.key,
            version: asked.version,
            scheme: asked.scheme,
            any_salt_length: asked.any_salt_length,
            items: vec![item],
        };
        only(self.verify_items(caller, batch).await?)
    }

    async fn verify_items(
        &self,
        caller: &Caller,
        asked: wire::BatchVerifyRequest,
    ) -> Result<Results<wire::VerifyResponse>, ServiceError> {
        let items = asked.items.into_iter();
        let items: Vec<_> = items
            .map(|it| (it.input.map(Given::from), it.signature))
            .collect();
        let key = self.named(caller, &asked.key, asked.version).await?;
        let items = items.iter();
        let items = items.map(|(it, signature)| Ok(((), (input(it.as_ref())?, &**signature))));
        let scheme = |algorithm: Algorithm| convert::scheme(asked.scheme, algorithm);
        let verify = |(), items| Signatures {
            key: &key,
            scheme: &scheme,
            any_salt: asked.any_salt_length,
            task: Task::Verify(items),
        };
        let answer = |_, (chosen, _): &(Chosen, Scheme)| wire::VerifyResponse {
            key: chosen.name.to_string(),
            key_id: chosen.id.as_bytes().to_vec(),
            version: chosen.number.0,
        };
        Ok(self
            .0
            .run_items(caller, items.collect(), verify, answer)
            .await)
    }

    pub(super) async fn generate_mac(
        &self,
        caller: &Caller,
        asked: wire::GenerateMacRequest,
    ) -> Result<wire::GenerateMacResponse, ServiceError> {
        let message = asked.message;
        let batch = wire::BatchGenerateMacRequest {
            request_id: asked.request_id,
            key: asked.key,
            version: asked.version,
            items: vec![wire::batch_generate_mac_request::Item { message }],
            ..Default::default()
        };
        only(self.generate_macs(caller, batch).await?)
    }

    async fn generate_macs(
        &self,
        caller: &Caller,
        asked: wire::BatchGenerateMacRequest,
    ) -> Result<Results<wire::GenerateMacResponse>, ServiceError> {
        let items = asked.items.into_iter();
        let items: Vec<_> = items.map(|it| Zeroizing::new(it.message)).collect();
        let key = self.named(caller, &asked.key, asked.version).await?;
        let items = items.iter().map(|message| {
            check_size("message", message)?;
            Ok(((), message.as_slice()))
        });
        let make = |(), messages| Codes {
            key: &key,
            task: Task::Make(messages),
        };
        let answer = |mac, chosen: &Chosen| wire::GenerateMacResponse {
            mac,
            key: chosen.name.to_string(),
            key_id: chosen.id.as_bytes().to_vec(),
            version: chosen.number.0,
        };
        if let Some(hash) = vault_hash(asked.vault_hash)? {
            let make = |(), messages: Vec<_>| HmacAsVault {
                key: &key,
                hash,
                items: messages.into_iter().map(|it| (it, None)).collect(),
            };
            return Ok(self
                .0
                .run_items(caller, items.collect(), make, |mac, (chosen, _)| {
                    answer(mac, chosen)
                })
                .await);
        }
        Ok(self
            .0
            .run_items(caller, items.collect(), make, answer)
            .await)
    }

    pub(super) async fn verify_mac(
        &self,
        caller: &Caller,
        asked: wire::VerifyMacRequest,
    ) -> Result<wire::VerifyMacResponse, ServiceError> {
        let item = wire::batch_verify_mac_request::Item {
            message: asked.message,
            mac: asked.mac,
        };
        let batch = wire::BatchVerifyMacRequest {
            request_id: asked.request_id,
            key: asked.key,
            version: asked.version,
            items: vec![item],
            ..Default::default()
        };
        only(self.verify_macs(caller, batch).await?)
    }

    async fn verify_macs(
        &self,
        caller: &Caller,
        asked: wire::BatchVerifyMacRequest,
    ) -> Result<Results<wire::VerifyMacResponse>, ServiceError> {
        let items = asked.items.into_iter();
        let items: Vec<_> = items
            .map(|it| (Zeroizing::new(it.message), it.mac))
            .collect();
        let key = self.named(caller, &asked.key, asked.version).await?;
        let items = items.iter().map(|(message, mac)| {
            check_size("message", message)?;
            Ok(((), (message.as_slice(), mac.as_slice())))
        });
        let verify = |(), items| Codes {
            key: &key,
            task: Task::Verify(items),
        };
        let answer = |_, chosen: &Chosen| wire::VerifyMacResponse {
            key: chosen.name.to_string(),
            key_id: chosen.id.as_bytes().to_vec(),
            version: chosen.number.0,
        };
        if let Some(hash) = vault_hash(asked.vault_hash)? {
            let verify = |(), items: Vec<_>| HmacAsVault {
                key: &key,
                hash,
                items: items
                    .into_iter()
                    .map(|(it, code)| (it, Some(code)))
                    .collect(),
            };
            return Ok(self
                .0
                .run_items(caller, items.collect(), verify, |made, (chosen, _)| {
                    answer(made, chosen)
                })
                .await);
        }
        Ok(self
            .0
            .run_items(caller, items.collect(), verify, answer)
            .await)
    }
}
