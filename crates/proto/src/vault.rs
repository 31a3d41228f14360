//! How a key keeps the name and the settings that it has in Vault. The compatible API, the node and `conclave key import-vault`
//! agree on this (docs/integrations/vault-transit.md).

use crate::v1::Algorithm;
use sha2::{Digest as _, Sha256};

/// The label with the key's name in Vault, if its own name differs.
pub const NAME: &str = "vault.name";
pub const DELETION_ALLOWED: &str = "vault.deletion-allowed";
/// With any value, Vault's clients cannot rotate the key: its material was imported without `allow_rotation`.
pub const NO_ROTATION: &str = "vault.no-rotation";
// The states enforce the minimums. But they cannot show whether a minimum or an operator has stopped a version.
pub const MIN_DECRYPTION_VERSION: &str = "vault.min-decryption-version";
pub const MIN_ENCRYPTION_VERSION: &str = "vault.min-encryption-version";
pub const MIN_AVAILABLE_VERSION: &str = "vault.min-available-version";
/// The length of an HMAC key that is not as long as its hash.
pub const KEY_SIZE: &str = "vault.key-size";
/// With the value [`VAULT_FORMAT`], a key from Vault writes Vault's own format.
pub const CIPHERTEXT_FORMAT: &str = "vault.ciphertext-format";
pub const VAULT_FORMAT: &str = "vault";

/// Vault's names of key types. A name creates the algorithm of its first row.
#[rustfmt::skip]
pub const TYPES: [(&str, Algorithm); 17] = [
    ("aes256-gcm96",       Algorithm::Aes256Gcm),
    ("aes128-gcm96",       Algorithm::Aes128Gcm),
    ("chacha20-poly1305",  Algorithm::Chacha20Poly1305),
    ("xchacha20-poly1305", Algorithm::Xchacha20Poly1305),
    ("ed25519",            Algorithm::Ed25519),
    ("ecdsa-p256",         Algorithm::EcdsaP256),
    ("ecdsa-p384",         Algorithm::EcdsaP384),
    ("ecdsa-p521",         Algorithm::EcdsaP521),
    ("rsa-2048",           Algorithm::Rsa2048),
    ("rsa-3072",           Algorithm::Rsa3072),
    ("rsa-4096",           Algorithm::Rsa4096),
    ("mldsa-44",           Algorithm::MlDsa44),
    ("mldsa-87",           Algorithm::MlDsa87),
    ("mldsa-65",           Algorithm::MlDsa65),
    ("hmac",               Algorithm::HmacSha256),
    ("hmac",               Algorithm::HmacSha384),
    ("hmac",               Algorithm::HmacSha512),
];

/// A mount ends before the first of these segments.
#[rustfmt::skip]
pub const OPERATIONS: &[&str] = &[
    "backup", "byok-export", "cache-config", "config", "data", "datakey", "decrypt", "delete", "derive-key", "destroy", "encrypt", "export",
    "hash", "hmac", "keys", "metadata", "random", "restore", "rewrap", "sign", "undelete", "verify", "wrapping_key",
];

const SEGMENT_BYTES_MAX: usize = 63;

/// Whether Vault's clients can reach keys under this path.
pub fn is_mount(path: &str) -> bool {
    let mut segments = path.split('/');
    !matches!(segments.next(), Some("sys" | "auth")) && !segments.any(|it| OPERATIONS.contains(&it))
}
const KEPT_CHARS: usize = 28;

pub fn algorithm_of(key_type: &str) -> Option<Algorithm> {
    TYPES.iter().find(|row| row.0 == key_type).map(|row| row.1)
}

/// Our name for a key of a mount. A name that cannot be a segment becomes its beginning, `--`, and half of its SHA-256. Stored names
/// depend on this, so it can never change.
pub fn key_name(mount: &str, name: &str) -> String {
    if name.len() <= SEGMENT_BYTES_MAX && !name.starts_with('_') {
        return format!("{mount}/{name}");
    }
    let kept: String = name.chars().take(KEPT_CHARS).collect();
    let hash = hex::encode(Sha256::digest(name));
    format!(
        "{mount}/{}{kept}--{hash:.32}",
        if name.starts_with('_') { "x" } else { "" }
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The hashes are those of `sha256sum`.
    #[test]
    fn only_names_that_do_not_fit_are_changed() {
        let longest = "k".repeat(63);
        assert_eq!(key_name("a/b", &longest), format!("a/b/{longest}"));
        assert_eq!(
            key_name("m", "_k"),
            "m/x_k--4542731793f3a8758b747fa3b8b1a5fa"
        );
        assert_eq!(
            key_name("m", &"k".repeat(255)),
            format!("m/{}--767527047c4621915da44b8a2aa3165e", "k".repeat(28))
        );
    }
}
