//! Agreement on a shared secret, for asymmetric key versions with protection SOFTWARE: X25519 (RFC 7748) and ECDH on
//! the curves of NIST (NIST SP 800-56A).
//!
//! The shared secret is the raw coordinate that both sides compute. Derive keys from it, and do not
//! use it as a key. A private key of X25519 is stored as its random bytes, which are clamped at each use.
//! The others are the scalar, big-endian.

use crate::error::CryptoError;
use crate::public_key::PublicKey;
use crate::secret::{PrivateMaterial, SecretBytes};
use aws_lc_rs::agreement::{self, UnparsedPublicKey};
pub use conclave_types::algorithm::AgreementKind;
use conclave_types::algorithm::ReceivingKind;

fn algorithm(kind: AgreementKind) -> &'static agreement::Algorithm {
    match kind {
        AgreementKind::X25519 => &agreement::X25519,
        AgreementKind::EcdhP256 => &agreement::ECDH_P256,
        AgreementKind::EcdhP384 => &agreement::ECDH_P384,
        AgreementKind::EcdhP521 => &agreement::ECDH_P521,
    }
}

/// `seed` must be [`AgreementKind::bytes`] fresh random bytes. The same seed makes the same key. The caller must wipe `seed`.
///
/// Returns [`CryptoError::DrawAgain`] if the bytes are not a valid scalar. This happens at most once in 2^32 draws.
pub fn generate(kind: AgreementKind, seed: &[u8]) -> Result<PrivateMaterial, CryptoError> {
    if seed.len() != kind.bytes() {
        return Err(CryptoError::SeedLength {
            kind: kind.name(),
            expected: kind.bytes(),
            actual: seed.len(),
        });
    }
    match ReceivingKind::Agree(kind).as_signing() {
        Some(curve) => crate::sign::generate(curve, seed),
        None => PrivateMaterial::from_slice(seed),
    }
}

/// Load a key once, then use it in many threads. The library wipes its copy when the key is dropped.
pub struct AgreementKey {
    kind: AgreementKind,
    private: agreement::PrivateKey,
    public: PublicKey,
}

impl AgreementKey {
    pub fn new(kind: AgreementKind, material: &PrivateMaterial) -> Result<Self, CryptoError> {
        let damaged = CryptoError::PrivateKey { kind: kind.name() };
        let private = agreement::PrivateKey::from_private_key(algorithm(kind), material.expose())
            .map_err(|_| damaged.clone())?;
        let public = private.compute_public_key().map_err(|_| damaged)?;
        let public = PublicKey::from_raw(kind.into(), public.as_ref())?;
        Ok(Self {
            kind,
            private,
            public,
        })
    }

    pub fn kind(&self) -> AgreementKind {
        self.kind
    }

    pub fn public_key(&self) -> &PublicKey {
        &self.public
    }

    /// Refuses a `peer` of low order, because everybody could know the secret.
    pub fn agree(&self, peer: &PublicKey) -> Result<SecretBytes, CryptoError> {
        if peer.kind() != self.kind.into() {
            return Err(CryptoError::OtherKind {
                expected: self.kind.name(),
                actual: peer.kind().name(),
            });
        }
        let kind = peer.kind().name();
        let refused = CryptoError::PublicValue { kind };
        let peer = UnparsedPublicKey::new(algorithm(self.kind), peer.raw());
        agreement::agree(&self.private, peer, refused, |shared| {
            Ok(SecretBytes::from_vec(shared.to_vec()))
        })
    }
}
