//! Makes PKCS#8 of the numbers of a private key, as Go writes them in JSON: in decimal digits.

use crate::{Bytes, Material, der};
use num_bigint::BigUint;

fn number(digits: &str) -> Option<BigUint> {
    BigUint::parse_bytes(digits.as_bytes(), 10).filter(|it| it.bits() > 1)
}

impl Material {
    /// `None` unless these are numbers of such a key. The importer checks that they fit together.
    pub fn rsa(numbers: [&str; 5]) -> Option<Bytes> {
        let [modulus, public, private, first, second] = numbers.map(number);
        let (private, first, second) = (private?, first?, second?);
        let derived = [
            &private % (&first - 1u8),
            &private % (&second - 1u8),
            second.modinv(&first)?,
        ];
        let all = [BigUint::ZERO, modulus?, public?, private, first, second]
            .into_iter()
            .chain(derived);
        let all: Vec<_> = all.map(|it| Bytes::new(it.to_bytes_be())).collect();
        let all: Vec<_> = all.iter().map(|it| it.as_slice()).collect();
        der::private_key(der::RSA, None, &der::numbers(&all).ok()?).ok()
    }

    /// `width` is the length of the curve's order in bytes.
    pub fn ecdsa(width: usize, numbers: [&str; 3]) -> Option<Bytes> {
        let [scalar, x, y] = numbers.map(|digits| {
            let bytes = Bytes::new(number(digits)?.to_bytes_be());
            Some(Bytes::new(
                [&vec![0; width.checked_sub(bytes.len())?][..], &bytes].concat(),
            ))
        });
        let point = [&[4][..], &x?, &y?].concat();
        der::ec_private_key(der::nist_curve(&point).ok()?, &scalar?, &point).ok()
    }
}
