//! Private keys for decryption, decapsulation and agreement.

use super::Ready;
use super::loaded::{Loaded, Receiving};
use crate::error::{KeystoreError, failed};
use crate::keystore::Keystore;
use crate::parallel;
use conclave_core::algorithm::{Mechanism, OaepHash, ReceivingKind, SigningKind};
use conclave_core::{Algorithm, Protection};
use conclave_crypto::agree::{self, AgreementKey};
use conclave_crypto::kem::{self, DecapsulationKey};
use conclave_crypto::oaep::{self, DecryptingKey};
use conclave_crypto::{CryptoError, PrivateMaterial, PublicKey, PublicKind, Secret, SecretBytes};

/// `None` for algorithms that do not decrypt, decapsulate or agree.
pub(super) fn receiving_kind(algorithm: Algorithm) -> Option<ReceivingKind> {
    match algorithm.mechanism() {
        Mechanism::Receive(kind) => Some(kind),
        Mechanism::Aes128Gcm
        | Mechanism::Aes256Gcm
        | Mechanism::ChaCha20Poly1305
        | Mechanism::XChaCha20Poly1305
        | Mechanism::Aes256GcmSiv
        | Mechanism::Mac(_)
        | Mechanism::Sign(_) => None,
    }
}

/// A new private key, and its public half in DER. The randomness comes from the HSM and the operating system, mixed.
/// For RSA it comes from the operating system alone, because the library draws the primes.
pub(super) async fn generate(
    keystore: &Keystore,
    kind: ReceivingKind,
) -> Result<(PrivateMaterial, Vec<u8>), KeystoreError> {
    let private = match kind {
        ReceivingKind::Oaep(size, _) => {
            parallel::block_in_place(|| oaep::generate(size)).map_err(failed)?
        }
        ReceivingKind::MlKem(set) => {
            let seed: Secret<{ kem::SEED_BYTES }> =
                keystore.random(b"conclave/1/decapsulation-key").await?;
            kem::generate(set, seed.expose()).map_err(failed)?
        }
        ReceivingKind::Agree(kind) => loop {
            let seed: Secret<{ SigningKind::SEED_BYTES_MAX }> =
                keystore.random(b"conclave/1/agreement-key").await?;
            match agree::generate(kind, &seed.expose()[..kind.bytes()]) {
                // Not a valid scalar of the curve: this happens once in 2^32 draws.
                Err(CryptoError::DrawAgain) => {}
                made => break made.map_err(failed)?,
            }
        },
    };
    let spki = prepare(kind, &private).map_err(failed)?.public_key().spki();
    Ok((private, spki))
}

pub(super) fn prepare(
    kind: ReceivingKind,
    private: &PrivateMaterial,
) -> Result<Receiving, CryptoError> {
    Ok(match kind {
        ReceivingKind::Oaep(size, hash) => {
            Receiving::Oaep(DecryptingKey::new(size, private)?.with_hash(hash))
        }
        ReceivingKind::MlKem(set) => Receiving::Kem(DecapsulationKey::new(set, private)?),
        ReceivingKind::Agree(kind) => Receiving::Agreement(AgreementKey::new(kind, private)?),
    })
}

impl Ready<'_> {
    /// Loading the version has checked that the public key belongs to it.
    pub fn encrypt_oaep(
        &self,
        hash: Option<OaepHash>,
        plaintext: &[u8],
    ) -> Result<Vec<u8>, KeystoreError> {
        let hash = self.oaep_hash(hash)?;
        let public = PublicKey::from_spki(self.version.public.unwrap_or_default());
        let key = public.and_then(|public| oaep::EncryptingKey::new(&public));
        let encrypted = key.map_err(failed)?.with_hash(hash).encrypt(plaintext);
        encrypted.map_err(|error| KeystoreError::invalid("plaintext", error))
    }

    pub async fn decrypt_oaep(
        &self,
        hash: Option<OaepHash>,
        ciphertext: &[u8],
        label: &[u8],
    ) -> Result<SecretBytes, KeystoreError> {
        let hash = self.oaep_hash(hash)?;
        match &*self.loaded {
            Loaded::Receiving(receiving) => {
                let Receiving::Oaep(key) = &**receiving else {
                    return Err(KeystoreError::Outdated);
                };
                let open = || key.decrypt_with(hash, ciphertext, label);
                let opened = parallel::long(self.version.asker, open).await?;
                opened.map_err(|error| self.not_opened(error))
            }
            Loaded::Hsm(key, _) => {
                self.check_length(ciphertext)?;
                let hsm = &self.unsealed.keystore.hsm;
                if !label.is_empty() && !hsm.takes_labels() {
                    let hsm = hsm.description();
                    return Err(KeystoreError::LabelNotOffered { hsm });
                }
                let opened = self.decrypt_inside(*key, ciphertext, label).await?;
                opened.ok_or_else(|| self.not_opened(CryptoError::DoesNotOpen))
            }
            Loaded::Software(_) | Loaded::Signing(_) => Err(KeystoreError::Outdated),
        }
    }

    fn oaep_hash(&self, asked: Option<OaepHash>) -> Result<OaepHash, KeystoreError> {
        let own = match receiving_kind(self.version.algorithm) {
            Some(ReceivingKind::Oaep(_, hash)) => hash,
            _ => OaepHash::Sha256,
        };
        if self.version.protection == Protection::Hsm && asked.is_some_and(|asked| asked != own) {
            return Err(KeystoreError::invalid(
                "oaep_hash",
                "a key with protection HSM has only the hash of its algorithm",
            ));
        }
        Ok(asked.unwrap_or(own))
    }

    /// Checked here, because modules report a wrong length in different ways.
    fn check_length(&self, ciphertext: &[u8]) -> Result<(), KeystoreError> {
        let Some(ReceivingKind::Oaep(size, _)) = receiving_kind(self.version.algorithm) else {
            return Err(KeystoreError::Outdated);
        };
        let (expected, actual) = (size.bytes(), ciphertext.len());
        if actual == expected {
            return Ok(());
        }
        let kind = self.version.algorithm.as_str();
        Err(KeystoreError::Ciphertext(CryptoError::CiphertextLength {
            kind,
            expected,
            actual,
        }))
    }

    /// The secret that was encapsulated with the public half. For a wrong ciphertext the result is a secret that nobody
    /// else has.
    pub fn decapsulate(&self, ciphertext: &[u8]) -> Result<Secret<32>, KeystoreError> {
        match &*self.loaded {
            Loaded::Receiving(receiving) => {
                let Receiving::Kem(key) = &**receiving else {
                    return Err(KeystoreError::Outdated);
                };
                let opened = key.decapsulate(ciphertext);
                opened.map_err(|error| self.not_opened(error))
            }
            Loaded::Software(_) | Loaded::Signing(_) | Loaded::Hsm(..) => {
                Err(KeystoreError::Outdated)
            }
        }
    }

    /// The secret shared with the owner of a public key. Refuses public keys that are on another curve or have a low
    /// order.
    pub async fn agree(&self, spki: &[u8]) -> Result<SecretBytes, KeystoreError> {
        let peer = PublicKey::from_spki(spki).map_err(KeystoreError::PublicKeyInvalid)?;
        match &*self.loaded {
            Loaded::Receiving(receiving) => {
                let Receiving::Agreement(key) = &**receiving else {
                    return Err(KeystoreError::Outdated);
                };
                key.agree(&peer).map_err(KeystoreError::PublicKeyInvalid)
            }
            Loaded::Hsm(key, _) => {
                let Some(ReceivingKind::Agree(kind)) = receiving_kind(self.version.algorithm)
                else {
                    return Err(KeystoreError::Outdated);
                };
                let (expected, actual) = (kind.name(), peer.kind().name());
                if peer.kind() != PublicKind::from(kind) {
                    let error = CryptoError::OtherKind { expected, actual };
                    return Err(KeystoreError::PublicKeyInvalid(error));
                }
                let agreed = self.agree_inside(*key, peer.raw()).await?;
                let refused = CryptoError::PublicValue { kind: actual };
                agreed.ok_or(KeystoreError::PublicKeyInvalid(refused))
            }
            Loaded::Software(_) | Loaded::Signing(_) => Err(KeystoreError::Outdated),
        }
    }

    /// Only a wrong length is reported as such: any other detail would help an attacker.
    fn not_opened(&self, error: CryptoError) -> KeystoreError {
        if matches!(error, CryptoError::CiphertextLength { .. }) {
            return KeystoreError::Ciphertext(error);
        }
        KeystoreError::DoesNotOpen {
            key: self.version.name.to_string(),
            version: self.version.number.0,
        }
    }
}
