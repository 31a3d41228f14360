//! The settings of a key in Vault: whether the key can move, and what it loses.

use conclave_client::v1::{Algorithm, Origin};
use conclave_core::Purpose;
use conclave_proto::vault;
use serde::Deserialize;
use std::collections::BTreeMap;

/// What a key is not, for the text `FILE is not …`.
pub(super) type Expected = &'static str;

pub(super) const TYPE: Expected = "a key of a type that Conclave has: aes128-gcm96, aes256-gcm96, chacha20-poly1305, xchacha20-poly1305, \
    ed25519, ecdsa-p256, ecdsa-p384, ecdsa-p521, rsa, mldsa or hmac";
pub(super) const HKDF: &str = "hkdf_sha256";

/// The members of the answer to `keys/NAME`.
#[derive(Default, Deserialize)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "Vault has them")]
pub(super) struct Settings {
    #[serde(rename = "type")]
    pub(super) key_type: String,
    pub(super) derived: bool,
    pub(super) kdf: String,
    pub(super) convergent_encryption: bool,
    /// 1 and 2 are the older methods. Newer keys have it in each version.
    pub(super) convergent_encryption_version: i32,
    pub(super) soft_deleted: bool,
    pub(super) exportable: bool,
    pub(super) allow_plaintext_backup: bool,
    pub(super) deletion_allowed: bool,
    pub(super) imported_key: bool,
    pub(super) imported_key_allow_rotation: bool,
    /// In seconds.
    pub(super) auto_rotate_period: i64,
    pub(super) min_decryption_version: u32,
    pub(super) min_encryption_version: u32,
    pub(super) min_available_version: u32,
    pub(super) key_size: u32,
    pub(super) keys: BTreeMap<String, serde_json::Value>,
    #[serde(skip)]
    pub(super) has_certificate: bool,
}

impl Settings {
    /// Refuses a key that would not work here as it does in Vault.
    pub(super) fn algorithm(&self) -> Result<Algorithm, Expected> {
        let algorithm = vault::algorithm_of(&self.key_type).ok_or(TYPE)?;
        let purpose = conclave_core::Algorithm::from_number(algorithm.into())
            .map(conclave_core::Algorithm::purpose);
        Err(match () {
            () if self.soft_deleted => {
                "a key in service: it is soft-deleted, so restore it in Vault first"
            }
            () if self.derived && purpose != Some(Purpose::Encrypt) => {
                "a key that Conclave can derive from: it derives only keys for encryption"
            }
            () if self.derived && self.kdf != HKDF => {
                "a key that Vault derives by HKDF: Conclave does not know the older method"
            }
            () if self.convergent_encryption
                && (0..3).contains(&self.convergent_encryption_version) =>
            {
                "a key with convergent encryption of version 3: Conclave does not know the older methods"
            }
            () => return Ok(algorithm),
        })
    }

    pub(super) fn origin(&self) -> Origin {
        match (self.derived, self.convergent_encryption) {
            (true, true) => Origin::VaultConvergent,
            (true, false) => Origin::VaultDerived,
            (false, _) => Origin::Vault,
        }
    }

    pub(super) fn labels(&self) -> impl Iterator<Item = (String, String)> {
        let numbers = [
            (
                vault::MIN_DECRYPTION_VERSION,
                self.min_decryption_version,
                1,
            ),
            (
                vault::MIN_ENCRYPTION_VERSION,
                self.min_encryption_version,
                0,
            ),
            (vault::MIN_AVAILABLE_VERSION, self.min_available_version, 0),
            (vault::KEY_SIZE, self.key_size, 32),
        ];
        let numbers = numbers
            .into_iter()
            .filter(|(_, number, default)| number > default);
        let flags = [
            (vault::DELETION_ALLOWED, self.deletion_allowed),
            (
                vault::NO_ROTATION,
                self.imported_key && !self.imported_key_allow_rotation,
            ),
        ];
        let flags = flags
            .into_iter()
            .filter(|flag| flag.1)
            .map(|(label, _)| (label.to_owned(), "true".to_owned()));
        numbers
            .map(|(label, number, _)| (label.to_owned(), number.to_string()))
            .chain(flags)
    }

    /// Says what the key loses, beside what every key loses: the export in clear, and the times at which its versions were made.
    pub(super) fn losses(&self) -> Vec<&'static str> {
        let has_chain = |version: &serde_json::Value| {
            version["certificate_chain"]
                .as_str()
                .is_some_and(|chain| !chain.is_empty())
        };
        let all = [
            (
                self.has_certificate || self.keys.values().any(has_chain),
                "its certificate chain stays behind",
            ),
            (
                self.auto_rotate_period > 0,
                "its rotation period begins again: let only one side rotate, because the other cannot decrypt under a new version",
            ),
            (
                self.key_type.starts_with("rsa"),
                "new PSS signatures have a salt as long as the hash, and ciphertexts with padding_scheme=pkcs1v15 do not decrypt",
            ),
            (
                self.convergent_encryption,
                "it no longer encrypts with associated_data",
            ),
        ];
        all.into_iter()
            .filter_map(|(applies, loss)| applies.then_some(loss))
            .collect()
    }
}
