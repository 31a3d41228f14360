//! `CryptoService`. Secrets in answers are in memory that is wiped after use.

use crate::client::Client;
use crate::error::ClientError;
use crate::v1;
use conclave_crypto::SecretBytes;
use std::mem;

/// A decrypted ciphertext.
pub struct Decrypted {
    /// In clear.
    pub plaintext: SecretBytes,
    /// The key's name.
    pub key: String,
    /// The key version's number.
    pub version: u32,
}

/// A secret that is shared with somebody else.
pub struct SharedSecret {
    /// 32 bytes.
    pub secret: SecretBytes,
    /// The key's name.
    pub key: String,
    /// The key version's number.
    pub version: u32,
}

/// A fresh key for use outside the cluster.
pub struct DataKey {
    /// In clear; empty if the request asked for no plaintext.
    pub plaintext: SecretBytes,
    /// The data key, encrypted under the key. Store it with the data. Empty if the data key is registered.
    pub ciphertext: Vec<u8>,
    /// The key's name.
    pub key: String,
    /// The key version's number.
    pub version: u32,
    /// The id of a registered data key: 16 bytes.
    pub id: Option<Vec<u8>>,
}

/// A fresh key pair for use outside the cluster.
pub struct DataKeyPair {
    /// PKCS#8 in DER, in clear; empty if the request asked for no plaintext.
    pub private_key: SecretBytes,
    /// The private key, encrypted under the key. Store it.
    pub ciphertext: Vec<u8>,
    /// `SubjectPublicKeyInfo` in DER.
    pub public_key: Vec<u8>,
    /// The key's name.
    pub key: String,
    /// The key version's number.
    pub version: u32,
}

/// Writes a method for each use whose answer needs no conversion.
macro_rules! plain {
    ($($(#[$doc:meta])* $method:ident($request:ident) -> $answer:ident;)+) => {
        impl Client {
            $(
                $(#[$doc])*
                ///
                /// # Errors
                /// [`ClientError::Call`] if the cluster refuses, or no node answers in time.
                pub async fn $method(
                    &self,
                    request: v1::$request,
                ) -> Result<v1::$answer, ClientError> {
                    self.use_key(request).await
                }
            )+
        }
    };
}

plain! {
    /// Encrypts up to 64 KiB. For more see [`Client::encrypt_stream`].
    encrypt(EncryptRequest) -> EncryptResponse;
    /// Encrypts up to 1,024 items; each has its own result.
    batch_encrypt(BatchEncryptRequest) -> BatchEncryptResponse;
    /// Decrypts up to 1,024 items; each has its own result. Wipe the plaintexts after use.
    batch_decrypt(BatchDecryptRequest) -> BatchDecryptResponse;
    /// Like [`Client::batch_decrypt`], for items in the format of another system.
    batch_decrypt_foreign(BatchDecryptForeignRequest) -> BatchDecryptResponse;
    /// Encrypts with the public half of a key, by RSA-OAEP.
    asymmetric_encrypt(AsymmetricEncryptRequest) -> AsymmetricEncryptResponse;
    /// Exports the material of an exportable key, wrapped under another key.
    export_key(ExportKeyRequest) -> ExportKeyResponse;
    /// Registers your own material as a data key. [`Client::decrypt_data_key`] returns it by its id.
    register_data_key(RegisterDataKeyRequest) -> RegisterDataKeyResponse;
    /// Decrypts and encrypts inside the node.
    re_encrypt(ReEncryptRequest) -> ReEncryptResponse;
    /// Decrypts and encrypts up to 1,024 items inside the node; each has its own result.
    batch_re_encrypt(BatchReEncryptRequest) -> BatchReEncryptResponse;
    /// Random bytes of a node's HSM. Wipe them after use.
    generate_random(GenerateRandomRequest) -> GenerateRandomResponse;
    /// The message authentication code of up to 64 KiB. Store the version in the answer: verifying needs it.
    generate_mac(GenerateMacRequest) -> GenerateMacResponse;
    /// Verifies a code. An error with the reason `MAC_INVALID` means that the code does not match the message and the
    /// key.
    verify_mac(VerifyMacRequest) -> VerifyMacResponse;
    /// The signature of up to 64 KiB, or of a digest. Store the version in the answer: verifying needs it.
    sign(SignRequest) -> SignResponse;
    /// Verifies a signature. An error with the reason `SIGNATURE_INVALID` means that the signature does not match the
    /// message and the key.
    verify(VerifyRequest) -> VerifyResponse;
    /// The signatures of up to 1,024 messages or digests; each has its own result.
    batch_sign(BatchSignRequest) -> BatchSignResponse;
    /// Verifies up to 1,024 signatures; each has its own result.
    batch_verify(BatchVerifyRequest) -> BatchVerifyResponse;
    /// The message authentication codes of up to 1,024 messages; each has its own result.
    batch_generate_mac(BatchGenerateMacRequest) -> BatchGenerateMacResponse;
    /// Verifies up to 1,024 codes; each has its own result.
    batch_verify_mac(BatchVerifyMacRequest) -> BatchVerifyMacResponse;
}

impl Client {
    /// Decrypts one ciphertext.
    ///
    /// # Errors
    /// [`ClientError::Call`] if the cluster refuses, or no node answers in time.
    pub async fn decrypt(&self, request: v1::DecryptRequest) -> Result<Decrypted, ClientError> {
        let mut answer = self.use_key(request).await?;
        Ok(Decrypted {
            plaintext: SecretBytes::from_vec(mem::take(&mut answer.plaintext)),
            key: answer.key,
            version: answer.version,
        })
    }

    /// Decrypts a ciphertext that was made with a public key by RSA-OAEP. The key's algorithm decides the hash.
    ///
    /// # Errors
    /// [`ClientError::Call`] if the cluster refuses, or no node answers in time.
    pub async fn asymmetric_decrypt(
        &self,
        request: v1::AsymmetricDecryptRequest,
    ) -> Result<Decrypted, ClientError> {
        let mut answer = self.use_key(request).await?;
        Ok(Decrypted {
            plaintext: SecretBytes::from_vec(mem::take(&mut answer.plaintext)),
            key: answer.key,
            version: answer.version,
        })
    }

    /// Opens a secret that was encapsulated with a public key by ML-KEM. A ciphertext for another key gives no
    /// error, but a secret that nobody else has.
    ///
    /// # Errors
    /// [`ClientError::Call`] if the cluster refuses, or no node answers in time.
    pub async fn decapsulate(
        &self,
        request: v1::DecapsulateRequest,
    ) -> Result<SharedSecret, ClientError> {
        let mut answer = self.use_key(request).await?;
        Ok(SharedSecret {
            secret: SecretBytes::from_vec(mem::take(&mut answer.shared_secret)),
            key: answer.key,
            version: answer.version,
        })
    }

    /// Agrees on a secret with the owner of another key. Derive keys from this secret; do not use it as a key.
    ///
    /// # Errors
    /// [`ClientError::Call`] if the cluster refuses, or no node answers in time.
    pub async fn derive_shared_secret(
        &self,
        request: v1::DeriveSharedSecretRequest,
    ) -> Result<SharedSecret, ClientError> {
        let mut answer = self.use_key(request).await?;
        Ok(SharedSecret {
            secret: SecretBytes::from_vec(mem::take(&mut answer.shared_secret)),
            key: answer.key,
            version: answer.version,
        })
    }

    /// Opens a registered data key.
    ///
    /// # Errors
    /// [`ClientError::Call`] if the cluster refuses, or no node answers in time.
    pub async fn decrypt_data_key(
        &self,
        request: v1::DecryptDataKeyRequest,
    ) -> Result<Decrypted, ClientError> {
        let mut answer = self.use_key(request).await?;
        Ok(Decrypted {
            plaintext: SecretBytes::from_vec(mem::take(&mut answer.plaintext)),
            key: answer.key,
            version: answer.version,
        })
    }

    /// Draws a data key, and registers it if the request says so.
    ///
    /// # Errors
    /// [`ClientError::Call`] if the cluster refuses, or no node answers in time.
    pub async fn generate_data_key(
        &self,
        request: v1::GenerateDataKeyRequest,
    ) -> Result<DataKey, ClientError> {
        let mut answer = self.use_key(request).await?;
        Ok(DataKey {
            plaintext: SecretBytes::from_vec(mem::take(&mut answer.plaintext)),
            ciphertext: answer.ciphertext,
            key: answer.key,
            version: answer.version,
            id: (!answer.data_key_id.is_empty()).then_some(answer.data_key_id),
        })
    }

    /// Draws a key pair. [`Client::decrypt`] opens its ciphertext.
    ///
    /// # Errors
    /// [`ClientError::Call`] if the cluster refuses, or no node answers in time.
    pub async fn generate_data_key_pair(
        &self,
        request: v1::GenerateDataKeyPairRequest,
    ) -> Result<DataKeyPair, ClientError> {
        let mut answer = self.use_key(request).await?;
        Ok(DataKeyPair {
            private_key: SecretBytes::from_vec(mem::take(&mut answer.private_key)),
            ciphertext: answer.ciphertext,
            public_key: answer.public_key,
            key: answer.key,
            version: answer.version,
        })
    }
}
