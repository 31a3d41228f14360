//! What AWS calls our algorithms. One row describes a key: its spec, its usage, and the algorithms that requests may name.

use crate::error::DoorError;
use conclave_door_kit::json::Json;
use conclave_door_kit::object;
use conclave_proto::v1::{Algorithm, Key, Protection};

pub(crate) const SYMMETRIC: &str = "SYMMETRIC_DEFAULT";
pub(crate) const ENCRYPT: &str = "ENCRYPT_DECRYPT";
pub(crate) const SIGN: &str = "SIGN_VERIFY";
const MAC: &str = "GENERATE_VERIFY_MAC";
const AGREE: &str = "KEY_AGREEMENT";
const ENCAPSULATE: &str = "ENCAPSULATE_DECAPSULATE";
/// The first is the default.
pub(crate) const USAGES: &[&str] = &[ENCRYPT, SIGN, MAC, AGREE, ENCAPSULATE];

/// All that AWS has. The first is the default.
#[rustfmt::skip]
pub(crate) const KEY_SPECS: &[&str] = &[
    SYMMETRIC, "RSA_2048", "RSA_3072", "RSA_4096", "ECC_NIST_P256", "ECC_NIST_P384", "ECC_NIST_P521", "ECC_SECG_P256K1",
    "ECC_NIST_EDWARDS25519", "HMAC_224", "HMAC_256", "HMAC_384", "HMAC_512", "SM2", "ML_DSA_44", "ML_DSA_65", "ML_DSA_87",
    "ML_KEM_512", "ML_KEM_768", "ML_KEM_1024",
];

#[rustfmt::skip]
const RSA_SIGNATURES: &[&str] = &[
    "RSASSA_PKCS1_V1_5_SHA_256", "RSASSA_PKCS1_V1_5_SHA_384", "RSASSA_PKCS1_V1_5_SHA_512",
    "RSASSA_PSS_SHA_256", "RSASSA_PSS_SHA_384", "RSASSA_PSS_SHA_512",
];

/// If two rows have the same spec and usage, `CreateKey` takes the first.
#[rustfmt::skip]
const SPECS: &[Spec] = &[
    row(Algorithm::Aes256Gcm,        SYMMETRIC,               ENCRYPT,     &[SYMMETRIC]),
    row(Algorithm::Chacha20Poly1305, SYMMETRIC,               ENCRYPT,     &[SYMMETRIC]),
    row(Algorithm::Aes128Gcm,        SYMMETRIC,               ENCRYPT,     &[SYMMETRIC]),
    row(Algorithm::Xchacha20Poly1305, SYMMETRIC,              ENCRYPT,     &[SYMMETRIC]),
    row(Algorithm::HmacSha256,       "HMAC_256",              MAC,         &["HMAC_SHA_256"]),
    row(Algorithm::HmacSha384,       "HMAC_384",              MAC,         &["HMAC_SHA_384"]),
    row(Algorithm::HmacSha512,       "HMAC_512",              MAC,         &["HMAC_SHA_512"]),
    row(Algorithm::Ed25519,          "ECC_NIST_EDWARDS25519", SIGN,        &["ED25519_SHA_512"]),
    row(Algorithm::EcdsaP256,        "ECC_NIST_P256",         SIGN,        &["ECDSA_SHA_256"]),
    row(Algorithm::EcdsaP384,        "ECC_NIST_P384",         SIGN,        &["ECDSA_SHA_384"]),
    row(Algorithm::EcdsaP521,        "ECC_NIST_P521",         SIGN,        &["ECDSA_SHA_512"]),
    row(Algorithm::Rsa2048,          "RSA_2048",              SIGN,        RSA_SIGNATURES),
    row(Algorithm::Rsa3072,          "RSA_3072",              SIGN,        RSA_SIGNATURES),
    row(Algorithm::Rsa4096,          "RSA_4096",              SIGN,        RSA_SIGNATURES),
    row(Algorithm::MlDsa65,          "ML_DSA_65",             SIGN,        &["ML_DSA_SHAKE_256"]),
    row(Algorithm::RsaOaep2048,      "RSA_2048",              ENCRYPT,     &["RSAES_OAEP_SHA_256"]),
    row(Algorithm::RsaOaep3072,      "RSA_3072",              ENCRYPT,     &["RSAES_OAEP_SHA_256"]),
    row(Algorithm::RsaOaep4096,      "RSA_4096",              ENCRYPT,     &["RSAES_OAEP_SHA_256"]),
    row(Algorithm::RsaOaep2048Sha1,  "RSA_2048",              ENCRYPT,     &["RSAES_OAEP_SHA_1"]),
    row(Algorithm::RsaOaep3072Sha1,  "RSA_3072",              ENCRYPT,     &["RSAES_OAEP_SHA_1"]),
    row(Algorithm::RsaOaep4096Sha1,  "RSA_4096",              ENCRYPT,     &["RSAES_OAEP_SHA_1"]),
    row(Algorithm::MlKem768,         "ML_KEM_768",            ENCAPSULATE, &["ML_KEM"]),
    row(Algorithm::MlKem1024,        "ML_KEM_1024",           ENCAPSULATE, &["ML_KEM"]),
    row(Algorithm::MlDsa44,          "ML_DSA_44",             SIGN,        &["ML_DSA_SHAKE_256"]),
    row(Algorithm::MlDsa87,          "ML_DSA_87",             SIGN,        &["ML_DSA_SHAKE_256"]),
    row(Algorithm::EcdsaSecp256k1,   "ECC_SECG_P256K1",       SIGN,        &["ECDSA_SHA_256"]),
    row(Algorithm::Aes256GcmSiv,     SYMMETRIC,               ENCRYPT,     &[SYMMETRIC]),
    row(Algorithm::EcdhP384,         "ECC_NIST_P384",         AGREE,       &["ECDH"]),
    row(Algorithm::EcdhP521,         "ECC_NIST_P521",         AGREE,       &["ECDH"]),
    row(Algorithm::EcdhP256,         "ECC_NIST_P256",         AGREE,       &["ECDH"]),
];

pub(crate) struct Spec {
    pub(crate) algorithm: Algorithm,
    name: &'static str,
    usage: &'static str,
    offered: &'static [&'static str],
}

impl Spec {
    /// `None` if AWS has no such keys.
    pub(crate) fn of(algorithm: Algorithm) -> Option<&'static Self> {
        SPECS.iter().find(|it| it.algorithm == algorithm)
    }

    pub(crate) fn find(name: &'static str, usage: &str) -> Result<&'static Self, DoorError> {
        if let Some(spec) = SPECS.iter().find(|it| it.name == name && it.usage == usage) {
            return Ok(spec);
        }
        let is_known = SPECS.iter().any(|it| it.name == name);
        if is_known {
            return Err(DoorError::Invalid("KeyUsage does not fit the KeySpec"));
        }
        Err(DoorError::Unsupported {
            what: name,
            why: "Conclave has no such algorithm for this usage",
        })
    }

    /// An HSM locks an RSA key to one hash.
    pub(crate) fn offered(&self, key: &Key) -> &'static [&'static str] {
        let has_both =
            self.usage == ENCRYPT && !self.is_symmetric() && key.protection() != Protection::Hsm;
        if has_both {
            &["RSAES_OAEP_SHA_1", "RSAES_OAEP_SHA_256"]
        } else {
            self.offered
        }
    }

    pub(crate) fn is_symmetric(&self) -> bool {
        self.name == SYMMETRIC
    }

    pub(crate) fn has_public_key(&self) -> bool {
        !self.is_symmetric() && self.usage != MAC
    }

    /// The members that `KeyMetadata` and the answer of `GetPublicKey` share.
    pub(crate) fn describe(&self, key: &Key) -> Json {
        let offered_for = |usage| {
            (self.usage == usage).then(|| self.offered(key).iter().copied().collect::<Json>())
        };
        // AWS stopped adding specs to the deprecated member.
        let is_new = self.name.starts_with("ML_") || self.algorithm == Algorithm::Ed25519;
        object! {
            "KeySpec": self.name,
            "CustomerMasterKeySpec": (!is_new).then_some(self.name),
            "KeyUsage": self.usage,
            "EncryptionAlgorithms": offered_for(ENCRYPT),
            "SigningAlgorithms": offered_for(SIGN),
            "MacAlgorithms": offered_for(MAC),
            "KeyAgreementAlgorithms": offered_for(AGREE),
            "EncapsulationAlgorithms": offered_for(ENCAPSULATE),
        }
    }
}

const fn row(
    algorithm: Algorithm,
    name: &'static str,
    usage: &'static str,
    offered: &'static [&'static str],
) -> Spec {
    Spec {
        algorithm,
        name,
        usage,
        offered,
    }
}
