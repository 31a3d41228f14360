//! Brings a key from Vault into the cluster. Each step looks at the key first, so a second run goes on where the first has stopped.

use super::file::VaultKey;
use crate::commands::import::wrap_for;
use crate::error::CliError;
use conclave_client::Client;
use conclave_client::v1::import_key_request::Target;
use conclave_client::v1::{self, KeyState};
use conclave_core::algorithm::Mechanism;
use conclave_core::{Reason, sha256};
use conclave_crypto::vault::Stored;
use conclave_proto::vault::{self, CIPHERTEXT_FORMAT, VAULT_FORMAT};
use std::collections::BTreeMap;
use std::path::Path;
use tokio::sync::OnceCell;
use zeroize::Zeroizing;

/// Shows to a second run that the key is the same.
pub(super) const FINGERPRINT: &str = "vault.fingerprint";
/// `VERSION:FINGERPRINT` of the latest version, for a key whose oldest version Vault has trimmed since.
const LATEST: &str = "vault.latest-fingerprint";
/// A job counts against the keyring's limit until its end.
const JOB_SECONDS: i64 = 600;
const MOUNT_JOB_SECONDS: i64 = 3_600;
const REPLACES: &str = "the unused or deleted key with this name has moved to the keyring's `released/`, and waits for its destruction";
const TAKEN: &str = "import the key under another name; or save what the key here has encrypted, run `conclave key destroy` and `conclave key release-name`, and import again";
const INCOMPLETE: &str = "the import is not complete, so do not use the key yet. A second run goes on where this one has stopped";
const NO_HMAC: &str = "its HMAC keys stay behind, because the cluster is below level 3";

pub(super) struct Importer<'a> {
    client: &'a Client,
    mount: &'a str,
    writes_vaults_format: bool,
    job_seconds: i64,
    /// `None` below level 3, where each version needs its own job.
    job: OnceCell<Option<v1::ImportJob>>,
}

/// Whether nothing depends on a key, so that an import may take its name.
pub(super) fn is_dispensable(key: &v1::Key) -> bool {
    // Others may have encrypted with the public half.
    let algorithm = conclave_core::Algorithm::from_number(key.algorithm);
    let receives = algorithm.is_none_or(|it| {
        matches!(it.mechanism(), Mechanism::Receive(_))
            || (it.signing_rsa().is_some() && key.origin() == v1::Origin::Vault)
    });
    let is_unused = key.versions.iter().all(|it| it.uses == 0 && !it.imported)
        && key.aliases.is_empty()
        && !receives;
    // A second run must not bring back a key that somebody has ended here.
    !key.labels.contains_key(FINGERPRINT)
        && (is_deleted(key) || (is_unused && key.state() == KeyState::Active))
}

/// Refuses a key here that cannot take more of Vault's versions, whatever their material is.
pub(super) fn check_open(key: &v1::Key, is_in_vault: impl Fn(u32) -> bool) -> Result<(), CliError> {
    if is_deleted(key) {
        return Err(CliError::NothingDone {
            problem: format!("key {} was deleted here", key.name),
            remedy: "to import it again, first run `conclave key release-name`",
        });
    }
    match key
        .versions
        .iter()
        .find(|it| !it.imported && is_in_vault(it.number))
    {
        Some(it) => Err(CliError::NothingDone {
            problem: format!(
                "Vault and Conclave have each made their own version {} of key {}",
                it.number, key.name
            ),
            remedy: TAKEN,
        }),
        None => Ok(()),
    }
}

/// Where the key here differs from the key in Vault. An import loosens nothing, so it only names these differences.
fn differences(key: &v1::Key, source: &VaultKey) -> impl Iterator<Item = &'static str> + use<> {
    let settings = &source.settings;
    let is_stopped = |it: &v1::KeyVersion| {
        let may_be_suspended =
            it.state() == KeyState::Suspended && it.number < settings.min_encryption_version;
        it.number >= settings.min_decryption_version
            && it.state() != KeyState::Active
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
            key.versions
                .iter()
                .any(|it| source.versions.contains_key(&it.number) && is_stopped(it)),
            "versions that Vault uses are stopped here: if you want them, lower the minimum in the key's config",
        ),
        (
            !source.is_export
                && key.rotation_period.map_or(0, |it| it.seconds) != settings.auto_rotate_period,
            "it keeps another rotation period than in Vault",
        ),
    ];
    all.into_iter()
        .filter_map(|(applies, text)| applies.then_some(text))
}

fn fingerprint(name: &str, (number, version): (&u32, &Stored)) -> String {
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

fn is_deleted(key: &v1::Key) -> bool {
    matches!(
        key.state(),
        KeyState::DestroyScheduled | KeyState::Destroyed
    )
}

impl<'a> Importer<'a> {
    pub(super) fn new(client: &'a Client, mount: &'a str, writes_vaults_format: bool) -> Self {
        Self {
            client,
            mount,
            writes_vaults_format,
            job_seconds: JOB_SECONDS,
            job: OnceCell::new(),
        }
    }

    pub(super) fn for_many_keys(self) -> Self {
        Self {
            job_seconds: MOUNT_JOB_SECONDS,
            ..self
        }
    }

    /// The key that has this name of Vault's.
    pub(super) async fn find(&self, name: &str) -> Result<Option<v1::Key>, CliError> {
        let request = v1::GetKeyRequest {
            name: vault::key_name(self.mount, name),
            ..Default::default()
        };
        match self.client.get_key(request).await {
            Err(error) if error.reason() == Reason::KeyNotFound => Ok(None),
            found => Ok(Some(found?)),
        }
    }

    /// Adds to `notes` what the user must know.
    pub(super) async fn import(
        &self,
        name: &str,
        source: &VaultKey,
        notes: &mut Vec<&'static str>,
    ) -> Result<v1::Key, CliError> {
        let new = self.creation(name, source);
        let key = match self.find(name).await? {
            Some(key) if key.name != new.name || !is_dispensable(&key) => key,
            other => {
                // Before anything is changed: the cluster must be able to take the key.
                if let (Some(key), Some(_)) = (&other, self.reusable_job().await?) {
                    self.move_aside(key).await?;
                    notes.push(REPLACES);
                }
                self.add_version(source, &new, 1).await?
            }
        };
        check_same(&key, source, &new)?;
        let done = self.complete(source, &new, key).await;
        notes.extend(done.is_err().then_some(INCOMPLETE));
        notes.extend(done.iter().flat_map(|it| differences(it, source)));
        let has_hmac_keys = source.versions.values().any(|it| it.hmac_key.is_some());
        notes.extend((has_hmac_keys && matches!(self.job.get(), Some(None))).then_some(NO_HMAC));
        done
    }

    /// Without `force`, the node refuses if somebody has used the key meanwhile.
    async fn move_aside(&self, key: &v1::Key) -> Result<(), CliError> {
        let name = key.name.clone();
        if !is_deleted(key) {
            self.client
                .schedule_key_destruction(v1::ScheduleKeyDestructionRequest {
                    name: name.clone(),
                    ..Default::default()
                })
                .await?;
        }
        let released = self
            .client
            .release_key_name(v1::ReleaseKeyNameRequest {
                name: name.clone(),
                ..Default::default()
            })
            .await;
        if released.is_err() && !is_deleted(key) {
            let request = || v1::TransitionRequest {
                name: name.clone(),
                ..Default::default()
            };
            if self.client.cancel_key_destruction(request()).await?.state() == KeyState::Disabled {
                self.client.enable_key(request()).await?;
            }
        }
        Ok(released.map(drop)?)
    }

    async fn complete(
        &self,
        source: &VaultKey,
        new: &v1::CreateKeyRequest,
        mut key: v1::Key,
    ) -> Result<v1::Key, CliError> {
        loop {
            key = self.set_minimums(key, source).await?;
            if key.primary_version >= source.latest() {
                break;
            }
            key = self
                .add_version(source, new, key.primary_version + 1)
                .await?;
        }
        // A key that exists gets the settings that Vault has now.
        let (name, mut set) = (key.name.clone(), new.labels.clone());
        set.retain(|label, value| key.labels.get(label) != Some(value));
        let is_withdrawn = !source.is_export
            && !source.settings.deletion_allowed
            && key.labels.contains_key(vault::DELETION_ALLOWED);
        let remove = Vec::from_iter(is_withdrawn.then(|| vault::DELETION_ALLOWED.to_owned()));
        if !set.is_empty() || is_withdrawn {
            key = self
                .client
                .update_key_labels(v1::UpdateKeyLabelsRequest {
                    name: name.clone(),
                    set,
                    remove,
                    ..Default::default()
                })
                .await?;
        }
        if new.rotation_period.is_some() && key.rotation_period.is_none() {
            key = self
                .client
                .set_key_rotation(v1::SetKeyRotationRequest {
                    name,
                    rotation_period: new.rotation_period,
                    ..Default::default()
                })
                .await?;
        }
        Ok(key)
    }

    fn creation(&self, name_in_vault: &str, source: &VaultKey) -> v1::CreateKeyRequest {
        let name = vault::key_name(self.mount, name_in_vault);
        let (oldest, latest) = source
            .versions
            .first_key_value()
            .zip(source.versions.last_key_value())
            .expect("a key has a version");
        let mut labels: BTreeMap<_, _> = source.settings.labels().collect();
        labels.insert(FINGERPRINT.to_owned(), fingerprint(&name, oldest));
        labels.insert(
            LATEST.to_owned(),
            format!("{}:{}", latest.0, fingerprint(&name, latest)),
        );
        if name.rsplit('/').next() != Some(name_in_vault) {
            labels.insert(vault::NAME.to_owned(), name_in_vault.to_owned());
        }
        if self.writes_vaults_format {
            labels.insert(CIPHERTEXT_FORMAT.to_owned(), VAULT_FORMAT.to_owned());
        }
        let seconds = source.settings.auto_rotate_period;
        v1::CreateKeyRequest {
            name,
            algorithm: source.algorithm.into(),
            origin: source.settings.origin().into(),
            rotation_period: (seconds > 0).then_some(prost_types::Duration { seconds, nanos: 0 }),
            labels,
            ..Default::default()
        }
    }

    /// The cluster makes a version that the file lacks, so that the later versions get their numbers.
    async fn add_version(
        &self,
        source: &VaultKey,
        new: &v1::CreateKeyRequest,
        number: u32,
    ) -> Result<v1::Key, CliError> {
        let name = new.name.clone();
        let (stored, target) = match (source.versions.get(&number), number) {
            (None, 1) => return Ok(self.client.create_key(new.clone()).await?),
            (None, _) => {
                return Ok(self
                    .client
                    .rotate_key(v1::RotateKeyRequest {
                        name,
                        ..Default::default()
                    })
                    .await?);
            }
            (Some(stored), 1) => (stored, Target::Key(new.clone())),
            (Some(stored), _) => (stored, Target::VersionOf(name)),
        };
        let (import_job_id, wrapped_key) = self.wrap(stored).await?;
        let key = self
            .client
            .import_key(v1::ImportKeyRequest {
                request_id: Vec::new(),
                wrapped_key,
                import_job_id,
                target: Some(target),
            })
            .await?;
        if key.primary_version != number {
            let problem = format!(
                "somebody else added a version to key {}, so its version numbers differ from Vault's",
                key.name
            );
            return Err(CliError::Usage {
                problem,
                remedy: "import the key under another name",
            });
        }
        Ok(key)
    }

    /// Returns the job's id, and the wrapped material.
    async fn wrap(&self, stored: &Stored) -> Result<(Vec<u8>, Vec<u8>), CliError> {
        let path = Path::new("the key from Vault");
        if let Some(job) = self.reusable_job().await? {
            let whole = stored.join().expect("no key is near the limit");
            return Ok((job.import_job_id.clone(), wrap_for(job, path, &whole)?));
        }
        let job = self
            .client
            .create_import_job(self.new_job(JOB_SECONDS, false))
            .await?;
        let wrapped = wrap_for(&job, path, &stored.material)?;
        Ok((job.import_job_id, wrapped))
    }

    async fn reusable_job(&self) -> Result<Option<&v1::ImportJob>, CliError> {
        let create = async || match self
            .client
            .create_import_job(self.new_job(self.job_seconds, true))
            .await
        {
            Err(error) if error.reason() == Reason::AboveLevel => Ok(None),
            // A node of an earlier release ignores the field.
            job => job.map(|it| it.reusable.then_some(it)),
        };
        Ok(self.job.get_or_try_init(create).await?.as_ref())
    }

    fn new_job(&self, seconds: i64, reusable: bool) -> v1::CreateImportJobRequest {
        v1::CreateImportJobRequest {
            keyring: self.mount.split('/').next().unwrap_or_default().to_owned(),
            lifetime: Some(prost_types::Duration { seconds, nanos: 0 }),
            reusable,
            ..Default::default()
        }
    }

    /// What Vault would not use stays out of use here.
    async fn set_minimums(&self, mut key: v1::Key, source: &VaultKey) -> Result<v1::Key, CliError> {
        let older = key
            .versions
            .iter()
            .filter(|it| it.number < source.latest().min(key.primary_version));
        for (version, state) in older.map(|it| (it.number, it.state())).collect::<Vec<_>>() {
            let request = v1::TransitionRequest {
                request_id: Vec::new(),
                name: key.name.clone(),
                version,
            };
            let is_stopped = version < source.settings.min_decryption_version
                || !source.versions.contains_key(&version);
            if is_stopped && matches!(state, KeyState::Active | KeyState::Suspended) {
                key = self.client.disable_key(request).await?;
            } else if version < source.settings.min_encryption_version && state == KeyState::Active
            {
                key = self.client.suspend_key(request).await?;
            }
        }
        Ok(key)
    }
}

fn check_same(
    key: &v1::Key,
    source: &VaultKey,
    new: &v1::CreateKeyRequest,
) -> Result<(), CliError> {
    let shares_latest = key.labels.get(LATEST).and_then(|it| {
        let (number, noted) = it.split_once(':')?;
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
        return Err(CliError::NothingDone {
            problem: format!(
                "key {} exists, and was not imported from this key with these options",
                key.name
            ),
            remedy: TAKEN,
        });
    }
    check_open(key, |number| source.versions.contains_key(&number))
}
