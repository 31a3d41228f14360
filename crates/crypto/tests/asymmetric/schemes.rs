//! What callers can choose about a signature: the scheme, a digest instead of the message, and the salt.

use crate::asymmetric::keys::{HASHES, signing_key};
use conclave_crypto::CryptoError;
use conclave_crypto::sign::{Hash, Input, Scheme, SigningKind, VerifyingKey};
use conclave_types::sha256;

const MESSAGE: Input<'_> = Input::Message(b"message");

#[test]
fn a_scheme_for_another_kind_of_key_is_refused_by_name() {
    let key = signing_key(SigningKind::Ed25519);
    let error = key.sign(Scheme::RsaPss(Hash::Sha256), MESSAGE).unwrap_err();
    assert!(error.to_string().contains("rsa-pss"), "{error}");
}

#[test]
fn a_message_is_hashed_and_a_digest_is_not_hashed_again() {
    let digest = sha256(b"message");
    for input in [MESSAGE, Input::Digest(&digest)] {
        assert_eq!(input.digest_bytes(Hash::Sha256).unwrap(), digest);
    }
    assert!(Input::Digest(&digest).digest_bytes(Hash::Sha384).is_err());
}

#[test]
fn pss_with_the_longest_salt_verifies_only_if_any_salt_is_allowed() {
    const WRONG: Result<(), CryptoError> = Err(CryptoError::WrongSignature);
    let kind = SigningKind::Rsa2048;
    let key = VerifyingKey::new(kind, signing_key(kind).public_key()).unwrap();
    let mut lines = include_str!("../vectors/rsa/2048-pss-longest-salt.txt").lines();
    for scheme in HASHES.map(Scheme::RsaPss) {
        let signature = hex::decode(lines.next().unwrap()).unwrap();
        assert_eq!(key.verify(scheme, MESSAGE, &signature), WRONG);
        assert_eq!(key.verify_any_salt(scheme, MESSAGE, &signature), Ok(()));
        assert_eq!(
            key.verify_any_salt(scheme, Input::Message(b"other"), &signature),
            WRONG
        );
    }
}
