//! Secrets for use outside the cluster: data keys, pairs of keys, and random bytes.

use crate::account::material_id;
use crate::call::Call;
use crate::error::DoorError;
use crate::limits::RANDOM_BYTES;
use crate::specs::{KEY_SPECS, SIGN, Spec};
use conclave_door_kit::json::Json;
use conclave_door_kit::object;
use conclave_proto::v1;
use zeroize::Zeroizing;

const DATA_KEY_BYTES: &[(&str, u32)] = &[("AES_256", 32), ("AES_128", 16)];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Plaintext {
    Returned,
    Withheld,
}

impl Plaintext {
    fn blob(self, secret: &[u8]) -> Option<Json> {
        (self == Self::Returned).then(|| Json::blob(secret))
    }
}

impl Call<'_> {
    pub(super) async fn generate_data_key(&self, plaintext: Plaintext) -> Result<Json, DoorError> {
        let length = match (
            self.get("KeySpec").given(),
            self.get("NumberOfBytes").given(),
        ) {
            (Some(spec), None) => spec.row(DATA_KEY_BYTES)?.1,
            (None, Some(number)) => number.number(RANDOM_BYTES)?,
            _ => return Err(DoorError::Invalid("send either KeySpec or NumberOfBytes")),
        };
        let request = v1::GenerateDataKeyRequest {
            request_id: self.request_id.into(),
            key: self.key_or_alias("KeyId")?.name(),
            length,
            context: self.get("EncryptionContext").context()?,
            without_plaintext: plaintext == Plaintext::Withheld,
            ..Default::default()
        };
        let answer = self
            .crypto
            .generate_data_key(self.caller.request(request))
            .await?;
        let answer = Zeroizing::new(answer.into_inner());
        Ok(object! {
            "KeyId": self.account.key_arn(&answer.key_id),
            "KeyMaterialId": material_id(&answer.key_id, answer.version),
            "CiphertextBlob": Json::blob(&answer.ciphertext),
            "Plaintext": plaintext.blob(&answer.plaintext),
        })
    }

    pub(super) async fn generate_data_key_pair(
        &self,
        plaintext: Plaintext,
    ) -> Result<Json, DoorError> {
        let spec = self.get("KeyPairSpec").choice(KEY_SPECS)?;
        let request = v1::GenerateDataKeyPairRequest {
            request_id: self.request_id.into(),
            algorithm: algorithm_of_pair(spec)?.into(),
            key: self.key_or_alias("KeyId")?.name(),
            context: self.get("EncryptionContext").context()?,
            aad: Vec::new(),
            without_private_key: plaintext == Plaintext::Withheld,
        };
        let answer = self
            .crypto
            .generate_data_key_pair(self.caller.request(request))
            .await?;
        let answer = Zeroizing::new(answer.into_inner());
        Ok(object! {
            "KeyId": self.account.key_arn(&answer.key_id),
            "KeyMaterialId": material_id(&answer.key_id, answer.version),
            "KeyPairSpec": spec,
            "PublicKey": Json::blob(&answer.public_key),
            "PrivateKeyCiphertextBlob": Json::blob(&answer.ciphertext),
            "PrivateKeyPlaintext": plaintext.blob(&answer.private_key),
        })
    }

    pub(super) async fn generate_random(&self) -> Result<Json, DoorError> {
        let request = v1::GenerateRandomRequest {
            request_id: self.request_id.into(),
            length: self.get("NumberOfBytes").number(RANDOM_BYTES)?,
        };
        let answer = self
            .crypto
            .generate_random(self.caller.request(request))
            .await?;
        let answer = Zeroizing::new(answer.into_inner());
        Ok(object! { "Plaintext": Json::blob(&answer.random) })
    }
}

/// A pair has no usage. Nodes make pairs for the algorithms of signatures.
fn algorithm_of_pair(spec: &'static str) -> Result<v1::Algorithm, DoorError> {
    if spec.starts_with("ML_") {
        return Err(DoorError::Unsupported {
            what: spec,
            why: "nodes make pairs only for RSA and elliptic curves",
        });
    }
    match Spec::find(spec, SIGN) {
        Err(DoorError::Invalid(_)) => {
            Err(DoorError::Invalid("KeyPairSpec must name a pair of keys"))
        }
        result => result.map(|it| it.algorithm),
    }
}
