//! Imports private keys from OpenSSL, and exports private keys to it.

use crate::asymmetric::desk::Desk;
use crate::asymmetric::keys::material;
use conclave_crypto::sign::{SigningKey, SigningKind, export, import};
use conclave_crypto::{CryptoError, PrivateMaterial};

/// Options for `openssl genpkey`.
fn options(kind: SigningKind) -> Option<&'static str> {
    match kind {
        SigningKind::Ed25519 => Some("ED25519"),
        SigningKind::EcdsaP256 => Some("EC -pkeyopt ec_paramgen_curve:P-256"),
        SigningKind::EcdsaP384 => Some("EC -pkeyopt ec_paramgen_curve:P-384"),
        SigningKind::EcdsaP521 => Some("EC -pkeyopt ec_paramgen_curve:P-521"),
        SigningKind::EcdsaK256 => Some("EC -pkeyopt ec_paramgen_curve:secp256k1"),
        SigningKind::Rsa2048 => Some("RSA -pkeyopt rsa_keygen_bits:2048"),
        SigningKind::Rsa3072 => Some("RSA -pkeyopt rsa_keygen_bits:3072"),
        // Slow, and no other code path.
        SigningKind::Rsa4096
        | SigningKind::MlDsa44
        | SigningKind::MlDsa65
        | SigningKind::MlDsa87 => None,
    }
}

/// Returns a key that OpenSSL made, as PKCS#8 in DER, and its public half in PEM.
fn made_by_openssl(kind: SigningKind) -> Option<(PrivateMaterial, String)> {
    let (options, desk) = (options(kind)?, Desk::empty());
    desk.run(&format!("genpkey -algorithm {options} -out private.pem"));
    desk.run("pkcs8 -topk8 -nocrypt -outform DER -in private.pem -out private.der");
    let der = PrivateMaterial::from_slice(&desk.read("private.der"));
    Some((der.ok()?, desk.public_pem()))
}

#[test]
fn keys_of_openssl_are_imported_and_of_no_other_kind() {
    for kind in SigningKind::ALL {
        let Some((key, public)) = made_by_openssl(kind) else {
            continue;
        };
        let stored = import(kind, &key).ok().unwrap();
        let signing = SigningKey::new(kind, &stored).ok().unwrap();
        assert_eq!(signing.public_key().pem(), public);
        for other in SigningKind::ALL.into_iter().filter(|other| *other != kind) {
            let refused = import(other, &key).err();
            assert!(
                matches!(
                    refused,
                    Some(CryptoError::PrivateKey { .. } | CryptoError::RsaParameters)
                ),
                "{} as {}: {refused:?}",
                kind.name(),
                other.name()
            );
        }
    }
}

#[test]
fn exported_keys_are_read_by_openssl_and_come_back() {
    for kind in SigningKind::ALL {
        let stored = material(kind);
        let exported = export(kind, &stored).ok().unwrap();
        let again = import(kind, &exported).ok().unwrap();
        assert!(again.expose() == stored.expose(), "{}", kind.name());
        if !kind.is_pkcs8() {
            assert!(exported.expose() == stored.expose(), "the seed as it is");
            continue;
        }
        let signing = SigningKey::new(kind, &stored).ok().unwrap();
        let told = Desk::with_private(exported.expose()).public_pem();
        assert_eq!(told, signing.public_key().pem());
    }
}

#[test]
fn what_is_no_key_is_refused() {
    for kind in SigningKind::ALL {
        for bytes in [&[7_u8; 31][..], &[7; 33], &[0x30; 200]] {
            let nothing = PrivateMaterial::from_slice(bytes).ok().unwrap();
            assert!(import(kind, &nothing).is_err(), "{}", kind.name());
        }
    }
}
