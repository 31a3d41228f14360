//! OpenSSL verifies the signatures that are made here, and its signatures verify here.

use crate::asymmetric::desk::Desk;
use crate::asymmetric::keys::{material, schemes, signing_key};
use conclave_crypto::sign::{EcdsaForm, Hash, Input, Scheme, SigningKind, VerifyingKey};

const MESSAGE: &[u8] = b"attack at dawn";
const PSS: &str = "-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest";
const KINDS: [SigningKind; 8] = [
    SigningKind::Ed25519,
    SigningKind::EcdsaP256,
    SigningKind::EcdsaP384,
    SigningKind::EcdsaP521,
    SigningKind::EcdsaK256,
    SigningKind::Rsa2048,
    SigningKind::Rsa3072,
    SigningKind::Rsa4096,
];

/// A private key as OpenSSL reads it: RFC 8410, RFC 5915 (without the public half) or RFC 5208.
fn private_der(kind: SigningKind) -> Vec<u8> {
    let material = material(kind);
    let frame = |before: &str, behind: &str| {
        let (before, behind) = (hex::decode(before).unwrap(), hex::decode(behind).unwrap());
        [before.as_slice(), material.expose(), &behind].concat()
    };
    match kind {
        SigningKind::Ed25519 => frame("302e020100300506032b657004220420", ""),
        SigningKind::EcdsaP256 => frame("30310201010420", "a00a06082a8648ce3d030107"),
        SigningKind::EcdsaP384 => frame("303e0201010430", "a00706052b81040022"),
        SigningKind::EcdsaP521 => frame("30500201010442", "a00706052b81040023"),
        SigningKind::EcdsaK256 => frame("302e0201010420", "a00706052b8104000a"),
        SigningKind::Rsa2048
        | SigningKind::Rsa3072
        | SigningKind::Rsa4096
        | SigningKind::MlDsa44
        | SigningKind::MlDsa65
        | SigningKind::MlDsa87 => material.expose().to_vec(),
    }
}

/// With the private key, our public half of it, and the message.
fn desk_for(kind: SigningKind) -> Desk {
    let desk = Desk::with_private(&private_der(kind));
    desk.write("public.pem", signing_key(kind).public_key().pem());
    desk.write("message", MESSAGE);
    desk
}

fn sign(desk: &Desk, kind: SigningKind, scheme: Scheme) -> Vec<u8> {
    desk.run(&match options(kind, scheme) {
        None => "pkeyutl -sign -inkey private.pem -rawin -in message -out sig".to_owned(),
        Some(options) => format!("dgst {options} -sign private.pem -out sig message"),
    });
    desk.read("sig")
}

fn verifies(desk: &Desk, kind: SigningKind, scheme: Scheme, signature: &[u8]) -> bool {
    desk.write("sig", signature);
    let command = match options(kind, scheme) {
        None => "pkeyutl -verify -pubin -inkey public.pem -rawin -in message -sigfile sig".into(),
        Some(options) => format!("dgst {options} -verify public.pem -signature sig message"),
    };
    desk.attempt(&command).status.success()
}

/// Options for `openssl dgst`. `None` for schemes that this command does not support.
fn options(kind: SigningKind, scheme: Scheme) -> Option<String> {
    let (hash, padding) = match scheme {
        Scheme::Ed25519 | Scheme::MlDsa(_) => return None,
        Scheme::Ecdsa(_) if matches!(kind, SigningKind::EcdsaP256 | SigningKind::EcdsaK256) => {
            (Hash::Sha256, "")
        }
        Scheme::Ecdsa(_) if kind == SigningKind::EcdsaP521 => (Hash::Sha512, ""),
        Scheme::Ecdsa(_) => (Hash::Sha384, ""),
        Scheme::RsaPkcs1(hash) => (hash, ""),
        Scheme::RsaPss(hash) => (hash, PSS),
    };
    let hash = match hash {
        Hash::Sha256 => "-sha256",
        Hash::Sha384 => "-sha384",
        Hash::Sha512 => "-sha512",
    };
    Some(format!("{hash} {padding}"))
}

/// OpenSSL supports ECDSA signatures only in DER.
fn common_schemes(kind: SigningKind) -> Vec<Scheme> {
    let mut schemes = schemes(kind);
    schemes.retain(|scheme| *scheme != Scheme::Ecdsa(EcdsaForm::Raw));
    schemes
}

#[test]
fn public_keys_are_those_of_openssl() {
    for kind in KINDS {
        let expected = desk_for(kind).public_pem();
        assert_eq!(signing_key(kind).public_key().pem(), expected, "{kind:?}");
    }
}

#[test]
fn openssl_verifies_what_is_signed_here() {
    for kind in KINDS {
        let (desk, key) = (desk_for(kind), signing_key(kind));
        for scheme in common_schemes(kind) {
            let mut signature = key.sign(scheme, Input::Message(MESSAGE)).unwrap();
            assert!(verifies(&desk, kind, scheme, &signature), "{scheme:?}");
            *signature.last_mut().unwrap() ^= 1;
            assert!(!verifies(&desk, kind, scheme, &signature), "{scheme:?}");
        }
    }
}

#[test]
fn what_openssl_signs_verifies_here() {
    for kind in KINDS {
        let (desk, key) = (desk_for(kind), signing_key(kind));
        let key = VerifyingKey::new(kind, key.public_key()).ok().unwrap();
        for scheme in common_schemes(kind) {
            let signature = sign(&desk, kind, scheme);
            let verified = key.verify(scheme, Input::Message(MESSAGE), &signature);
            assert_eq!(verified, Ok(()), "{scheme:?}");
        }
    }
}
