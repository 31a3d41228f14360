//! Reads an export or a backup of a key of Vault's transit engine. An error says what was expected, and repeats nothing of the file.

use super::settings::{Expected, HKDF, Settings, TYPE};
use conclave_client::v1::Algorithm;
use conclave_core::Protection;
use conclave_core::algorithm::Mechanism;
use conclave_core::limits::VERSIONS_PER_KEY_MAX;
use conclave_crypto::import::fits;
use conclave_crypto::vault::Stored;
use conclave_crypto::{KeyMaterial, PrivateMaterial};
use conclave_input::encoded::from_base64;
use conclave_input::{Bytes, Input, Material};
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::collections::BTreeMap;
use zeroize::Zeroize as _;

const FORM: Expected =
    "Vault's answer to transit/backup or transit/export, as `vault read -format=json` prints it";
const MATERIAL: Expected =
    "a whole key: some version lacks its private half, or does not fit the key's type";
/// The types by their numbers in a backup. Vault and OpenBao agree up to 9.
#[rustfmt::skip]
const TYPES: [&str; 10] = [
    "aes256-gcm96", "ecdsa-p256", "ed25519", "rsa-2048", "rsa-4096", "chacha20-poly1305", "ecdsa-p384", "ecdsa-p521", "aes128-gcm96", "rsa-3072",
];
/// A longer number is a part of a key.
const SHORT_NUMBER_DIGITS_MAX: usize = 19;

pub struct VaultKey {
    pub(super) algorithm: Algorithm,
    /// Not empty. It lacks the versions that Vault has trimmed, or has left out of an export.
    pub(super) versions: BTreeMap<u32, Stored>,
    pub(super) settings: Settings,
    /// An export has no settings, and no HMAC keys.
    pub(super) is_export: bool,
}

#[derive(Deserialize)]
struct Secret(String);

impl Drop for Secret {
    fn drop(&mut self) {
        self.0.zeroize();
    }
}

#[derive(Deserialize)]
struct VaultResponse {
    data: Data,
}

#[derive(Deserialize)]
struct Data {
    backup: Option<Secret>,
    #[serde(default)]
    keys: BTreeMap<u32, Secret>,
    #[serde(default, rename = "type")]
    kind: String,
}

#[derive(Deserialize)]
struct Backup {
    policy: Policy,
    archived_keys: Option<Archive>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "Vault has them")]
struct Policy {
    keys: BTreeMap<u32, Entry>,
    #[serde(rename = "type")]
    kind: usize,
    /// Only a key of the type `hmac` has it.
    key_size: u32,
    derived: bool,
    kdf: u8,
    convergent_encryption: bool,
    convergent_version: i32,
    soft_deleted: bool,
    deletion_allowed: bool,
    #[serde(rename = "Imported")]
    imported: bool,
    #[serde(rename = "AllowImportedKeyRotation")]
    allows_rotation: bool,
    /// In nanoseconds.
    auto_rotate_period: i64,
    min_decryption_version: u32,
    min_encryption_version: u32,
    /// The version of the archive's first entry.
    min_available_version: u32,
}

#[derive(Deserialize)]
struct Archive {
    keys: Vec<Entry>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Entry {
    key: Option<Secret>,
    hmac_key: Option<Secret>,
    ec_d: Option<Secret>,
    ec_x: Option<Secret>,
    ec_y: Option<Secret>,
    rsa_key: Option<Rsa>,
    public_key: String,
    convergent_version: i32,
    certificate_chain: Option<Vec<IgnoredAny>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Rsa {
    n: Secret,
    e: u32,
    d: Secret,
    primes: [Secret; 2],
}

impl VaultKey {
    /// Reads Vault's answer. The error completes "FILE is not".
    pub fn parse(text: &[u8], is_derived: bool, wants_hmac: bool) -> Result<Self, &'static str> {
        let VaultResponse { data } = serde_json::from_slice(text).map_err(|_| FORM)?;
        let key = match data.backup {
            Some(backup) => Self::of_backup(&quote_long_numbers(&decode(&backup)?), wants_hmac)?,
            None if data.keys.is_empty() => return Err(FORM),
            None => {
                let key_type = if wants_hmac {
                    "hmac".to_owned()
                } else {
                    data.kind
                };
                let settings = Settings {
                    key_type,
                    derived: is_derived,
                    kdf: HKDF.to_owned(),
                    ..Settings::default()
                };
                let entries = data.keys.into_iter().map(|(number, key)| {
                    (
                        number,
                        Entry {
                            key: Some(key),
                            ..Entry::default()
                        },
                    )
                });
                Self {
                    is_export: true,
                    ..Self::new(settings, entries)?
                }
            }
        };
        if is_derived && !key.settings.derived {
            return Err("a derived key: omit --derived");
        }
        Ok(key)
    }

    pub(super) fn latest(&self) -> u32 {
        *self.versions.keys().last().expect("a key has a version")
    }

    fn of_backup(json: &[u8], wants_hmac: bool) -> Result<Self, Expected> {
        let Backup {
            policy,
            archived_keys,
        } = serde_json::from_slice(json).map_err(|_| FORM)?;
        let key_type = match policy.kind {
            _ if wants_hmac || policy.key_size > 0 => "hmac",
            // Vault has `hmac` and a CMAC at these numbers.
            11 => "xchacha20-poly1305",
            12..=14
                if policy
                    .keys
                    .values()
                    .all(|entry| !entry.public_key.is_empty()) =>
            {
                ["mldsa-44", "mldsa-65", "mldsa-87"][policy.kind - 12]
            }
            number => TYPES.get(number).ok_or(TYPE)?,
        };
        let archived = (policy.min_available_version..u32::MAX)
            .zip(archived_keys.into_iter().flat_map(|archive| archive.keys));
        // The archive has an empty entry for version 0.
        let mut entries: BTreeMap<_, _> = archived
            .filter(|(number, _)| *number > 0)
            .chain(policy.keys)
            .collect();
        let methods = entries.values().map(|entry| {
            if entry.convergent_version == 0 {
                policy.convergent_version
            } else {
                entry.convergent_version
            }
        });
        // Of a key of the type `hmac`, Vault uses only `key`.
        let is_second = wants_hmac && policy.key_size == 0;
        let settings = Settings {
            key_type: key_type.to_owned(),
            derived: policy.derived && !is_second,
            kdf: if policy.kdf == 1 { HKDF } else { "" }.to_owned(),
            convergent_encryption: policy.convergent_encryption && !is_second,
            convergent_encryption_version: methods.min().unwrap_or_default(),
            soft_deleted: policy.soft_deleted,
            deletion_allowed: policy.deletion_allowed,
            imported_key: policy.imported,
            imported_key_allow_rotation: policy.allows_rotation,
            auto_rotate_period: policy.auto_rotate_period / 1_000_000_000,
            min_decryption_version: policy.min_decryption_version,
            min_encryption_version: policy.min_encryption_version,
            min_available_version: policy.min_available_version,
            key_size: policy.key_size,
            has_certificate: entries.values().any(|entry| {
                entry
                    .certificate_chain
                    .as_ref()
                    .is_some_and(|chain| !chain.is_empty())
            }),
            ..Settings::default()
        };
        for entry in entries.values_mut().filter(|_| key_type == "hmac") {
            let second = entry.hmac_key.take();
            if is_second {
                entry.key = second;
            }
        }
        Self::new(settings, entries.into_iter())
    }

    fn new(
        settings: Settings,
        entries: impl Iterator<Item = (u32, Entry)>,
    ) -> Result<Self, Expected> {
        let (algorithm, mut versions) = (settings.algorithm()?, BTreeMap::new());
        for (number, entry) in entries {
            if !(1..=VERSIONS_PER_KEY_MAX).contains(&number) {
                return Err("a key whose versions have numbers from 1 to 10,000");
            }
            let hmac_key = entry
                .hmac_key
                .as_ref()
                .map(|secret| KeyMaterial::from_slice(&decode(secret)?).map_err(|_| FORM));
            versions.insert(
                number,
                Stored {
                    material: entry.material(algorithm).ok_or(MATERIAL)?,
                    hmac_key: hmac_key.transpose()?,
                },
            );
        }
        if versions.is_empty() {
            return Err(FORM);
        }
        Ok(Self {
            algorithm,
            versions,
            settings,
            is_export: false,
        })
    }
}

impl Entry {
    /// Returns the material in the form that `ImportKey` takes.
    fn material(&self, algorithm: Algorithm) -> Option<PrivateMaterial> {
        let known = conclave_core::Algorithm::from_number(algorithm.into())?;
        let bytes = match (&self.key, &self.rsa_key) {
            (Some(pem), _) if pem.0.contains("-----") => {
                Input::new("", pem.0.as_bytes()).private_key().ok()?
            }
            // The seed, and then the public key.
            (Some(pair), _) if algorithm == Algorithm::Ed25519 => Material::ed25519(
                decode(pair)
                    .ok()
                    .filter(|pair| pair.len() == 64)?
                    .first_chunk()?,
            ),
            (Some(key), _) => decode(key).ok()?,
            (
                None,
                Some(Rsa {
                    n,
                    e,
                    d,
                    primes: [p, q],
                }),
            ) => Material::rsa([&n.0, &e.to_string(), &d.0, &p.0, &q.0])?,
            (None, None) => {
                let Mechanism::Sign(kind) = known.mechanism() else {
                    return None;
                };
                Material::ecdsa(
                    kind.seed_bytes()?,
                    [
                        &self.ec_d.as_ref()?.0,
                        &self.ec_x.as_ref()?.0,
                        &self.ec_y.as_ref()?.0,
                    ],
                )?
            }
        };
        PrivateMaterial::from_slice(&bytes)
            .ok()
            .filter(|material| fits(known, Protection::Software, material))
    }
}

fn decode(base64: &Secret) -> Result<Bytes, Expected> {
    from_base64(&base64.0).ok_or(FORM)
}

/// Puts quotes around the numbers of a key. Go writes them without quotes, and `serde_json` would round them.
fn quote_long_numbers(json: &[u8]) -> Bytes {
    // The buffer never grows, so it leaves no copy behind.
    let mut quoted = Bytes::new(Vec::with_capacity(json.len() + json.len() / 8));
    let (mut in_text, mut is_escaped) = (false, false);
    for run in json.chunk_by(|a, b| a.is_ascii_digit() && b.is_ascii_digit()) {
        let quote: &[u8] = if !in_text && run.len() > SHORT_NUMBER_DIGITS_MAX {
            b"\""
        } else {
            b""
        };
        quoted.extend([quote, run, quote].into_iter().flatten());
        in_text ^= run == b"\"" && !is_escaped;
        is_escaped = run == b"\\" && !is_escaped;
    }
    quoted
}
