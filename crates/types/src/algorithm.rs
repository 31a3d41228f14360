//! The algorithms of keys. Each row of the table gives an algorithm's name, help, purpose and protections, and what carries
//! it out.

mod hsm_kind;
mod kinds;

pub use hsm_kind::HsmKeyKind;
pub use kinds::{
    AgreementKind, EcCurve, Hash, KemSet, Mechanism, OaepHash, ReceivingKind, RsaSize, SigningKind,
};

use crate::level::Level;
use serde::{Deserialize, Serialize};
use std::fmt;

struct Row {
    number: i32,
    since: u32,
    is_approved: bool,
    name: &'static str,
    help: &'static str,
    mechanism: Mechanism,
}

macro_rules! algorithms {
    ($(
        #[doc = $help:literal]
        $variant:ident, $number:literal, $since:literal, $name:literal, $is_approved:literal, $mechanism:expr;
    )*) => {
        /// Stored by its place in this list, so new algorithms come last.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub enum Algorithm {
            $(#[doc = $help] $variant,)*
        }

        impl Algorithm {
            pub const ALL: &'static [Self] = &[$(Self::$variant,)*];

            fn row(self) -> Row {
                match self {
                    $(Self::$variant => Row {
                        number: $number,
                        since: $since,
                        name: $name,
                        is_approved: $is_approved,
                        help: $help,
                        mechanism: $mechanism,
                    },)*
                }
            }
        }
    };
}

use AgreementKind::{EcdhP256, EcdhP384, EcdhP521, X25519};
use Mechanism::{
    Aes128Gcm, Aes256Gcm, Aes256GcmSiv, ChaCha20Poly1305, Mac, Receive, Sign, XChaCha20Poly1305,
};
use OaepHash::{Sha1, Sha256};
use ReceivingKind::{Agree, MlKem, Oaep};
use RsaSize::{Bits2048, Bits3072, Bits4096};

// The comment is the help of the command line. Then come the number in the API (proto/conclave/v1/key.proto), the level of
// the cluster that brought the algorithm, the name, whether FIPS 140-3 approves it, and what carries it out. The name is bound
// into wrapped material, so it can never change.
algorithms! {
    /// Encrypt and decrypt
    Aes256Gcm,         1, 1, "aes-256-gcm",         true,  Aes256Gcm;
    /// Encrypt and decrypt
    ChaCha20Poly1305,  2, 1, "chacha20-poly1305",   false, ChaCha20Poly1305;
    /// Make and verify message authentication codes of 32 bytes
    HmacSha256,        3, 1, "hmac-sha-256",        true,  Mac(Hash::Sha256);
    /// Make and verify message authentication codes of 48 bytes
    HmacSha384,        4, 1, "hmac-sha-384",        true,  Mac(Hash::Sha384);
    /// Make and verify message authentication codes of 64 bytes
    HmacSha512,        5, 1, "hmac-sha-512",        true,  Mac(Hash::Sha512);
    /// Sign and verify; short and quick
    Ed25519,           6, 1, "ed25519",             true,  Sign(SigningKind::Ed25519);
    /// Sign and verify, with SHA-256
    EcdsaP256,         7, 1, "ecdsa-p256",          true,  Sign(SigningKind::EcdsaP256);
    /// Sign and verify, with SHA-384
    EcdsaP384,         8, 1, "ecdsa-p384",          true,  Sign(SigningKind::EcdsaP384);
    /// Sign and verify, PKCS#1 v1.5 or PSS
    Rsa2048,           9, 1, "rsa-2048",            true,  Sign(SigningKind::Rsa2048);
    /// The same, longer
    Rsa3072,          10, 1, "rsa-3072",            true,  Sign(SigningKind::Rsa3072);
    /// The same, longest
    Rsa4096,          11, 1, "rsa-4096",            true,  Sign(SigningKind::Rsa4096);
    /// Sign and verify; quantum computers cannot forge these signatures
    MlDsa65,          12, 1, "ml-dsa-65",           true,  Sign(SigningKind::MlDsa65);
    /// Decrypt what others encrypt with the public key
    RsaOaep2048,      13, 1, "rsa-oaep-2048",       true,  Receive(Oaep(Bits2048, Sha256));
    /// The same, longer
    RsaOaep3072,      14, 1, "rsa-oaep-3072",       true,  Receive(Oaep(Bits3072, Sha256));
    /// The same, longest
    RsaOaep4096,      15, 1, "rsa-oaep-4096",       true,  Receive(Oaep(Bits4096, Sha256));
    /// Open secrets that others encapsulate with the public key; quantum computers cannot open them
    MlKem768,         16, 1, "ml-kem-768",          true,  Receive(MlKem(KemSet::Kem768));
    /// Agree on secrets with the owners of other keys
    X25519,           17, 1, "x25519",              false, Receive(Agree(X25519));
    /// The same on P-256
    EcdhP256,         18, 1, "ecdh-p256",           true,  Receive(Agree(EcdhP256));
    /// Decrypt what others encrypt, with SHA-1: for HSMs and partners that have nothing else
    RsaOaep2048Sha1,  19, 1, "rsa-oaep-2048-sha-1", true,  Receive(Oaep(Bits2048, Sha1));
    /// The same, longer
    RsaOaep3072Sha1,  20, 1, "rsa-oaep-3072-sha-1", true,  Receive(Oaep(Bits3072, Sha1));
    /// The same, longest
    RsaOaep4096Sha1,  21, 1, "rsa-oaep-4096-sha-1", true,  Receive(Oaep(Bits4096, Sha1));
    /// Sign and verify, with SHA-512
    EcdsaP521,        22, 3, "ecdsa-p521",          true,  Sign(SigningKind::EcdsaP521);
    /// Encrypt and decrypt, with a key of 128 bits: for keys from Vault
    Aes128Gcm,        23, 3, "aes-128-gcm",         true,  Aes128Gcm;
    /// Encrypt and decrypt: for keys from Vault
    XChaCha20Poly1305, 24, 3, "xchacha20-poly1305", false, XChaCha20Poly1305;
    /// Sign and verify; quantum computers cannot forge these signatures. The shortest of three
    MlDsa44,          25, 3, "ml-dsa-44",           true,  Sign(SigningKind::MlDsa44);
    /// The same, longest, as CNSA 2.0 demands
    MlDsa87,          26, 3, "ml-dsa-87",           true,  Sign(SigningKind::MlDsa87);
    /// Open secrets that others encapsulate with the public key, as CNSA 2.0 demands
    MlKem1024,        27, 3, "ml-kem-1024",         true,  Receive(MlKem(KemSet::Kem1024));
    /// Agree on secrets, on P-384
    EcdhP384,         28, 3, "ecdh-p384",           true,  Receive(Agree(EcdhP384));
    /// The same on P-521
    EcdhP521,         29, 3, "ecdh-p521",           true,  Receive(Agree(EcdhP521));
    /// Sign and verify, with SHA-256, on the curve of Bitcoin and Ethereum
    EcdsaSecp256k1,   30, 3, "ecdsa-secp256k1",     false, Sign(SigningKind::EcdsaK256);
    /// Encrypt and decrypt, for searchable columns. WARNING: equal plaintexts give equal ciphertexts, and everybody sees this
    Aes256GcmSiv,     31, 3, "aes-256-gcm-siv",     false, Aes256GcmSiv;
}

impl Algorithm {
    /// The name that users read and write.
    pub fn as_str(self) -> &'static str {
        self.row().name
    }

    /// The number in the API.
    pub fn number(self) -> i32 {
        self.row().number
    }

    pub fn since(self) -> Level {
        Level::new(self.row().since).expect("levels begin at 1")
    }

    pub fn from_number(number: i32) -> Option<Self> {
        let mut all = Self::ALL.iter().copied();
        all.find(|it| it.number() == number)
    }

    pub fn from_name(name: &str) -> Option<Self> {
        let mut all = Self::ALL.iter().copied();
        all.find(|it| it.as_str() == name)
    }

    pub fn help(self) -> String {
        let text = self.row().help.trim_start();
        let limit = match self.hsm_kind() {
            Some(_) => "",
            None => " (at protection software only)",
        };
        format!("{text}{limit}")
    }

    /// Whether FIPS 140-3 approves the algorithm (NIST SP 800-140C and SP 800-140D).
    pub fn is_approved(self) -> bool {
        self.row().is_approved
    }

    pub fn mechanism(self) -> Mechanism {
        self.row().mechanism
    }

    /// `None` if no HSM can have the algorithm.
    pub fn hsm_kind(self) -> Option<HsmKeyKind> {
        self.mechanism().hsm_kind()
    }

    pub fn purpose(self) -> Purpose {
        match self.mechanism() {
            Aes128Gcm | Aes256Gcm | Aes256GcmSiv | ChaCha20Poly1305 | XChaCha20Poly1305 => {
                Purpose::Encrypt
            }
            Mac(_) => Purpose::Mac,
            Sign(_) => Purpose::Sign,
            Receive(Oaep(..) | MlKem(_)) => Purpose::AsymmetricDecrypt,
            Receive(Agree(_)) => Purpose::Agree,
        }
    }

    /// Whether keys of this protection may have this algorithm. An HSM may still lack the algorithm. Only the HSM's
    /// node knows that.
    pub fn is_offered(self, protection: Protection) -> bool {
        protection == Protection::Software || self.hsm_kind().is_some()
    }

    /// The size of an RSA key for signatures.
    pub fn signing_rsa(self) -> Option<RsaSize> {
        let HsmKeyKind::RsaSign(size) = self.hsm_kind()? else {
            return None;
        };
        Some(size)
    }

    /// Whether users can get pairs of this algorithm for use outside the cluster, as PKCS#8.
    pub fn makes_data_key_pairs(self) -> bool {
        matches!(self.mechanism(), Sign(kind) if kind.is_pkcs8())
    }
}

/// What a key is for. The algorithm decides the purpose, and all other uses are refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Purpose {
    /// Also wraps data keys.
    Encrypt,
    Mac,
    Sign,
    /// Decrypt or decapsulate what others made with the public key.
    AsymmetricDecrypt,
    /// Agree on a secret with the owner of another key.
    Agree,
}

impl Purpose {
    pub fn has_public_key(self) -> bool {
        match self {
            Self::Encrypt | Self::Mac => false,
            Self::Sign | Self::AsymmetricDecrypt | Self::Agree => true,
        }
    }

    /// The name that is bound into wrapped material.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Encrypt => "encrypt",
            Self::Mac => "mac",
            Self::Sign => "sign",
            Self::AsymmetricDecrypt => "asymmetric-decrypt",
            Self::Agree => "agree",
        }
    }
}

impl fmt::Display for Purpose {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.as_str().to_ascii_uppercase())
    }
}

/// Where key material may be in clear.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Protection {
    /// In the memory of an unsealed node.
    Software,
    /// Only inside HSMs.
    Hsm,
}

impl Protection {
    /// The name that is bound into wrapped material and shown to users.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Software => "SOFTWARE",
            Self::Hsm => "HSM",
        }
    }
}
