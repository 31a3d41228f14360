//! Signature schemes. The kind of key decides which schemes the caller can choose.

use super::family::Family;
use crate::error::{CryptoError, check_size};
use crate::limits::SIGNED_MESSAGE_BYTES_MAX;
use aws_lc_rs::digest;
use conclave_types::algorithm::{Hash, SigningKind};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Scheme {
    /// Pure Ed25519 (RFC 8032).
    Ed25519,
    /// The curve decides the hash.
    Ecdsa(EcdsaForm),
    /// RSASSA-PKCS1-v1_5 (RFC 8017).
    RsaPkcs1(Hash),
    /// RSASSA-PSS. Message and mask use the same hash, and the salt is as long as the hash.
    RsaPss(Hash),
    /// Pure and hedged, with an empty context (FIPS 204). The kind is the parameter set.
    MlDsa(SigningKind),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum EcdsaForm {
    /// `SEQUENCE { r INTEGER, s INTEGER }` in DER, as in X.509 and TLS.
    Der,
    /// r ‖ s, big-endian, each as long as the curve's order, as in JSON Web Signatures.
    Raw,
}

#[derive(Clone, Copy, Debug)]
pub enum Input<'a> {
    /// At most [`SIGNED_MESSAGE_BYTES_MAX`] bytes.
    Message(&'a [u8]),
    /// The message's digest, made with the hash of the scheme.
    Digest(&'a [u8]),
}

impl Scheme {
    /// For callers who name no scheme.
    pub fn default_of(kind: SigningKind) -> Self {
        match Family::from(kind) {
            Family::Ed25519 => Self::Ed25519,
            Family::Ecdsa(_) => Self::Ecdsa(EcdsaForm::Der),
            Family::Rsa(_) => Self::RsaPss(Hash::Sha256),
            Family::MlDsa(..) => Self::MlDsa(kind),
        }
    }

    /// For error messages.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ed25519 => "ed25519",
            Self::Ecdsa(_) => "ecdsa",
            Self::RsaPkcs1(_) => "rsa-pkcs1",
            Self::RsaPss(_) => "rsa-pss",
            Self::MlDsa(kind) => kind.name(),
        }
    }

    pub(super) fn mismatch(self, kind: SigningKind) -> CryptoError {
        CryptoError::OtherScheme {
            kind: kind.name(),
            scheme: self.name(),
        }
    }
}

impl<'a> Input<'a> {
    /// For kinds of keys that cannot sign digests.
    pub(super) fn message(self, kind: SigningKind) -> Result<&'a [u8], CryptoError> {
        match self {
            Self::Message(message) => checked(message),
            Self::Digest(_) => Err(CryptoError::NoDigest { kind: kind.name() }),
        }
    }

    /// The message's digest, or the given one. For callers that sign elsewhere, for example in an HSM.
    pub fn digest_bytes(self, hash: Hash) -> Result<Vec<u8>, CryptoError> {
        Ok(self.digest(hash)?.as_ref().to_vec())
    }

    pub(super) fn digest(self, hash: Hash) -> Result<digest::Digest, CryptoError> {
        let algorithm = match hash {
            Hash::Sha256 => &digest::SHA256,
            Hash::Sha384 => &digest::SHA384,
            Hash::Sha512 => &digest::SHA512,
        };
        match self {
            Self::Message(message) => Ok(digest::digest(algorithm, checked(message)?)),
            Self::Digest(bytes) => {
                digest::Digest::import_less_safe(bytes, algorithm).map_err(|_| {
                    CryptoError::DigestLength {
                        hash: hash.name(),
                        expected: hash.bytes(),
                        actual: bytes.len(),
                    }
                })
            }
        }
    }
}

fn checked(message: &[u8]) -> Result<&[u8], CryptoError> {
    check_size(
        "message to be signed or verified",
        message.len(),
        SIGNED_MESSAGE_BYTES_MAX,
    )?;
    Ok(message)
}
