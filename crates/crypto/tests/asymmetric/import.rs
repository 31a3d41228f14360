//! The forms of imported material, as `wrapped_key` in docs/reference/key.md lists them.

use crate::asymmetric::keys::material;
use conclave_crypto::PrivateMaterial;
use conclave_crypto::import::{fits, takes};
use conclave_crypto::sign::{SigningKind, export};
use conclave_types::Algorithm;
use conclave_types::Protection::{Hsm, Software};

#[test]
fn raw_material_has_the_length_that_the_advice_names() {
    for (algorithm, protection, min, max, what) in [
        (Algorithm::Aes128Gcm, Software, 16, 16, "key"),
        (Algorithm::Aes256Gcm, Hsm, 32, 32, "key"),
        (Algorithm::HmacSha256, Hsm, 32, 32, "key"),
        (Algorithm::HmacSha384, Hsm, 48, 48, "key"),
        (Algorithm::HmacSha512, Hsm, 64, 64, "key"),
        (Algorithm::HmacSha512, Software, 32, 512, "key"),
        (Algorithm::MlDsa44, Software, 32, 32, "seed"),
        (Algorithm::MlKem768, Software, 64, 64, "seed"),
        (Algorithm::X25519, Software, 32, 32, "private key"),
    ] {
        let fitting = [min - 1, min, max, max + 1].map(|bytes| {
            let material = PrivateMaterial::from_slice(&vec![7; bytes]).unwrap();
            fits(algorithm, protection, &material)
        });
        assert_eq!(fitting, [false, true, true, false], "{algorithm:?}");
        let advice = takes(algorithm, protection);
        assert!(
            advice.contains(&format!("{min} bytes of the {what}")),
            "{algorithm:?}: {advice}"
        );
    }
}

#[test]
fn other_private_keys_come_as_pkcs8() {
    for (algorithm, kind) in [
        (Algorithm::Ed25519, SigningKind::Ed25519),
        (Algorithm::EcdsaP256, SigningKind::EcdsaP256),
        (Algorithm::EcdhP256, SigningKind::EcdsaP256),
    ] {
        let raw = material(kind);
        assert!(fits(algorithm, Software, &export(kind, &raw).unwrap()));
        assert!(!fits(algorithm, Software, &raw));
        assert!(takes(algorithm, Software).contains("PKCS#8"));
    }
}
