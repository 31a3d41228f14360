//! Checks that a public key is valid and safe.

use super::PublicKind;
use crate::error::CryptoError;
use crate::public_kind::{Form, Layout};
use aws_lc_rs::signature::{EcdsaVerificationAlgorithm, ParsedPublicKey};

/// The first byte of an uncompressed point (SEC 1, section 2.3.3).
const UNCOMPRESSED: u8 = 4;

pub(super) fn check(kind: PublicKind, raw: &[u8]) -> Result<(), CryptoError> {
    let layout = Layout::of(kind);
    let valid = raw.len() == layout.raw_bytes
        && match layout.form {
            // A key that this build cannot check is refused.
            #[cfg(not(feature = "full"))]
            Form::EdwardsPoint | Form::MlKem(_) => false,
            #[cfg(feature = "full")]
            Form::EdwardsPoint => on_edwards_curve(raw),
            Form::NistPoint(curve) => on_nist_curve(curve, raw),
            Form::Modulus if !is_modulus(raw) => return Err(CryptoError::RsaParameters),
            #[cfg(feature = "full")]
            Form::MlKem(set) => is_reduced(set, raw),
            // Any 32 bytes are a valid X25519 key; agreement refuses keys of low order. Any bytes
            // of the right length are a valid ML-DSA key.
            Form::Modulus | Form::MontgomeryPoint | Form::MlDsa => true,
        };
    if valid {
        Ok(())
    } else {
        Err(CryptoError::PublicValue { kind: kind.name() })
    }
}

/// Checks that the point is on the curve, has the one encoding that RFC 8032 allows, and does not have a low order.
/// With a low order, one signature would be valid for many messages.
#[cfg(feature = "full")]
fn on_edwards_curve(raw: &[u8]) -> bool {
    use curve25519_dalek::edwards::CompressedEdwardsY;

    let Ok(encoded) = CompressedEdwardsY::from_slice(raw) else {
        return false;
    };
    encoded
        .decompress()
        .is_some_and(|point| point.compress() == encoded && !point.is_small_order())
}

fn on_nist_curve(algorithm: &'static EcdsaVerificationAlgorithm, raw: &[u8]) -> bool {
    raw.first() == Some(&UNCOMPRESSED) && ParsedPublicKey::new(algorithm, raw).is_ok()
}

/// Checks that the modulus has its full length and is odd.
fn is_modulus(raw: &[u8]) -> bool {
    let full = raw.first().is_some_and(|first| first & 0x80 != 0);
    full && raw.last().is_some_and(|last| last & 1 == 1)
}

/// Checks that every coefficient of an encapsulation key is below q (FIPS 203, section 7.2).
#[cfg(feature = "full")]
fn is_reduced(set: conclave_types::algorithm::KemSet, raw: &[u8]) -> bool {
    use conclave_types::algorithm::KemSet;
    use ml_kem::{EncapsulationKey768, EncapsulationKey1024, TryKeyInit as _};

    match set {
        KemSet::Kem768 => EncapsulationKey768::new_from_slice(raw).is_ok(),
        KemSet::Kem1024 => EncapsulationKey1024::new_from_slice(raw).is_ok(),
    }
}
