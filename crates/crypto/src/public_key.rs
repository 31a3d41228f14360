//! Checks public keys, and converts them to encodings for others.
//!
//! Public keys are stored as `SubjectPublicKeyInfo` in DER (RFC 5280, RFC 5480, RFC 8410, RFC 9881, RFC 9935), which
//! contains the kind of key. Each kind has exactly one accepted frame, in `public_kind.rs`. So this module needs no parser,
//! and each key has one encoding. The exception is X25519, where RFC 7748 allows several.

mod jwk;
mod validity;

pub use crate::public_kind::PublicKind;

use crate::error::CryptoError;
use crate::public_kind::{Layout, RSA_ALGORITHM};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// Characters per line (RFC 7468).
const PEM_LINE: usize = 64;

/// Always valid: the point is on the curve, and the numbers are in range.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PublicKey {
    kind: PublicKind,
    raw: Vec<u8>,
}

impl PublicKey {
    pub fn from_spki(der: &[u8]) -> Result<Self, CryptoError> {
        for kind in PublicKind::ALL {
            if let Some(raw) = Layout::of(kind).strip(der) {
                return Self::from_raw(kind, raw);
            }
        }
        // RSA has its own error, because the user can fix it with a key of another size.
        let head = der.get(..32).unwrap_or(der);
        if head
            .windows(RSA_ALGORITHM.len())
            .any(|at| at == RSA_ALGORITHM)
        {
            return Err(CryptoError::RsaParameters);
        }
        Err(CryptoError::PublicKey)
    }

    /// `raw` must have the form that [`Self::raw`] returns.
    pub fn from_raw(kind: PublicKind, raw: &[u8]) -> Result<Self, CryptoError> {
        validity::check(kind, raw)?;
        let raw = raw.to_vec();
        Ok(Self { kind, raw })
    }

    pub fn kind(&self) -> PublicKind {
        self.kind
    }

    /// The key without its frame. For RSA, the modulus, big-endian. For the curves of NIST, the uncompressed point, which
    /// begins with the byte 4. For others, the encoding of their standard.
    pub fn raw(&self) -> &[u8] {
        &self.raw
    }

    pub fn spki(&self) -> Vec<u8> {
        Layout::of(self.kind).frame(&self.raw)
    }

    pub fn pem(&self) -> String {
        let mut pem = String::from("-----BEGIN PUBLIC KEY-----\n");
        for line in STANDARD.encode(self.spki()).as_bytes().chunks(PEM_LINE) {
            pem.push_str(std::str::from_utf8(line).expect("base64 is ASCII"));
            pem.push('\n');
        }
        pem.push_str("-----END PUBLIC KEY-----\n");
        pem
    }

    /// Contains only the members of a thumbprint (RFC 7638), in order and without white space. So the hash of this text
    /// is the thumbprint. ML-DSA uses the type `AKP` of draft-ietf-cose-dilithium. ML-KEM has no standard JWK form
    /// yet.
    pub fn jwk(&self) -> Result<String, CryptoError> {
        jwk::text(self.kind, &self.raw)
    }
}

#[cfg(test)]
mod tests;
