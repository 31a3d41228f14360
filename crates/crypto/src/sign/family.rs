//! How the kinds of signing keys work. The rest of [`crate::sign`] knows only families, so a new curve or size is added
//! here.

use super::SigningKind;
use crate::public_key::PublicKind;
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_ASN1, ECDSA_P256_SHA256_ASN1_SIGNING, ECDSA_P256K1_SHA256_ASN1,
    ECDSA_P256K1_SHA256_ASN1_SIGNING, ECDSA_P384_SHA384_ASN1, ECDSA_P384_SHA384_ASN1_SIGNING,
    ECDSA_P521_SHA512_ASN1, ECDSA_P521_SHA512_ASN1_SIGNING, EcdsaSigningAlgorithm,
    EcdsaVerificationAlgorithm, ML_DSA_44, ML_DSA_44_SIGNING, ML_DSA_65, ML_DSA_65_SIGNING,
    ML_DSA_87, ML_DSA_87_SIGNING, PqdsaSigningAlgorithm, PqdsaVerificationAlgorithm,
};
use conclave_types::algorithm::{EcCurve, RsaSize};

#[derive(Clone, Copy)]
pub(super) enum Family {
    Ed25519,
    Ecdsa(&'static Curve),
    Rsa(RsaSize),
    MlDsa(
        &'static PqdsaSigningAlgorithm,
        &'static PqdsaVerificationAlgorithm,
    ),
}

pub(super) struct Curve {
    pub(super) of: EcCurve,
    pub(super) signing: &'static EcdsaSigningAlgorithm,
    pub(super) verification: &'static EcdsaVerificationAlgorithm,
    /// What stands before and behind the scalar in an `ECPrivateKey` without the point (RFC 5915).
    pub(super) frame: [&'static [u8]; 2],
}

static P256: Curve = Curve {
    of: EcCurve::P256,
    signing: &ECDSA_P256_SHA256_ASN1_SIGNING,
    verification: &ECDSA_P256_SHA256_ASN1,
    frame: [
        b"\x30\x31\x02\x01\x01\x04\x20",
        b"\xa0\x0a\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07",
    ],
};
static P384: Curve = Curve {
    of: EcCurve::P384,
    signing: &ECDSA_P384_SHA384_ASN1_SIGNING,
    verification: &ECDSA_P384_SHA384_ASN1,
    frame: [
        b"\x30\x3e\x02\x01\x01\x04\x30",
        b"\xa0\x07\x06\x05\x2b\x81\x04\x00\x22",
    ],
};

static P521: Curve = Curve {
    of: EcCurve::P521,
    signing: &ECDSA_P521_SHA512_ASN1_SIGNING,
    verification: &ECDSA_P521_SHA512_ASN1,
    frame: [
        b"\x30\x50\x02\x01\x01\x04\x42",
        b"\xa0\x07\x06\x05\x2b\x81\x04\x00\x23",
    ],
};
static K256: Curve = Curve {
    of: EcCurve::K256,
    signing: &ECDSA_P256K1_SHA256_ASN1_SIGNING,
    verification: &ECDSA_P256K1_SHA256_ASN1,
    frame: [
        b"\x30\x2e\x02\x01\x01\x04\x20",
        b"\xa0\x07\x06\x05\x2b\x81\x04\x00\x0a",
    ],
};

fn row(kind: SigningKind) -> (Family, PublicKind) {
    let rsa = |size| (Family::Rsa(size), PublicKind::Rsa(size));
    match kind {
        SigningKind::Ed25519 => (Family::Ed25519, PublicKind::Ed25519),
        SigningKind::EcdsaP256 => (Family::Ecdsa(&P256), PublicKind::P256),
        SigningKind::EcdsaP384 => (Family::Ecdsa(&P384), PublicKind::P384),
        SigningKind::EcdsaP521 => (Family::Ecdsa(&P521), PublicKind::P521),
        SigningKind::Rsa2048 => rsa(RsaSize::Bits2048),
        SigningKind::Rsa3072 => rsa(RsaSize::Bits3072),
        SigningKind::Rsa4096 => rsa(RsaSize::Bits4096),
        SigningKind::EcdsaK256 => (Family::Ecdsa(&K256), PublicKind::K256),
        SigningKind::MlDsa44 => (
            Family::MlDsa(&ML_DSA_44_SIGNING, &ML_DSA_44),
            PublicKind::MlDsa44,
        ),
        SigningKind::MlDsa65 => (
            Family::MlDsa(&ML_DSA_65_SIGNING, &ML_DSA_65),
            PublicKind::MlDsa65,
        ),
        SigningKind::MlDsa87 => (
            Family::MlDsa(&ML_DSA_87_SIGNING, &ML_DSA_87),
            PublicKind::MlDsa87,
        ),
    }
}

impl From<SigningKind> for Family {
    fn from(kind: SigningKind) -> Self {
        row(kind).0
    }
}

impl From<SigningKind> for PublicKind {
    fn from(kind: SigningKind) -> Self {
        row(kind).1
    }
}
