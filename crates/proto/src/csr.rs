//! Puts a certificate signing request (RFC 2986) together, around a signature that a node makes.

use crate::v1::{Algorithm, SignatureScheme};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use der::asn1::{AnyRef, BitStringRef};
use der::{Decode as _, Encode as _};

const PEM_LINE_CHARS: usize = 64;
/// Version 1, no subject, a place for the public key, and no attributes.
const EMPTY_INFO: &[u8] = b"\x30\x09\x02\x01\x00\x30\x00\x30\x00\xa0\x00";
const RSA_SHA_256: &[u8] = b"\x30\x0d\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x0b\x05\x00";

/// The `AlgorithmIdentifier` of each key's signatures.
#[rustfmt::skip]
const IDENTIFIERS: [(Algorithm, &[u8]); 11] = [
    (Algorithm::Ed25519,   b"\x30\x05\x06\x03\x2b\x65\x70"),
    (Algorithm::EcdsaP256, b"\x30\x0a\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x02"),
    (Algorithm::EcdsaP384, b"\x30\x0a\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x03"),
    (Algorithm::EcdsaP521, b"\x30\x0a\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x04"),
    (Algorithm::EcdsaSecp256k1, b"\x30\x0a\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x02"),
    (Algorithm::MlDsa44,   b"\x30\x0b\x06\x09\x60\x86\x48\x01\x65\x03\x04\x03\x11"),
    (Algorithm::MlDsa87,   b"\x30\x0b\x06\x09\x60\x86\x48\x01\x65\x03\x04\x03\x13"),
    (Algorithm::MlDsa65,   b"\x30\x0b\x06\x09\x60\x86\x48\x01\x65\x03\x04\x03\x12"),
    (Algorithm::Rsa2048,   RSA_SHA_256),
    (Algorithm::Rsa3072,   RSA_SHA_256),
    (Algorithm::Rsa4096,   RSA_SHA_256),
];

/// How the keys of one algorithm sign requests.
#[derive(Clone, Copy, Debug)]
pub struct Signer(&'static [u8]);

impl Signer {
    /// `None` if such keys do not sign.
    pub fn of(algorithm: Algorithm) -> Option<Self> {
        IDENTIFIERS
            .iter()
            .find(|row| row.0 == algorithm)
            .map(|row| Self(row.1))
    }

    pub fn scheme(self) -> SignatureScheme {
        if self.0 == RSA_SHA_256 {
            SignatureScheme::RsaPkcs1Sha256
        } else {
            SignatureScheme::Unspecified
        }
    }

    /// The whole request. `None` unless `info` is from [`info`].
    pub fn finish(self, info: &[u8], signature: &[u8]) -> Option<String> {
        to_pem(info, self.0, signature).ok()
    }
}

/// What the key must sign: the template's subject and attributes, with another public key. `None` unless both are DER.
pub fn info(template: Option<&[u8]>, public_key: &[u8]) -> Option<Vec<u8>> {
    let info = match template {
        Some(request) => fields::<3>(AnyRef::from_der(request).ok()?)?[0],
        None => AnyRef::from_der(EMPTY_INFO).ok()?,
    };
    let mut fields = fields::<4>(info)?;
    fields[2] = AnyRef::from_der(public_key).ok()?;
    fields.to_der().ok()
}

fn fields<const N: usize>(sequence: AnyRef<'_>) -> Option<[AnyRef<'_>; N]> {
    sequence.decode_as::<Vec<_>>().ok()?.try_into().ok()
}

fn to_pem(info: &[u8], identifier: &[u8], signature: &[u8]) -> der::Result<String> {
    let signature = BitStringRef::from_bytes(signature)?.to_der()?;
    let request = [
        AnyRef::from_der(info)?,
        AnyRef::from_der(identifier)?,
        AnyRef::from_der(&signature)?,
    ]
    .to_der()?;
    let lines: Vec<_> = request
        .chunks(PEM_LINE_CHARS / 4 * 3)
        .map(|it| STANDARD.encode(it))
        .collect();
    Ok(format!(
        "-----BEGIN CERTIFICATE REQUEST-----\n{}\n-----END CERTIFICATE REQUEST-----\n",
        lines.join("\n")
    ))
}
