//! Encrypt, decrypt and re-encrypt. A `CiphertextBlob` is a message of Conclave (docs/internals/format/message.md).

use super::hand_over;
use crate::account::{KeyReference, material_id};
use crate::call::{Call, id_of};
use crate::error::DoorError;
use crate::limits::{CIPHERTEXT_BYTES, PLAINTEXT_BYTES};
use crate::specs::SYMMETRIC;
use conclave_door_kit::attempt::{self, Cause};
use conclave_door_kit::json::Json;
use conclave_door_kit::{has_reason, object};
use conclave_proto::v1;
use conclave_proto::{AuditOperation, Reason};
use std::collections::BTreeMap;
use tonic::{Code, Status};
use zeroize::Zeroizing;

const ALGORITHMS: &[&str] = &[
    SYMMETRIC,
    "RSAES_OAEP_SHA_1",
    "RSAES_OAEP_SHA_256",
    "SM2PKE",
];

impl Call<'_> {
    pub(super) async fn encrypt(&self) -> Result<Json, DoorError> {
        let plaintext = self.get("Plaintext").blob(PLAINTEXT_BYTES)?;
        let context = self.get("EncryptionContext").context()?;
        let key = self.key_or_alias("KeyId")?;
        if let Some(algorithm) = self.asymmetric_algorithm(&context)? {
            return self
                .encrypt_with_public_key(&key, plaintext, algorithm)
                .await;
        }
        let request = v1::EncryptRequest {
            request_id: self.request_id.into(),
            key: key.name(),
            plaintext: hand_over(plaintext),
            context,
            ..Default::default()
        };
        let answer = self
            .crypto
            .encrypt(self.caller.request(request))
            .await?
            .into_inner();
        Ok(object! {
            "KeyId": self.account.key_arn(&answer.key_id),
            "CiphertextBlob": Json::blob(&answer.ciphertext),
            "EncryptionAlgorithm": SYMMETRIC,
        })
    }

    pub(super) async fn decrypt(&self) -> Result<Json, DoorError> {
        let ciphertext = hand_over(self.get("CiphertextBlob").blob(CIPHERTEXT_BYTES)?);
        let context = self.get("EncryptionContext").context()?;
        if let Some(algorithm) = self.asymmetric_algorithm(&context)? {
            return self.decrypt_with_private_key(ciphertext, algorithm).await;
        }
        let (key, mistake) = (self.optional_key("KeyId")?, mistake(&ciphertext));
        let request = v1::DecryptRequest {
            request_id: self.request_id.into(),
            key: key.as_ref().map_or_default(KeyReference::name),
            ciphertext,
            context,
            aad: Vec::new(),
        };
        let answer = self.crypto.decrypt(self.caller.request(request)).await;
        name_mistake(mistake, answer.as_ref().err())?;
        let answer = match (answer, key) {
            // The ciphertext belongs to a symmetric key, so a key of another kind is the wrong one.
            (Err(refusal), Some(key)) if !has_reason(&refusal, Reason::KeyMismatch) => {
                return Err(self.explain(refusal, &key, SYMMETRIC).await);
            }
            (result, _) => Zeroizing::new(result?.into_inner()),
        };
        Ok(object! {
            "KeyId": self.account.key_arn(&answer.key_id),
            "KeyMaterialId": material_id(&answer.key_id, answer.version),
            "Plaintext": Json::blob(&answer.plaintext),
            "EncryptionAlgorithm": SYMMETRIC,
        })
    }

    pub(super) async fn re_encrypt(&self) -> Result<Json, DoorError> {
        let destination = self.key_or_alias("DestinationKeyId")?;
        let request = v1::ReEncryptRequest {
            request_id: self.request_id.into(),
            ciphertext: hand_over(self.get("CiphertextBlob").blob(CIPHERTEXT_BYTES)?),
            context: self.get("SourceEncryptionContext").context()?,
            destination_key: destination.name(),
            destination_context: self.get("DestinationEncryptionContext").context()?,
            // At AWS, a missing destination context is the empty context.
            replace_context: true,
            ..Default::default()
        };
        for parameter in [
            "SourceEncryptionAlgorithm",
            "DestinationEncryptionAlgorithm",
        ] {
            if self.get(parameter).choice_or_first(ALGORITHMS)? != SYMMETRIC {
                return Err(DoorError::Unsupported {
                    what: "ReEncrypt with an asymmetric key",
                    why: "nodes re-encrypt only their own messages; what to do: call Decrypt, and then Encrypt",
                });
            }
        }
        let mistake = mistake(&request.ciphertext);
        if let Some(source) = self.optional_key("SourceKeyId")? {
            self.announce(AuditOperation::ReEncrypt, &source);
            let checked = self.check_source(&source, &request.ciphertext).await;
            if let Err(error) = &checked {
                attempt::amend(self.caller, |coming| {
                    coming.contexts = vec![request.context.clone()];
                    coming.cause =
                        matches!(error, DoorError::IncorrectKey).then_some(Cause::OtherKey);
                });
            }
            checked.map_err(|error| mistake.map_or(error, DoorError::MistakenCiphertext))?;
        }
        let answer = self.crypto.re_encrypt(self.caller.request(request)).await;
        name_mistake(mistake, answer.as_ref().err())?;
        let answer = answer?.into_inner();
        Ok(object! {
            "CiphertextBlob": Json::blob(&answer.ciphertext),
            "SourceKeyId": self.account.key_arn(&answer.source_key_id),
            "SourceKeyMaterialId": material_id(&answer.source_key_id, answer.source_version),
            "SourceEncryptionAlgorithm": SYMMETRIC,
            "KeyId": self.account.key_arn(&answer.key_id),
            "DestinationKeyMaterialId": material_id(&answer.key_id, answer.version),
            "DestinationEncryptionAlgorithm": SYMMETRIC,
        })
    }

    async fn encrypt_with_public_key(
        &self,
        key: &KeyReference,
        plaintext: Zeroizing<Vec<u8>>,
        algorithm: &'static str,
    ) -> Result<Json, DoorError> {
        let request = v1::AsymmetricEncryptRequest {
            request_id: self.request_id.into(),
            key: id_of(
                &self
                    .read_for(AuditOperation::AsymmetricEncrypt, key, algorithm)
                    .await?,
            ),
            version: 0,
            oaep_hash: oaep_hash(algorithm).into(),
            plaintext: hand_over(plaintext),
        };
        let answer = self.crypto.asymmetric_encrypt(self.caller.request(request));
        let answer = answer.await?.into_inner();
        Ok(object! {
            "KeyId": self.account.key_arn(&answer.key_id),
            "CiphertextBlob": Json::blob(&answer.ciphertext),
            "EncryptionAlgorithm": algorithm,
        })
    }

    async fn decrypt_with_private_key(
        &self,
        ciphertext: Vec<u8>,
        algorithm: &'static str,
    ) -> Result<Json, DoorError> {
        let key = self
            .read_for(
                AuditOperation::AsymmetricDecrypt,
                &self.key_or_alias("KeyId")?,
                algorithm,
            )
            .await?;
        let request = v1::AsymmetricDecryptRequest {
            request_id: self.request_id.into(),
            key: id_of(&key),
            oaep_hash: oaep_hash(algorithm).into(),
            ciphertext,
            ..Default::default()
        };
        let answer = self
            .crypto
            .asymmetric_decrypt(self.caller.request(request))
            .await?;
        let answer = Zeroizing::new(answer.into_inner());
        Ok(object! {
            "KeyId": self.account.key_arn(&answer.key_id),
            "Plaintext": Json::blob(&answer.plaintext),
            "EncryptionAlgorithm": algorithm,
        })
    }

    fn optional_key(&self, parameter: &'static str) -> Result<Option<KeyReference>, DoorError> {
        self.get(parameter)
            .given()
            .map(|_| self.key_or_alias(parameter))
            .transpose()
    }

    fn asymmetric_algorithm(
        &self,
        context: &BTreeMap<String, String>,
    ) -> Result<Option<&'static str>, DoorError> {
        match self
            .get("EncryptionAlgorithm")
            .choice_or_first(ALGORITHMS)?
        {
            SYMMETRIC => Ok(None),
            algorithm if context.is_empty() => Ok(Some(algorithm)),
            _ => Err(DoorError::Invalid(
                "only SYMMETRIC_DEFAULT takes an EncryptionContext",
            )),
        }
    }

    /// `ReEncryptRequest` cannot name the source key. The header of a message names it, and the node authenticates the header.
    async fn check_source(&self, source: &KeyReference, message: &[u8]) -> Result<(), DoorError> {
        let [1, _suite, header @ ..] = message else {
            return Err(DoorError::ForeignCiphertext);
        };
        let key_id: &[u8; 16] = header.first_chunk().ok_or(DoorError::ForeignCiphertext)?;
        if *source == KeyReference::Id(*key_id) || self.read(source).await?.key_id == key_id {
            return Ok(());
        }
        Err(DoorError::IncorrectKey)
    }
}

fn oaep_hash(algorithm: &str) -> v1::OaepHash {
    if algorithm == "RSAES_OAEP_SHA_1" {
        v1::OaepHash::Sha1
    } else {
        v1::OaepHash::Sha256
    }
}

/// What the caller most likely gave. One of our messages could begin like this too, so this only explains a refusal.
fn mistake(ciphertext: &[u8]) -> Option<&'static str> {
    let is_digit = |it: &u8| it.is_ascii_alphanumeric() || b"+/=\r\n".contains(it);
    if matches!(ciphertext, [1, 1 | 2, 1..=3, 0, 0x78, ..]) {
        Some(
            "from AWS KMS, which never gives its keys away; what to do: decrypt it at AWS, or see `conclave migrate`",
        )
    } else if ciphertext.iter().all(is_digit) {
        Some(
            "text, so it was probably encoded in base64 twice; what to do: decode it first. For fileb://, the file must have raw bytes",
        )
    } else {
        None
    }
}

fn name_mistake(mistake: Option<&'static str>, refusal: Option<&Status>) -> Result<(), DoorError> {
    let is_invalid = |it: &Status| has_reason(it, Reason::CiphertextInvalid);
    let is_unknown = refusal.is_some_and(|it| it.code() == Code::NotFound || is_invalid(it));
    match mistake {
        Some(what) if is_unknown => Err(DoorError::MistakenCiphertext(what)),
        Some(_) | None => Ok(()),
    }
}
