//! The names that JSON Web Signatures give to keys and schemes. `conclave sign --jwt` and a node's JWKS agree on them.

use crate::v1::{Algorithm, SignatureScheme};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use sha2::{Digest as _, Sha256};

const RSA: &[Algorithm] = &[Algorithm::Rsa2048, Algorithm::Rsa3072, Algorithm::Rsa4096];

/// The first row of an algorithm is its default.
#[rustfmt::skip]
const ROWS: [(&str, SignatureScheme, &[Algorithm]); 14] = [
    ("EdDSA",     SignatureScheme::Ed25519,        &[Algorithm::Ed25519]),
    ("ES256",     SignatureScheme::EcdsaRaw,       &[Algorithm::EcdsaP256]),
    ("ES384",     SignatureScheme::EcdsaRaw,       &[Algorithm::EcdsaP384]),
    ("ES512",     SignatureScheme::EcdsaRaw,       &[Algorithm::EcdsaP521]),
    ("ES256K",    SignatureScheme::EcdsaRaw,       &[Algorithm::EcdsaSecp256k1]),
    ("RS256",     SignatureScheme::RsaPkcs1Sha256, RSA),
    ("RS384",     SignatureScheme::RsaPkcs1Sha384, RSA),
    ("RS512",     SignatureScheme::RsaPkcs1Sha512, RSA),
    ("PS256",     SignatureScheme::RsaPssSha256,   RSA),
    ("PS384",     SignatureScheme::RsaPssSha384,   RSA),
    ("PS512",     SignatureScheme::RsaPssSha512,   RSA),
    ("ML-DSA-44", SignatureScheme::MlDsa,          &[Algorithm::MlDsa44]),
    ("ML-DSA-65", SignatureScheme::MlDsa65,        &[Algorithm::MlDsa65]),
    ("ML-DSA-87", SignatureScheme::MlDsa,          &[Algorithm::MlDsa87]),
];

/// Each `alg` that such a key can sign with, and its scheme. The default comes first.
pub fn algs(algorithm: Algorithm) -> impl Iterator<Item = (&'static str, SignatureScheme)> {
    ROWS.into_iter()
        .filter(move |row| row.2.contains(&algorithm))
        .map(|row| (row.0, row.1))
}

/// The thumbprint (RFC 7638) of a `PublicKey.jwk`. So each version has another `kid`, which shows no name.
pub fn kid(jwk: &str) -> String {
    URL_SAFE_NO_PAD.encode(Sha256::digest(jwk))
}
