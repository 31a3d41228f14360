//! Builds a `SubjectPublicKeyInfo` (RFC 5280) from the attributes of a PKCS#11 public key.
//!
//! Parses a module's answers strictly, and refuses everything that is not exactly the expected key.

use conclave_env::hsm::EcCurve;
use der::asn1::{AnyRef, BitStringRef, ObjectIdentifier, OctetStringRef, UintRef};
use der::{Decode as _, Encode as _};
use pkcs1::RsaPublicKey;
use spki::{AlgorithmIdentifierRef, SubjectPublicKeyInfoRef};

/// `id-ecPublicKey` (RFC 5480).
const EC: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.2.1");
const SMALL: &str = "a public key is far below the limits of DER";

/// The public exponent of all our RSA keys: 65537.
pub(super) const RSA_EXPONENT: [u8; 3] = [1, 0, 1];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Curve {
    Ec(EcCurve),
    Ed25519,
}

impl Curve {
    pub(super) const P256: Self = Self::Ec(EcCurve::P256);

    /// The object identifier in DER, as in `CKA_EC_PARAMS`.
    pub(super) fn oid(self) -> &'static [u8] {
        match self {
            Self::Ec(curve) => super::point::oid(curve),
            Self::Ed25519 => &[6, 3, 0x2B, 0x65, 0x70],
        }
    }

    /// Whether a module's `CKA_EC_PARAMS` names this curve.
    pub(super) fn is(self, params: &[u8]) -> bool {
        // PKCS#11 3.0 also lets the curve be a PrintableString.
        params == self.oid() || self == Self::Ed25519 && params == b"\x13\x0Cedwards25519"
    }

    /// Length of a coordinate, and of a scalar, in bytes.
    pub(super) const fn coordinate_bytes(self) -> usize {
        match self {
            Self::Ed25519 => 32,
            Self::Ec(curve) => curve.bytes(),
        }
    }

    pub(super) const fn is_point(self, bytes: &[u8]) -> bool {
        match self {
            Self::Ed25519 => bytes.len() == self.coordinate_bytes(),
            Self::Ec(_) => bytes.len() == 1 + 2 * self.coordinate_bytes() && bytes[0] == 4,
        }
    }
}

/// The point of a `CKA_EC_POINT`: a DER `OCTET STRING`, or with some modules only its content.
pub(super) fn parse_point(curve: Curve, attribute: &[u8]) -> Option<&[u8]> {
    if curve.is_point(attribute) {
        return Some(attribute);
    }
    let content = <&OctetStringRef>::from_der(attribute).ok()?.as_bytes();
    curve.is_point(content).then_some(content)
}

/// The `SubjectPublicKeyInfo` of a point.
pub(super) fn of_point(curve: Curve, point: &[u8]) -> Vec<u8> {
    let name = ObjectIdentifier::from_der(curve.oid()).expect("each curve has an identifier");
    let (oid, parameters) = match curve {
        Curve::Ed25519 => (name, None),
        Curve::Ec(_) => (EC, Some(AnyRef::from(&name))),
    };
    info(AlgorithmIdentifierRef { oid, parameters }, point)
}

/// Removes leading zeros from a big-endian number. `None` if the number does not have exactly `bits` bits.
pub(super) fn parse_modulus(attribute: &[u8], bits: u16) -> Option<&[u8]> {
    let modulus = strip_zeros(attribute);
    let has_length = modulus.len() == usize::from(bits) / 8 && modulus[0] >= 0x80;
    has_length.then_some(modulus)
}

pub(super) fn is_rsa_exponent(attribute: &[u8]) -> bool {
    strip_zeros(attribute) == RSA_EXPONENT
}

/// The `SubjectPublicKeyInfo` of an RSA key.
pub(super) fn of_modulus(modulus: &[u8]) -> Vec<u8> {
    let [modulus, public_exponent] =
        [modulus, &RSA_EXPONENT].map(|number| UintRef::new(number).expect(SMALL));
    info(
        pkcs1::ALGORITHM_ID,
        &RsaPublicKey {
            modulus,
            public_exponent,
        }
        .to_der()
        .expect(SMALL),
    )
}

pub(super) fn modulus_of(info: &[u8]) -> Option<&[u8]> {
    let key = SubjectPublicKeyInfoRef::from_der(info)
        .ok()?
        .subject_public_key
        .as_bytes()?;
    Some(
        RsaPublicKey::<UintRef<'_>>::from_der(key)
            .ok()?
            .modulus
            .as_bytes(),
    )
}

fn strip_zeros(number: &[u8]) -> &[u8] {
    let zeros = number.iter().take_while(|byte| **byte == 0).count();
    &number[zeros..]
}

fn info(algorithm: AlgorithmIdentifierRef<'_>, key: &[u8]) -> Vec<u8> {
    let subject_public_key = BitStringRef::from_bytes(key).expect(SMALL);
    SubjectPublicKeyInfoRef {
        algorithm,
        subject_public_key,
    }
    .to_der()
    .expect(SMALL)
}

#[cfg(test)]
mod tests {
    use super::*;

    const BIT_STRING: u8 = 3;
    const OCTET_STRING: u8 = 4;
    use proptest::prelude::*;
    use x509_parser::prelude::FromDer;
    use x509_parser::public_key::PublicKey;
    use x509_parser::x509::SubjectPublicKeyInfo;

    #[test]
    fn an_ed25519_key_is_the_rfcs() {
        // RFC 8410, section 10.1.
        let point = "19bf44096984cdfe8541bac167dc3b96c85086aa30b6b6cb0c5c38ad703166e1";
        let expected = format!("302a300506032b6570032100{point}");
        let point = hex::decode(point).unwrap();
        assert_eq!(hex::encode(of_point(Curve::Ed25519, &point)), expected);
    }

    #[test]
    fn a_p256_key_has_the_usual_beginning() {
        let point = [&[4], &[7; 64][..]].concat();
        let expected = "3059301306072a8648ce3d020106082a8648ce3d030107034200";
        assert_eq!(
            hex::encode(of_point(Curve::P256, &point)),
            format!("{expected}{}", hex::encode(point))
        );
    }

    #[test]
    fn a_point_is_raw_or_in_an_octet_string_and_nothing_else() {
        for (curve, point) in [
            (Curve::Ed25519, vec![9; 32]),
            (Curve::P256, [&[4], &[9; 64][..]].concat()),
            (Curve::Ec(EcCurve::P384), [&[4], &[9; 96][..]].concat()),
        ] {
            let length = u8::try_from(point.len()).unwrap();
            let wrapped = [&[OCTET_STRING, length], &point[..]].concat();
            assert_eq!(parse_point(curve, &point), Some(&point[..]));
            assert_eq!(parse_point(curve, &wrapped), Some(&point[..]));
            for wrong in [
                Vec::new(),
                vec![4],
                point[1..].to_vec(),
                [&point[..], &[0]].concat(),
                [&wrapped[..], &[0]].concat(),
                [&[BIT_STRING, length], &point[..]].concat(),
                [&[OCTET_STRING, length - 1], &point[..]].concat(),
                [&[OCTET_STRING, 0x81, length], &point[..]].concat(),
            ] {
                assert_eq!(parse_point(curve, &wrong), None, "{curve:?}: {wrong:?}");
            }
        }
        // Compressed.
        assert_eq!(
            parse_point(Curve::P256, &[&[2], &[9; 64][..]].concat()),
            None
        );
        assert_eq!(
            parse_point(Curve::P256, &[&[4, 33, 2], &[9; 32][..]].concat()),
            None
        );
    }

    #[test]
    fn curves_are_known_by_either_name() {
        assert!(Curve::Ed25519.is(b"\x13\x0Cedwards25519"));
        for curve in [Curve::P256, Curve::Ec(EcCurve::P384), Curve::Ed25519] {
            assert!(curve.is(curve.oid()));
        }
        assert!(!Curve::P256.is(Curve::Ec(EcCurve::P384).oid()));
        assert!(!Curve::P256.is(b"\x13\x0Cedwards25519"));
        assert!(!Curve::P256.is(b""));
    }

    #[test]
    fn a_modulus_is_found_again() {
        let modulus = [&[0x80], &[1; 255][..]].concat();
        assert_eq!(modulus_of(&of_modulus(&modulus)), Some(&modulus[..]));
        assert_eq!(modulus_of(&[0; 260]), None);
    }

    #[test]
    fn a_modulus_has_its_bits() {
        let modulus = [&[0x80], &[1; 255][..]].concat();
        let padded = [&[0], &modulus[..]].concat();
        assert_eq!(parse_modulus(&modulus, 2048), Some(&modulus[..]));
        assert_eq!(parse_modulus(&padded, 2048), Some(&modulus[..]));
        assert_eq!(parse_modulus(&modulus, 3072), None);
        assert_eq!(
            parse_modulus(&[&[0x7F], &[1; 255][..]].concat(), 2048),
            None
        );
        assert_eq!(parse_modulus(&[0; 256], 2048), None);
        assert_eq!(parse_modulus(&[], 2048), None);
        assert!(is_rsa_exponent(&[0, 1, 0, 1]));
        assert!(!is_rsa_exponent(&[3]));
        assert!(!is_rsa_exponent(&[]));
    }

    proptest! {
        #[test]
        fn another_parser_reads_an_rsa_key(
            bits in prop::sample::select(&[2048_u16, 3072, 4096]),
            fill in any::<u8>(),
        ) {
            let modulus = [&[0x80], &vec![fill; usize::from(bits) / 8 - 1][..]].concat();
            let der = of_modulus(&modulus);
            let (rest, info) = SubjectPublicKeyInfo::from_der(&der).unwrap();
            prop_assert!(rest.is_empty());
            let PublicKey::RSA(key) = info.parsed().unwrap() else {
                panic!("it is an RSA key");
            };
            prop_assert_eq!(strip_zeros(key.modulus), &modulus[..]);
            prop_assert_eq!(key.exponent, &RSA_EXPONENT[..]);
        }
    }
}
