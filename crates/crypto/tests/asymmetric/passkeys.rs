//! Assertions with a valid signature, but with fields that a relying party must check (Web Authentication, section 7.2).

use crate::asymmetric::keys::signing_key;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use conclave_crypto::approval::{is_passkey, verify};
use conclave_crypto::sign::{Input, Scheme, SigningKind};
use conclave_record::Signature;
use conclave_types::sha256;

#[test]
fn a_passkey_is_a_whole_key_of_p256_or_ed25519() {
    for (kind, expected) in [
        (SigningKind::EcdsaP256, true),
        (SigningKind::Ed25519, true),
        (SigningKind::EcdsaP384, false),
    ] {
        let public = signing_key(kind).public_key().spki();
        assert_eq!(is_passkey(&public), expected, "{kind:?}");
        assert!(!is_passkey(&public[..public.len() - 1]), "{kind:?}");
    }
}

#[test]
fn an_assertion_counts_only_from_a_top_page_of_its_relying_party() {
    let key = signing_key(SigningKind::Ed25519);
    let challenge = URL_SAFE_NO_PAD.encode(sha256(b"a statement"));
    // Bit 0 of the flags says that the user was present, and bit 2 that the user was verified.
    for (party, more, flags, touched) in [
        ("kms.example.com", "", 1, Some(true)),
        ("example.com", r#","crossOrigin":false"#, 5, Some(true)),
        ("example.com", "", 4, Some(false)),
        ("example.com", r#","crossOrigin":true"#, 1, None),
        ("ample.com", "", 1, None),
        ("sub.kms.example.com", "", 1, None),
    ] {
        let client_data = format!(
            r#"{{"type":"webauthn.get","challenge":"{challenge}","origin":"https://kms.example.com:8443"{more}}}"#
        );
        let authenticator_data = [&sha256(party.as_bytes())[..], &[flags, 0, 0, 0, 1]].concat();
        let message = [&authenticator_data[..], &sha256(client_data.as_bytes())].concat();
        let signature = Signature {
            ssh: String::new(),
            passkey: key.public_key().spki(),
            client_data: client_data.into_bytes(),
            authenticator_data,
            assertion: key.sign(Scheme::Ed25519, Input::Message(&message)).unwrap(),
        };
        let found = verify(&signature, "a statement").map(|signed| signed.touched);
        assert_eq!(found, touched.map(Some), "{party} {more} {flags}");
    }
}
