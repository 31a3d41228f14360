//! Brings a key from Vault into the cluster. Each step looks at the key first, so a second run goes on where the first has stopped.

use super::comparison::{
    FINGERPRINT, LATEST, TAKEN, check_same, differences, fingerprint, goal, is_deleted,
    is_dispensable, minimums, newest,
};
use super::file::VaultKey;
use crate::error::Error;
use crate::import::wrapping::wrap_for;
use conclave_client::Client;
use conclave_client::v1::import_key_request::Target;
use conclave_client::v1::{self, KeyState};
use conclave_core::Reason;
use conclave_crypto::vault::Stored;
use conclave_proto::vault::{self, CIPHERTEXT_FORMAT, VAULT_FORMAT};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;
use tokio::sync::{Mutex, OnceCell};
use tokio::time::Instant;
use tonic::Code;

/// A job counts against the keyring's limit until its end.
const JOB_SECONDS: i64 = 600;
/// A long move goes on with a new job.
const JOB_RENEWED_AFTER: Duration = Duration::from_secs(400);
const REPLACES: &str = "the unused or deleted key with this name has moved to the keyring's `released/`, and waits for its destruction";
const INCOMPLETE: &str = "the import is not complete, so do not use the key yet. A second run goes on where this one has stopped";
const NO_HMAC: &str = "its HMAC keys stay behind, because the cluster is below level 3";

pub(super) struct Importer<'a> {
    client: &'a Client,
    mount: &'a str,
    writes_vaults_format: bool,
    checked_node: OnceCell<()>,
    job: Mutex<Option<ReusableJob>>,
}

struct ReusableJob {
    asked_at: Instant,
    /// `None` below level 3, where each version needs its own job.
    job: Option<v1::ImportJob>,
}

impl<'a> Importer<'a> {
    pub(super) fn new(client: &'a Client, mount: &'a str, writes_vaults_format: bool) -> Self {
        Self {
            client,
            mount,
            writes_vaults_format,
            checked_node: OnceCell::new(),
            job: Mutex::default(),
        }
    }

    /// Returns the key that has this name of Vault's.
    pub(super) async fn find(&self, name: &str) -> Result<Option<v1::Key>, Error> {
        let request = v1::GetKeyRequest {
            name: vault::key_name(self.mount, name),
            without_waiting: true,
            ..Default::default()
        };
        match self.client.get_key(request).await {
            Err(error) if error.reason() == Reason::KeyNotFound => Ok(None),
            found => Ok(Some(found?)),
        }
    }

    /// Imports a key, and adds to `notes` what the user must know.
    pub(super) async fn import(
        &self,
        name: &str,
        source: &VaultKey,
        notes: &mut Vec<&'static str>,
    ) -> Result<v1::Key, Error> {
        self.checked_node
            .get_or_try_init(|| self.check_node())
            .await?;
        let new = self.creation(name, source);
        let key = match self.find(name).await? {
            Some(key) if key.name != new.name || !is_dispensable(&key) => {
                check_same(&key, source, &new)?;
                self.verify(&key, source).await?;
                key
            }
            other => {
                // Before anything is changed: the cluster must be able to take the key.
                if let (Some(key), Some(_)) = (&other, self.reusable_job().await?) {
                    self.move_aside(key).await?;
                    notes.push(REPLACES);
                }
                let first = self.add_first_version(source, &new).await;
                notes.extend(
                    first
                        .as_ref()
                        .is_err_and(|error| error.reason() == Reason::RegionsPending.as_str())
                        .then_some(INCOMPLETE),
                );
                first?
            }
        };
        let done = self.complete(source, &new, key).await;
        notes.extend(done.is_err().then_some(INCOMPLETE));
        notes.extend(done.iter().flat_map(|key| differences(key, source)));
        let has_hmac_keys = source
            .versions
            .values()
            .any(|version| version.hmac_key.is_some());
        let is_below_level = matches!(*self.job.lock().await, Some(ReusableJob { job: None, .. }));
        notes.extend((has_hmac_keys && is_below_level).then_some(NO_HMAC));
        done
    }

    /// Refuses a node of an earlier release. It would take the versions without checking their numbers, and then fail. This request changes nothing.
    async fn check_node(&self) -> Result<(), Error> {
        let answer = self
            .client
            .update_key(v1::UpdateKeyRequest::default())
            .await;
        if answer.is_err_and(|error| error.code() == Some(Code::Unimplemented)) {
            return Err(Error::NothingDone {
                problem: "the node is too old to check the versions of an import".to_owned(),
                remedy: "upgrade the nodes first",
            });
        }
        Ok(())
    }

    /// Releases the key's name. Without `force`, the node refuses if somebody has used the key meanwhile.
    async fn move_aside(&self, key: &v1::Key) -> Result<v1::Key, Error> {
        let states =
            Vec::from_iter((!is_deleted(key)).then(|| goal(KeyState::DestroyScheduled, vec![0])));
        let request = v1::UpdateKeyRequest {
            states,
            release_name: true,
            expected_revision: key.revision,
            ..update_of(key)
        };
        Ok(self.client.update_key(request).await?)
    }

    /// Fails unless each version that an earlier run has stored has Vault's material of the same number.
    async fn verify(&self, key: &v1::Key, source: &VaultKey) -> Result<(), Error> {
        for (&number, stored) in source.versions.range(..=newest(key)) {
            let wrong = |what| Error::Mismatch {
                problem: format!(
                    "version {number} of key {} {what}, so keep the key in Vault",
                    key.name
                ),
                remedy: TAKEN,
            };
            let here = key.versions.iter().find(|version| version.number == number);
            if here.ok_or_else(|| wrong("is missing"))?.state() == KeyState::Destroyed {
                continue;
            }
            let target = Target::SameAs(v1::VersionName {
                name: key.name.clone(),
                version: number,
            });
            match self.send(stored, target, None).await {
                Err(error) if error.reason() == Reason::MaterialMismatch.as_str() => {
                    return Err(wrong("has other material than in Vault"));
                }
                same => drop(same?),
            }
        }
        Ok(())
    }

    async fn complete(
        &self,
        source: &VaultKey,
        new: &v1::CreateKeyRequest,
        mut key: v1::Key,
    ) -> Result<v1::Key, Error> {
        while newest(&key) < source.latest() {
            key = self.add_next_version(source, &key).await?;
            let states = minimums(&key, source);
            if !states.is_empty() {
                key = self
                    .client
                    .update_key(v1::UpdateKeyRequest {
                        states,
                        ..update_of(&key)
                    })
                    .await?;
            }
        }
        // An earlier run may have left a version that is not the primary one yet, because a region lacked it.
        if key.primary_version < source.latest() {
            key = self.client.update_key(update_of(&key)).await?;
        }
        // A key that exists gets the settings that Vault has now. Even if it has them, the call waits for the regions.
        let mut set_labels = new.labels.clone();
        set_labels.retain(|label, value| key.labels.get(label) != Some(value));
        let is_withdrawn = !source.is_export
            && !source.settings.deletion_allowed
            && key.labels.contains_key(vault::DELETION_ALLOWED);
        let request = v1::UpdateKeyRequest {
            states: minimums(&key, source),
            rotation_period: new
                .rotation_period
                .filter(|_| key.rotation_period.is_none()),
            set_labels,
            remove_labels: Vec::from_iter(is_withdrawn.then(|| vault::DELETION_ALLOWED.to_owned())),
            ..update_of(&key)
        };
        Ok(self.client.update_key(request).await?)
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

    /// Creates the key. The cluster makes a version that the file lacks, so that the later versions get their numbers.
    async fn add_first_version(
        &self,
        source: &VaultKey,
        new: &v1::CreateKeyRequest,
    ) -> Result<v1::Key, Error> {
        match source.versions.get(&1) {
            Some(stored) => self.send(stored, Target::Key(new.clone()), None).await,
            None => Ok(self.client.create_key(new.clone()).await?),
        }
    }

    /// Like [`Self::add_first_version`]. The node refuses if the version would get another number.
    async fn add_next_version(&self, source: &VaultKey, key: &v1::Key) -> Result<v1::Key, Error> {
        let (name, number) = (key.name.clone(), newest(key) + 1);
        let expected = Some(v1::NextVersion {
            key_id: key.key_id.clone(),
            number,
        });
        let added = if let Some(stored) = source.versions.get(&number) {
            self.send(stored, Target::VersionOf(name), expected).await
        } else {
            let request = v1::RotateKeyRequest {
                name,
                expected,
                ..Default::default()
            };
            self.client.rotate_key(request).await.map_err(Error::from)
        };
        match added {
            Err(error) if error.reason() == Reason::KeyChanged.as_str() => {
                Err(Error::NothingDone {
                    problem: error.to_string(),
                    remedy: TAKEN,
                })
            }
            added => added,
        }
    }

    async fn send(
        &self,
        stored: &Stored,
        target: Target,
        expected: Option<v1::NextVersion>,
    ) -> Result<v1::Key, Error> {
        let (import_job_id, wrapped_key) = self.wrap(stored).await?;
        let (request_id, target) = (Vec::new(), Some(target));
        let request = v1::ImportKeyRequest {
            request_id,
            import_job_id,
            wrapped_key,
            expected,
            target,
        };
        Ok(self.client.import_key(request).await?)
    }

    /// Returns the job's id, and the wrapped material.
    async fn wrap(&self, stored: &Stored) -> Result<(Vec<u8>, Vec<u8>), Error> {
        let path = Path::new("the key from Vault");
        if let Some(job) = self.reusable_job().await? {
            let whole = stored.join().expect("no key is near the limit");
            return Ok((job.import_job_id.clone(), wrap_for(&job, path, &whole)?));
        }
        let job = self.client.create_import_job(self.new_job(false)).await?;
        let wrapped = wrap_for(&job, path, &stored.material)?;
        Ok((job.import_job_id, wrapped))
    }

    async fn reusable_job(&self) -> Result<Option<v1::ImportJob>, Error> {
        let mut known = self.job.lock().await;
        if let Some(kept) = known
            .as_ref()
            .filter(|kept| kept.asked_at.elapsed() < JOB_RENEWED_AFTER)
        {
            return Ok(kept.job.clone());
        }
        let asked_at = Instant::now();
        let job = match self.client.create_import_job(self.new_job(true)).await {
            Err(error) if error.reason() == Reason::AboveLevel => None,
            // A node of an earlier release ignores the field.
            job => Some(job?).filter(|job| job.reusable),
        };
        Ok(known.insert(ReusableJob { asked_at, job }).job.clone())
    }

    fn new_job(&self, reusable: bool) -> v1::CreateImportJobRequest {
        v1::CreateImportJobRequest {
            keyring: self.mount.split('/').next().unwrap_or_default().to_owned(),
            lifetime: Some(prost_types::Duration {
                seconds: JOB_SECONDS,
                nanos: 0,
            }),
            reusable,
            ..Default::default()
        }
    }
}

/// Returns an update that changes nothing, and fails if another key has got the name.
fn update_of(key: &v1::Key) -> v1::UpdateKeyRequest {
    v1::UpdateKeyRequest {
        name: key.name.clone(),
        expected_key_id: key.key_id.clone(),
        ..Default::default()
    }
}
