//! The kinds of public keys, with the bytes before and after the key in a `SubjectPublicKeyInfo`.

use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_ASN1, ECDSA_P256K1_SHA256_ASN1, ECDSA_P384_SHA384_ASN1,
    ECDSA_P521_SHA512_ASN1, EcdsaVerificationAlgorithm,
};
use conclave_types::algorithm::{AgreementKind, Algorithm, KemSet, RsaSize};

/// The kind does not show the purpose: a P-256 key can be for signatures or for agreement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum PublicKind {
    Ed25519,
    X25519,
    P256,
    P384,
    P521,
    K256,
    /// The public exponent is 65537.
    Rsa(RsaSize),
    MlDsa44,
    MlDsa65,
    MlDsa87,
    MlKem(KemSet),
}

impl From<AgreementKind> for PublicKind {
    fn from(kind: AgreementKind) -> Self {
        match kind {
            AgreementKind::X25519 => Self::X25519,
            AgreementKind::EcdhP256 => Self::P256,
            AgreementKind::EcdhP384 => Self::P384,
            AgreementKind::EcdhP521 => Self::P521,
        }
    }
}

impl PublicKind {
    pub const ALL: [Self; 14] = [
        Self::Ed25519,
        Self::X25519,
        Self::P256,
        Self::P384,
        Self::P521,
        Self::K256,
        Self::Rsa(RsaSize::Bits2048),
        Self::Rsa(RsaSize::Bits3072),
        Self::Rsa(RsaSize::Bits4096),
        Self::MlDsa44,
        Self::MlDsa65,
        Self::MlDsa87,
        Self::MlKem(KemSet::Kem768),
        Self::MlKem(KemSet::Kem1024),
    ];

    /// For error messages. A kind that only one algorithm has is called like this algorithm.
    pub fn name(self) -> &'static str {
        let name = self.standard_name();
        let mut algorithms = Algorithm::ALL.iter().map(|it| it.as_str());
        let same = algorithms.find(|it| it.eq_ignore_ascii_case(name) && self.rsa_size().is_none());
        same.unwrap_or(name)
    }

    /// The name in JSON Web Keys.
    pub(crate) fn standard_name(self) -> &'static str {
        match self {
            Self::Ed25519 => "Ed25519",
            Self::X25519 => "X25519",
            Self::P256 => "P-256",
            Self::P384 => "P-384",
            Self::P521 => "P-521",
            Self::Rsa(size) => size.name(),
            Self::K256 => "secp256k1",
            Self::MlDsa44 => "ML-DSA-44",
            Self::MlDsa65 => "ML-DSA-65",
            Self::MlDsa87 => "ML-DSA-87",
            Self::MlKem(KemSet::Kem768) => "ML-KEM-768",
            Self::MlKem(KemSet::Kem1024) => "ML-KEM-1024",
        }
    }

    pub fn rsa_size(self) -> Option<RsaSize> {
        let Self::Rsa(size) = self else {
            return None;
        };
        Some(size)
    }
}

/// The `AlgorithmIdentifier` of `rsaEncryption`, with parameters NULL.
pub(crate) const RSA_ALGORITHM: &[u8] =
    b"\x30\x0d\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01\x05\x00";

const ED25519: &[u8] = b"\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00";
const X25519: &[u8] = b"\x30\x2a\x30\x05\x06\x03\x2b\x65\x6e\x03\x21\x00";
const P256: &[u8] = b"\x30\x59\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x86\x48\
    \xce\x3d\x03\x01\x07\x03\x42\x00";
const P384: &[u8] = b"\x30\x76\x30\x10\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x05\x2b\x81\x04\
    \x00\x22\x03\x62\x00";
const P521: &[u8] = b"\x30\x81\x9b\x30\x10\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x05\x2b\x81\x04\
    \x00\x23\x03\x81\x86\x00";
const RSA_2048: &[u8] = b"\x30\x82\x01\x22\x30\x0d\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01\
    \x05\x00\x03\x82\x01\x0f\x00\x30\x82\x01\x0a\x02\x82\x01\x01\x00";
const RSA_3072: &[u8] = b"\x30\x82\x01\xa2\x30\x0d\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01\
    \x05\x00\x03\x82\x01\x8f\x00\x30\x82\x01\x8a\x02\x82\x01\x81\x00";
const RSA_4096: &[u8] = b"\x30\x82\x02\x22\x30\x0d\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01\
    \x05\x00\x03\x82\x02\x0f\x00\x30\x82\x02\x0a\x02\x82\x02\x01\x00";
const RSA_EXPONENT: &[u8] = b"\x02\x03\x01\x00\x01";
const ML_DSA_65: &[u8] = b"\x30\x82\x07\xb2\x30\x0b\x06\x09\x60\x86\x48\x01\x65\x03\x04\x03\x12\
    \x03\x82\x07\xa1\x00";
const ML_KEM_768: &[u8] = b"\x30\x82\x04\xb2\x30\x0b\x06\x09\x60\x86\x48\x01\x65\x03\x04\x04\x02\
    \x03\x82\x04\xa1\x00";
const ML_DSA_44: &[u8] =
    b"\x30\x82\x05\x32\x30\x0b\x06\x09\x60\x86\x48\x01\x65\x03\x04\x03\x11\x03\x82\x05\x21\x00";
const ML_DSA_87: &[u8] =
    b"\x30\x82\x0a\x32\x30\x0b\x06\x09\x60\x86\x48\x01\x65\x03\x04\x03\x13\x03\x82\x0a\x21\x00";
const ML_KEM_1024: &[u8] =
    b"\x30\x82\x06\x32\x30\x0b\x06\x09\x60\x86\x48\x01\x65\x03\x04\x04\x03\x03\x82\x06\x21\x00";
const K256: &[u8] =
    b"\x30\x56\x30\x10\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x05\x2b\x81\x04\x00\x0a\x03\x42\x00";

pub(crate) struct Layout {
    before: &'static [u8],
    pub(crate) raw_bytes: usize,
    behind: &'static [u8],
    pub(crate) form: Form,
}

/// What the bytes between the frame are. Decides how they are checked, and how they are written as JWK.
#[derive(Clone, Copy)]
pub(crate) enum Form {
    EdwardsPoint,
    MontgomeryPoint,
    /// The algorithm checks that the point is on its curve.
    NistPoint(&'static EcdsaVerificationAlgorithm),
    Modulus,
    MlDsa,
    MlKem(KemSet),
}

impl Layout {
    pub(crate) fn of(kind: PublicKind) -> Self {
        let (before, raw_bytes, form) = match kind {
            PublicKind::Ed25519 => (ED25519, 32, Form::EdwardsPoint),
            PublicKind::X25519 => (X25519, 32, Form::MontgomeryPoint),
            PublicKind::P256 => (P256, 65, Form::NistPoint(&ECDSA_P256_SHA256_ASN1)),
            PublicKind::P384 => (P384, 97, Form::NistPoint(&ECDSA_P384_SHA384_ASN1)),
            PublicKind::P521 => (P521, 133, Form::NistPoint(&ECDSA_P521_SHA512_ASN1)),
            PublicKind::K256 => (K256, 65, Form::NistPoint(&ECDSA_P256K1_SHA256_ASN1)),
            PublicKind::Rsa(RsaSize::Bits2048) => (RSA_2048, 256, Form::Modulus),
            PublicKind::Rsa(RsaSize::Bits3072) => (RSA_3072, 384, Form::Modulus),
            PublicKind::Rsa(RsaSize::Bits4096) => (RSA_4096, 512, Form::Modulus),
            PublicKind::MlDsa65 => (ML_DSA_65, 1952, Form::MlDsa),
            PublicKind::MlDsa44 => (ML_DSA_44, 1312, Form::MlDsa),
            PublicKind::MlDsa87 => (ML_DSA_87, 2592, Form::MlDsa),
            PublicKind::MlKem(set @ KemSet::Kem768) => (ML_KEM_768, 1184, Form::MlKem(set)),
            PublicKind::MlKem(set @ KemSet::Kem1024) => (ML_KEM_1024, 1568, Form::MlKem(set)),
        };
        let behind = kind.rsa_size().map_or(&[][..], |_| RSA_EXPONENT);
        Self {
            before,
            raw_bytes,
            behind,
            form,
        }
    }

    pub(crate) fn strip<'a>(&self, der: &'a [u8]) -> Option<&'a [u8]> {
        let raw = der.strip_prefix(self.before)?.strip_suffix(self.behind)?;
        (raw.len() == self.raw_bytes).then_some(raw)
    }

    pub(crate) fn frame(&self, raw: &[u8]) -> Vec<u8> {
        [self.before, raw, self.behind].concat()
    }
}
