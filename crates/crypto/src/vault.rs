//! The formats of Vault's transit engine: its ciphertexts, and its HMAC keys (docs/internals/format/foreign.md).

use crate::error::CryptoError;
use crate::hkdf;
use crate::secret::{KeyMaterial, PrivateMaterial, Secret, SecretBytes};
use aws_lc_rs::hmac;
use chacha20poly1305::{AeadInOut as _, KeyInit as _, XChaCha20Poly1305};
use conclave_types::algorithm::Mechanism;
use ring::aead::{self, Aad, LessSafeKey, Nonce, UnboundKey};

/// The longest nonce.
pub const NONCE_BYTES_MAX: usize = 24;
const TAG_BYTES: usize = 16;
/// Begins the stored material of a version that has brought its HMAC key.
const WITH_HMAC_KEY: &[u8] = b"conclave/1/with-hmac-key";
const HMAC_KEY_LABEL: &[u8] = b"conclave/1/vault-hmac-key";

/// Where the cipher's key comes from. The bytes are Vault's `context`.
#[derive(Clone, Copy)]
pub enum Keying<'a> {
    Material,
    Derived(&'a [u8]),
    /// The nonce is derived too, from the plaintext.
    Convergent(&'a [u8]),
}

pub struct Cipher {
    aead: Aead,
    nonce_key: Option<hmac::Key>,
}

enum Aead {
    ShortNonce(Box<LessSafeKey>),
    LongNonce(XChaCha20Poly1305),
}

impl Cipher {
    /// `None` unless the mechanism is a cipher, and the material one of its keys.
    pub fn new(
        mechanism: Mechanism,
        material: &PrivateMaterial,
        keying: Keying<'_>,
    ) -> Option<Self> {
        let material = material.expose();
        let derived = match keying {
            Keying::Material => None,
            Keying::Derived(context) | Keying::Convergent(context) => {
                Some(derive::<64>(material, context))
            }
        };
        let (key, rest) = match &derived {
            Some(derived) => derived.expose().split_at_checked(material.len())?,
            None => (material, &[][..]),
        };
        let short = |cipher| {
            Some(Aead::ShortNonce(Box::new(LessSafeKey::new(
                UnboundKey::new(cipher, key).ok()?,
            ))))
        };
        let aead = match mechanism {
            Mechanism::Aes128Gcm => short(&aead::AES_128_GCM)?,
            Mechanism::Aes256Gcm => short(&aead::AES_256_GCM)?,
            Mechanism::ChaCha20Poly1305 => short(&aead::CHACHA20_POLY1305)?,
            Mechanism::XChaCha20Poly1305 => {
                Aead::LongNonce(XChaCha20Poly1305::new_from_slice(key).ok()?)
            }
            Mechanism::Aes256GcmSiv
            | Mechanism::Mac(_)
            | Mechanism::Sign(_)
            | Mechanism::Receive(_) => return None,
        };
        let nonce_key = rest
            .get(..32)
            .filter(|_| matches!(keying, Keying::Convergent(_)));
        let nonce_key = nonce_key.map(|it| hmac::Key::new(hmac::HMAC_SHA256, it));
        Some(Self { aead, nonce_key })
    }

    /// Returns the nonce, the ciphertext and the tag. `random` must be fresh.
    pub fn seal(
        &self,
        random: &[u8; NONCE_BYTES_MAX],
        plaintext: &[u8],
        aad: &[u8],
    ) -> Result<Vec<u8>, CryptoError> {
        const FAILED: CryptoError = CryptoError::Library {
            operation: "encrypt",
        };
        let derived = self
            .nonce_key
            .as_ref()
            .map(|key| hmac::sign(key, plaintext));
        let nonce = derived.as_ref().map_or(&random[..], AsRef::as_ref);
        let nonce = nonce.get(..self.nonce_bytes()).ok_or(FAILED)?;
        let mut body = SecretBytes::from_vec(plaintext.to_vec());
        let tag = match &self.aead {
            Aead::ShortNonce(key) => {
                let nonce = Nonce::try_assume_unique_for_key(nonce).map_err(|_| FAILED)?;
                let tag = key.seal_in_place_separate_tag(nonce, Aad::from(aad), body.expose_mut());
                tag.map_err(|_| FAILED)?.as_ref().to_vec()
            }
            Aead::LongNonce(key) => key
                .encrypt_inout_detached(
                    nonce.try_into().map_err(|_| FAILED)?,
                    aad,
                    body.expose_mut().into(),
                )
                .map_err(|_| FAILED)?
                .to_vec(),
        };
        Ok([nonce, body.expose(), &tag].concat())
    }

    pub fn open(&self, bytes: &[u8], aad: &[u8]) -> Result<SecretBytes, CryptoError> {
        self.try_open(bytes, aad).ok_or(CryptoError::DoesNotOpen)
    }

    fn try_open(&self, bytes: &[u8], aad: &[u8]) -> Option<SecretBytes> {
        let (nonce, body) = bytes.split_at_checked(self.nonce_bytes())?;
        let length = body.len().checked_sub(TAG_BYTES)?;
        let mut plaintext = SecretBytes::from_vec(body.to_vec());
        match &self.aead {
            Aead::ShortNonce(key) => {
                let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
                key.open_in_place(nonce, Aad::from(aad), plaintext.expose_mut())
                    .ok()?;
            }
            Aead::LongNonce(key) => {
                let (body, tag) = plaintext.expose_mut().split_at_mut(length);
                key.decrypt_inout_detached(
                    nonce.try_into().ok()?,
                    aad,
                    body.into(),
                    (&*tag).try_into().ok()?,
                )
                .ok()?;
            }
        }
        plaintext.truncate(length);
        Some(plaintext)
    }

    fn nonce_bytes(&self) -> usize {
        match self.aead {
            Aead::ShortNonce(_) => aead::NONCE_LEN,
            Aead::LongNonce(_) => NONCE_BYTES_MAX,
        }
    }
}

/// A version's material, and the HMAC key that Vault has kept beside it. Both are imported and wrapped as one.
pub struct Stored {
    pub material: PrivateMaterial,
    pub hmac_key: Option<KeyMaterial>,
}

impl Stored {
    pub fn split(whole: PrivateMaterial) -> Self {
        let parts = whole.expose().strip_prefix(WITH_HMAC_KEY).and_then(|rest| {
            let (hmac_key, material) = rest.split_at_checked(32)?;
            Some(Self {
                material: PrivateMaterial::from_slice(material).ok()?,
                hmac_key: KeyMaterial::from_slice(hmac_key).ok(),
            })
        });
        parts.unwrap_or(Self {
            material: whole,
            hmac_key: None,
        })
    }

    pub fn join(&self) -> Result<PrivateMaterial, CryptoError> {
        match &self.hmac_key {
            Some(key) => PrivateMaterial::new(SecretBytes::from_vec(
                [WITH_HMAC_KEY, key.expose(), self.material.expose()].concat(),
            )),
            None => PrivateMaterial::from_slice(self.material.expose()),
        }
    }

    /// For a version that Vault has never had.
    pub fn derive_hmac_key(&self) -> KeyMaterial {
        // Unlike Vault's derivation, this one has a salt. So no `context` gives this key.
        let prk =
            Secret::<32>::from_fn(|out| hkdf::extract(HMAC_KEY_LABEL, self.material.expose(), out));
        KeyMaterial::from_fn(|out| hkdf::expand(prk.expose(), &[HMAC_KEY_LABEL], out))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HmacHash {
    Sha224,
    Sha256,
    Sha384,
    Sha512,
}

pub fn hmac(hash: HmacHash, key: &[u8], message: &[u8]) -> Vec<u8> {
    let algorithm = match hash {
        HmacHash::Sha224 => hmac::HMAC_SHA224,
        HmacHash::Sha256 => hmac::HMAC_SHA256,
        HmacHash::Sha384 => hmac::HMAC_SHA384,
        HmacHash::Sha512 => hmac::HMAC_SHA512,
    };
    hmac::sign(&hmac::Key::new(algorithm, key), message)
        .as_ref()
        .to_vec()
}

fn derive<const N: usize>(material: &[u8], context: &[u8]) -> Secret<N> {
    let prk = Secret::<32>::from_fn(|out| hkdf::extract(&[], material, out));
    Secret::from_fn(|out| hkdf::expand(prk.expose(), &[context], out))
}
