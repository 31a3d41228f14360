//! The operations `encrypt`, `decrypt`, `rewrap` and `datakey`.

use crate::batch::{Batch, Context, Group, Item, Operation, Outcomes, Output, outcomes};
use crate::error::{DoorError, Result};
use crate::exchange::Exchange;
use crate::key_view;
use crate::keys::CONVERGENT;
use crate::params::{Bytes, Params};
use crate::reply::Secret;
use crate::versioned::{self, Versioned};
use base64::engine::general_purpose::STANDARD;
use conclave_proto::v1::crypto_service_server::CryptoService;
use conclave_proto::v1::key_service_server::KeyService;
use conclave_proto::v1::{
    self, Key, batch_decrypt_request, batch_encrypt_request, batch_re_encrypt_request,
};
use conclave_proto::web::Answer;
use serde::Serialize;
use sha2::{Digest as _, Sha256};
use std::mem::take;

/// The value is a hash, because the audit log shows encryption contexts, and Vault's clients do not expect this.
const CONTEXT_NAME: &str = "vault.context-sha256";

#[derive(Serialize)]
struct DataKey {
    #[serde(flatten)]
    wrapped: Output,
    #[serde(skip_serializing_if = "Option::is_none")]
    plaintext: Option<Secret>,
}

impl<C: CryptoService, K: KeyService> Exchange<'_, C, K> {
    pub(crate) async fn encrypt(&mut self, name: &str) -> Result<Answer> {
        let params = &mut self.params;
        params.refuse_flag("convergent_encryption", CONVERGENT)?;
        // The type counts only if the key is missing.
        let algorithm = key_view::read_type(params);
        let default_version = params.number("key_version")?.unwrap_or(0);
        let (mut batch, groups) = Batch::read(params, Operation::Encrypt, |item| {
            let version = item.number("key_version")?.unwrap_or(default_version);
            let (context, mut aad) = read_binding(item)?;
            let plaintext = item.bytes("plaintext")?;
            let mut plaintext = plaintext.ok_or(DoorError::Missing("plaintext to encrypt"))?;
            let (plaintext, aad) = (take(&mut *plaintext), take(&mut *aad));
            let input = batch_encrypt_request::Item { plaintext, aad };
            Ok(Item {
                version,
                context,
                input,
            })
        })?;
        for (place, group) in groups.into_iter().enumerate() {
            let mut outcomes = self.encrypt_group(name, &group).await;
            if place == 0 && lacks_key(&outcomes) {
                let algorithm = algorithm.clone()?;
                if !key_view::encrypts(algorithm) {
                    return Err(DoorError::invalid("type", "such keys do not encrypt"));
                }
                self.ensure_key(name, algorithm, None).await?;
                outcomes = self.encrypt_group(name, &group).await;
            }
            batch.record(&group, outcomes)?;
        }
        self.finish(name, batch).await
    }

    pub(crate) async fn decrypt(&mut self, name: &str) -> Result<Answer> {
        let (mut batch, groups) = Batch::read(&mut self.params, Operation::Decrypt, |item| {
            let Versioned { version, bytes } = Versioned::ciphertext(item)?;
            let (context, mut aad) = read_binding(item)?;
            let (ciphertext, aad) = (bytes, take(&mut *aad));
            let input = batch_decrypt_request::Item { ciphertext, aad };
            Ok(Item {
                version,
                context,
                input,
            })
        })?;
        for group in groups {
            let request = v1::BatchDecryptRequest {
                request_id: self.next_request_id(),
                key: name.to_owned(),
                context: group.context.clone(),
                items: group.inputs(),
            };
            let answer = self.crypto.batch_decrypt(self.request(request)).await;
            let outcomes = outcomes!(answer, batch_decrypt_response, |it| Output::Plaintext {
                plaintext: Secret::base64(it.plaintext),
            });
            let hide = DoorError::without_foreign_names;
            let each = |all: Vec<Result<_>>| all.into_iter().map(|it| it.map_err(hide)).collect();
            batch.record(&group, outcomes.map(each).map_err(hide))?;
        }
        self.finish(name, batch).await
    }

    pub(crate) async fn rewrap(&mut self, name: &str) -> Result<Answer> {
        // The node's call takes ciphertexts of any key, so the door compares the key ids.
        let key = self.key(name).await?;
        check_primary(self.params.number("key_version")?, &key)?;
        let (mut batch, groups) = Batch::read(&mut self.params, Operation::Rewrap, |item| {
            check_primary(item.number("key_version")?, &key)?;
            let old = Versioned::ciphertext(item)?;
            if !old.names_key(&key.key_id) {
                return Err(DoorError::OtherKey);
            }
            let (context, mut aad) = read_binding(item)?;
            let input = batch_re_encrypt_request::Item {
                ciphertext: old.bytes,
                aad: take(&mut *aad),
                destination_aad: Vec::new(),
            };
            let version = old.version;
            Ok(Item {
                version,
                context,
                input,
            })
        })?;
        for group in groups {
            let request = v1::BatchReEncryptRequest {
                request_id: self.next_request_id(),
                context: group.context.clone(),
                items: group.inputs(),
                ..Default::default()
            };
            let answer = self.crypto.batch_re_encrypt(self.request(request)).await;
            let outcomes = outcomes!(answer, batch_re_encrypt_response, |it| {
                ciphertext(it.version, &it.ciphertext)
            });
            batch.record(&group, outcomes)?;
        }
        self.finish(name, batch).await
    }

    pub(crate) async fn data_key(&mut self, name: &str, with_plaintext: bool) -> Result<Answer> {
        let (context, mut aad) = read_binding(&mut self.params)?;
        let bits = self.params.number("bits")?.unwrap_or(256);
        if ![128, 256, 512].contains(&bits) {
            return Err(DoorError::invalid("bit length", "choose 128, 256 or 512"));
        }
        if let version @ Some(1..) = self.params.number("key_version")? {
            check_primary(version, &self.key(name).await?)?;
        }
        let request = v1::GenerateDataKeyRequest {
            request_id: self.next_request_id(),
            key: name.to_owned(),
            length: bits / 8,
            context,
            aad: take(&mut *aad),
            without_plaintext: !with_plaintext,
            ..Default::default()
        };
        let made = match self.crypto.generate_data_key(self.request(request)).await {
            Ok(made) => made.into_inner(),
            Err(status) => return Err(self.explain(name, status.into()).await),
        };
        Ok(self.answer(&DataKey {
            wrapped: ciphertext(made.version, &made.ciphertext),
            plaintext: with_plaintext.then_some(Secret::base64(made.plaintext)),
        }))
    }

    async fn encrypt_group(
        &mut self,
        name: &str,
        group: &Group<batch_encrypt_request::Item>,
    ) -> Outcomes {
        let request = v1::BatchEncryptRequest {
            request_id: self.next_request_id(),
            key: name.to_owned(),
            version: group.version,
            context: group.context.clone(),
            items: group.inputs(),
        };
        let answer = self.crypto.batch_encrypt(self.request(request)).await;
        outcomes!(answer, batch_encrypt_response, |it| {
            ciphertext(it.version, &it.ciphertext)
        })
    }
}

/// Reads what a ciphertext is bound to: the encryption context, and the additional data.
fn read_binding(params: &mut Params) -> Result<(Context, Bytes)> {
    params.refuse_text(
        "nonce",
        "nonces of the caller: each message has a random salt",
    )?;
    let context = params.bytes("context")?.filter(|it| !it.is_empty());
    let pair = context.map(|it| (CONTEXT_NAME.to_owned(), hex::encode(Sha256::digest(&*it))));
    let aad = params.bytes("associated_data")?.unwrap_or_default();
    Ok((pair.into_iter().collect(), aad))
}

fn check_primary(version: Option<u32>, key: &Key) -> Result<()> {
    if version.is_some_and(|it| it != 0 && it != key.primary_version) {
        let what = "a key_version other than the latest for rewrap and datakey";
        return Err(DoorError::NotOffered(what));
    }
    Ok(())
}

fn lacks_key(outcomes: &Outcomes) -> bool {
    matches!(
        outcomes.as_deref(),
        Err(DoorError::KeyNotFound) | Ok([Err(DoorError::KeyNotFound), ..])
    )
}

fn ciphertext(key_version: u32, message: &[u8]) -> Output {
    Output::Ciphertext {
        ciphertext: versioned::write(key_version, message, &STANDARD),
        key_version,
    }
}
