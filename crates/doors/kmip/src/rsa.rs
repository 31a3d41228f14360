//! The forms of RSA keys: PKCS#1, PKCS#8, X.509, and the bare numbers. Nothing here judges whether a key is valid.

use crate::call::Secret;
use zeroize::Zeroizing;

const INTEGER: u8 = 2;
const BIT_STRING: u8 = 3;
const OCTET_STRING: u8 = 4;
const SEQUENCE: u8 = 0x30;
const VERSION: [u8; 3] = [INTEGER, 1, 0];
/// `rsaEncryption`, without parameters.
const ALGORITHM: [u8; 15] = [
    SEQUENCE, 13, 6, 9, 0x2A, 0x86, 0x48, 0x86, 0xF7, 0x0D, 1, 1, 1, 5, 0,
];

/// Takes one element of DER with this tag, and returns its content.
fn take<'a>(bytes: &mut &'a [u8], tag: u8) -> Option<&'a [u8]> {
    let (length, rest) = match bytes.strip_prefix(&[tag])? {
        [length @ ..=0x7F, rest @ ..] | [0x81, length, rest @ ..] => (usize::from(*length), rest),
        [0x82, high, low, rest @ ..] => (usize::from(u16::from_be_bytes([*high, *low])), rest),
        _ => return None,
    };
    let (content, rest) = rest.split_at_checked(length)?;
    *bytes = rest;
    Some(content)
}

fn element(tag: u8, parts: &[&[u8]]) -> Option<Secret> {
    let length = u16::try_from(parts.iter().map(|it| it.len()).sum::<usize>()).ok()?;
    let head: &[u8] = match length.to_be_bytes() {
        [0, low @ ..0x80] => &[tag, low],
        [0, low] => &[tag, 0x81, low],
        [high, low] => &[tag, 0x82, high, low],
    };
    Some(Zeroizing::new([&[head], parts].concat().concat()))
}

/// Finds PKCS#1 in any of the three forms.
pub(crate) fn pkcs1(key: &[u8]) -> Option<&[u8]> {
    let content = take(&mut &*key, SEQUENCE)?;
    if let Some(mut rest) = content.strip_prefix(&ALGORITHM) {
        return take(&mut rest, BIT_STRING)?.strip_prefix(&[0]);
    }
    if let Some(mut rest) = content
        .strip_prefix(&VERSION)
        .and_then(|it| it.strip_prefix(&ALGORITHM))
    {
        return take(&mut rest, OCTET_STRING);
    }
    numbers(key).map(|_| key)
}

pub(crate) fn pkcs8(key: &[u8]) -> Option<Secret> {
    element(
        SEQUENCE,
        &[
            &VERSION,
            &ALGORITHM,
            &element(OCTET_STRING, &[pkcs1(key)?])?,
        ],
    )
}

pub(crate) fn x509(key: &[u8]) -> Option<Secret> {
    element(
        SEQUENCE,
        &[&ALGORITHM, &element(BIT_STRING, &[&[0], pkcs1(key)?])?],
    )
}

/// The numbers of PKCS#1: two of a public key, or eight of a private key.
pub(crate) fn numbers(pkcs1: &[u8]) -> Option<Vec<&[u8]>> {
    let content = take(&mut &*pkcs1, SEQUENCE)?;
    let (mut rest, count) = content
        .strip_prefix(&VERSION)
        .map_or((content, 2), |it| (it, 8));
    (0..count).map(|_| take(&mut rest, INTEGER)).collect()
}

pub(crate) fn from_numbers(numbers: &[&[u8]]) -> Option<Secret> {
    let integer = |number: &&[u8]| {
        let digits = &number[number.iter().position(|it| *it != 0)?..];
        element(
            INTEGER,
            &[if digits[0] < 0x80 { &[] } else { &[0] }, digits],
        )
    };
    let integers = numbers.iter().map(integer).collect::<Option<Vec<_>>>()?;
    let version = (numbers.len() > 2).then_some(&VERSION[..]);
    let parts: Vec<_> = version
        .into_iter()
        .chain(integers.iter().map(|it| &it[..]))
        .collect();
    element(SEQUENCE, &parts)
}
