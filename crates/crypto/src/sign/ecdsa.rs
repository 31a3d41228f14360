//! Converts between the two forms of an ECDSA signature.

use super::family::Family;
use super::{EcdsaForm, Scheme, SigningKind};
use crate::error::CryptoError;

const SEQUENCE: u8 = 0x30;
const INTEGER: u8 = 0x02;
/// DER needs several bytes for a length from 128 on. No signature reaches 256 bytes.
const LONG_LENGTH: u8 = 0x80;
const ONE_LENGTH_BYTE: u8 = 0x81;
const DER: CryptoError = CryptoError::SignatureForm { form: "DER" };
const RAW: CryptoError = CryptoError::SignatureForm {
    form: "r and s of the order's length each",
};

/// Converts a signature from DER to r ‖ s. Accepts only strict DER, and no number that is zero, negative or too long.
/// Does not check that r and s are below the curve's order, because verification does that.
pub fn der_to_raw(kind: SigningKind, der: &[u8]) -> Result<Vec<u8>, CryptoError> {
    let width = width(kind)?;
    let (body, rest) = element(SEQUENCE, der).ok_or(DER)?;
    let (r, numbers) = element(INTEGER, body).ok_or(DER)?;
    let (s, end) = element(INTEGER, numbers).ok_or(DER)?;
    if !rest.is_empty() || !end.is_empty() {
        return Err(DER);
    }
    let mut raw = Vec::with_capacity(width.saturating_mul(2));
    for number in [r, s] {
        let magnitude = magnitude(number).ok_or(DER)?;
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
    let body = [integer(r).ok_or(RAW)?, integer(s).ok_or(RAW)?].concat();
    framed(SEQUENCE, &body).ok_or(RAW)
}

/// Bytes of the curve's order.
fn width(kind: SigningKind) -> Result<usize, CryptoError> {
    match Family::from(kind) {
        Family::Ecdsa(curve) => Ok(curve.order_bytes),
        Family::Ed25519 | Family::Rsa(_) | Family::MlDsa65 => {
            Err(Scheme::Ecdsa(EcdsaForm::Der).mismatch(kind))
        }
    }
}

/// Returns the contents of the first element, and the bytes after it.
fn element(tag: u8, input: &[u8]) -> Option<(&[u8], &[u8])> {
    match input {
        [first, len @ 0..=0x7f, rest @ ..]
        | [
            first,
            ONE_LENGTH_BYTE,
            len @ LONG_LENGTH..=u8::MAX,
            rest @ ..,
        ] if *first == tag => rest.split_at_checked(usize::from(*len)),
        _ => None,
    }
}

/// Removes the zero byte that only marks the number as positive. Refuses other leading zeros, and numbers that are zero
/// or negative.
fn magnitude(contents: &[u8]) -> Option<&[u8]> {
    match contents {
        [0, second, ..] if *second >= 0x80 => contents.get(1..),
        [1..=0x7f, ..] => Some(contents),
        _ => None,
    }
}

fn integer(number: &[u8]) -> Option<Vec<u8>> {
    let start = number.iter().position(|byte| *byte != 0)?;
    let magnitude = number.get(start..)?;
    let sign = magnitude.first().filter(|first| **first >= 0x80);
    let zero: &[u8] = if sign.is_some() { &[0] } else { &[] };
    framed(INTEGER, &[zero, magnitude].concat())
}

fn framed(tag: u8, contents: &[u8]) -> Option<Vec<u8>> {
    let len = u8::try_from(contents.len()).ok()?;
    if len >= LONG_LENGTH {
        return Some([&[tag, ONE_LENGTH_BYTE, len], contents].concat());
    }
    Some([&[tag, len], contents].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_length_has_one_form() {
        for length in [0, 127, 128, 255] {
            let contents = vec![7; length];
            let der = framed(SEQUENCE, &contents).unwrap();
            assert_eq!(element(SEQUENCE, &der), Some((&contents[..], &[][..])));
        }
        assert_eq!(element(SEQUENCE, &[SEQUENCE, ONE_LENGTH_BYTE, 1, 7]), None);
    }
}
