//! [`Mechanism`]: the table of mechanisms, and the keys that they fit.

use crate::error::{Error, Result};
use conclave_client::v1::{Algorithm, SignatureScheme};
use cryptoki_sys::{self as ck, CK_MECHANISM_TYPE, CK_ULONG};
use std::sync::atomic::{AtomicBool, Ordering};

/// Conclave's own messages (docs/internals/format/message.md). No standard mechanism fits, because the node chooses the salt. The low bytes
/// spell `CV`, and 1.
pub(crate) const CKM_CONCLAVE_MESSAGE: CK_MECHANISM_TYPE = ck::CKM_VENDOR_DEFINED | 0x0043_5601;

/// `C_Initialize` sets it.
pub(crate) static OFFERS_RAW_RSA: AtomicBool = AtomicBool::new(true);

pub struct Mechanism {
    pub id: CK_MECHANISM_TYPE,
    pub(crate) method: Method,
    /// The module hashes the input with this hash. Without it, the caller gives a digest, or the node needs the whole message.
    pub(crate) hash: Option<Hash>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Method {
    RsaPkcs1,
    RsaPss,
    Ecdsa,
    Eddsa,
    Hmac(Hash),
    Oaep,
    Message,
    GenerateRsa,
    GenerateEcdsa,
    GenerateEddsa,
}

const fn row(id: CK_MECHANISM_TYPE, method: Method, hash: Option<Hash>) -> Mechanism {
    Mechanism { id, method, hash }
}

#[rustfmt::skip]
static MECHANISMS: [Mechanism; 21] = [
    row(ck::CKM_SHA256_RSA_PKCS,     Method::RsaPkcs1,           Some(Hash::Sha256)),
    row(ck::CKM_SHA384_RSA_PKCS,     Method::RsaPkcs1,           Some(Hash::Sha384)),
    row(ck::CKM_SHA512_RSA_PKCS,     Method::RsaPkcs1,           Some(Hash::Sha512)),
    row(ck::CKM_RSA_PKCS,            Method::RsaPkcs1,           None),
    row(ck::CKM_SHA256_RSA_PKCS_PSS, Method::RsaPss,             Some(Hash::Sha256)),
    row(ck::CKM_SHA384_RSA_PKCS_PSS, Method::RsaPss,             Some(Hash::Sha384)),
    row(ck::CKM_SHA512_RSA_PKCS_PSS, Method::RsaPss,             Some(Hash::Sha512)),
    row(ck::CKM_RSA_PKCS_PSS,        Method::RsaPss,             None),
    row(ck::CKM_ECDSA_SHA256,        Method::Ecdsa,              Some(Hash::Sha256)),
    row(ck::CKM_ECDSA_SHA384,        Method::Ecdsa,              Some(Hash::Sha384)),
    row(ck::CKM_ECDSA_SHA512,        Method::Ecdsa,              Some(Hash::Sha512)),
    row(ck::CKM_ECDSA,               Method::Ecdsa,              None),
    row(ck::CKM_EDDSA,               Method::Eddsa,              None),
    row(ck::CKM_SHA256_HMAC,         Method::Hmac(Hash::Sha256), None),
    row(ck::CKM_SHA384_HMAC,         Method::Hmac(Hash::Sha384), None),
    row(ck::CKM_SHA512_HMAC,         Method::Hmac(Hash::Sha512), None),
    row(ck::CKM_RSA_PKCS_OAEP,       Method::Oaep,               None),
    row(CKM_CONCLAVE_MESSAGE,        Method::Message,            None),

    row(ck::CKM_RSA_PKCS_KEY_PAIR_GEN,   Method::GenerateRsa,   None),
    row(ck::CKM_EC_KEY_PAIR_GEN,         Method::GenerateEcdsa, None),
    row(ck::CKM_EC_EDWARDS_KEY_PAIR_GEN, Method::GenerateEddsa, None),
];

impl Mechanism {
    pub fn offered() -> impl Iterator<Item = &'static Self> {
        let offers_raw_rsa = OFFERS_RAW_RSA.load(Ordering::Relaxed);
        MECHANISMS
            .iter()
            .filter(move |it| offers_raw_rsa || it.id != ck::CKM_RSA_PKCS)
    }

    pub fn find(id: CK_MECHANISM_TYPE) -> Result<&'static Self> {
        let found = Self::offered().find(|it| it.id == id);
        found.ok_or(Error::Code(ck::CKR_MECHANISM_INVALID))
    }

    pub fn is_pss(&self) -> bool {
        self.method == Method::RsaPss
    }

    /// The sizes are in bits, but for secret keys in bytes, as PKCS#11 has it for AES.
    pub fn info(&self) -> ck::CK_MECHANISM_INFO {
        const SIGNS: CK_ULONG = ck::CKF_SIGN | ck::CKF_VERIFY;
        const ENCRYPTS: CK_ULONG = ck::CKF_ENCRYPT | ck::CKF_DECRYPT;
        const CURVES: CK_ULONG = ck::CKF_EC_F_P | ck::CKF_EC_OID | ck::CKF_EC_UNCOMPRESS;
        let (smallest, largest, flags) = match self.method {
            Method::RsaPkcs1 | Method::RsaPss => (2048, 4096, SIGNS),
            Method::Ecdsa => (256, 521, SIGNS | CURVES),
            Method::Eddsa => (255, 255, SIGNS),
            Method::Hmac(_) => (32, 64, SIGNS),
            Method::Oaep => (2048, 4096, ENCRYPTS),
            Method::Message => (32, 32, ENCRYPTS),
            Method::GenerateRsa => (2048, 4096, ck::CKF_GENERATE_KEY_PAIR),
            Method::GenerateEcdsa => (256, 521, ck::CKF_GENERATE_KEY_PAIR | CURVES),
            Method::GenerateEddsa => (255, 255, ck::CKF_GENERATE_KEY_PAIR),
        };
        ck::CK_MECHANISM_INFO {
            ulMinKeySize: smallest,
            ulMaxKeySize: largest,
            // The work is done outside the caller's process.
            flags: flags | ck::CKF_HW,
        }
    }

    pub(crate) fn fits(&self, kind: Kind) -> bool {
        match kind {
            Kind::Rsa { .. } => matches!(self.method, Method::RsaPkcs1 | Method::RsaPss),
            Kind::Ecdsa { .. } => self.method == Method::Ecdsa,
            Kind::Ed25519 => self.method == Method::Eddsa,
            Kind::Hmac(hash) => self.method == Method::Hmac(hash),
            Kind::Oaep { .. } => self.method == Method::Oaep,
            Kind::Cipher { .. } => self.method == Method::Message,
        }
    }
}

/// The parameter of a mechanism, without its pointers.
pub enum Parameter<'a> {
    /// Empty if the caller gave no parameter.
    Bytes(&'a [u8]),
    Pss(ck::CK_RSA_PKCS_PSS_PARAMS),
    Oaep {
        hash: CK_MECHANISM_TYPE,
        mask: CK_ULONG,
        label: &'a [u8],
    },
    /// Without a prehash or a context, it is the same as no parameter.
    Eddsa {
        is_pure: bool,
    },
}

/// What the module must know about a key's algorithm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Rsa { bytes: usize },
    Ecdsa { bytes: usize, curve: &'static [u8] },
    Ed25519,
    Hmac(Hash),
    Oaep { bytes: usize, is_sha_1: bool },
    Cipher { key_type: ck::CK_KEY_TYPE },
}

/// Object identifiers in DER (RFC 5480, RFC 8410).
pub(crate) const P256: &[u8] = &[6, 8, 0x2A, 0x86, 0x48, 0xCE, 0x3D, 3, 1, 7];
pub(crate) const P384: &[u8] = &[6, 5, 0x2B, 0x81, 4, 0, 0x22];
pub(crate) const P521: &[u8] = &[6, 5, 0x2B, 0x81, 4, 0, 0x23];
pub(crate) const SECP256K1: &[u8] = &[6, 5, 0x2B, 0x81, 4, 0, 0x0A];
pub(crate) const ED25519: &[u8] = &[6, 3, 0x2B, 0x65, 0x70];

impl Kind {
    /// `None` if no mechanism fits the algorithm.
    #[rustfmt::skip]
    #[expect(clippy::wildcard_enum_match_arm, reason = "the module has no mechanism for the others")]
    pub(crate) fn of(algorithm: Algorithm) -> Option<Self> {
        Some(match algorithm {
            Algorithm::Aes256Gcm        => Self::Cipher { key_type: ck::CKK_AES },
            Algorithm::Chacha20Poly1305 => Self::Cipher { key_type: ck::CKK_CHACHA20 },
            Algorithm::HmacSha256       => Self::Hmac(Hash::Sha256),
            Algorithm::HmacSha384       => Self::Hmac(Hash::Sha384),
            Algorithm::HmacSha512       => Self::Hmac(Hash::Sha512),
            Algorithm::Ed25519          => Self::Ed25519,
            Algorithm::EcdsaP256        => Self::Ecdsa { bytes: 32, curve: P256 },
            Algorithm::EcdsaP384        => Self::Ecdsa { bytes: 48, curve: P384 },
            Algorithm::EcdsaP521        => Self::Ecdsa { bytes: 66, curve: P521 },
            Algorithm::EcdsaSecp256k1   => Self::Ecdsa { bytes: 32, curve: SECP256K1 },
            Algorithm::Rsa2048          => Self::Rsa { bytes: 256 },
            Algorithm::Rsa3072          => Self::Rsa { bytes: 384 },
            Algorithm::Rsa4096          => Self::Rsa { bytes: 512 },
            Algorithm::RsaOaep2048      => Self::Oaep { bytes: 256, is_sha_1: false },
            Algorithm::RsaOaep3072      => Self::Oaep { bytes: 384, is_sha_1: false },
            Algorithm::RsaOaep4096      => Self::Oaep { bytes: 512, is_sha_1: false },
            Algorithm::RsaOaep2048Sha1  => Self::Oaep { bytes: 256, is_sha_1: true },
            Algorithm::RsaOaep3072Sha1  => Self::Oaep { bytes: 384, is_sha_1: true },
            Algorithm::RsaOaep4096Sha1  => Self::Oaep { bytes: 512, is_sha_1: true },
            _ => return None,
        })
    }

    pub(crate) fn is_secret(self) -> bool {
        matches!(self, Self::Hmac(_) | Self::Cipher { .. })
    }

    /// Otherwise the key signs.
    pub(crate) fn encrypts(self) -> bool {
        matches!(self, Self::Oaep { .. } | Self::Cipher { .. })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hash {
    Sha256,
    Sha384,
    Sha512,
}

/// The names of a hash.
pub(crate) struct Names {
    pub(crate) bytes: u8,
    pub(crate) mechanism: CK_MECHANISM_TYPE,
    pub(crate) mask: CK_ULONG,
    pub(crate) pkcs1: SignatureScheme,
    pub(crate) pss: SignatureScheme,
    /// The last number of the object identifier.
    arc: u8,
}

impl Hash {
    pub(crate) const ALL: [Self; 3] = [Self::Sha256, Self::Sha384, Self::Sha512];

    #[rustfmt::skip]
    pub(crate) fn names(self) -> Names {
        use SignatureScheme as S;
        let (bytes, mechanism, mask, pkcs1, pss, arc) = match self {
            Self::Sha256 => (32, ck::CKM_SHA256, ck::CKG_MGF1_SHA256, S::RsaPkcs1Sha256, S::RsaPssSha256, 1),
            Self::Sha384 => (48, ck::CKM_SHA384, ck::CKG_MGF1_SHA384, S::RsaPkcs1Sha384, S::RsaPssSha384, 2),
            Self::Sha512 => (64, ck::CKM_SHA512, ck::CKG_MGF1_SHA512, S::RsaPkcs1Sha512, S::RsaPssSha512, 3),
        };
        Names { bytes, mechanism, mask, pkcs1, pss, arc }
    }

    /// The digest in a `DigestInfo` of this hash (RFC 8017, section 9.2).
    pub(crate) fn digest_in(self, info: &[u8]) -> Option<&[u8]> {
        let Names { bytes, arc, .. } = self.names();
        #[rustfmt::skip]
        let head = [0x30, 17 + bytes, 0x30, 13, 6, 9, 0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2, arc, 5, 0, 4, bytes];
        let digest = info.strip_prefix(&head)?;
        (digest.len() == usize::from(bytes)).then_some(digest)
    }
}
