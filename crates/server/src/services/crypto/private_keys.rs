//! Uses of the two halves of keys that receive secrets, and exports.

use super::{CryptoApi, check_bytes};
use crate::callers::Caller;
use crate::error::ServiceError;
use crate::limits::{OAEP_LABEL_BYTES_MAX, PEER_PUBLIC_KEY_BYTES_MAX};
use crate::services::convert;
use crate::uses::{Chosen, Export, Received, Recipient, UsePrivateKey, UsePublicKey};
use conclave_core::Change;
use conclave_core::approval::ApprovalStep;
use conclave_core::sha256;
use conclave_crypto::oaep::EncryptingKey;
use conclave_crypto::{PublicKey, SecretBytes};
use conclave_proto::v1::{self as wire, export_key_request::To};
use zeroize::Zeroizing;

impl CryptoApi {
    pub(super) async fn asymmetric_encrypt(
        &self,
        caller: &Caller,
        asked: wire::AsymmetricEncryptRequest,
    ) -> Result<wire::AsymmetricEncryptResponse, ServiceError> {
        let asked = Zeroizing::new(asked);
        let encrypt = UsePublicKey {
            key: self.named(caller, &asked.key, asked.version).await?,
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
            received: Received::Ciphertext { bytes, label },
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

    pub(super) async fn export_key(
        &self,
        caller: &Caller,
        asked: wire::ExportKeyRequest,
    ) -> Result<wire::ExportKeyResponse, ServiceError> {
        let context = convert::context(asked.context)?;
        let recipient = match asked.to {
            None => {
                return Err(ServiceError::invalid(
                    "to",
                    "give `public_key` or `wrapping_key`",
                ));
            }
            Some(To::WrappingKey(name)) => Recipient::Key(self.0.key_name(caller, &name).await?),
            Some(To::PublicKey(_)) if !context.is_empty() => {
                let rule = "can be used only with `wrapping_key`: RSA cannot bind a context";
                return Err(ServiceError::invalid("context", rule));
            }
            Some(To::PublicKey(der)) => {
                let refused = |error| ServiceError::invalid("public_key", error);
                let public = PublicKey::from_spki(&der).map_err(refused)?;
                let key = EncryptingKey::new(&public).map_err(refused)?;
                Recipient::Public(key, sha256(&der))
            }
        };
        let export = Export {
            key: self.named(caller, &asked.key, asked.version).await?,
            recipient,
            context,
        };
        let answer = |wrapped_key, (out, under): &(Chosen, Option<Chosen>)| {
            let under = under.as_ref();
            wire::ExportKeyResponse {
                wrapped_key,
                key: out.name.to_string(),
                version: out.number.0,
                wrapping_key: under.map(|it| it.name.to_string()).unwrap_or_default(),
                wrapping_version: under.map_or(0, |it| it.number.0),
            }
        };
        let first = self.0.run_one(caller, &export, answer).await;
        let Err(ServiceError::Unapproved(wanted)) = first else {
            return first;
        };
        // This makes the proposal, and fails with its id. It succeeds only if this node did not know of the approval yet.
        Box::pin(
            self.0
                .write_here(caller, Change::Approval(ApprovalStep::Export(wanted))),
        )
        .await?;
        self.0.run_one(caller, &export, answer).await
    }
}
