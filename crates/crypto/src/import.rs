//! The form in which each algorithm's material is imported. Nodes explain it in errors, and the command line checks it before an import.

use crate::limits::HMAC_KEY_BYTES;
use crate::{PrivateMaterial, sign};
use conclave_types::algorithm::{AgreementKind, Hash, Mechanism, ReceivingKind};
use conclave_types::{Algorithm, Protection};

/// Describes the bytes to wrap for an import, for error messages.
pub fn takes(algorithm: Algorithm, protection: Protection) -> &'static str {
    match (algorithm.mechanism(), protection) {
        // HSMs refuse keys that are shorter than the hash.
        (Mechanism::Mac(Hash::Sha384), Protection::Hsm) => "the 48 bytes of the key",
        (Mechanism::Mac(Hash::Sha512), Protection::Hsm) => "the 64 bytes of the key",
        (Mechanism::Mac(_), Protection::Software) => "the 32 bytes of the key, or up to 512",
        (Mechanism::Aes128Gcm, _) => "the 16 bytes of the key",
        (
            Mechanism::Aes256Gcm
            | Mechanism::Aes256GcmSiv
            | Mechanism::ChaCha20Poly1305
            | Mechanism::XChaCha20Poly1305
            | Mechanism::Mac(_),
            _,
        ) => "the 32 bytes of the key",
        (Mechanism::Sign(kind), _) if !kind.is_pkcs8() => "the 32 bytes of the seed",
        (Mechanism::Receive(ReceivingKind::MlKem(_)), _) => "the 64 bytes of the seed",
        (Mechanism::Receive(ReceivingKind::Agree(AgreementKind::X25519)), _) => {
            "the 32 bytes of the private key"
        }
        (Mechanism::Sign(_) | Mechanism::Receive(_), _) => "the private key as PKCS#8 in DER",
    }
}

/// Whether the material is what [`takes`] describes.
pub fn fits(algorithm: Algorithm, protection: Protection, material: &PrivateMaterial) -> bool {
    let bytes = material.expose().len();
    match (algorithm.mechanism(), protection) {
        (Mechanism::Mac(hash), Protection::Hsm) => bytes == hash.bytes(),
        (Mechanism::Mac(_), Protection::Software) => HMAC_KEY_BYTES.contains(&bytes),
        (Mechanism::Aes128Gcm, _) => bytes == 16,
        (
            Mechanism::Aes256Gcm
            | Mechanism::Aes256GcmSiv
            | Mechanism::ChaCha20Poly1305
            | Mechanism::XChaCha20Poly1305,
            _,
        ) => bytes == 32,
        (Mechanism::Sign(kind), _) => sign::import(kind, material).is_ok(),
        (Mechanism::Receive(ReceivingKind::MlKem(_)), _) => bytes == 64,
        (Mechanism::Receive(kind), _) => match kind.as_signing() {
            Some(kind) => sign::import(kind, material).is_ok(),
            None => bytes == 32,
        },
    }
}
