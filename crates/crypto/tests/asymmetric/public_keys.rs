//! Public keys in the forms that other programs read and write.

use crate::asymmetric::keys::signing_key;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use conclave_crypto::audit::{verifier_key, witness_identity, witness_key};
use conclave_crypto::sign::SigningKind;
use conclave_crypto::{
    AuditSigningSeed, CryptoError, PublicKey, PublicKind, check_recipient, generate_identity,
};
use conclave_types::algorithm::KemSet;

/// RFC 7518, section 6.2.1.
#[test]
fn a_json_web_key_has_both_coordinates_at_full_length() {
    for (kind, bytes) in [(SigningKind::EcdsaP256, 32), (SigningKind::EcdsaP521, 66)] {
        let public = signing_key(kind).public_key().clone();
        let jwk: serde_json::Value = serde_json::from_str(&public.jwk().unwrap()).unwrap();
        let [x, y] =
            ["x", "y"].map(|name| URL_SAFE_NO_PAD.decode(jwk[name].as_str().unwrap()).unwrap());
        assert_eq!([x.len(), y.len()], [bytes; 2]);
        assert_eq!([vec![4], x, y].concat(), public.raw());
    }
}

/// FIPS 203, section 7.2.
#[test]
fn the_coefficients_of_ml_kem_are_below_3329() {
    for (set, bytes) in [(KemSet::Kem768, 1184), (KemSet::Kem1024, 1568)] {
        let accepted = [3328_u16, 3329].map(|first| {
            let mut raw = vec![0; bytes];
            raw[..2].copy_from_slice(&first.to_le_bytes());
            PublicKey::from_raw(PublicKind::MlKem(set), &raw).is_ok()
        });
        assert_eq!(accepted, [true, false]);
    }
}

#[test]
fn a_witness_is_its_public_key_under_any_name() {
    let (seed, key) = (
        AuditSigningSeed::from_fn(|seed| seed.fill(7)),
        signing_key(SigningKind::Ed25519),
    );
    for name in ["one", "two"] {
        let identity = witness_identity(&witness_key(&seed, name).unwrap());
        assert_eq!(identity.unwrap(), key.public_key().raw());
    }
    assert_eq!(witness_identity(&verifier_key(&seed, "log").unwrap()), None);
}

#[test]
fn an_age_recipient_that_was_cut_short_is_refused() {
    let (_, mut recipient) = generate_identity();
    assert_eq!(check_recipient(&recipient), Ok(()));
    recipient.pop();
    assert_eq!(check_recipient(&recipient), Err(CryptoError::AgeRecipient));
}
