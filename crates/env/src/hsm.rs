//! The interface to a hardware security module (HSM).
//!
//! Each key has a handle, which belongs to one session of the module. After the session is lost, or after [`Hsm::clear`], every
//! handle gives [`HsmError::KeyGone`]. Secrets are written into the caller's buffers, and never returned as values.

mod control;
mod scheme;

use crate::limits::{KEK_BYTES, KEY_BYTES};
use async_trait::async_trait;
pub use conclave_types::algorithm::{EcCurve, Hash, HsmKeyKind, OaepHash, RsaSize};
pub use control::HsmControl;
pub use scheme::SignatureScheme;
use thiserror::Error;

/// The handle of a key inside the module.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HsmKey(pub u64);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WrappedPair {
    /// The private key (PKCS#8), wrapped. Some modules add zero bytes at the end before they wrap it.
    pub private: Vec<u8>,
    /// The public key: a DER `SubjectPublicKeyInfo` (RFC 5280, RFC 5480, RFC 8410).
    pub public: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Imported {
    /// The secret or private key, wrapped like a key that was made inside the module.
    pub wrapped: Vec<u8>,
    /// For a private key, its public half: a DER `SubjectPublicKeyInfo`.
    pub public: Option<Vec<u8>>,
}

/// Why the module failed. The variants differ in what a caller can do; the module's own words are for the log.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum HsmError {
    #[error(
        "the PKCS#11 module {path} cannot be loaded ({detail}): check hsm.module in the configuration"
    )]
    ModuleMissing { path: String, detail: String },
    #[error(
        "no token with the label {label} in any slot: check hsm.token, and that the HSM is connected"
    )]
    TokenMissing { label: String },
    #[error(
        "the HSM refused the PIN of token {label}: check hsm.pin_file; do not retry, the HSM may lock the PIN"
    )]
    WrongPin { label: String },
    #[error("the PIN of token {label} is locked: the security officer must reset it")]
    PinLocked { label: String },
    #[error("the HSM does not offer {mechanism}, which Conclave needs")]
    Unsupported { mechanism: &'static str },
    /// The handle names no key (any more): the session was lost, the module was cleared, or the key was destroyed.
    #[error("the key is no longer in the HSM: unseal the node again")]
    KeyGone,
    /// The session or the device is lost, and all keys of the session with it. A new session may already be open.
    #[error("the HSM was lost ({detail})")]
    Lost { detail: String },
    /// The module refused this input, for example a wrapped key that does not unwrap. The module itself works.
    #[error("the HSM refused to {operation}: the input is damaged or of another key")]
    Refused {
        /// For example "unwrap a key".
        operation: &'static str,
    },
    #[error("the HSM has more calls waiting than allowed: retry")]
    Busy,
    #[error("the HSM failed to {operation} ({detail})")]
    Failed {
        operation: &'static str,
        detail: String,
    },
}

/// How much a module has worked since it was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HsmUsage {
    pub calls: u64,
    /// Calls that failed, unless the caller's input was wrong.
    pub errors: u64,
    /// The time of all calls in the module.
    pub busy: std::time::Duration,
    /// Calls that wait now.
    pub waiting: usize,
}

impl HsmError {
    pub fn wrong_kind(operation: &'static str) -> Self {
        Self::Failed {
            operation,
            detail: "the key is of the wrong kind".to_owned(),
        }
    }
}

pub fn check_length(
    operation: &'static str,
    bytes: usize,
    expected: usize,
) -> Result<(), HsmError> {
    if bytes == expected {
        return Ok(());
    }
    Err(HsmError::Failed {
        operation,
        detail: format!("{bytes} bytes came, not {expected}"),
    })
}

/// Checks that the module offers at least one of these kinds. `lacking` gives the mechanism that a kind lacks.
pub fn check_offered(
    kinds: &[HsmKeyKind],
    lacking: impl Fn(HsmKeyKind) -> Option<&'static str>,
) -> Result<(), HsmError> {
    let mut missing = None;
    for kind in kinds {
        match lacking(*kind) {
            None => return Ok(()),
            Some(mechanism) => missing = Some(mechanism),
        }
    }
    missing.map_or(Ok(()), |mechanism| Err(HsmError::Unsupported { mechanism }))
}

const KEEPS_NOTHING: HsmError = HsmError::Unsupported {
    mechanism: "keys that outlive the process",
};

/// A module with one token, logged in.
///
/// Each call checks that the key's kind allows the use, before it asks the module. If [`Hsm::offers`] is false for a kind,
/// calls for this kind give [`HsmError::Unsupported`].
///
/// A node puts two kinds of key-encryption keys into the module. The *secrets KEK* unwraps secrets that the node reads into
/// its own memory. The *KEK* unwraps keys that never leave the module, so it must not unwrap a key that can leave.
#[async_trait]
pub trait Hsm: Send + Sync + 'static {
    /// The names of the module and the token, for people.
    fn description(&self) -> String;

    /// All zero for an HSM in the process.
    fn usage(&self) -> HsmUsage {
        HsmUsage::default()
    }

    /// False if a key came out of the module in the tests at opening. Such a module offers no kind of key, and accepts no KEK.
    fn keeps_keys(&self) -> bool;

    /// Whether the module can make and use keys of this kind. This is tested when the module is opened. A module that
    /// [keeps](Hsm::keeps_keys) keys always offers [`HsmKeyKind::Mac`].
    fn offers(&self, kind: HsmKeyKind) -> bool;

    async fn random(&self, out: &mut [u8]) -> Result<(), HsmError>;

    /// Imports a secrets KEK: AES-256, sensitive, not extractable. With token residency, the key survives restarts under `label`,
    /// and replaces an earlier key with this label.
    async fn import_secrets_kek(
        &self,
        label: &str,
        kek: &[u8; KEY_BYTES],
    ) -> Result<HsmKey, HsmError>;

    /// Imports a KEK in the same way. The first half wraps secret keys, and the second half wraps private keys, both with AES-256.
    /// The halves need different templates: the template for private keys would let secret keys out.
    async fn import_kek(&self, label: &str, kek: &[u8; KEK_BYTES]) -> Result<HsmKey, HsmError>;

    /// Finds the secrets KEK that is still on the token after a restart. Always `None` with session residency.
    async fn find_secrets_kek(&self, label: &str) -> Result<Option<HsmKey>, HsmError>;

    /// Finds the KEK that is still on the token after a restart. Always `None` with session residency.
    async fn find_kek(&self, label: &str) -> Result<Option<HsmKey>, HsmError>;

    /// Generates a secret key inside the module, wraps it under the KEK `under` (RFC 5649, `CKM_AES_KEY_WRAP_PAD`), and destroys
    /// the unwrapped key. Fails for the kinds that [`Hsm::generate_pair_wrapped`] makes.
    async fn generate_wrapped(&self, under: HsmKey, kind: HsmKeyKind) -> Result<Vec<u8>, HsmError>;

    /// Generates a key pair inside the module, wraps the private key under the KEK `under`, and destroys the unwrapped key. RSA
    /// keys have the public exponent 65537, and a module needs seconds to make one. Fails for kinds of secret keys.
    async fn generate_pair_wrapped(
        &self,
        under: HsmKey,
        kind: HsmKeyKind,
    ) -> Result<WrappedPair, HsmError>;

    /// Unwraps a key to use it inside the module, only as its kind allows. The key can never leave. The caller must know the kind
    /// of a wrapped key: the module cannot tell an RSA key that signs from one that decrypts. Refuses a key that was not wrapped
    /// under `under`, or has another algorithm or length.
    async fn unwrap(
        &self,
        under: HsmKey,
        wrapped: &[u8],
        kind: HsmKeyKind,
    ) -> Result<HsmKey, HsmError>;

    /// Whether keys of this kind can be imported with an [`HsmKeyKind::RsaUnwrap`] key that the module offers.
    fn imports(&self, kind: HsmKeyKind) -> bool;

    /// Unwraps a key that was wrapped outside, and wraps it under `under`, all inside the module. `wrapped` has two parts: a
    /// 256-bit AES key, encrypted with the public half of `transport`, and the imported key, wrapped under that AES key (RFC 5649).
    /// A secret key is its bytes, a private key is PKCS#8. The module tries the imported key, and finds its public half from the
    /// results.
    ///
    /// If `wrapped` does not unwrap, or is no key of this kind, the error is [`HsmError::Refused`] and does not say which.
    async fn import_wrapped(
        &self,
        transport: HsmKey,
        under: HsmKey,
        wrapped: &[u8],
        kind: HsmKeyKind,
    ) -> Result<Imported, HsmError>;

    /// Unwraps a secret (RFC 5649) under a secrets KEK, and reads it into `out`. Refuses a secret of another length.
    async fn unwrap_secret(
        &self,
        under: HsmKey,
        wrapped: &[u8],
        out: &mut [u8; KEY_BYTES],
    ) -> Result<(), HsmError>;

    /// Unwraps a secret by the secrets KEK `from` and wraps it again, all inside the module. The result is the secret under the
    /// first half of the KEK `under`, followed by the secret under the second half.
    ///
    /// The same secret and KEK always give the same bytes, and another KEK gives other bytes. So the result tells whether a KEK
    /// that was found on the token is the right one.
    async fn rewrap_secret(
        &self,
        from: HsmKey,
        wrapped: &[u8],
        under: HsmKey,
    ) -> Result<Vec<u8>, HsmError>;

    /// `key` must have the kind for this hash. `out` must be as long as the hash.
    async fn hmac(
        &self,
        key: HsmKey,
        hash: Hash,
        message: &[u8],
        out: &mut [u8],
    ) -> Result<(), HsmError>;

    /// Like [`Hsm::hmac`], for several messages. Writes their codes into `out`, one after the other.
    async fn hmac_each(
        &self,
        key: HsmKey,
        hash: Hash,
        messages: &[&[u8]],
        out: &mut [u8],
    ) -> Result<(), HsmError> {
        check_length("compute an HMAC", out.len(), messages.len() * hash.bytes())?;
        for (message, out) in messages.iter().zip(out.chunks_mut(hash.bytes())) {
            self.hmac(key, hash, message, out).await?;
        }
        Ok(())
    }

    /// `key` must be an [`HsmKeyKind::Mac`] key.
    async fn hmac_sha256(
        &self,
        key: HsmKey,
        message: &[u8],
        out: &mut [u8; 32],
    ) -> Result<(), HsmError> {
        self.hmac(key, Hash::Sha256, message, out).await
    }

    /// Signs a message or a digest, as the scheme says. Fails if the key is for another scheme, or if the digest has the wrong
    /// length.
    async fn sign(
        &self,
        key: HsmKey,
        scheme: SignatureScheme,
        input: &[u8],
    ) -> Result<Vec<u8>, HsmError>;

    /// Whether [`Hsm::decrypt_oaep`] accepts labels that are not empty. Some modules refuse such labels. Others ignore them, which
    /// is worse: then this is false too.
    fn takes_labels(&self) -> bool;

    /// Decrypts RSA-OAEP, with the hash of the key's kind, into the beginning of `out`. Returns the length of the plaintext: at
    /// most the modulus less two hashes and two bytes. Refuses a ciphertext for another key or label, and a plaintext longer than
    /// `out`.
    async fn decrypt_oaep(
        &self,
        key: HsmKey,
        label: &[u8],
        ciphertext: &[u8],
        out: &mut [u8],
    ) -> Result<usize, HsmError>;

    /// Computes the secret that an [`HsmKeyKind::Ecdh`] key shares with the key of `peer`, an uncompressed point (04 ‖ x ‖ y).
    /// The result is the x coordinate of the product: derive keys from it, and do not use it as a key. `out` must be as long as
    /// a coordinate. Refuses points of another form, and points that are not on the curve.
    async fn derive_ecdh(&self, key: HsmKey, peer: &[u8], out: &mut [u8]) -> Result<(), HsmError>;

    /// Removes one key from the module. Does nothing if the key is already gone.
    async fn destroy(&self, key: HsmKey) -> Result<(), HsmError>;

    /// The public half (a DER `SubjectPublicKeyInfo`) of the key pair for the node's certificate. The pair is on the token under
    /// `label`. `None` if there is no such pair.
    ///
    /// The pair is for ECDSA on P-256, is made inside the module and never leaves. It has a name instead of a handle, because it
    /// outlives sessions, restarts and [`Hsm::clear`]. A module without permanent storage has no such pair.
    async fn find_certificate_key(&self, _label: &str) -> Result<Option<Vec<u8>>, HsmError> {
        Ok(None)
    }

    /// Makes a key pair for the node's certificate, unless there is already one under `label`. Returns the public half.
    async fn make_certificate_key(&self, _label: &str) -> Result<Vec<u8>, HsmError> {
        Err(KEEPS_NOTHING)
    }

    /// Signs a SHA-256 digest. The signature is r ‖ s, 32 bytes each.
    async fn sign_by_certificate_key(
        &self,
        _label: &str,
        _digest: &[u8; 32],
    ) -> Result<Vec<u8>, HsmError> {
        Err(KEEPS_NOTHING)
    }

    /// Removes all keys, also the KEKs on the token, but not the key pairs for certificates. Sealing calls this. Even if this
    /// fails, no handle works any more.
    async fn clear(&self) -> Result<(), HsmError>;

    /// Checks that the module answers and still holds `key`. Tries to reopen a lost session.
    async fn check(&self, key: HsmKey) -> Result<(), HsmError>;

    /// Checks that the module answers. Tries to reopen a lost session.
    async fn ping(&self) -> Result<(), HsmError>;
}
