//! Encryption by RSA-OAEP (RFC 8017), for asymmetric key versions with protection SOFTWARE.
//!
//! By default, label and mask use SHA-256, and the label is empty. SHA-1 is also safe here: OAEP does not need its
//! collision resistance, and NIST SP 800-131A and 800-56B allow it. Some HSMs support only SHA-1.
//!
//! Private keys are stored like those for signatures ([`crate::sign`]). Encryption draws random bytes inside the
//! library, so each call gives another ciphertext.

use crate::error::{CryptoError, check_size};
use crate::public_key::PublicKey;
use crate::rsa;
use crate::secret::{PrivateMaterial, SecretBytes};
use aws_lc_rs::rsa::{
    OAEP_SHA1_MGF1SHA1, OAEP_SHA256_MGF1SHA256, OaepAlgorithm, OaepPrivateDecryptingKey,
    OaepPublicEncryptingKey, PrivateDecryptingKey, PublicEncryptingKey,
};
use conclave_types::algorithm::ReceivingKind;
pub use conclave_types::algorithm::{OaepHash, RsaSize};

pub fn plaintext_bytes_max(size: RsaSize, hash: OaepHash) -> usize {
    // OAEP takes two hashes and two bytes of the modulus.
    let overhead = hash.bytes().saturating_mul(2).saturating_add(2);
    size.bytes().saturating_sub(overhead)
}

fn algorithm(hash: OaepHash) -> &'static OaepAlgorithm {
    match hash {
        OaepHash::Sha1 => &OAEP_SHA1_MGF1SHA1,
        OaepHash::Sha256 => &OAEP_SHA256_MGF1SHA256,
    }
}

/// The library draws the primes from the operating system, so no test can replay a key. A call takes 0.1 to several
/// seconds of computation.
pub fn generate(size: RsaSize) -> Result<PrivateMaterial, CryptoError> {
    rsa::generate(size)
}

/// Load a key once, then use it in many threads. The library wipes its copy when the key is dropped.
pub struct DecryptingKey {
    size: RsaSize,
    hash: OaepHash,
    key: OaepPrivateDecryptingKey,
    public: PublicKey,
}

impl DecryptingKey {
    pub fn new(size: RsaSize, material: &PrivateMaterial) -> Result<Self, CryptoError> {
        let (_, public) = rsa::parse(size.name(), size, material)?;
        let damaged = CryptoError::PrivateKey { kind: size.name() };
        let key = PrivateDecryptingKey::from_pkcs8(material.expose());
        let key = OaepPrivateDecryptingKey::new(key.map_err(|_| damaged.clone())?);
        let key = key.map_err(|_| damaged)?;
        let hash = OaepHash::default();
        Ok(Self {
            size,
            hash,
            key,
            public,
        })
    }

    #[must_use]
    pub fn with_hash(self, hash: OaepHash) -> Self {
        Self { hash, ..self }
    }

    pub fn size(&self) -> RsaSize {
        self.size
    }

    pub fn public_key(&self) -> &PublicKey {
        &self.public
    }

    /// Uses the empty label.
    pub fn decrypt(&self, ciphertext: &[u8]) -> Result<SecretBytes, CryptoError> {
        self.decrypt_labelled(ciphertext, &[])
    }

    /// All faults except a wrong length give [`CryptoError::DoesNotOpen`]. If the error showed more, an attacker could
    /// decrypt (Manger's attack).
    pub fn decrypt_labelled(
        &self,
        ciphertext: &[u8],
        label: &[u8],
    ) -> Result<SecretBytes, CryptoError> {
        self.decrypt_with(self.hash, ciphertext, label)
    }

    /// Like [`Self::decrypt_labelled`], with another hash than the key's own.
    pub fn decrypt_with(
        &self,
        hash: OaepHash,
        ciphertext: &[u8],
        label: &[u8],
    ) -> Result<SecretBytes, CryptoError> {
        let expected = self.size.bytes();
        if ciphertext.len() != expected {
            return Err(CryptoError::CiphertextLength {
                kind: ReceivingKind::Oaep(self.size, self.hash).name(),
                expected,
                actual: ciphertext.len(),
            });
        }
        let mut plaintext = SecretBytes::from_vec(vec![0; self.key.min_output_size()]);
        let buffer = plaintext.expose_mut();
        let opened = self
            .key
            .decrypt(algorithm(hash), ciphertext, buffer, Some(label));
        let len = opened.map_err(|_| CryptoError::DoesNotOpen)?.len();
        plaintext.truncate(len);
        Ok(plaintext)
    }
}

pub struct EncryptingKey {
    size: RsaSize,
    hash: OaepHash,
    key: OaepPublicEncryptingKey,
}

impl EncryptingKey {
    pub fn new(public: &PublicKey) -> Result<Self, CryptoError> {
        let kind = public.kind().name();
        let size = public.kind().rsa_size().ok_or(CryptoError::OtherKind {
            expected: "RSA",
            actual: kind,
        })?;
        let refused = CryptoError::PublicValue { kind };
        let key = PublicEncryptingKey::from_der(&public.spki()).map_err(|_| refused.clone())?;
        let key = OaepPublicEncryptingKey::new(key).map_err(|_| refused)?;
        let hash = OaepHash::default();
        Ok(Self { size, hash, key })
    }

    #[must_use]
    pub fn with_hash(self, hash: OaepHash) -> Self {
        Self { hash, ..self }
    }

    /// Encrypts up to [`plaintext_bytes_max`] bytes, with the empty label.
    pub fn encrypt(&self, plaintext: &[u8]) -> Result<Vec<u8>, CryptoError> {
        self.encrypt_labelled(plaintext, &[])
    }

    /// Encrypts up to [`plaintext_bytes_max`] bytes. Decryption needs the same label.
    pub fn encrypt_labelled(&self, plaintext: &[u8], label: &[u8]) -> Result<Vec<u8>, CryptoError> {
        check_size(
            "plaintext under RSA-OAEP",
            plaintext.len(),
            plaintext_bytes_max(self.size, self.hash),
        )?;
        let mut ciphertext = vec![0; self.key.ciphertext_size()];
        self.key
            .encrypt(
                algorithm(self.hash),
                plaintext,
                &mut ciphertext,
                Some(label),
            )
            .map_err(|_| CryptoError::Library {
                operation: "encrypt",
            })?;
        Ok(ciphertext)
    }
}
