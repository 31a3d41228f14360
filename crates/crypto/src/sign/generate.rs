//! Makes new private keys, in their stored encoding.

use super::family::Family;
use super::{SigningKey, SigningKind};
use crate::error::CryptoError;

use crate::rsa;
use crate::secret::{PrivateMaterial, SecretBytes};

/// `seed` must be fresh random bytes, as many as [`SigningKind::seed_bytes`] says. The same seed makes the same key. The
/// caller must wipe `seed`.
///
/// Returns [`CryptoError::DrawAgain`] if the bytes are not a valid scalar of the curve. This happens once in 2^32 draws
/// for P-256, and practically never for the other curves.
pub fn generate(kind: SigningKind, seed: &[u8]) -> Result<PrivateMaterial, CryptoError> {
    let (name, actual) = (kind.name(), seed.len());
    let expected = kind
        .seed_bytes()
        .ok_or(CryptoError::Generation { kind: name })?;
    if actual != expected {
        let kind = name;
        return Err(CryptoError::SeedLength {
            kind,
            expected,
            actual,
        });
    }
    let mut scalar = SecretBytes::from_vec(seed.to_vec());
    // 66 bytes have seven bits more than the order.
    if let (SigningKind::EcdsaP521, Some(first)) = (kind, scalar.expose_mut().first_mut()) {
        *first &= 1;
    }
    let material = PrivateMaterial::new(scalar)?;
    match SigningKey::new(kind, &material) {
        Ok(_) => Ok(material),
        Err(CryptoError::PrivateKey { .. }) => Err(CryptoError::DrawAgain),
        Err(error) => Err(error),
    }
}

/// The library draws the primes from the operating system. So two calls never make the same key, and no test can replay
/// one. A call takes 0.1 to several seconds of computation.
pub fn generate_rsa(kind: SigningKind) -> Result<PrivateMaterial, CryptoError> {
    match Family::from(kind) {
        Family::Rsa(size) => rsa::generate(size),
        Family::Ed25519 | Family::Ecdsa(_) | Family::MlDsa(..) => {
            Err(CryptoError::Generation { kind: kind.name() })
        }
    }
}
