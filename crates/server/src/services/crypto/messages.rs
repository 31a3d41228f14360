//! Encrypts and decrypts messages, and re-encrypts them inside the node.

use super::batches::{batch_calls, each, only};
use super::{CryptoApi, check_bytes, check_size};
use crate::callers::Caller;
use crate::error::ServiceError;
use crate::limits::PLAINTEXT_BYTES_MAX;
use crate::services::convert;
use crate::uses::{
    Chosen, Decrypt, DecryptForeign, Encrypt, EncryptAsVault, Format, Message, Moved, Plaintext,
    ReEncrypt, Results, Use, version_of,
};
use conclave_crypto::{OVERHEAD_BYTES, SecretBytes};
use conclave_proto::v1 as wire;
use zeroize::Zeroizing;

batch_calls! {
    batch_encrypt(BatchEncryptRequest) -> BatchEncryptResponse, batch_encrypt_response: encrypt_items;
    batch_decrypt(BatchDecryptRequest) -> BatchDecryptResponse, batch_decrypt_response: decrypt_items;
    batch_decrypt_foreign(BatchDecryptForeignRequest) -> BatchDecryptResponse, batch_decrypt_response: decrypt_foreign_items;
    batch_re_encrypt(BatchReEncryptRequest) -> BatchReEncryptResponse, batch_re_encrypt_response: re_encrypt_items;
}

fn plaintext<'a>(bytes: &'a [u8], aad: &'a [u8]) -> Result<Plaintext<'a>, ServiceError> {
    check_size("plaintext", bytes)?;
    check_size("aad", aad)?;
    Ok(Plaintext { bytes, aad })
}

fn message<'a>(blob: &'a [u8], aad: &'a [u8]) -> Result<Message<'a>, ServiceError> {
    check_size("aad", aad)?;
    Ok(Message { blob, aad })
}

pub(super) fn check_vault_context(context: &[u8], is_alone: bool) -> Result<(), ServiceError> {
    if !is_alone {
        return Err(ServiceError::invalid(
            "as_vault",
            "cannot be used with `context` or `register`",
        ));
    }
    check_size("vault_context", context)
}

fn encrypted(ciphertext: Vec<u8>, chosen: &Chosen) -> wire::EncryptResponse {
    wire::EncryptResponse {
        ciphertext,
        key: chosen.name.as_str().to_owned(),
        key_id: chosen.id.as_bytes().to_vec(),
        version: chosen.number.0,
    }
}

#[expect(clippy::needless_pass_by_value, reason = "the plaintext is wiped here")]
fn decrypted(plaintext: SecretBytes, chosen: &Chosen) -> wire::DecryptResponse {
    wire::DecryptResponse {
        plaintext: plaintext.expose().to_vec(),
        key: chosen.name.as_str().to_owned(),
        key_id: chosen.id.as_bytes().to_vec(),
        version: chosen.number.0,
    }
}

impl CryptoApi {
    pub(super) async fn encrypt(
        &self,
        caller: &Caller,
        asked: wire::EncryptRequest,
    ) -> Result<wire::EncryptResponse, ServiceError> {
        let item = wire::batch_encrypt_request::Item {
            plaintext: asked.plaintext,
            aad: asked.aad,
        };
        let batch = wire::BatchEncryptRequest {
            request_id: asked.request_id,
            key: asked.key,
            version: asked.version,
            context: asked.context,
            items: vec![item],
            as_vault: None,
        };
        only(self.encrypt_items(caller, batch).await?)
    }

    /// The valid items are encrypted under one version, and share an audit record.
    async fn encrypt_items(
        &self,
        caller: &Caller,
        asked: wire::BatchEncryptRequest,
    ) -> Result<Results<wire::EncryptResponse>, ServiceError> {
        let items = asked.items.into_iter();
        let items: Vec<_> = items
            .map(|it| (Zeroizing::new(it.plaintext), it.aad))
            .collect();
        let (key, context) = (
            self.named(caller, &asked.key, asked.version).await?,
            convert::context(asked.context)?,
        );
        let items = items
            .iter()
            .map(|(bytes, aad)| Ok(((), plaintext(bytes, aad)?)));
        if let Some(vault_context) = asked.as_vault.map(|it| Zeroizing::new(it.context)) {
            check_vault_context(&vault_context, context.is_empty())?;
            let encrypt = |(), items| EncryptAsVault {
                key: &key,
                context: &vault_context,
                items,
            };
            let answer = |made, permit: &<EncryptAsVault<'_> as Use>::Permit| {
                encrypted(made, &permit.chosen)
            };
            return Ok(self
                .0
                .run_items(caller, items.collect(), encrypt, answer)
                .await);
        }
        let encrypt = |(), items| Encrypt {
            key: &key,
            context: &context,
            items,
        };
        let items = items.collect();
        Ok(self.0.run_items(caller, items, encrypt, encrypted).await)
    }

    pub(super) async fn decrypt(
        &self,
        caller: &Caller,
        asked: wire::DecryptRequest,
    ) -> Result<wire::DecryptResponse, ServiceError> {
        let item = wire::batch_decrypt_request::Item {
            ciphertext: asked.ciphertext,
            aad: asked.aad,
        };
        let batch = wire::BatchDecryptRequest {
            request_id: asked.request_id,
            key: asked.key,
            context: asked.context,
            items: vec![item],
        };
        only(self.decrypt_items(caller, batch).await?)
    }

    /// Messages of one key version share an audit record.
    async fn decrypt_items(
        &self,
        caller: &Caller,
        asked: wire::BatchDecryptRequest,
    ) -> Result<Results<wire::DecryptResponse>, ServiceError> {
        let context = convert::context(asked.context)?;
        let named = self.0.optional_key_name(caller, &asked.key).await?;
        let items = asked.items.iter().map(|it| {
            let message = message(&it.ciphertext, &it.aad)?;
            Ok((version_of(message.blob)?, message))
        });
        let decrypt = |version, items| Decrypt {
            version,
            named: named.as_ref(),
            context: &context,
            items,
        };
        let items = items.collect();
        Ok(self.0.run_items(caller, items, decrypt, decrypted).await)
    }

    /// The valid items share an audit record.
    async fn decrypt_foreign_items(
        &self,
        caller: &Caller,
        asked: wire::BatchDecryptForeignRequest,
    ) -> Result<Results<wire::DecryptResponse>, ServiceError> {
        use wire::ForeignFormat::{Bare, Unspecified, Vault};
        check_size("vault_context", &asked.vault_context)?;
        let format = match asked.format() {
            Bare if asked.vault_context.is_empty() => {
                Format::Bare(convert::context(asked.context)?)
            }
            Vault if asked.context.is_empty() => Format::Vault(&asked.vault_context),
            Bare | Vault | Unspecified => {
                let rule = "must be BARE without `vault_context`, or VAULT without `context`";
                return Err(ServiceError::invalid("format", rule));
            }
        };
        let key = self.named(caller, &asked.key, asked.version).await?;
        let items = asked.items.iter().map(|it| {
            check_size("aad", &it.aad)?;
            check_bytes(
                "ciphertext",
                &it.ciphertext,
                PLAINTEXT_BYTES_MAX + OVERHEAD_BYTES,
            )?;
            let (blob, aad) = (&*it.ciphertext, &*it.aad);
            Ok(((), Message { blob, aad }))
        });
        let decrypt = |(), items| DecryptForeign {
            key: &key,
            format: &format,
            items,
        };
        Ok(self
            .0
            .run_items(caller, items.collect(), decrypt, decrypted)
            .await)
    }

    pub(super) async fn re_encrypt(
        &self,
        caller: &Caller,
        asked: wire::ReEncryptRequest,
    ) -> Result<wire::ReEncryptResponse, ServiceError> {
        let item = wire::batch_re_encrypt_request::Item {
            ciphertext: asked.ciphertext,
            aad: asked.aad,
            destination_aad: asked.destination_aad,
        };
        let batch = wire::BatchReEncryptRequest {
            request_id: asked.request_id,
            context: asked.context,
            destination_key: asked.destination_key,
            destination_context: asked.destination_context,
            replace_context: asked.replace_context,
            items: vec![item],
        };
        only(self.re_encrypt_items(caller, batch).await?)
    }

    /// Messages of one key version share an audit record.
    async fn re_encrypt_items(
        &self,
        caller: &Caller,
        asked: wire::BatchReEncryptRequest,
    ) -> Result<Results<wire::ReEncryptResponse>, ServiceError> {
        let to = self
            .0
            .optional_key_name(caller, &asked.destination_key)
            .await?;
        let context = convert::context(asked.context)?;
        let not_replaced =
            |field| ServiceError::invalid(field, "can be used only with replace_context");
        if !asked.replace_context && !asked.destination_context.is_empty() {
            return Err(not_replaced("destination_context"));
        }
        let new_context = if asked.replace_context {
            &convert::context(asked.destination_context)?
        } else {
            &context
        };
        let items = asked.items.iter().map(|it| {
            check_size("aad", &it.aad)?;
            check_size("destination_aad", &it.destination_aad)?;
            if !asked.replace_context && !it.destination_aad.is_empty() {
                return Err(not_replaced("destination_aad"));
            }
            let (blob, aad) = (&*it.ciphertext, &*it.aad);
            let moved = Moved {
                message: Message { blob, aad },
                new_aad: if asked.replace_context {
                    &it.destination_aad
                } else {
                    aad
                },
            };
            Ok((version_of(blob)?, moved))
        });
        let re_encrypt = |from, items: Vec<_>| ReEncrypt {
            from,
            to: to.as_ref(),
            context: &context,
            new_context,
            replaces_aad: items.iter().any(Moved::replaces_aad),
            items,
        };
        let answer = |ciphertext, (from, to): &(Chosen, Chosen)| wire::ReEncryptResponse {
            ciphertext,
            source_key: from.name.to_string(),
            source_key_id: from.id.as_bytes().to_vec(),
            key_id: to.id.as_bytes().to_vec(),
            source_version: from.number.0,
            key: to.name.to_string(),
            version: to.number.0,
        };
        Ok(self
            .0
            .run_items(caller, items.collect(), re_encrypt, answer)
            .await)
    }
}
