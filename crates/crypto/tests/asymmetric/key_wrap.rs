//! Tests AES-KWP and RSA-AES wrapping: alone, with OpenSSL as in the manuals of others, and with Python.

use crate::asymmetric::desk::{Desk, OAEP_SHA256};
use crate::asymmetric::encryption::decrypting;
use crate::asymmetric::keys::{RSA_SIZES, rsa_material};
use crate::asymmetric::python::ask;
use conclave_crypto::limits::PRIVATE_MATERIAL_BYTES_MAX;
use conclave_crypto::oaep::EncryptingKey;
use conclave_crypto::{CryptoError, KeyMaterial, PrivateMaterial, RsaSize, kwp, rsa_aes};
use proptest::prelude::*;
use serde_json::json;

fn kek(byte: u8) -> KeyMaterial {
    KeyMaterial::from_fn(|out| out.fill(byte))
}

fn material(len: usize) -> PrivateMaterial {
    PrivateMaterial::from_slice(&vec![5; len]).ok().unwrap()
}

#[test]
fn every_length_comes_back_in_whole_blocks() {
    for len in (1..=65).chain([1217, PRIVATE_MATERIAL_BYTES_MAX]) {
        let wrapped = kwp::wrap(&kek(7), &material(len)).unwrap();
        assert_eq!(wrapped.len(), len.next_multiple_of(8) + 8);
        let back = kwp::unwrap(&kek(7), &wrapped).ok().unwrap();
        assert_eq!(back.expose(), material(len).expose());
        let refused = kwp::unwrap(&kek(8), &wrapped).err();
        assert_eq!(refused, Some(CryptoError::WrappedKey));
    }
}

#[test]
fn every_changed_bit_and_every_other_length_refuses() {
    let wrapped = kwp::wrap(&kek(7), &material(33)).unwrap();
    let refused = Some(CryptoError::WrappedKey);
    for at in 0..wrapped.len() * 8 {
        let mut changed = wrapped.clone();
        changed[at / 8] ^= 1 << (at % 8);
        assert_eq!(kwp::unwrap(&kek(7), &changed).err(), refused);
    }
    for cut in 0..wrapped.len() {
        assert_eq!(kwp::unwrap(&kek(7), &wrapped[..cut]).err(), refused);
    }
    for more in 1..17 {
        let longer = [wrapped.as_slice(), &vec![0; more]].concat();
        assert_eq!(kwp::unwrap(&kek(7), &longer).err(), refused);
    }
    let (what, max, actual) = (
        "wrapped key",
        kwp::WRAPPED_BYTES_MAX,
        kwp::WRAPPED_BYTES_MAX + 1,
    );
    let large = kwp::unwrap(&kek(7), &vec![0; actual]).err();
    assert_eq!(large, Some(CryptoError::TooLarge { what, max, actual }));
}

#[test]
fn keys_wrapped_under_rsa_come_back() {
    for size in RSA_SIZES {
        let wrapping = decrypting(size);
        let public = EncryptingKey::new(wrapping.public_key()).ok().unwrap();
        for len in [1, 32, 1217, PRIVATE_MATERIAL_BYTES_MAX] {
            let wrapped = rsa_aes::wrap(&public, &kek(7), &material(len)).unwrap();
            let back = rsa_aes::unwrap(&wrapping, &wrapped).ok().unwrap();
            assert_eq!(back.expose(), material(len).expose());
        }
    }
}

#[test]
fn what_is_wrong_under_rsa_is_not_told() {
    let wrapping = decrypting(RsaSize::Bits2048);
    let public = EncryptingKey::new(wrapping.public_key()).ok().unwrap();
    let refused = Some(CryptoError::WrappedKey);
    let wrapped = rsa_aes::wrap(&public, &kek(7), &material(32)).unwrap();
    for at in 0..wrapped.len() {
        let mut changed = wrapped.clone();
        changed[at] ^= 1 << (at % 8);
        assert_eq!(
            rsa_aes::unwrap(&wrapping, &changed).err(),
            refused,
            "byte {at}"
        );
    }
    for cut in [0, 1, 255, 256, 257, 264, 272, 280, wrapped.len() - 1] {
        assert_eq!(
            rsa_aes::unwrap(&wrapping, &wrapped[..cut]).err(),
            refused,
            "cut to {cut}"
        );
    }
    // AES keys of other lengths.
    for len in [0, 16, 24, 31, 33] {
        let encrypted = public.encrypt(&vec![7; len]).unwrap();
        let wrapped = [encrypted, kwp::wrap(&kek(7), &material(32)).unwrap()].concat();
        assert_eq!(rsa_aes::unwrap(&wrapping, &wrapped).err(), refused);
    }
}

/// Wraps with OpenSSL as the manuals of AWS KMS and Google Cloud KMS say.
#[test]
fn the_recipe_of_the_manuals_unwraps_here() {
    let wrapping = decrypting(RsaSize::Bits4096);
    let desk = Desk::empty();
    desk.write("key", rsa_material(RsaSize::Bits2048).expose());
    desk.write("aes", kek(7).expose());
    desk.write("public.pem", wrapping.public_key().pem());
    let hex = hex::encode(kek(7).expose());
    desk.run(&format!(
        "enc -id-aes256-wrap-pad -K {hex} -iv A65959A6 -in key -out key-wrapped"
    ));
    desk.run(&format!(
        "pkeyutl -encrypt -pubin -inkey public.pem -in aes -out aes-wrapped {OAEP_SHA256}"
    ));
    let wrapped = [desk.read("aes-wrapped"), desk.read("key-wrapped")].concat();
    let unwrapped = rsa_aes::unwrap(&wrapping, &wrapped).ok().unwrap();
    assert_eq!(unwrapped.expose(), rsa_material(RsaSize::Bits2048).expose());
}

/// Python returns the vectors of RFC 5649, whose key has 192 bits. This crate does not support such keys, so it is
/// compared with Python for keys of 256 bits.
#[test]
fn python_wraps_and_unwraps_the_same() {
    let wrapping = decrypting(RsaSize::Bits3072);
    let public = EncryptingKey::new(wrapping.public_key()).ok().unwrap();
    for len in [1, 32, 1217] {
        let material = material(len);
        let question = json!({
            "about": "key-wrap",
            "kek": hex::encode(kek(7).expose()),
            "material": hex::encode(material.expose()),
            "wrapping": hex::encode(rsa_material(RsaSize::Bits3072).expose()),
            "wrapped": hex::encode(rsa_aes::wrap(&public, &kek(9), &material).unwrap()),
        });
        let answer = ask(&question).expect("every release of 'cryptography' has these");
        assert_eq!(
            answer["rfc_5649"],
            json!([
                "138bdeaa9b8fa7fc61f97742e72248ee5ae6ae5360d1ae6a5f54f373fa543b6a",
                "afbeb0f07dfbf5419200f2ccb50bb24f",
            ])
        );
        assert_eq!(
            answer["kwp"],
            hex::encode(kwp::wrap(&kek(7), &material).unwrap())
        );
        assert_eq!(answer["unwrapped"], hex::encode(material.expose()));
        let wrapped = hex::decode(answer["wrapped"].as_str().unwrap()).unwrap();
        let unwrapped = rsa_aes::unwrap(&wrapping, &wrapped).ok().unwrap();
        assert_eq!(unwrapped.expose(), material.expose());
    }
}

proptest! {
    #[test]
    fn any_material_comes_back(key: [u8; 32], bytes in proptest::collection::vec(any::<u8>(), 1..200)) {
        let kek = KeyMaterial::from_fn(|out| *out = key);
        let material = PrivateMaterial::from_slice(&bytes).ok().unwrap();
        let wrapped = kwp::wrap(&kek, &material).unwrap();
        let back = kwp::unwrap(&kek, &wrapped).ok().unwrap();
        prop_assert_eq!(back.expose(), &bytes);
    }

    #[test]
    fn no_bytes_make_it_panic(bytes in proptest::collection::vec(any::<u8>(), 0..600)) {
        prop_assert!(kwp::unwrap(&kek(7), &bytes).is_err());
    }
}
