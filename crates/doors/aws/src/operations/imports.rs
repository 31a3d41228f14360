//! Keys with the origin `EXTERNAL`. They are lent keys: the owner keeps the material, and can take it away at any time.

use super::hand_over;
use crate::account::material_id;
use crate::call::{Call, id_of, wrong_state};
use crate::error::DoorError;
use crate::limits::{CIPHERTEXT_BYTES, KEY_ID_CHARS};
use crate::parameters::Parameter;
use conclave_door_kit::json::Json;
use conclave_door_kit::object;
use conclave_proto::v1::import_key_request::Target;
use conclave_proto::v1::{self, ImportMethod as Method, KeyState};

/// For each size of the wrapping key: the method with SHA-1, and the method with SHA-256.
#[rustfmt::skip]
const METHODS: &[(&str, [Method; 2])] = &[
    ("RSA_2048", [Method::RsaOaep2048Sha1Aes256, Method::RsaOaep2048Sha256Aes256]),
    ("RSA_3072", [Method::RsaOaep3072Sha1Aes256, Method::RsaOaep3072Sha256Aes256]),
    ("RSA_4096", [Method::RsaOaep4096Sha1Aes256, Method::RsaOaep4096Sha256Aes256]),
];

#[rustfmt::skip]
const WRAPPINGS: &[&str] = &[
    "RSAES_OAEP_SHA_1", "RSAES_OAEP_SHA_256", "RSA_AES_KEY_WRAP_SHA_1", "RSA_AES_KEY_WRAP_SHA_256", "RSAES_PKCS1_V1_5", "SM2PKE",
];

impl Call<'_> {
    pub(super) async fn get_parameters_for_import(&self) -> Result<Json, DoorError> {
        let wrapping = self.get("WrappingAlgorithm").choice(WRAPPINGS)?;
        if !wrapping.contains("_SHA_") {
            let why =
                "Conclave unwraps only by RSA-OAEP; what to do: choose RSA_AES_KEY_WRAP_SHA_256";
            return Err(DoorError::Unsupported {
                what: wrapping,
                why,
            });
        }
        let (_, [sha1, sha256]) = self.get("WrappingKeySpec").row(METHODS)?;
        let key = self.read_lent().await?;
        if key.state() == KeyState::DestroyScheduled {
            return Err(wrong_state(&key));
        }
        let request = v1::CreateImportJobRequest {
            request_id: self.request_id.into(),
            keyring: self.account.name_prefix.trim_end_matches('/').to_owned(),
            method: if wrapping.ends_with("_1") {
                sha1
            } else {
                sha256
            }
            .into(),
            ..Default::default()
        };
        let job = self.keys.create_import_job(self.caller.request(request));
        let job = job.await?.into_inner();
        // The token proves nothing. It only remembers this request, and the node checks the import.
        let without_aes_key = u8::from(wrapping.starts_with("RSAES"));
        let token = [&job.import_job_id[..], &key.key_id, &[without_aes_key]].concat();
        Ok(object! {
            "KeyId": self.account.key_arn(&key.key_id),
            "ImportToken": Json::blob(&token),
            "PublicKey": Json::blob(&job.public_key_der),
            "ParametersValidTo": job.expires_at,
        })
    }

    pub(super) async fn import_key_material(&self) -> Result<Json, DoorError> {
        let token = self.get("ImportToken").blob(CIPHERTEXT_BYTES)?;
        let wrapped_key = hand_over(self.get("EncryptedKeyMaterial").blob(CIPHERTEXT_BYTES)?);
        let models = ["KEY_MATERIAL_EXPIRES", "KEY_MATERIAL_DOES_NOT_EXPIRE"];
        let expires = self.get("ExpirationModel").choice_or_first(&models)? == models[0];
        let expires_at = self
            .get("ValidTo")
            .given()
            .map(Parameter::time)
            .transpose()?;
        if expires != expires_at.is_some() {
            let rule =
                "send ValidTo, or the ExpirationModel KEY_MATERIAL_DOES_NOT_EXPIRE, but not both";
            return Err(DoorError::Invalid(rule));
        }
        // A lent key has one material for ever, so the node refuses new material in either case.
        let kinds = ["NEW_KEY_MATERIAL", "EXISTING_KEY_MATERIAL"];
        self.get("ImportType").choice_or_first(&kinds)?;
        let key = self.read_lent().await?;
        if key.state() == KeyState::DestroyScheduled {
            return Err(wrong_state(&key));
        }
        let (job, without_aes_key) = match token.split_first_chunk::<16>() {
            Some((job, [key_id @ .., flag @ (0 | 1)])) if key_id == key.key_id => (job, *flag == 1),
            Some(_) | None => return Err(DoorError::ImportToken),
        };
        let request = v1::ImportKeyRequest {
            request_id: self.request_id.into(),
            import_job_id: job.into(),
            wrapped_key,
            expected: None,
            target: Some(Target::Loan(v1::Loan {
                name: id_of(&key),
                expires_at,
                without_aes_key,
            })),
        };
        self.keys.import_key(self.caller.request(request)).await?;
        Ok(self.name_material(&key))
    }

    pub(super) async fn delete_imported_key_material(&self) -> Result<Json, DoorError> {
        let key = self.read_lent().await?;
        let request = v1::RemoveKeyMaterialRequest {
            request_id: self.request_id.into(),
            name: id_of(&key),
        };
        self.keys
            .remove_key_material(self.caller.request(request))
            .await?;
        Ok(self.name_material(&key))
    }

    async fn read_lent(&self) -> Result<v1::Key, DoorError> {
        let named = self.get("KeyMaterialId").given();
        let named = named.map(|it| it.text(KEY_ID_CHARS)).transpose()?;
        let key = self.read_at_once(&self.key_id()?).await?;
        if key.origin() != v1::Origin::Lent {
            return Err(DoorError::Unsupported {
                what: "this operation",
                why: "the key was not created with the Origin EXTERNAL",
            });
        }
        if named.is_some_and(|it| it != material_id(&key.key_id, 1)) {
            return Err(DoorError::MaterialId);
        }
        Ok(key)
    }

    fn name_material(&self, key: &v1::Key) -> Json {
        object! { "KeyId": self.account.key_arn(&key.key_id), "KeyMaterialId": material_id(&key.key_id, 1) }
    }
}
