//! OpenSSL agrees on the same secrets. It opens what is encrypted here, and what it encrypts opens here.

use crate::asymmetric::agreement::key;
use crate::asymmetric::desk::{Desk, OAEP_SHA256};
use crate::asymmetric::encryption::decrypting;
use crate::asymmetric::keys::{RSA_SIZES, rsa_material};
use conclave_crypto::agree::AgreementKind;
use conclave_crypto::oaep::{EncryptingKey, OaepHash};

/// OpenSSL uses SHA-1 if no hash is given.
const OAEP_SHA1: &str = "-pkeyopt rsa_padding_mode:oaep";

#[test]
fn openssl_agrees_upon_the_same_secret() {
    for (kind, before, behind) in [
        (
            AgreementKind::X25519,
            "302e020100300506032b656e04220420",
            "",
        ),
        (
            AgreementKind::EcdhP256,
            "30310201010420",
            "a00a06082a8648ce3d030107",
        ),
    ] {
        let (own, peer) = (key(kind, &[7; 32]), key(kind, &[8; 32]));
        let (before, behind) = (hex::decode(before).unwrap(), hex::decode(behind).unwrap());
        let der = [before.as_slice(), &[8; 32], &behind].concat();
        let desk = Desk::with_private(&der);
        assert_eq!(desk.public_pem(), peer.public_key().pem());
        desk.write("public.pem", own.public_key().pem());
        desk.run("pkeyutl -derive -inkey private.pem -peerkey public.pem -out secret");
        let shared = own.agree(peer.public_key()).ok().unwrap();
        assert_eq!(shared.expose(), desk.read("secret"));
    }
}

#[test]
fn openssl_and_this_open_each_others_ciphertexts() {
    let hashes = [(OaepHash::Sha256, OAEP_SHA256), (OaepHash::Sha1, OAEP_SHA1)];
    let cases = RSA_SIZES.into_iter();
    for (size, (hash, oaep)) in cases.flat_map(|size| hashes.map(|it| (size, it))) {
        let key = decrypting(size).with_hash(hash);
        let desk = Desk::with_private(rsa_material(size).expose());
        desk.write("public.pem", key.public_key().pem());
        let options = format!("{oaep} -in input -out output");

        desk.write("input", b"attack at dawn");
        desk.run(&format!(
            "pkeyutl -encrypt -pubin -inkey public.pem {options}"
        ));
        let plaintext = key.decrypt(&desk.read("output")).ok().unwrap();
        assert_eq!(plaintext.expose(), b"attack at dawn");

        let encrypting = EncryptingKey::new(key.public_key()).ok().unwrap();
        let encrypting = encrypting.with_hash(hash);
        desk.write("input", encrypting.encrypt(b"retreat").unwrap());
        desk.run(&format!("pkeyutl -decrypt -inkey private.pem {options}"));
        assert_eq!(desk.read("output"), b"retreat");
    }
}
