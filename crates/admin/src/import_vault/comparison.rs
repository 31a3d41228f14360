//! What a key here and a key from Vault say about each other.

use super::file::VaultKey;
use crate::error::Error;
use conclave_client::v1::{self, KeyState};
use conclave_core::sha256;
use conclave_crypto::vault::Stored;
use zeroize::Zeroizing;

/// Shows to a second run that the key is the same.
pub(super) const FINGERPRINT: &str = "vault.fingerprint";
/// `VERSION:FINGERPRINT` of the latest version, for a key whose oldest version Vault has trimmed since.
pub(super) const LATEST: &str = "vault.latest-fingerprint";
pub(super) const TAKEN: &str = "import the key under another name; or save what the key here has encrypted, run `conclave key destroy` and `conclave key release-name`, and import again";

/// Whether nothing depends on a key, so that an import may take its name.
pub(super) fn is_dispensable(key: &v1::Key) -> bool {
    // Others may have the public half, and encrypt with it or trust it.
    let algorithm = conclave_core::Algorithm::from_number(key.algorithm);
    let is_pair = algorithm.is_none_or(|algorithm| algorithm.purpose().has_public_key());
    let is_unused = key
        .versions
        .iter()
        .all(|version| version.uses == 0 && !version.imported)
        && key.aliases.is_empty()
        && !key.shared
        && !is_pair;
    // Rules on labels would miss the new key.
    let is_plain = key.protection() != v1::Protection::Hsm
        && key.labels.keys().all(|label| label.starts_with("vault."));
    // A second run must not bring back a key that somebody has ended here.
    is_plain
        && !key.labels.contains_key(FINGERPRINT)
        && (is_deleted(key) || (is_unused && key.state() == KeyState::Active))
}

/// Refuses a key here that cannot take more of Vault's versions, whatever their material is.
pub(super) fn check_open(key: &v1::Key, is_in_vault: impl Fn(u32) -> bool) -> Result<(), Error> {
    if is_deleted(key) {
        return Err(Error::NothingDone {
            problem: format!("key {} was deleted here", key.name),
            remedy: "to import it again, first run `conclave key release-name`",
        });
    }
    match key
        .versions
        .iter()
        .find(|version| !version.imported && is_in_vault(version.number))
    {
        Some(version) => Err(Error::NothingDone {
            problem: format!(
                "Vault and Conclave have each made their own version {} of key {}",
                version.number, key.name
            ),
            remedy: TAKEN,
        }),
        None => Ok(()),
    }
}

/// Says where the key here differs from the key in Vault. An import loosens nothing, so it only names these differences.
pub(super) fn differences(
    key: &v1::Key,
    source: &VaultKey,
) -> impl Iterator<Item = &'static str> + use<> {
    let settings = &source.settings;
    let is_stopped = |version: &v1::KeyVersion| {
        let may_be_suspended = version.state() == KeyState::Suspended
            && version.number < settings.min_encryption_version;
        version.number >= settings.min_decryption_version
            && version.state() != KeyState::Active
            && !may_be_suspended
    };
    let all = [
        (
            key.state() != KeyState::Active,
            "it is not ACTIVE here, and stays so",
        ),
        (
            key.primary_version > source.latest(),
            "it has a later version here, which Vault lacks",
        ),
        (
            key.primary_version < source.latest(),
            "its latest version is not the primary one yet, because a region lacks it",
        ),
        (
            key.versions.iter().any(|version| {
                source.versions.contains_key(&version.number) && is_stopped(version)
            }),
            "versions that Vault uses are stopped here: if you want them, lower the minimum in the key's config",
        ),
        (
            !source.is_export
                && key.rotation_period.map_or(0, |period| period.seconds)
                    != settings.auto_rotate_period,
            "it keeps another rotation period than in Vault",
        ),
    ];
    all.into_iter()
        .filter_map(|(applies, text)| applies.then_some(text))
}

pub(super) fn fingerprint(name: &str, (number, version): (&u32, &Stored)) -> String {
    let hashed = Zeroizing::new(
        [
            FINGERPRINT.as_bytes(),
            name.as_bytes(),
            &number.to_be_bytes(),
            version.material.expose(),
        ]
        .concat(),
    );
    hex::encode(&sha256(&hashed)[..16])
}

pub(super) fn is_deleted(key: &v1::Key) -> bool {
    matches!(
        key.state(),
        KeyState::DestroyScheduled | KeyState::Destroyed
    )
}

/// Refuses a key that was not imported from this one.
pub(super) fn check_same(
    key: &v1::Key,
    source: &VaultKey,
    new: &v1::CreateKeyRequest,
) -> Result<(), Error> {
    let shares_latest = key.labels.get(LATEST).and_then(|label| {
        let (number, noted) = label.split_once(':')?;
        Some(
            fingerprint(
                &new.name,
                source.versions.get_key_value(&number.parse().ok()?)?,
            ) == noted,
        )
    });
    let is_same =
        shares_latest.unwrap_or_else(|| key.labels.get(FINGERPRINT) == new.labels.get(FINGERPRINT));
    if !is_deleted(key) && (!is_same || (key.origin, key.algorithm) != (new.origin, new.algorithm))
    {
        return Err(Error::NothingDone {
            problem: format!(
                "key {} exists, and was not imported from this key with these options",
                key.name
            ),
            remedy: TAKEN,
        });
    }
    check_open(key, |number| source.versions.contains_key(&number))
}

/// Returns the states that keep out of use here what Vault would not use.
pub(super) fn minimums(key: &v1::Key, source: &VaultKey) -> Vec<v1::StateGoal> {
    let (mut disabled, mut suspended) = (Vec::new(), Vec::new());
    for version in key
        .versions
        .iter()
        .filter(|version| version.number < source.latest().min(key.primary_version))
    {
        let is_stopped = version.number < source.settings.min_decryption_version
            || !source.versions.contains_key(&version.number);
        if is_stopped && matches!(version.state(), KeyState::Active | KeyState::Suspended) {
            disabled.push(version.number);
        } else if version.number < source.settings.min_encryption_version
            && version.state() == KeyState::Active
        {
            suspended.push(version.number);
        }
    }
    let goals = [
        goal(KeyState::Disabled, disabled),
        goal(KeyState::Suspended, suspended),
    ];
    goals
        .into_iter()
        .filter(|goal| !goal.versions.is_empty())
        .collect()
}

pub(super) fn goal(state: KeyState, versions: Vec<u32>) -> v1::StateGoal {
    let (state, force) = (state.into(), false);
    v1::StateGoal {
        state,
        versions,
        force,
    }
}

/// Returns the number of the last version. This may be above the primary version, while a region lacks it.
pub(super) fn newest(key: &v1::Key) -> u32 {
    key.versions.last().map_or(0, |version| version.number)
}
