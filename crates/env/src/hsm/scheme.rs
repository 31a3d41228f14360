//! The schemes by which a module signs.

use super::check_length;
use crate::HsmError;
use conclave_types::algorithm::{Hash, HsmKeyKind};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SignatureScheme {
    /// Signs a message (RFC 8032). The signature has 64 bytes: R ‖ S.
    Ed25519,
    /// Signs a digest by the hash of the curve. The signature is r ‖ s, each as long as a scalar.
    Ecdsa,
    /// Signs a digest by RSASSA-PKCS1-v1_5.
    RsaPkcs1(Hash),
    /// Signs a digest by RSASSA-PSS. The mask uses the same hash, and the salt is as long as the hash.
    RsaPss(Hash),
}

impl SignatureScheme {
    pub const fn kinds(self) -> &'static [HsmKeyKind] {
        match self {
            Self::Ed25519 => &[HsmKeyKind::Ed25519],
            Self::Ecdsa => &HsmKeyKind::ECDSA,
            Self::RsaPkcs1(_) | Self::RsaPss(_) => &HsmKeyKind::RSA_SIGN,
        }
    }

    /// Checks that a key of this kind signs by the scheme, and that the input has the right length.
    pub fn check_input(
        self,
        kind: HsmKeyKind,
        input: &[u8],
        operation: &'static str,
    ) -> Result<(), HsmError> {
        let expected = match (kind, self) {
            // Any length is allowed here. The adapter has its own limit.
            (HsmKeyKind::Ed25519, Self::Ed25519) => input.len(),
            (HsmKeyKind::Ecdsa(curve), Self::Ecdsa) => curve.hash().bytes(),
            (HsmKeyKind::RsaSign(_), Self::RsaPkcs1(hash) | Self::RsaPss(hash)) => hash.bytes(),
            _ => return Err(HsmError::wrong_kind(operation)),
        };
        check_length(operation, input.len(), expected)
    }
}
