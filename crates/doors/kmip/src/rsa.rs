//! The forms of RSA keys: PKCS#1, PKCS#8, X.509, and the bare numbers. Nothing here judges whether a key is valid.

use crate::call::Secret;
use der::asn1::{BitStringRef, OctetStringRef, UintRef};
use der::{Decode as _, Encode};
use pkcs1::{ALGORITHM_ID, ALGORITHM_OID};
use pkcs8::PrivateKeyInfoRef;
use spki::SubjectPublicKeyInfoRef;
use zeroize::Zeroizing;

/// Finds PKCS#1 in any of the three forms.
pub(crate) fn pkcs1(key: &[u8]) -> Option<&[u8]> {
    if let Ok(info) = SubjectPublicKeyInfoRef::from_der(key) {
        return info
            .subject_public_key
            .as_bytes()
            .filter(|_| info.algorithm.oid == ALGORITHM_OID);
    }
    if let Ok(info) = PrivateKeyInfoRef::from_der(key) {
        return (info.algorithm.oid == ALGORITHM_OID).then_some(info.private_key.as_bytes());
    }
    numbers(key).map(|_| key)
}

pub(crate) fn pkcs8(key: &[u8]) -> Option<Secret> {
    encode(&PrivateKeyInfoRef::new(
        ALGORITHM_ID,
        OctetStringRef::new(pkcs1(key)?).ok()?,
    ))
}

pub(crate) fn x509(key: &[u8]) -> Option<Secret> {
    let subject_public_key = BitStringRef::from_bytes(pkcs1(key)?).ok()?;
    encode(&SubjectPublicKeyInfoRef {
        algorithm: ALGORITHM_ID,
        subject_public_key,
    })
}

/// The numbers of PKCS#1, without a sign: two of a public key, or eight of a private key.
pub(crate) fn numbers(pkcs1: &[u8]) -> Option<Vec<&[u8]>> {
    let numbers = Vec::<UintRef<'_>>::from_der(pkcs1).ok()?;
    let numbers: Vec<_> = numbers.iter().map(UintRef::as_bytes).collect();
    match numbers.as_slice() {
        [_, _] => Some(numbers),
        [[0], private @ ..] if private.len() == 8 => Some(private.to_vec()),
        _ => None,
    }
}

pub(crate) fn from_numbers(numbers: &[&[u8]]) -> Option<Secret> {
    let version = UintRef::new(&[0]).ok().filter(|_| numbers.len() > 2);
    let numbers = numbers.iter().map(|number| {
        UintRef::new(number)
            .ok()
            .filter(|_| number.iter().any(|byte| *byte != 0))
    });
    encode(
        &version
            .into_iter()
            .map(Some)
            .chain(numbers)
            .collect::<Option<Vec<_>>>()?,
    )
}

/// `to_der` counts the bytes first, so it leaves no copy behind.
fn encode(value: &impl Encode) -> Option<Secret> {
    value.to_der().ok().map(Zeroizing::new)
}
