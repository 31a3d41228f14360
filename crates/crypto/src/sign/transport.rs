//! Imports and exports private keys: PKCS#8 in DER (RFC 5208), and for ML-DSA the plain seed (FIPS 204).

use super::family::Family;
use super::{SigningKey, SigningKind};
use crate::error::CryptoError;
use crate::rsa;
use crate::secret::{PrivateMaterial, SecretBytes};
use aws_lc_rs::encoding::{AsBigEndian, Curve25519SeedBin, EcPrivateKeyBin};
use aws_lc_rs::signature::{EcdsaKeyPair, EcdsaSigningAlgorithm, Ed25519KeyPair};

/// Converts a private key of another system to the stored encoding.
pub fn import(kind: SigningKind, key: &PrivateMaterial) -> Result<PrivateMaterial, CryptoError> {
    let other = CryptoError::PrivateKey { kind: kind.name() };
    let stored = match Family::from(kind) {
        Family::Ed25519 => {
            let pair = Ed25519KeyPair::from_pkcs8_maybe_unchecked(key.expose());
            let seed = pair.map_err(|_| other.clone())?.seed();
            let seed = seed.map_err(|_| other.clone())?;
            let seed: Curve25519SeedBin<'_> = seed.as_be_bytes().map_err(|_| other.clone())?;
            PrivateMaterial::from_slice(seed.as_ref())?
        }
        Family::Ecdsa(curve) => scalar(kind, curve.signing, key)?,
        Family::Rsa(_) => rsa::recode(kind.name(), key)?,
        Family::MlDsa(..) => PrivateMaterial::from_slice(key.expose())?,
    };
    SigningKey::new(kind, &stored)?;
    Ok(stored)
}

fn scalar(
    kind: SigningKind,
    algorithm: &'static EcdsaSigningAlgorithm,
    key: &PrivateMaterial,
) -> Result<PrivateMaterial, CryptoError> {
    let other = CryptoError::PrivateKey { kind: kind.name() };
    let pair = EcdsaKeyPair::from_pkcs8(algorithm, key.expose()).map_err(|_| other.clone())?;
    let scalar: EcPrivateKeyBin<'_> = pair.private_key().as_be_bytes().map_err(|_| other)?;
    PrivateMaterial::from_slice(scalar.as_ref())
}

/// Converts a stored private key to the encoding for other systems.
pub fn export(kind: SigningKind, stored: &PrivateMaterial) -> Result<PrivateMaterial, CryptoError> {
    let other = CryptoError::PrivateKey { kind: kind.name() };
    let failed = CryptoError::Library {
        operation: "encode a private key",
    };
    let document = match Family::from(kind) {
        Family::Ed25519 => {
            let pair = Ed25519KeyPair::from_seed_unchecked(stored.expose()).map_err(|_| other)?;
            pair.to_pkcs8v1()
        }
        Family::Ecdsa(curve) => pair(kind, curve.signing, stored)?.to_pkcs8v1(),
        Family::Rsa(_) | Family::MlDsa(..) => {
            return PrivateMaterial::from_slice(stored.expose());
        }
    };
    let document = document.map_err(|_| failed)?;
    PrivateMaterial::new(SecretBytes::from_vec(document.as_ref().to_vec()))
}

fn pair(
    kind: SigningKind,
    algorithm: &'static EcdsaSigningAlgorithm,
    stored: &PrivateMaterial,
) -> Result<EcdsaKeyPair, CryptoError> {
    let signing = SigningKey::new(kind, stored)?;
    let point = signing.public_key().raw();
    let pair = EcdsaKeyPair::from_private_key_and_public_key(algorithm, stored.expose(), point);
    pair.map_err(|_| CryptoError::PrivateKey { kind: kind.name() })
}
