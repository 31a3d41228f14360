//! What carries out an algorithm: the kinds of keys, with their sizes and hashes. The packages
//! for cryptography and for HSMs use these kinds too.

use super::Algorithm;

/// What carries out an algorithm in software.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mechanism {
    /// Each message has its own derived key.
    Aes256Gcm,
    /// Each message has its own derived key.
    ChaCha20Poly1305,
    /// Only Vault's format uses this cipher. Messages have derived keys for AES-256-GCM.
    Aes128Gcm,
    /// Only Vault's format uses this cipher. Messages have derived keys for ChaCha20-Poly1305.
    XChaCha20Poly1305,
    /// RFC 8452, with one derived key and nonce for all messages of a version.
    Aes256GcmSiv,
    /// HMAC (RFC 2104).
    Mac(Hash),
    Sign(SigningKind),
    Receive(ReceivingKind),
}

impl Mechanism {
    /// The name of the algorithm, for error messages.
    pub fn name(self) -> &'static str {
        let row = Algorithm::ALL.iter().find(|it| it.mechanism() == self);
        row.expect("each mechanism has its algorithm").as_str()
    }
}

/// For signatures, HMAC, and everything else that is not OAEP.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Hash {
    Sha256,
    Sha384,
    Sha512,
}

impl Hash {
    pub const ALL: [Self; 3] = [Self::Sha256, Self::Sha384, Self::Sha512];

    /// For error messages.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Sha256 => "SHA-256",
            Self::Sha384 => "SHA-384",
            Self::Sha512 => "SHA-512",
        }
    }

    /// Length of a digest and of an HMAC.
    pub const fn bytes(self) -> usize {
        match self {
            Self::Sha256 => 32,
            Self::Sha384 => 48,
            Self::Sha512 => 64,
        }
    }
}

/// The hash of RSA-OAEP, for both the label and the mask.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum OaepHash {
    /// SHA-1: OAEP does not need its collision resistance, and some HSMs support no other hash.
    Sha1,
    #[default]
    Sha256,
}

impl OaepHash {
    pub const fn bytes(self) -> usize {
        match self {
            Self::Sha1 => 20,
            Self::Sha256 => 32,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RsaSize {
    Bits2048,
    Bits3072,
    Bits4096,
}

impl RsaSize {
    /// For error messages.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Bits2048 => "RSA-2048",
            Self::Bits3072 => "RSA-3072",
            Self::Bits4096 => "RSA-4096",
        }
    }

    pub const fn bits(self) -> u16 {
        match self {
            Self::Bits2048 => 2048,
            Self::Bits3072 => 3072,
            Self::Bits4096 => 4096,
        }
    }

    /// Length of the modulus, of a signature and of a ciphertext.
    pub const fn bytes(self) -> usize {
        self.bits() as usize / 8
    }
}

/// The curves of ECDSA and ECDH (SEC 2).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum EcCurve {
    P256,
    P384,
    P521,
    /// secp256k1.
    K256,
}

impl EcCurve {
    pub const ALL: [Self; 4] = [Self::P256, Self::P384, Self::P521, Self::K256];

    /// The hash that ECDSA uses on this curve.
    pub const fn hash(self) -> Hash {
        match self {
            Self::P256 | Self::K256 => Hash::Sha256,
            Self::P384 => Hash::Sha384,
            Self::P521 => Hash::Sha512,
        }
    }

    /// Length of a scalar, and of a coordinate.
    pub const fn bytes(self) -> usize {
        match self {
            Self::P256 | Self::K256 => 32,
            Self::P384 => 48,
            Self::P521 => 66,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SigningKind {
    /// RFC 8032.
    Ed25519,
    /// With SHA-256 (FIPS 186-5).
    EcdsaP256,
    /// With SHA-384 (FIPS 186-5).
    EcdsaP384,
    /// With SHA-512 (FIPS 186-5).
    EcdsaP521,
    /// On secp256k1 (SEC 2), with SHA-256.
    EcdsaK256,
    /// PKCS#1 v1.5 or PSS (RFC 8017).
    Rsa2048,
    Rsa3072,
    Rsa4096,
    /// FIPS 204. Safe against quantum computers.
    MlDsa44,
    MlDsa65,
    MlDsa87,
}

impl SigningKind {
    pub const ALL: [Self; 11] = [
        Self::Ed25519,
        Self::EcdsaP256,
        Self::EcdsaP384,
        Self::EcdsaP521,
        Self::EcdsaK256,
        Self::Rsa2048,
        Self::Rsa3072,
        Self::Rsa4096,
        Self::MlDsa44,
        Self::MlDsa65,
        Self::MlDsa87,
    ];

    /// For error messages.
    pub fn name(self) -> &'static str {
        Mechanism::Sign(self).name()
    }

    /// `None` for all but ECDSA.
    pub fn curve(self) -> Option<EcCurve> {
        match self {
            Self::EcdsaP256 => Some(EcCurve::P256),
            Self::EcdsaP384 => Some(EcCurve::P384),
            Self::EcdsaP521 => Some(EcCurve::P521),
            Self::EcdsaK256 => Some(EcCurve::K256),
            Self::Ed25519
            | Self::Rsa2048
            | Self::Rsa3072
            | Self::Rsa4096
            | Self::MlDsa44
            | Self::MlDsa65
            | Self::MlDsa87 => None,
        }
    }

    /// Whether verifying a signature takes about a millisecond or more.
    pub fn verifies_long(self) -> bool {
        self.curve().is_some_and(|curve| curve != EcCurve::P256) || !self.is_pkcs8()
    }

    pub const SEED_BYTES_MAX: usize = 66;

    /// The length of the seed of a new key. `None` for RSA, whose primes the library draws.
    pub fn seed_bytes(self) -> Option<usize> {
        let is_rsa = matches!(self, Self::Rsa2048 | Self::Rsa3072 | Self::Rsa4096);
        (!is_rsa).then(|| self.curve().map_or(32, EcCurve::bytes))
    }

    /// Whether other systems read the private key as PKCS#8. ML-DSA gives its seed instead.
    pub fn is_pkcs8(self) -> bool {
        !matches!(self, Self::MlDsa44 | Self::MlDsa65 | Self::MlDsa87)
    }
}

/// Keys that open what others made with the public half.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReceivingKind {
    /// RFC 8017.
    Oaep(RsaSize, OaepHash),
    /// FIPS 203. Safe against quantum computers.
    MlKem(KemSet),
    Agree(AgreementKind),
}

impl ReceivingKind {
    /// For error messages.
    pub fn name(self) -> &'static str {
        Mechanism::Receive(self).name()
    }

    /// The signing key with the same private key, if other systems read it as PKCS#8.
    pub fn as_signing(self) -> Option<SigningKind> {
        match self {
            Self::Oaep(RsaSize::Bits2048, _) => Some(SigningKind::Rsa2048),
            Self::Oaep(RsaSize::Bits3072, _) => Some(SigningKind::Rsa3072),
            Self::Oaep(RsaSize::Bits4096, _) => Some(SigningKind::Rsa4096),
            Self::Agree(AgreementKind::EcdhP256) => Some(SigningKind::EcdsaP256),
            Self::Agree(AgreementKind::EcdhP384) => Some(SigningKind::EcdsaP384),
            Self::Agree(AgreementKind::EcdhP521) => Some(SigningKind::EcdsaP521),
            Self::MlKem(_) | Self::Agree(AgreementKind::X25519) => None,
        }
    }
}

/// The parameter sets of ML-KEM.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum KemSet {
    Kem768,
    Kem1024,
}

impl KemSet {
    /// For error messages.
    pub fn name(self) -> &'static str {
        ReceivingKind::MlKem(self).name()
    }

    pub fn ciphertext_bytes(self) -> usize {
        match self {
            Self::Kem768 => 1088,
            Self::Kem1024 => 1568,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum AgreementKind {
    /// RFC 7748.
    X25519,
    /// NIST SP 800-56A.
    EcdhP256,
    EcdhP384,
    EcdhP521,
}

impl AgreementKind {
    pub const ALL: [Self; 4] = [Self::X25519, Self::EcdhP256, Self::EcdhP384, Self::EcdhP521];

    /// The length of a private key, of its seed, and of a shared secret.
    pub fn bytes(self) -> usize {
        let curve = ReceivingKind::Agree(self)
            .as_signing()
            .and_then(SigningKind::curve);
        curve.map_or(32, EcCurve::bytes)
    }

    /// For error messages.
    pub fn name(self) -> &'static str {
        ReceivingKind::Agree(self).name()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::algorithm::HsmKeyKind;

    /// HSMs are probed, and keys are tested, along these lists.
    #[test]
    fn the_lists_of_kinds_follow_the_table() {
        for algorithm in Algorithm::ALL {
            let mechanism = algorithm.mechanism();
            assert_eq!(mechanism.name(), algorithm.as_str());
            assert!(
                algorithm
                    .hsm_kind()
                    .is_none_or(|it| HsmKeyKind::ALL.contains(&it))
            );
            if let Mechanism::Sign(kind) = mechanism {
                assert!(SigningKind::ALL.contains(&kind));
                assert!(kind.seed_bytes() <= Some(SigningKind::SEED_BYTES_MAX));
            }
            if let Mechanism::Receive(ReceivingKind::Agree(kind)) = mechanism {
                assert!(AgreementKind::ALL.contains(&kind));
            }
        }
    }
}
