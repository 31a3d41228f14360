//! How the kinds of signing keys work. The rest of [`crate::sign`] knows only families, so a new curve or size is added
//! here.

use super::{Hash, SigningKind};
use crate::public_key::PublicKind;
use aws_lc_rs::agreement;
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_ASN1, ECDSA_P256_SHA256_ASN1_SIGNING, ECDSA_P384_SHA384_ASN1,
    ECDSA_P384_SHA384_ASN1_SIGNING, ECDSA_P521_SHA512_ASN1, ECDSA_P521_SHA512_ASN1_SIGNING,
    EcdsaSigningAlgorithm, EcdsaVerificationAlgorithm,
};
use conclave_core::algorithm::RsaSize;

#[derive(Clone, Copy)]
pub(super) enum Family {
    Ed25519,
    Ecdsa(&'static Curve),
    Rsa(RsaSize),
    MlDsa65,
}

pub(super) struct Curve {
    pub(super) hash: Hash,
    /// Length of a private key, and of each half of a signature.
    pub(super) order_bytes: usize,
    pub(super) signing: &'static EcdsaSigningAlgorithm,
    pub(super) verification: &'static EcdsaVerificationAlgorithm,
    pub(super) agreement: &'static agreement::Algorithm,
}

static P256: Curve = Curve {
    hash: Hash::Sha256,
    order_bytes: 32,
    signing: &ECDSA_P256_SHA256_ASN1_SIGNING,
    verification: &ECDSA_P256_SHA256_ASN1,
    agreement: &agreement::ECDH_P256,
};
static P384: Curve = Curve {
    hash: Hash::Sha384,
    order_bytes: 48,
    signing: &ECDSA_P384_SHA384_ASN1_SIGNING,
    verification: &ECDSA_P384_SHA384_ASN1,
    agreement: &agreement::ECDH_P384,
};

static P521: Curve = Curve {
    hash: Hash::Sha512,
    order_bytes: 66,
    signing: &ECDSA_P521_SHA512_ASN1_SIGNING,
    verification: &ECDSA_P521_SHA512_ASN1,
    agreement: &agreement::ECDH_P521,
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
        SigningKind::MlDsa65 => (Family::MlDsa65, PublicKind::MlDsa65),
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
