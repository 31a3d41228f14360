//! Message authentication codes under a key version: HMAC (RFC 2104) over the plain message. Everybody who has the same
//! key can verify a code with any tool.

use crate::error::{CryptoError, check_size};
use crate::limits::PLAINTEXT_BYTES_MAX;
use crate::secret::Symmetric;
use conclave_types::algorithm::Hash;
use ring::hmac;

pub fn generate(
    hash: Hash,
    material: &impl Symmetric,
    message: &[u8],
) -> Result<Vec<u8>, CryptoError> {
    check_size("message", message.len(), PLAINTEXT_BYTES_MAX)?;
    Ok(hmac::sign(&key(hash, material), message).as_ref().to_vec())
}

/// Compares in constant time, and refuses a shortened code.
pub fn verify(
    hash: Hash,
    material: &impl Symmetric,
    message: &[u8],
    mac: &[u8],
) -> Result<(), CryptoError> {
    check_size("message", message.len(), PLAINTEXT_BYTES_MAX)?;
    hmac::verify(&key(hash, material), message, mac).map_err(|_| CryptoError::WrongMac)
}

/// Compares in constant time. For codes that an HSM made.
pub fn compare(made: &[u8], given: &[u8]) -> Result<(), CryptoError> {
    if bool::from(subtle::ConstantTimeEq::ct_eq(made, given)) {
        Ok(())
    } else {
        Err(CryptoError::WrongMac)
    }
}

fn key(hash: Hash, material: &impl Symmetric) -> hmac::Key {
    let algorithm = match hash {
        Hash::Sha256 => hmac::HMAC_SHA256,
        Hash::Sha384 => hmac::HMAC_SHA384,
        Hash::Sha512 => hmac::HMAC_SHA512,
    };
    hmac::Key::new(algorithm, material.bytes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::KeyMaterial;

    /// Made with Python's `hmac`. The key is 32 bytes of 0x0b. (The keys in RFC 4231 have other lengths.)
    const VECTORS: [(Hash, &str); 3] = [
        (
            Hash::Sha256,
            "c3f2649c34ea24e4d62a2c7e868bbea0233c9d4c2cc300794db76aa18d6822d8",
        ),
        (
            Hash::Sha384,
            "a6efa990ab0ab7e3fd959ae7db6d1161fa8729024fc85f7fabd965143f774f95b7b0d53c13033caf15a2a33529224221",
        ),
        (
            Hash::Sha512,
            "d50d2201131ae52f8c66d8ef3d06c19d02617453590a95f73682f16b725797f890b299d3a1a221326739d724028f4ca71766ea1b73bfbb6a496a8d982be67929",
        ),
    ];
    const MESSAGE: &[u8] = b"what do ya want for nothing?";

    fn material(fill: u8) -> KeyMaterial {
        KeyMaterial::from_fn(|out| out.fill(fill))
    }

    #[test]
    fn codes_are_those_of_another_implementation() {
        for (hash, expected) in VECTORS {
            let made = generate(hash, &material(0x0b), MESSAGE).unwrap();
            assert_eq!(hex::encode(&made), expected, "{hash:?}");
            assert_eq!(verify(hash, &material(0x0b), MESSAGE, &made), Ok(()));
        }
    }

    #[test]
    fn nothing_else_verifies() {
        for (hash, mac) in VECTORS {
            let mac = hex::decode(mac).unwrap();
            let wrong = Err(CryptoError::WrongMac);
            assert_eq!(verify(hash, &material(0x0c), MESSAGE, &mac), wrong);
            assert_eq!(verify(hash, &material(0x0b), b"another", &mac), wrong);
            for cut in 0..mac.len() {
                assert_eq!(verify(hash, &material(0x0b), MESSAGE, &mac[..cut]), wrong);
                let mut changed = mac.clone();
                changed[cut] ^= 1;
                assert_eq!(verify(hash, &material(0x0b), MESSAGE, &changed), wrong);
            }
            let longer = [mac.as_slice(), &[0]].concat();
            assert_eq!(verify(hash, &material(0x0b), MESSAGE, &longer), wrong);
        }
        let made = [7; 32];
        assert_eq!(compare(&made, &[7; 32]), Ok(()));
        assert_eq!(compare(&made, &[7; 31]), Err(CryptoError::WrongMac));
        assert_eq!(compare(&made, &[8; 32]), Err(CryptoError::WrongMac));
    }

    #[test]
    fn messages_are_bounded() {
        let large = vec![0; PLAINTEXT_BYTES_MAX + 1];
        let made = generate(Hash::Sha256, &material(1), &large);
        assert!(matches!(made, Err(CryptoError::TooLarge { .. })));
    }
}
