//! A private key that is ready to sign.

use super::ecdsa;
use super::family::{Curve, Family};
use super::{EcdsaForm, Hash, Input, Scheme, SigningKind};
use crate::error::CryptoError;
use crate::public_key::PublicKey;
use crate::rsa;
use crate::secret::{PrivateMaterial, SecretBytes};
use aws_lc_rs::digest;
use aws_lc_rs::signature::{
    EcdsaKeyPair, Ed25519KeyPair, KeyPair as _, PqdsaKeyPair, PqdsaSigningAlgorithm,
    RSA_PKCS1_SHA256, RSA_PKCS1_SHA384, RSA_PKCS1_SHA512, RSA_PSS_SHA256, RSA_PSS_SHA384,
    RSA_PSS_SHA512, RsaEncoding, RsaKeyPair,
};
use conclave_types::algorithm::RsaSize;

const FAILED: CryptoError = CryptoError::Library { operation: "sign" };

/// Load a key once, then use it in many threads. The library wipes its copy when the key is dropped.
pub struct SigningKey {
    kind: SigningKind,
    pair: Pair,
    public: PublicKey,
}

enum Pair {
    Ed25519(Ed25519KeyPair),
    Ecdsa(EcdsaKeyPair, Hash),
    Rsa(RsaKeyPair, RsaSize),
    MlDsa(PqdsaKeyPair),
}

impl SigningKey {
    /// `material` must have the stored encoding (see [`crate::sign`]).
    pub fn new(kind: SigningKind, material: &PrivateMaterial) -> Result<Self, CryptoError> {
        let (pair, public) = match Family::from(kind) {
            Family::Ed25519 => ed25519(kind, material)?,
            Family::Ecdsa(curve) => ecdsa_pair(kind, material, curve)?,
            Family::Rsa(size) => rsa_pair(kind, size, material)?,
            Family::MlDsa(set, _) => ml_dsa(kind, set, material)?,
        };
        Ok(Self { kind, pair, public })
    }

    pub fn kind(&self) -> SigningKind {
        self.kind
    }

    pub fn public_key(&self) -> &PublicKey {
        &self.public
    }

    pub fn sign(&self, scheme: Scheme, input: Input<'_>) -> Result<Vec<u8>, CryptoError> {
        match (&self.pair, scheme) {
            (Pair::Ed25519(pair), Scheme::Ed25519) => {
                let signature = pair.try_sign(input.message(self.kind)?);
                Ok(signature.map_err(|_| FAILED)?.as_ref().to_vec())
            }
            (Pair::Ecdsa(pair, hash), Scheme::Ecdsa(form)) => {
                let signature = pair.sign_digest(&input.digest(*hash)?);
                let der = signature.map_err(|_| FAILED)?;
                match form {
                    EcdsaForm::Der => Ok(der.as_ref().to_vec()),
                    EcdsaForm::Raw => ecdsa::der_to_raw(self.kind, der.as_ref()),
                }
            }
            (Pair::Rsa(pair, size), Scheme::RsaPkcs1(hash)) => {
                sign_rsa(pair, *size, pkcs1(hash), &input.digest(hash)?)
            }
            (Pair::Rsa(pair, size), Scheme::RsaPss(hash)) => {
                sign_rsa(pair, *size, pss(hash), &input.digest(hash)?)
            }
            (Pair::MlDsa(pair), Scheme::MlDsa(kind)) if kind == self.kind => {
                let mut signature = vec![0; pair.algorithm().signature_len()];
                pair.sign(input.message(self.kind)?, &mut signature)
                    .map_err(|_| FAILED)?;
                Ok(signature)
            }
            (Pair::Ed25519(_) | Pair::Ecdsa(..) | Pair::Rsa(..) | Pair::MlDsa(_), _) => {
                Err(scheme.mismatch(self.kind))
            }
        }
    }
}

fn ed25519(kind: SigningKind, seed: &PrivateMaterial) -> Result<(Pair, PublicKey), CryptoError> {
    let pair = Ed25519KeyPair::from_seed_unchecked(seed.expose()).map_err(|_| damaged(kind))?;
    let public = PublicKey::from_raw(kind.into(), pair.public_key().as_ref())?;
    Ok((Pair::Ed25519(pair), public))
}

/// The library computes the point only for a key in DER.
fn ecdsa_pair(
    kind: SigningKind,
    scalar: &PrivateMaterial,
    curve: &Curve,
) -> Result<(Pair, PublicKey), CryptoError> {
    let [before, behind] = curve.frame;
    let der = SecretBytes::from_vec([before, scalar.expose(), behind].concat());
    let pair = EcdsaKeyPair::from_private_key_der(curve.signing, der.expose()).ok();
    let pair = pair
        .filter(|_| scalar.expose().len() == curve.of.bytes())
        .ok_or(damaged(kind))?;
    let public = PublicKey::from_raw(kind.into(), pair.public_key().as_ref())?;
    Ok((Pair::Ecdsa(pair, curve.of.hash()), public))
}

fn rsa_pair(
    kind: SigningKind,
    size: RsaSize,
    material: &PrivateMaterial,
) -> Result<(Pair, PublicKey), CryptoError> {
    let (pair, public) = rsa::parse(kind.name(), size, material)?;
    Ok((Pair::Rsa(pair, size), public))
}

fn ml_dsa(
    kind: SigningKind,
    set: &'static PqdsaSigningAlgorithm,
    seed: &PrivateMaterial,
) -> Result<(Pair, PublicKey), CryptoError> {
    let pair = PqdsaKeyPair::from_seed(set, seed.expose());
    let pair = pair.map_err(|_| damaged(kind))?;
    let public = PublicKey::from_raw(kind.into(), pair.public_key().as_ref())?;
    Ok((Pair::MlDsa(pair), public))
}

fn sign_rsa(
    pair: &RsaKeyPair,
    size: RsaSize,
    encoding: &'static dyn RsaEncoding,
    digest: &digest::Digest,
) -> Result<Vec<u8>, CryptoError> {
    let mut signature = vec![0; size.bytes()];
    pair.sign_digest(encoding, digest, &mut signature)
        .map_err(|_| FAILED)?;
    Ok(signature)
}

fn pkcs1(hash: Hash) -> &'static dyn RsaEncoding {
    match hash {
        Hash::Sha256 => &RSA_PKCS1_SHA256,
        Hash::Sha384 => &RSA_PKCS1_SHA384,
        Hash::Sha512 => &RSA_PKCS1_SHA512,
    }
}

fn pss(hash: Hash) -> &'static dyn RsaEncoding {
    match hash {
        Hash::Sha256 => &RSA_PSS_SHA256,
        Hash::Sha384 => &RSA_PSS_SHA384,
        Hash::Sha512 => &RSA_PSS_SHA512,
    }
}

fn damaged(kind: SigningKind) -> CryptoError {
    CryptoError::PrivateKey { kind: kind.name() }
}
