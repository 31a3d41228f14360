//! Converts between the two forms of an ECDSA signature.

use super::family::Family;
use super::{EcdsaForm, Scheme, SigningKind};
use crate::error::CryptoError;
use der::asn1::UintRef;
use der::{Decode as _, Encode as _};

const DER: CryptoError = CryptoError::SignatureForm { form: "DER" };
const RAW: CryptoError = CryptoError::SignatureForm {
    form: "r and s of the order's length each",
};

/// Converts a signature from DER to r ‖ s. Accepts only strict DER, and no number that is zero, negative or too long.
/// Does not check that r and s are below the curve's order, because verification does that.
pub fn der_to_raw(kind: SigningKind, der: &[u8]) -> Result<Vec<u8>, CryptoError> {
    let width = width(kind)?;
    let numbers = Vec::<UintRef<'_>>::from_der(der).map_err(|_| DER)?;
    let numbers: [_; 2] = numbers.try_into().map_err(|_| DER)?;
    let mut raw = Vec::with_capacity(width.saturating_mul(2));
    for number in numbers {
        let magnitude = not_zero(number).ok_or(DER)?.as_bytes();
        let padding = width.checked_sub(magnitude.len()).ok_or(DER)?;
        raw.extend(std::iter::repeat_n(0, padding));
        raw.extend_from_slice(magnitude);
    }
    Ok(raw)
}

/// Converts a signature from r ‖ s to DER. Refuses a signature of another length, and a number that is zero.
pub fn raw_to_der(kind: SigningKind, raw: &[u8]) -> Result<Vec<u8>, CryptoError> {
    let width = width(kind)?;
    let (r, s) = raw.split_at_checked(width).ok_or(RAW)?;
    if s.len() != width {
        return Err(RAW);
    }
    let [r, s] = [r, s].map(|number| UintRef::new(number).ok().and_then(not_zero));
    [r.ok_or(RAW)?, s.ok_or(RAW)?].to_der().map_err(|_| RAW)
}

/// Bytes of the curve's order.
fn width(kind: SigningKind) -> Result<usize, CryptoError> {
    match Family::from(kind) {
        Family::Ecdsa(curve) => Ok(curve.of.bytes()),
        Family::Ed25519 | Family::Rsa(_) | Family::MlDsa(..) => {
            Err(Scheme::Ecdsa(EcdsaForm::Der).mismatch(kind))
        }
    }
}

fn not_zero(number: UintRef<'_>) -> Option<UintRef<'_>> {
    (number.as_bytes() != [0]).then_some(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_length_has_one_form() {
        let kind = SigningKind::EcdsaP256;
        assert!(der_to_raw(kind, &[0x30, 6, 2, 1, 7, 2, 1, 7]).is_ok());
        assert_eq!(
            der_to_raw(kind, &[0x30, 0x81, 6, 2, 1, 7, 2, 1, 7]),
            Err(DER)
        );
        assert_eq!(
            der_to_raw(kind, &[0x30, 7, 2, 0x81, 1, 7, 2, 1, 7]),
            Err(DER)
        );
    }
}
