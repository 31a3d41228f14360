//! Keys for the tests, the same in every run.

use base64::Engine as _;
use conclave_crypto::sign::{EcdsaForm, Hash, Scheme, SigningKey, SigningKind, generate};
use conclave_crypto::{PrivateMaterial, RsaSize};

const RSA_2048: &str = include_str!("../vectors/rsa/2048.pem");
const RSA_3072: &str = include_str!("../vectors/rsa/3072.pem");
const RSA_4096: &str = include_str!("../vectors/rsa/4096.pem");

pub(crate) const HASHES: [Hash; 3] = [Hash::Sha256, Hash::Sha384, Hash::Sha512];

pub(crate) const RSA_SIZES: [RsaSize; 3] =
    [RsaSize::Bits2048, RsaSize::Bits3072, RsaSize::Bits4096];

pub(crate) fn rsa_material(size: RsaSize) -> PrivateMaterial {
    let pem = match size {
        RsaSize::Bits2048 => RSA_2048,
        RsaSize::Bits3072 => RSA_3072,
        RsaSize::Bits4096 => RSA_4096,
    };
    PrivateMaterial::from_slice(&der(pem)).ok().unwrap()
}

pub(crate) fn der(pem: &str) -> Vec<u8> {
    let body: String = pem.lines().filter(|line| !line.starts_with('-')).collect();
    base64::engine::general_purpose::STANDARD
        .decode(body)
        .unwrap()
}

/// RSA keys come from files. Other keys are made from a seed whose bytes are all 7.
pub(crate) fn material(kind: SigningKind) -> PrivateMaterial {
    match kind {
        SigningKind::Rsa2048 => rsa_material(RsaSize::Bits2048),
        SigningKind::Rsa3072 => rsa_material(RsaSize::Bits3072),
        SigningKind::Rsa4096 => rsa_material(RsaSize::Bits4096),
        SigningKind::Ed25519
        | SigningKind::EcdsaP256
        | SigningKind::EcdsaP384
        | SigningKind::EcdsaP521
        | SigningKind::EcdsaK256
        | SigningKind::MlDsa44
        | SigningKind::MlDsa65
        | SigningKind::MlDsa87 => generate(kind, &vec![7; kind.seed_bytes().unwrap()])
            .ok()
            .unwrap(),
    }
}

pub(crate) fn signing_key(kind: SigningKind) -> SigningKey {
    SigningKey::new(kind, &material(kind)).ok().unwrap()
}

pub(crate) fn schemes(kind: SigningKind) -> Vec<Scheme> {
    match kind {
        SigningKind::Ed25519 => vec![Scheme::Ed25519],
        SigningKind::MlDsa44 | SigningKind::MlDsa65 | SigningKind::MlDsa87 => {
            vec![Scheme::MlDsa(kind)]
        }
        SigningKind::EcdsaP256
        | SigningKind::EcdsaP384
        | SigningKind::EcdsaP521
        | SigningKind::EcdsaK256 => {
            vec![Scheme::Ecdsa(EcdsaForm::Der), Scheme::Ecdsa(EcdsaForm::Raw)]
        }
        SigningKind::Rsa2048 | SigningKind::Rsa3072 | SigningKind::Rsa4096 => {
            let pkcs1 = HASHES.map(Scheme::RsaPkcs1);
            [pkcs1, HASHES.map(Scheme::RsaPss)].concat()
        }
    }
}
