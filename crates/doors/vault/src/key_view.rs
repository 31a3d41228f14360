//! A key as Vault's clients see it. The door stores nothing: Vault's settings are states of versions, and labels.

use crate::error::{DoorError, Result};
use crate::params::Params;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_proto::v1::{Algorithm, Key, KeyState, KeyVersion, Origin, PublicKey};
use conclave_proto::vault::{
    self, CIPHERTEXT_FORMAT, DELETION_ALLOWED, KEY_SIZE, MIN_AVAILABLE_VERSION,
    MIN_ENCRYPTION_VERSION, TYPES, VAULT_FORMAT,
};
use serde_json::{Map, Value, json};

/// The algorithm of an HMAC key of each `key_size`.
pub(crate) const HMAC_SIZES: [(u32, Algorithm); 3] = [
    (32, Algorithm::HmacSha256),
    (48, Algorithm::HmacSha384),
    (64, Algorithm::HmacSha512),
];
/// In these states, a key or a version decrypts and verifies.
const USABLE: [KeyState; 2] = [KeyState::Active, KeyState::Suspended];
/// Vault shows these public keys without the `SubjectPublicKeyInfo` around them.
const RAW_BYTES: [(Algorithm, usize); 4] = [
    (Algorithm::Ed25519, 32),
    (Algorithm::MlDsa44, 1_312),
    (Algorithm::MlDsa65, 1_952),
    (Algorithm::MlDsa87, 2_592),
];

pub(crate) fn read_type(params: &mut Params) -> Result<Algorithm> {
    let Some(name) = params.text("type")? else {
        return Ok(Algorithm::Aes256Gcm);
    };
    vault::algorithm_of(&name).ok_or(DoorError::NotOffered(
        "this key type: choose aes128-gcm96, aes256-gcm96, chacha20-poly1305, xchacha20-poly1305, ed25519, ecdsa-p256, ecdsa-p384, \
         ecdsa-p521, rsa-2048, rsa-3072, rsa-4096, mldsa-44, mldsa-65, mldsa-87 or hmac",
    ))
}

/// An algorithm without a row keeps our name.
pub(crate) fn type_name(algorithm: Algorithm) -> String {
    if let Some(row) = TYPES.iter().find(|row| row.1 == algorithm) {
        return row.0.to_owned();
    }
    let name = algorithm.as_str_name().trim_start_matches("ALGORITHM_");
    name.to_ascii_lowercase().replace('_', "-")
}

pub(crate) fn lacks(algorithm: Algorithm, operation: &'static str) -> DoorError {
    let key_type = type_name(algorithm);
    DoorError::Purpose {
        key_type,
        operation,
    }
}

pub(crate) fn is_cipher(algorithm: Algorithm) -> bool {
    use Algorithm::{Aes128Gcm, Aes256Gcm, Chacha20Poly1305, Xchacha20Poly1305};
    [
        Aes128Gcm,
        Aes256Gcm,
        Algorithm::Aes256GcmSiv,
        Chacha20Poly1305,
        Xchacha20Poly1305,
    ]
    .contains(&algorithm)
}

pub(crate) fn is_rsa(algorithm: Algorithm) -> bool {
    [Algorithm::Rsa2048, Algorithm::Rsa3072, Algorithm::Rsa4096].contains(&algorithm)
}

pub(crate) fn signs(algorithm: Algorithm) -> bool {
    use Algorithm::{EcdsaP256, EcdsaP384, EcdsaP521, EcdsaSecp256k1};
    is_rsa(algorithm)
        || RAW_BYTES.iter().any(|row| row.0 == algorithm)
        || [EcdsaP256, EcdsaP384, EcdsaP521, EcdsaSecp256k1].contains(&algorithm)
}

pub(crate) fn is_derived(key: &Key) -> bool {
    matches!(key.origin(), Origin::VaultDerived | Origin::VaultConvergent)
}

pub(crate) fn is_from_vault(key: &Key) -> bool {
    key.origin() == Origin::Vault || is_derived(key)
}

pub(crate) fn writes_vaults_format(key: &Key) -> bool {
    let is_chosen = key
        .labels
        .get(CIPHERTEXT_FORMAT)
        .is_some_and(|it| it == VAULT_FORMAT);
    is_from_vault(key) && (is_chosen || key.origin() == Origin::VaultConvergent)
}

pub(crate) fn is_deleted(key: &Key) -> bool {
    matches!(
        key.state(),
        KeyState::DestroyScheduled | KeyState::Destroyed
    )
}

pub(crate) fn is_deletion_allowed(key: &Key) -> bool {
    key.labels
        .get(DELETION_ALLOWED)
        .is_some_and(|it| it == "true")
}

pub(crate) fn min_decryption_version(key: &Key) -> u32 {
    first_version(key, &USABLE)
}

/// 0 means that there is no such setting.
pub(crate) fn min_encryption_version(key: &Key) -> u32 {
    let first_active = first_version(key, &[KeyState::Active]);
    if min_decryption_version(key) < first_active {
        return first_active;
    }
    first_active.min(noted_number(key, MIN_ENCRYPTION_VERSION))
}

/// 0 if the key was never trimmed. A trimmed version counts again if its destruction is taken back.
pub(crate) fn min_available_version(key: &Key) -> u32 {
    // A key that was moved from Vault begins with a placeholder for each version that Vault had trimmed.
    let first_moved = key.versions.iter().position(|it| it.imported);
    let placeholders = first_moved.filter(|_| is_from_vault(key)).unwrap_or(0);
    let mut versions = key.versions.iter().skip(placeholders);
    let first =
        versions.find(|it| !matches!(it.state(), KeyState::DestroyScheduled | KeyState::Destroyed));
    noted_number(key, MIN_AVAILABLE_VERSION).min(first.map_or(u32::MAX, |it| it.number))
}

/// Checks a caller's `key_version`. Returns 0 for the primary version.
pub(crate) fn encrypting_version(key: &Key, asked: u32) -> Result<u32> {
    if asked == 0 || asked == key.primary_version {
        Ok(0)
    } else if asked < min_encryption_version(key) {
        Err(DoorError::BelowMinEncryption)
    } else {
        Ok(asked)
    }
}

/// 0 if the key lacks the label.
pub(crate) fn noted_number(key: &Key, label: &str) -> u32 {
    let noted = key.labels.get(label);
    noted.and_then(|it| it.parse().ok()).unwrap_or(0)
}

/// The oldest first. Clients trust each public key that they see, so a stopped or compromised version is left out.
pub(crate) fn shown_versions(key: &Key) -> impl DoubleEndedIterator<Item = &KeyVersion> {
    let is_shown = |it: &&KeyVersion| USABLE.contains(&key.state()) && USABLE.contains(&it.state());
    key.versions.iter().filter(is_shown)
}

pub(crate) fn public_text(public: &PublicKey) -> String {
    match RAW_BYTES.iter().find(|row| row.0 == public.algorithm()) {
        Some((_, bytes)) => STANDARD.encode(public.der.rchunks(*bytes).next().unwrap_or_default()),
        None => public.pem.clone(),
    }
}

pub(crate) fn public_version(version: &KeyVersion, public: &PublicKey) -> Value {
    json!({
        "certificate_chain": "",
        "creation_time": version.created_at.unwrap_or_default().to_string(),
        "name": type_name(public.algorithm()).replace("ecdsa-p", "P-"),
        "public_key": public_text(public),
    })
}

/// `name` is the name in the path, which can be an alias.
pub(crate) fn describe(name: &str, key: &Key, versions: Map<String, Value>) -> Value {
    let algorithm = key.algorithm();
    let encrypts = is_cipher(algorithm) || (is_rsa(algorithm) && is_from_vault(key));
    let mut view = json!({
        "allow_plaintext_backup": false,
        "auto_rotate_period": key.rotation_period.map_or(0, |it| it.seconds),
        "deletion_allowed": is_deletion_allowed(key),
        "derived": is_derived(key),
        "exportable": false,
        "imported_key": key.versions.iter().any(|it| it.imported),
        "latest_version": key.primary_version,
        "min_available_version": min_available_version(key),
        "min_decryption_version": min_decryption_version(key),
        "min_encryption_version": min_encryption_version(key),
        "name": name,
        "soft_deleted": false,
        "supports_decryption": encrypts,
        "supports_derivation": is_cipher(algorithm),
        "supports_encryption": encrypts,
        "supports_signing": signs(algorithm),
        "type": type_name(algorithm),
    });
    view["keys"] = versions.into();
    if view["imported_key"] == true {
        view["imported_key_allow_rotation"] = (!key.labels.contains_key(vault::NO_ROTATION)).into();
    }
    if let Some((size, _)) = HMAC_SIZES.iter().find(|row| row.1 == algorithm) {
        view["key_size"] = noted_number(key, KEY_SIZE).max(*size).into();
    }
    if is_derived(key) {
        let is_convergent = key.origin() == Origin::VaultConvergent;
        view["kdf"] = "hkdf_sha256".into();
        view["convergent_encryption"] = is_convergent.into();
        if is_convergent {
            // To Vault's clients: the newest method.
            view["convergent_encryption_version"] = (-1).into();
        }
    }
    view
}

fn first_version(key: &Key, states: &[KeyState]) -> u32 {
    let found = key.versions.iter().find(|it| states.contains(&it.state()));
    found.map_or(key.primary_version, |it| it.number)
}
