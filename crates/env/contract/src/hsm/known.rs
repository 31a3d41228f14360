//! The tests of an [`Hsm`] with a private key that the tests know.

use super::outside::{encrypt_oaep, input};
use super::pairs::{MESSAGE, RSA_2048, RSA_2048_OAEP, assert_refused, useless_for_all_others};
use super::{import, wrap_key};
use conclave_env::hsm::{Hash, OaepHash, RsaSize, SignatureScheme};
use conclave_env::{Hsm, HsmError, HsmKey, HsmKeyKind};
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey};

const RSA_2048_PLAINTEXT: &[u8] = b"a secret to be read";

pub(super) async fn a_key_made_outside_is_understood(hsm: &dyn Hsm) {
    let kek = import(hsm).await;
    let signs = HsmKeyKind::RsaSign(RsaSize::Bits2048);
    let wrapped = wrap_key(signs, RSA_2048);
    if hsm.offers(signs) {
        let key = hsm.unwrap(kek, &wrapped, signs).await.unwrap();
        let known = signature::RsaKeyPair::from_pkcs8(RSA_2048).unwrap();
        let scheme = SignatureScheme::RsaPkcs1(Hash::Sha384);
        let of = (signs, scheme);
        let signature = hsm.sign(key, scheme, &input(of, MESSAGE)).await.unwrap();
        let public = UnparsedPublicKey::new(&signature::RSA_PKCS1_2048_8192_SHA384, known.public());
        public.verify(MESSAGE, &signature).unwrap();
        hsm.destroy(key).await.unwrap();
    }
    let known = signature::RsaKeyPair::from_pkcs8(RSA_2048).unwrap();
    let modulus = RsaPublicKeyComponents::<Vec<u8>>::from(known.public()).n;
    for hash in [OaepHash::Sha256, OaepHash::Sha1] {
        let decrypts = HsmKeyKind::RsaDecrypt(RsaSize::Bits2048, hash);
        if hsm.offers(decrypts) {
            let key = hsm.unwrap(kek, &wrapped, decrypts).await.unwrap();
            let made_here = encrypt_oaep(&modulus, hash, &[], RSA_2048_PLAINTEXT);
            decrypts_what_is_its_own(hsm, key, &made_here).await;
            let labelled = encrypt_oaep(&modulus, hash, b"label", RSA_2048_PLAINTEXT);
            labels_are_looked_at(hsm, key, &labelled, &made_here).await;
            if hash == OaepHash::Sha256 {
                decrypts_what_is_its_own(hsm, key, RSA_2048_OAEP).await;
            } else {
                let mut out = [0; 256];
                let read = hsm.decrypt_oaep(key, &[], RSA_2048_OAEP, &mut out).await;
                assert_refused(&read, &"another hash");
            }
            useless_for_all_others(hsm, key, decrypts).await;
            hsm.destroy(key).await.unwrap();
        }
    }
}

async fn decrypts_what_is_its_own(hsm: &dyn Hsm, key: HsmKey, ciphertext: &[u8]) {
    let length = RSA_2048_PLAINTEXT.len();
    let mut out = [0; 190];
    let read = hsm.decrypt_oaep(key, &[], ciphertext, &mut out).await;
    assert_eq!(read, Ok(length));
    assert_eq!(&out[..length], RSA_2048_PLAINTEXT);
    let mut short = [0; 18];
    let read = hsm.decrypt_oaep(key, &[], ciphertext, &mut short).await;
    assert_refused(&read, &"a short buffer");
    assert_eq!(short, [0; 18]);
    let mut damaged = ciphertext.to_vec();
    damaged[100] ^= 1;
    let longer = [ciphertext, &[0]].concat();
    for wrong in [&damaged, &longer, &damaged[..255], &[0xFF; 256], &[]] {
        let mut out = [0; 190];
        let read = hsm.decrypt_oaep(key, &[], wrong, &mut out).await;
        assert_refused(&read, &wrong.len());
        assert_eq!(out, [0; 190]);
    }
}

/// A module that does not check labels must refuse them.
async fn labels_are_looked_at(hsm: &dyn Hsm, key: HsmKey, labelled: &[u8], plain: &[u8]) {
    let mut out = [0; 190];
    for (ciphertext, label) in [
        (plain, &b"label"[..]),
        (labelled, b"other"),
        (labelled, b""),
    ] {
        let read = hsm.decrypt_oaep(key, label, ciphertext, &mut out).await;
        if hsm.takes_labels() || label.is_empty() {
            assert_refused(&read, &"another label");
        } else {
            assert!(
                matches!(read, Err(HsmError::Unsupported { .. })),
                "{read:?}"
            );
        }
        assert_eq!(out, [0; 190]);
    }
    if hsm.takes_labels() {
        let read = hsm.decrypt_oaep(key, b"label", labelled, &mut out).await;
        assert_eq!(read, Ok(RSA_2048_PLAINTEXT.len()));
    }
}
