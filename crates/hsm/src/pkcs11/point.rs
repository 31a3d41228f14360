//! The curves of ECDSA and ECDH: their names, their base points, and the point that has a given x coordinate. Only for public
//! points.

use aws_lc_rs::encoding::AsDer as _;
use aws_lc_rs::signature::{self, EcdsaVerificationAlgorithm, ParsedPublicKey};
use conclave_env::hsm::EcCurve;

struct Row {
    oid: &'static [u8],
    /// The base point, compressed, in hex (SEC 2, section 2).
    base: &'static str,
    verification: &'static EcdsaVerificationAlgorithm,
}

fn row(curve: EcCurve) -> Row {
    match curve {
        EcCurve::P256 => Row {
            oid: &[6, 8, 0x2A, 0x86, 0x48, 0xCE, 0x3D, 3, 1, 7],
            base: "036b17d1f2e12c4247f8bce6e563a440f277037d812deb33a0f4a13945d898c296",
            verification: &signature::ECDSA_P256_SHA256_FIXED,
        },
        EcCurve::P384 => Row {
            oid: &[6, 5, 0x2B, 0x81, 4, 0, 0x22],
            base: "03aa87ca22be8b05378eb1c71ef320ad746e1d3b628ba79b9859f741e082542a385502f25dbf55296c3a545e3872760ab7",
            verification: &signature::ECDSA_P384_SHA384_FIXED,
        },
        EcCurve::P521 => Row {
            oid: &[6, 5, 0x2B, 0x81, 4, 0, 0x23],
            base: "0200c6858e06b70404e9cd9e3ecb662395b4429c648139053fb521f828af606b4d3dbaa14b5e77efe75928fe1dc127a2ffa8de3348b3c1856a42\
                9bf97e7e31c2e5bd66",
            verification: &signature::ECDSA_P521_SHA512_FIXED,
        },
        EcCurve::K256 => Row {
            oid: &[6, 5, 0x2B, 0x81, 4, 0, 0x0A],
            base: "0279be667ef9dcbbac55a06295ce870b07029bfcdb2dce28d959f2815b16f81798",
            verification: &signature::ECDSA_P256K1_SHA256_FIXED,
        },
    }
}

/// The object identifier in DER.
pub(super) fn oid(curve: EcCurve) -> &'static [u8] {
    row(curve).oid
}

/// The base point, as 04 ‖ x ‖ y. An agreement with this point gives the x coordinate of one's own public key.
pub(super) fn base(curve: EcCurve) -> Vec<u8> {
    let compressed = hex::decode(row(curve).base).expect("the table has hex");
    let key = ParsedPublicKey::new(row(curve).verification, compressed);
    uncompressed(curve, &key.expect("a base point is on its curve"))
}

/// Two points have each x. Returns the one that verifies this signature (r ‖ s), as 04 ‖ x ‖ y.
pub(super) fn signer(
    curve: EcCurve,
    x: &[u8],
    message: &[u8],
    signature: &[u8],
) -> Option<Vec<u8>> {
    // Some modules drop leading zeros, and half of all x on P-521 begin with one.
    let zeros = vec![0; curve.bytes().checked_sub(x.len())?];
    let with_sign = |sign| {
        let compressed = [&[sign][..], &zeros, x].concat();
        ParsedPublicKey::new(row(curve).verification, compressed).ok()
    };
    let mut keys = [2, 3].into_iter().filter_map(with_sign);
    let key = keys.find(|key| key.verify_sig(message, signature).is_ok())?;
    Some(uncompressed(curve, &key))
}

fn uncompressed(curve: EcCurve, key: &ParsedPublicKey) -> Vec<u8> {
    let info = key.as_der().expect("a valid key has an encoding");
    let info = info.as_ref();
    info[info.len() - 1 - 2 * curve.bytes()..].to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;
    use aws_lc_rs::rand::SystemRandom;
    use aws_lc_rs::signature::{EcdsaKeyPair, KeyPair as _};

    #[test]
    fn a_base_point_is_the_public_key_of_one() {
        use aws_lc_rs::agreement::{ECDH_P256, ECDH_P384, ECDH_P521, PrivateKey};
        for (curve, algorithm) in EcCurve::ALL
            .into_iter()
            .zip([&ECDH_P256, &ECDH_P384, &ECDH_P521])
        {
            let one = [vec![0; curve.bytes() - 1], vec![1]].concat();
            let key = PrivateKey::from_private_key(algorithm, &one).unwrap();
            assert_eq!(base(curve), key.compute_public_key().unwrap().as_ref());
        }
        assert!(hex::encode(base(EcCurve::K256)).ends_with("9c47d08ffb10d4b8"));
    }

    #[test]
    fn an_x_may_lack_its_leading_zero() {
        let (curve, algorithm) = (EcCurve::P521, &signature::ECDSA_P521_SHA512_FIXED_SIGNING);
        let pairs = std::iter::repeat_with(|| EcdsaKeyPair::generate(algorithm).unwrap());
        let has_zero = |it: &EcdsaKeyPair| it.public_key().as_ref()[1] == 0;
        let pair = pairs.take(200).find(has_zero).unwrap();
        let made = pair.sign(&SystemRandom::new(), b"text").unwrap();
        let point = pair.public_key().as_ref();
        let found = signer(curve, &point[2..=curve.bytes()], b"text", made.as_ref());
        assert_eq!(found.as_deref(), Some(point));
    }

    #[test]
    fn a_signature_shows_its_signer() {
        let algorithms = [
            &signature::ECDSA_P256_SHA256_FIXED_SIGNING,
            &signature::ECDSA_P384_SHA384_FIXED_SIGNING,
            &signature::ECDSA_P521_SHA512_FIXED_SIGNING,
            &signature::ECDSA_P256K1_SHA256_FIXED_SIGNING,
        ];
        for (curve, algorithm) in EcCurve::ALL.into_iter().zip(algorithms) {
            let pair = EcdsaKeyPair::generate(algorithm).unwrap();
            let made = pair.sign(&SystemRandom::new(), b"text").unwrap();
            let point = pair.public_key().as_ref();
            let x = &point[1..=curve.bytes()];
            assert_eq!(
                signer(curve, x, b"text", made.as_ref()).as_deref(),
                Some(point)
            );
            assert_eq!(signer(curve, x, b"another", made.as_ref()), None);
            assert_eq!(
                signer(curve, &[0xFF; 66][..x.len()], b"text", made.as_ref()),
                None
            );
        }
    }
}
