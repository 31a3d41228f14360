//! Uses of the two halves of keys that receive secrets.

use super::{CryptoApi, check_bytes};
use crate::callers::Caller;
use crate::error::ServiceError;
use crate::limits::{OAEP_LABEL_BYTES_MAX, PEER_PUBLIC_KEY_BYTES_MAX};
use crate::services::convert;
use crate::uses::{Chosen, Received, UsePrivateKey, UsePublicKey};
use conclave_crypto::{OaepHash, SecretBytes};
use conclave_proto::v1 as wire;
use zeroize::Zeroizing;

fn oaep_hash(value: i32) -> Result<Option<OaepHash>, ServiceError> {
    Ok(
        match value
            .try_into()
            .map_err(|_| convert::unknown("oaep_hash"))?
        {
            wire::OaepHash::Unspecified => None,
            wire::OaepHash::Sha1 => Some(OaepHash::Sha1),
            wire::OaepHash::Sha256 => Some(OaepHash::Sha256),
        },
    )
}

impl CryptoApi {
    pub(super) async fn asymmetric_encrypt(
        &self,
        caller: &Caller,
        asked: wire::AsymmetricEncryptRequest,
    ) -> Result<wire::AsymmetricEncryptResponse, ServiceError> {
        let asked = Zeroizing::new(asked);
        let encrypt = UsePublicKey {
            key: self.named(caller, &asked.key, asked.version).await?,
            hash: oaep_hash(asked.oaep_hash)?,
            plaintext: &asked.plaintext,
        };
        let answer = |ciphertext, chosen: &Chosen| wire::AsymmetricEncryptResponse {
            ciphertext,
            key: chosen.name.to_string(),
            key_id: chosen.id.as_bytes().to_vec(),
            version: chosen.number.0,
        };
        self.0.run_one(caller, encrypt, answer).await
    }

    pub(super) async fn asymmetric_decrypt(
        &self,
        caller: &Caller,
        asked: wire::AsymmetricDecryptRequest,
    ) -> Result<wire::AsymmetricDecryptResponse, ServiceError> {
        check_bytes("label", &asked.label, OAEP_LABEL_BYTES_MAX)?;
        let (bytes, label) = (asked.ciphertext, asked.label);
        let open = UsePrivateKey {
            key: self.named(caller, &asked.key, asked.version).await?,
            received: Received::Ciphertext {
                bytes,
                label,
                hash: oaep_hash(asked.oaep_hash)?,
            },
        };
        let answer = |plaintext: SecretBytes, chosen: &Chosen| wire::AsymmetricDecryptResponse {
            plaintext: plaintext.expose().to_vec(),
            key: chosen.name.to_string(),
            key_id: chosen.id.as_bytes().to_vec(),
            version: chosen.number.0,
        };
        self.0.run_one(caller, open, answer).await
    }

    pub(super) async fn decapsulate(
        &self,
        caller: &Caller,
        asked: wire::DecapsulateRequest,
    ) -> Result<wire::DecapsulateResponse, ServiceError> {
        let open = UsePrivateKey {
            key: self.named(caller, &asked.key, asked.version).await?,
            received: Received::Encapsulated(asked.ciphertext),
        };
        let answer = |secret: SecretBytes, chosen: &Chosen| wire::DecapsulateResponse {
            shared_secret: secret.expose().to_vec(),
            key: chosen.name.to_string(),
            key_id: chosen.id.as_bytes().to_vec(),
            version: chosen.number.0,
        };
        self.0.run_one(caller, open, answer).await
    }

    pub(super) async fn derive_shared_secret(
        &self,
        caller: &Caller,
        asked: wire::DeriveSharedSecretRequest,
    ) -> Result<wire::DeriveSharedSecretResponse, ServiceError> {
        let peer = asked.peer_public_key;
        check_bytes("peer_public_key", &peer, PEER_PUBLIC_KEY_BYTES_MAX)?;
        let derive = UsePrivateKey {
            key: self.named(caller, &asked.key, asked.version).await?,
            received: Received::PublicKey(peer),
        };
        let answer = |secret: SecretBytes, chosen: &Chosen| wire::DeriveSharedSecretResponse {
            shared_secret: secret.expose().to_vec(),
            key: chosen.name.to_string(),
            key_id: chosen.id.as_bytes().to_vec(),
            version: chosen.number.0,
        };
        self.0.run_one(caller, derive, answer).await
    }
}
