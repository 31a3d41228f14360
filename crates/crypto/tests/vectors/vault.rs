//! The formats of Vault's transit engine. Python's `cryptography` made the vectors, by docs/internals/format/foreign.md.

use conclave_crypto::vault::{Cipher, HmacHash, Keying, hmac};
use conclave_crypto::{CryptoError, Hash, PrivateMaterial, mac};
use conclave_types::algorithm::Mechanism;

#[test]
fn ciphertexts_have_the_format_of_vault() {
    for (mechanism, key_bytes, keying, expected) in [
        (
            Mechanism::Aes128Gcm,
            16,
            Keying::Material,
            "090909090909090909090909cac77a5b0b47ed626bc536272e2a035105e2",
        ),
        (
            Mechanism::Aes256Gcm,
            32,
            Keying::Material,
            "0909090909090909090909094fecc0f7e8d4631cf06867fe6cf039186884",
        ),
        (
            Mechanism::ChaCha20Poly1305,
            32,
            Keying::Material,
            "090909090909090909090909941072e6cdc2cc30685a9fe1962bd59dd790",
        ),
        (
            Mechanism::XChaCha20Poly1305,
            32,
            Keying::Material,
            "090909090909090909090909090909090909090909090909d61bca87c75d06aaf1d68acf2aef6df17385",
        ),
        (
            Mechanism::Aes256Gcm,
            32,
            Keying::Derived(b"context"),
            "0909090909090909090909094e687796c816839feaa3937e50b7869de688",
        ),
        (
            Mechanism::Aes256Gcm,
            32,
            Keying::Convergent(b"context"),
            "789f3ec2bf4d5e4ee707ea8dea27bd2c66d08ec03dcf076c2f0d8ba99bdc",
        ),
        (
            Mechanism::Aes128Gcm,
            16,
            Keying::Convergent(b"context"),
            "10fc84aa8f91016e0aa551e37173ce9a531506c139779d424b85ce7f80d9",
        ),
    ] {
        let material = PrivateMaterial::from_slice(&vec![7; key_bytes]).unwrap();
        let cipher = Cipher::new(mechanism, &material, keying).unwrap();
        let sealed = cipher.seal(&[9; 24], b"hi", b"aad").unwrap();
        assert_eq!(hex::encode(&sealed), expected);
        assert_eq!(cipher.open(&sealed, b"aad").unwrap().expose(), b"hi");
        assert_eq!(
            cipher.open(&sealed, b"other").err(),
            Some(CryptoError::DoesNotOpen)
        );
        assert!((0..sealed.len()).all(|end| cipher.open(&sealed[..end], b"aad").is_err()));
    }
}

#[test]
fn codes_are_plain_hmac_with_the_whole_key() {
    let key = [7; 40];
    for (hash, bytes, start) in [
        (HmacHash::Sha224, 28, "b5d612d0efe02bdb98024de694e2ed2d"),
        (HmacHash::Sha256, 32, "504fdb90bad6006e6b67f4006dd52897"),
        (HmacHash::Sha384, 48, "00590b8e49e69d44948c9b031cf81c58"),
        (HmacHash::Sha512, 64, "f63c421cff973787aa82fe9ba3ce3b74"),
    ] {
        let code = hmac(hash, &key, b"hi");
        assert_eq!(code.len(), bytes);
        assert_eq!(hex::encode(&code[..16]), start);
    }
    let material = PrivateMaterial::from_slice(&key).unwrap();
    assert_eq!(
        mac::generate(Hash::Sha256, &material, b"hi"),
        Ok(hmac(HmacHash::Sha256, &key, b"hi"))
    );
}
