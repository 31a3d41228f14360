//! Encrypts and decrypts messages, and re-encrypts them inside the node.

use super::batches::{batch_calls, each, in_all_or_none, only, read_items};
use super::first_use::Encryption;
use super::{CryptoApi, check_bytes, check_plaintext, check_size};
use crate::callers::Caller;
use crate::error::ServiceError;
use crate::limits::LONG_INPUT_BYTES_MAX;
use crate::services::convert;
use crate::uses::{
    Chosen, Decrypt, DecryptForeign, Encrypt, EncryptAsVault, Format, Message, Moved, Named,
    Plaintext, ReEncrypt, Results, Use, version_of,
};
use conclave_core::EncryptionContext;
use conclave_crypto::{OVERHEAD_BYTES, SecretBytes};
use conclave_proto::v1 as wire;
use std::mem::take;
use zeroize::Zeroizing;

batch_calls! {
    batch_encrypt(BatchEncryptRequest) -> BatchEncryptResponse, batch_encrypt_response: encrypt_items;
    batch_decrypt(BatchDecryptRequest) -> BatchDecryptResponse, batch_decrypt_response: decrypt_items;
    batch_decrypt_foreign(BatchDecryptForeignRequest) -> BatchDecryptResponse, batch_decrypt_response: decrypt_foreign_items;
    batch_re_encrypt(BatchReEncryptRequest) -> BatchReEncryptResponse, batch_re_encrypt_response: re_encrypt_items;
}

pub(super) fn plaintext<'a>(
    caller: &Caller,
    bytes: &'a [u8],
    aad: &'a [u8],
) -> Result<Plaintext<'a>, ServiceError> {
    check_plaintext(caller, bytes)?;
    check_size("aad", aad)?;
    Ok(Plaintext { bytes, aad })
}

/// Empty unless a group may create its key.
fn first_uses<'a>(
    caller: &Caller,
    groups: &[wire::BatchEncryptRequest],
    terms: &'a [(Named, EncryptionContext)],
) -> Vec<Encryption<'a>> {
    if !groups.iter().any(|group| group.create_key) {
        return Vec::new();
    }
    let of_group = |(group, (key, context)): (&wire::BatchEncryptRequest, &'a (Named, _))| {
        let valid = group
            .items
            .iter()
            .filter(|item| plaintext(caller, &item.plaintext, &item.aad).is_ok());
        Encryption {
            key: &key.name,
            context,
            items: valid.count(),
            creates_key: group.create_key,
        }
    };
    groups
        .iter()
        .zip(terms)
        .map(of_group)
        .filter(|group| group.items > 0)
        .collect()
}

pub(super) fn message<'a>(blob: &'a [u8], aad: &'a [u8]) -> Result<Message<'a>, ServiceError> {
    check_size("aad", aad)?;
    Ok(Message { blob, aad })
}

pub(super) fn foreign_message<'a>(
    blob: &'a [u8],
    aad: &'a [u8],
) -> Result<Message<'a>, ServiceError> {
    let message = message(blob, aad)?;
    check_bytes("ciphertext", blob, LONG_INPUT_BYTES_MAX + OVERHEAD_BYTES)?;
    Ok(message)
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

fn decrypted(plaintext: SecretBytes, chosen: &Chosen) -> wire::DecryptResponse {
    wire::DecryptResponse {
        plaintext: take(&mut *plaintext.into_exposed()),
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
        let mut batch = Zeroizing::new([wire::BatchEncryptRequest {
            key: asked.key,
            version: asked.version,
            context: asked.context,
            items: vec![item],
            ..Default::default()
        }]);
        only(self.encrypt_items(caller, &mut *batch).await?)
    }

    /// The valid items of a group are encrypted under one version, and share an audit record.
    async fn encrypt_items(
        &self,
        caller: &Caller,
        groups: &mut [wire::BatchEncryptRequest],
    ) -> Result<Results<wire::EncryptResponse>, ServiceError> {
        let mut terms = Vec::with_capacity(groups.len());
        for it in &mut *groups {
            let key = self.named(caller, &it.key, it.version).await?;
            let context = convert::context(take(&mut it.context))?;
            if let Some(as_vault) = &it.as_vault {
                check_vault_context(&as_vault.context, context.is_empty())?;
            }
            terms.push((key, context));
        }
        let not_created = self
            .create_missing(caller, &first_uses(caller, groups, &terms))
            .await?;
        let items = read_items(
            groups,
            |it| &it.items,
            |group, it| match not_created.get(&terms[group].0.name) {
                Some(why) => Err(why.clone()),
                None => Ok((group, plaintext(caller, &it.plaintext, &it.aad)?)),
            },
        );
        let as_vault = groups.iter().map(|it| it.as_vault.as_ref()).collect();
        if let Some(as_vault) = in_all_or_none("as_vault", as_vault)? {
            let encrypt = |group: usize, items| EncryptAsVault {
                key: &terms[group].0,
                context: &as_vault[group].context,
                items,
            };
            let answer = |made, permit: &<EncryptAsVault<'_> as Use>::Permit| {
                encrypted(made, &permit.chosen)
            };
            return Ok(self.0.run_items(caller, items, encrypt, answer).await);
        }
        let encrypt = |group: usize, items| Encrypt {
            key: &terms[group].0,
            context: &terms[group].1,
            items,
        };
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
            key: asked.key,
            context: asked.context,
            items: vec![item],
            ..Default::default()
        };
        only(self.decrypt_items(caller, &mut [batch]).await?)
    }

    /// A group's messages of one key version share an audit record.
    async fn decrypt_items(
        &self,
        caller: &Caller,
        groups: &mut [wire::BatchDecryptRequest],
    ) -> Result<Results<wire::DecryptResponse>, ServiceError> {
        let mut terms = Vec::with_capacity(groups.len());
        for it in &mut *groups {
            let context = convert::context(take(&mut it.context))?;
            terms.push((self.0.optional_key_name(caller, &it.key).await?, context));
        }
        let items = read_items(
            groups,
            |it| &it.items,
            |group, it| {
                let message = message(&it.ciphertext, &it.aad)?;
                Ok(((group, version_of(message.blob)?), message))
            },
        );
        let decrypt = |(group, version): (usize, _), items| Decrypt {
            version,
            named: terms[group].0.as_ref(),
            context: &terms[group].1,
            items,
        };
        Ok(self.0.run_items(caller, items, decrypt, decrypted).await)
    }

    /// The valid items of a group share an audit record.
    async fn decrypt_foreign_items(
        &self,
        caller: &Caller,
        groups: &mut [wire::BatchDecryptForeignRequest],
    ) -> Result<Results<wire::DecryptResponse>, ServiceError> {
        let (groups, mut terms) = (&*groups, Vec::new());
        for it in groups {
            let format = foreign_format(it)?;
            terms.push((self.named(caller, &it.key, it.version).await?, format));
        }
        let items = read_items(
            groups,
            |it| &it.items,
            |group, it| Ok((group, foreign_message(&it.ciphertext, &it.aad)?)),
        );
        let decrypt = |group: usize, items| DecryptForeign {
            key: &terms[group].0,
            format: &terms[group].1,
            items,
        };
        Ok(self.0.run_items(caller, items, decrypt, decrypted).await)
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
            context: asked.context,
            destination_key: asked.destination_key,
            destination_context: asked.destination_context,
            replace_context: asked.replace_context,
            items: vec![item],
            ..Default::default()
        };
        only(self.re_encrypt_items(caller, &mut [batch]).await?)
    }

    /// A group's messages of one key version share an audit record.
    async fn re_encrypt_items(
        &self,
        caller: &Caller,
        groups: &mut [wire::BatchReEncryptRequest],
    ) -> Result<Results<wire::ReEncryptResponse>, ServiceError> {
        let not_replaced =
            |field| ServiceError::invalid(field, "can be used only with replace_context");
        let mut terms = Vec::with_capacity(groups.len());
        for it in &mut *groups {
            let to = self
                .0
                .optional_key_name(caller, &it.destination_key)
                .await?;
            let context = convert::context(take(&mut it.context))?;
            if !it.replace_context && !it.destination_context.is_empty() {
                return Err(not_replaced("destination_context"));
            }
            let new_context = convert::context(take(&mut it.destination_context))?;
            terms.push((to, context, it.replace_context.then_some(new_context)));
        }
        let items = read_items(
            groups,
            |it| &it.items,
            |group, it| {
                check_size("aad", &it.aad)?;
                check_size("destination_aad", &it.destination_aad)?;
                let (blob, aad, replaces) = (&*it.ciphertext, &*it.aad, terms[group].2.is_some());
                if !replaces && !it.destination_aad.is_empty() {
                    return Err(not_replaced("destination_aad"));
                }
                let moved = Moved {
                    message: Message { blob, aad },
                    new_aad: if replaces { &it.destination_aad } else { aad },
                };
                Ok(((group, version_of(blob)?), moved))
            },
        );
        let re_encrypt = |(group, from): (usize, _), items: Vec<_>| {
            let (to, context, new_context) = &terms[group];
            ReEncrypt {
                from,
                to: to.as_ref(),
                context,
                new_context: new_context.as_ref().unwrap_or(context),
                replaces_aad: items.iter().any(Moved::replaces_aad),
                items,
            }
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
        Ok(self.0.run_items(caller, items, re_encrypt, answer).await)
    }
}

fn foreign_format(asked: &wire::BatchDecryptForeignRequest) -> Result<Format<'_>, ServiceError> {
    use wire::ForeignFormat::{Bare, Unspecified, Vault};
    check_size("vault_context", &asked.vault_context)?;
    match asked.format() {
        Bare if asked.vault_context.is_empty() => {
            Ok(Format::Bare(convert::context(asked.context.clone())?))
        }
        Vault if asked.context.is_empty() => Ok(Format::Vault(&asked.vault_context)),
        Bare | Vault | Unspecified => {
            let rule = "must be BARE without `vault_context`, or VAULT without `context`";
            Err(ServiceError::invalid("format", rule))
        }
    }
}
