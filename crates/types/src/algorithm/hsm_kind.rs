//! The kinds of keys in an HSM.

use super::{EcCurve, Hash, Mechanism, OaepHash, ReceivingKind, RsaSize, SigningKind};

/// The one use of a key that a KEK wraps. All keys are sensitive, and not extractable once they are in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum HsmKeyKind {
    /// 256-bit generic secret, HMAC-SHA-256 only.
    Mac,
    /// 384-bit generic secret, HMAC-SHA-384 only. Modules refuse keys that are shorter than the hash.
    MacSha384,
    /// 512-bit generic secret, HMAC-SHA-512 only.
    MacSha512,
    Ed25519,
    Ecdsa(EcCurve),
    Ecdh(EcCurve),
    /// Signs in any of the RSA schemes.
    RsaSign(RsaSize),
    RsaDecrypt(RsaSize, OaepHash),
    /// Unwraps imported keys: RSA-OAEP gives an AES key, and the AES key unwraps the imported key.
    RsaUnwrap(RsaSize, OaepHash),
}

impl Mechanism {
    pub(super) fn hsm_kind(self) -> Option<HsmKeyKind> {
        match self {
            // The HSM derives the keys of messages by HMAC (docs/adr/0003).
            Self::Aes256Gcm => Some(HsmKeyKind::Mac),
            Self::Mac(hash) => Some(HsmKeyKind::of_mac(hash)),
            Self::Sign(SigningKind::Ed25519) => Some(HsmKeyKind::Ed25519),
            Self::Sign(SigningKind::Rsa2048) => Some(HsmKeyKind::RsaSign(RsaSize::Bits2048)),
            Self::Sign(SigningKind::Rsa3072) => Some(HsmKeyKind::RsaSign(RsaSize::Bits3072)),
            Self::Sign(SigningKind::Rsa4096) => Some(HsmKeyKind::RsaSign(RsaSize::Bits4096)),
            Self::Sign(kind) => kind.curve().map(HsmKeyKind::Ecdsa),
            Self::Receive(ReceivingKind::Oaep(size, hash)) => {
                Some(HsmKeyKind::RsaDecrypt(size, hash))
            }
            Self::Receive(kind) => kind.as_signing()?.curve().map(HsmKeyKind::Ecdh),
            Self::ChaCha20Poly1305
            | Self::Aes128Gcm
            | Self::XChaCha20Poly1305
            | Self::Aes256GcmSiv => None,
        }
    }
}

impl HsmKeyKind {
    pub const ALL: [Self; 24] = [
        Self::Mac,
        Self::MacSha384,
        Self::MacSha512,
        Self::Ed25519,
        Self::Ecdsa(EcCurve::P256),
        Self::Ecdsa(EcCurve::P384),
        Self::Ecdsa(EcCurve::P521),
        Self::Ecdsa(EcCurve::K256),
        Self::Ecdh(EcCurve::P256),
        Self::Ecdh(EcCurve::P384),
        Self::Ecdh(EcCurve::P521),
        Self::RsaSign(RsaSize::Bits2048),
        Self::RsaSign(RsaSize::Bits3072),
        Self::RsaSign(RsaSize::Bits4096),
        Self::RsaDecrypt(RsaSize::Bits2048, OaepHash::Sha256),
        Self::RsaDecrypt(RsaSize::Bits3072, OaepHash::Sha256),
        Self::RsaDecrypt(RsaSize::Bits4096, OaepHash::Sha256),
        Self::RsaDecrypt(RsaSize::Bits2048, OaepHash::Sha1),
        Self::RsaDecrypt(RsaSize::Bits3072, OaepHash::Sha1),
        Self::RsaDecrypt(RsaSize::Bits4096, OaepHash::Sha1),
        Self::RsaUnwrap(RsaSize::Bits3072, OaepHash::Sha256),
        Self::RsaUnwrap(RsaSize::Bits4096, OaepHash::Sha256),
        Self::RsaUnwrap(RsaSize::Bits3072, OaepHash::Sha1),
        Self::RsaUnwrap(RsaSize::Bits4096, OaepHash::Sha1),
    ];

    pub const ECDSA: [Self; 4] = [
        Self::Ecdsa(EcCurve::P256),
        Self::Ecdsa(EcCurve::P384),
        Self::Ecdsa(EcCurve::P521),
        Self::Ecdsa(EcCurve::K256),
    ];

    pub const ECDH: [Self; 3] = [
        Self::Ecdh(EcCurve::P256),
        Self::Ecdh(EcCurve::P384),
        Self::Ecdh(EcCurve::P521),
    ];

    pub const RSA_SIGN: [Self; 3] = [
        Self::RsaSign(RsaSize::Bits2048),
        Self::RsaSign(RsaSize::Bits3072),
        Self::RsaSign(RsaSize::Bits4096),
    ];

    pub const RSA_DECRYPT: [Self; 6] = [
        Self::RsaDecrypt(RsaSize::Bits2048, OaepHash::Sha256),
        Self::RsaDecrypt(RsaSize::Bits3072, OaepHash::Sha256),
        Self::RsaDecrypt(RsaSize::Bits4096, OaepHash::Sha256),
        Self::RsaDecrypt(RsaSize::Bits2048, OaepHash::Sha1),
        Self::RsaDecrypt(RsaSize::Bits3072, OaepHash::Sha1),
        Self::RsaDecrypt(RsaSize::Bits4096, OaepHash::Sha1),
    ];

    pub const RSA_UNWRAP: [Self; 4] = [
        Self::RsaUnwrap(RsaSize::Bits3072, OaepHash::Sha256),
        Self::RsaUnwrap(RsaSize::Bits4096, OaepHash::Sha256),
        Self::RsaUnwrap(RsaSize::Bits3072, OaepHash::Sha1),
        Self::RsaUnwrap(RsaSize::Bits4096, OaepHash::Sha1),
    ];

    /// False for keys that unwrap imported keys, because these are always made inside the module.
    pub const fn may_be_imported(self) -> bool {
        !matches!(self, Self::RsaUnwrap(..))
    }

    /// The kind of key for an HMAC with this hash.
    pub const fn of_mac(hash: Hash) -> Self {
        match hash {
            Hash::Sha256 => Self::Mac,
            Hash::Sha384 => Self::MacSha384,
            Hash::Sha512 => Self::MacSha512,
        }
    }

    /// Whether the key is the private half of a pair. If not, it is a secret key.
    pub const fn is_pair(self) -> bool {
        self.secret_bytes().is_none()
    }

    /// `None` for private keys.
    pub const fn secret_bytes(self) -> Option<usize> {
        match self {
            Self::Mac => Some(Hash::Sha256.bytes()),
            Self::MacSha384 => Some(Hash::Sha384.bytes()),
            Self::MacSha512 => Some(Hash::Sha512.bytes()),
            Self::Ed25519
            | Self::Ecdsa(_)
            | Self::Ecdh(_)
            | Self::RsaSign(_)
            | Self::RsaDecrypt(..)
            | Self::RsaUnwrap(..) => None,
        }
    }
}
