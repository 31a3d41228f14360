//! Google Cloud KMS. A version has no labels, but it names its import job. So the job's name says which version of ours it brings.
//! All keys of a key ring share one job for each version number and day.

use super::{
    Access, Cloud, Known, MARK, Original, all_pages, known_or_new, last_part, time,
    unknown_algorithm,
};
use crate::error::{Fault, Result, chain, stuck, unless};
use crate::limits::{LOOK_PAUSE, LOOKS_MAX, STATEMENT_BYTES_MAX};
use crate::plan::{self, Change};
use crate::quota::{Failure, Quota};
use async_trait::async_trait;
use conclave_client::v1::{
    Algorithm, Attestation, CloudCopy, ExportMethod, GooglePlace, RemoteState, Sighting,
    VersionSighting,
};
use flate2::read::GzDecoder;
use google_cloud_gax::retry_policy::NeverRetry;
use google_cloud_kms_v1::client::KeyManagementService;
use google_cloud_kms_v1::model::crypto_key::CryptoKeyPurpose as Purpose;
use google_cloud_kms_v1::model::crypto_key_version::{
    CryptoKeyVersionAlgorithm as Kind, CryptoKeyVersionState as State,
};
use google_cloud_kms_v1::model::import_job::{ImportJobState, ImportMethod};
use google_cloud_kms_v1::model::{
    CryptoKey, CryptoKeyVersion, CryptoKeyVersionTemplate, ImportJob, ProtectionLevel,
};
use google_cloud_wkt::FieldMask;
use rustls::pki_types::SubjectPublicKeyInfoDer;
use rustls::pki_types::pem::PemObject as _;
use std::io::Read as _;
use std::time::UNIX_EPOCH;
use tokio::time::sleep;

const JOB: &str = "conclave-version-";
const SYMMETRIC: &str = "GOOGLE_SYMMETRIC_ENCRYPTION";

pub(super) struct Google {
    kms: KeyManagementService,
    key_ring: String,
    reads: Quota,
    writes: Quota,
}

impl Google {
    pub(super) async fn connect(place: &GooglePlace, access: &Access) -> Result<Self> {
        let kms = KeyManagementService::builder()
            .with_retry_policy(NeverRetry)
            .build()
            .await;
        Ok(Self {
            kms: kms.map_err(|it| {
                stuck(format!(
                    "the bridge has no identity for Google: {}",
                    chain(&it)
                ))
            })?,
            key_ring: format!(
                "projects/{}/locations/{}/keyRings/{}",
                place.project, place.region, place.key_ring
            ),
            reads: Quota::new(300, access.quota_percent),
            writes: Quota::new(60, access.quota_percent),
        })
    }

    /// A job lasts three days.
    async fn job(&self, version: u32) -> Result<ImportJob> {
        let id = format!(
            "{JOB}{version}-{}",
            UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() / 86_400
        );
        let name = format!("{}/importJobs/{id}", self.key_ring);
        for look in 0..LOOKS_MAX {
            match unless(
                Fault::NotFound,
                self.reads
                    .call("GetImportJob", || {
                        self.kms.get_import_job().set_name(&name).send()
                    })
                    .await,
            )? {
                Some(job) if job.state == ImportJobState::Active => return Ok(job),
                Some(_) => sleep(LOOK_PAUSE * (1 << look)).await,
                None => {
                    let job = ImportJob::new()
                        .set_import_method(ImportMethod::RsaOaep4096Sha256Aes256)
                        .set_protection_level(ProtectionLevel::Hsm);
                    let create = self
                        .kms
                        .create_import_job()
                        .set_parent(&self.key_ring)
                        .set_import_job_id(&id)
                        .set_import_job(job);
                    unless(
                        Fault::Exists,
                        self.writes
                            .call("CreateImportJob", || create.clone().send())
                            .await,
                    )?;
                }
            }
        }
        Err(stuck(format!(
            "import job {id} is not ready yet: the bridge will try again"
        )))
    }
}

#[async_trait]
impl Cloud for Google {
    async fn list(&self, known: &Known) -> Result<Vec<Sighting>> {
        let page = |token: String| async move {
            let list = self
                .kms
                .list_crypto_keys()
                .set_parent(&self.key_ring)
                .set_page_size(1_000)
                .set_page_token(token);
            let page = self
                .reads
                .call("ListCryptoKeys", || list.clone().send())
                .await?;
            Ok((page.crypto_keys, page.next_page_token))
        };
        Ok(all_pages(page)
            .await?
            .iter()
            .map(|it| sighting(it, known_or_new(known, it.name.clone())))
            .collect())
    }

    async fn inspect(
        &self,
        listed: &Sighting,
        copy: Option<&CloudCopy>,
    ) -> Result<Option<Sighting>> {
        if !listed.id.starts_with(&format!("{}/", self.key_ring)) {
            return Ok(None);
        }
        let mut seen = listed.clone();
        // The list of this round has all that people need to know. A step needs the key as it is now.
        if copy.is_some_and(crate::plan::has_work) {
            let found = self
                .reads
                .call("GetCryptoKey", || {
                    self.kms.get_crypto_key().set_name(&listed.id).send()
                })
                .await;
            let Some(key) = unless(Fault::NotFound, found)? else {
                return Ok(None);
            };
            seen = sighting(&key, seen);
        }
        let page = |token: String| async move {
            let list = self
                .kms
                .list_crypto_key_versions()
                .set_parent(&listed.id)
                .set_page_size(1_000)
                .set_page_token(token);
            let page = self
                .reads
                .call("ListCryptoKeyVersions", || list.clone().send())
                .await?;
            Ok((page.crypto_key_versions, page.next_page_token))
        };
        let Some(all) = unless(Fault::NotFound, all_pages(page).await)? else {
            return Ok(None);
        };
        let version = |it: &CryptoKeyVersion| {
            let number = last_part(&it.import_job)
                .strip_prefix(JOB)
                .and_then(|it| it.split_once('-')?.0.parse().ok());
            VersionSighting {
                id: last_part(&it.name).to_owned(),
                version: copy.and(number).unwrap_or(0),
                state: state(it).into(),
            }
        };
        seen.versions = all.iter().map(version).collect();
        seen.versions.sort_by_key(|it| it.id.parse::<u64>().ok());
        if seen.current.is_empty() {
            let is_new = copy.is_some_and(|it| plan::is_new(it) && !it.due.is_empty());
            let none = if is_new {
                RemoteState::Empty
            } else {
                RemoteState::Gone
            };
            let is_there = |it: &&VersionSighting| {
                !matches!(it.state(), RemoteState::Gone | RemoteState::Unspecified)
            };
            seen.set_state(
                seen.versions
                    .iter()
                    .rfind(is_there)
                    .map_or(none, VersionSighting::state),
            );
        }
        Ok(Some(seen))
    }

    async fn create(&self, copy: &CloudCopy) -> Result<Sighting> {
        let (purpose, algorithm) = kind(copy.algorithm()).ok_or_else(|| unknown_algorithm(copy))?;
        let template = CryptoKeyVersionTemplate::new()
            .set_algorithm(algorithm)
            .set_protection_level(ProtectionLevel::Hsm);
        let key = CryptoKey::new()
            .set_purpose(purpose)
            .set_version_template(template)
            .set_import_only(true)
            .set_labels([(MARK, &copy.mark)]);
        let create = self
            .kms
            .create_crypto_key()
            .set_parent(&self.key_ring)
            .set_crypto_key_id(&copy.name)
            .set_crypto_key(key);
        let made = self
            .writes
            .once("CreateCryptoKey", || {
                create
                    .clone()
                    .set_skip_initial_version_creation(true)
                    .send()
            })
            .await?;
        Ok(sighting(
            &made,
            Sighting {
                id: made.name.clone(),
                state: RemoteState::Empty.into(),
                ..Default::default()
            },
        ))
    }

    async fn import(
        &self,
        key: &Sighting,
        into: Option<&str>,
        original: Original<'_>,
    ) -> Result<()> {
        let (_, algorithm) =
            kind(original.copy.algorithm()).ok_or_else(|| unknown_algorithm(original.copy))?;
        let job = self.job(original.version).await?;
        let public = job
            .public_key
            .as_ref()
            .and_then(|it| SubjectPublicKeyInfoDer::from_pem_slice(it.pem.as_bytes()).ok());
        let public =
            public.ok_or_else(|| stuck(format!("import job {} has no public key", job.name)))?;
        let wrapped = original
            .wrapped_for(
                public.to_vec(),
                ExportMethod::Unspecified,
                attestation(&job),
            )
            .await?;
        let request = self
            .kms
            .import_crypto_key_version()
            .set_parent(&key.id)
            .set_algorithm(algorithm)
            .set_import_job(&job.name);
        let into = into.map(|it| format!("{}/cryptoKeyVersions/{it}", key.id));
        let request = request
            .set_wrapped_key(wrapped)
            .set_crypto_key_version(into.unwrap_or_default());
        self.writes
            .once("ImportCryptoKeyVersion", || request.clone().send())
            .await
            .map(drop)
    }

    async fn change(&self, key: &Sighting, version: &str, change: Change) -> Result<()> {
        let (kms, writes, name) = (
            &self.kms,
            &self.writes,
            format!("{}/cryptoKeyVersions/{version}", key.id),
        );
        match change {
            Change::Delete => writes
                .once("DestroyCryptoKeyVersion", || {
                    kms.destroy_crypto_key_version().set_name(&name).send()
                })
                .await
                .map(drop),
            Change::Recover => writes
                .once("RestoreCryptoKeyVersion", || {
                    kms.restore_crypto_key_version().set_name(&name).send()
                })
                .await
                .map(drop),
            Change::MakeCurrent => {
                let choose = || {
                    kms.update_crypto_key_primary_version()
                        .set_name(&key.id)
                        .set_crypto_key_version_id(version)
                        .send()
                };
                writes
                    .call("UpdateCryptoKeyPrimaryVersion", choose)
                    .await
                    .map(drop)
            }
            Change::Enable | Change::Disable => {
                let changed = CryptoKeyVersion::new().set_name(&name).set_state(
                    if change == Change::Enable {
                        State::Enabled
                    } else {
                        State::Disabled
                    },
                );
                let update = kms
                    .update_crypto_key_version()
                    .set_crypto_key_version(changed)
                    .set_update_mask(FieldMask::default().set_paths(["state"]));
                writes
                    .call("UpdateCryptoKeyVersion", || update.clone().send())
                    .await
                    .map(drop)
            }
        }
    }

    fn can_make_current(&self, key: &Sighting, _: &VersionSighting) -> bool {
        key.algorithm == SYMMETRIC
    }
}

/// Only a key for symmetric encryption has a primary version. The state of another key is that of its newest version.
fn sighting(it: &CryptoKey, listed: Sighting) -> Sighting {
    Sighting {
        name: last_part(&it.name).to_owned(),
        state: it.primary.as_ref().map_or(listed.state(), state).into(),
        algorithm: it
            .version_template
            .as_ref()
            .and_then(|it| it.algorithm.name())
            .unwrap_or_default()
            .to_owned(),
        mark: it.labels.get(MARK).cloned().unwrap_or_default(),
        current: it
            .primary
            .as_ref()
            .map_or_default(|it| last_part(&it.name).to_owned()),
        rotates: it.next_rotation_time.is_some(),
        created_at: it.create_time.map(|it| time(it.seconds())),
        ..listed
    }
}

fn state(it: &CryptoKeyVersion) -> RemoteState {
    match it.state {
        State::Enabled => RemoteState::Enabled,
        State::Disabled => RemoteState::Disabled,
        State::DestroyScheduled => RemoteState::Deleting,
        State::Destroyed | State::ImportFailed | State::GenerationFailed => RemoteState::Gone,
        _ => RemoteState::Unspecified,
    }
}

/// A node verifies it, because the bridge may be hostile.
fn attestation(job: &ImportJob) -> Option<Attestation> {
    let (it, mut statement) = (job.attestation.as_ref()?, Vec::new());
    GzDecoder::new(&*it.content)
        .take(STATEMENT_BYTES_MAX)
        .read_to_end(&mut statement)
        .ok()?;
    let chains = it.cert_chains.as_ref()?;
    let all = [&*chains.cavium_certs, &*chains.google_partition_certs].concat();
    Some(Attestation {
        import_job: last_part(&job.name).to_owned(),
        statement,
        certificates: all.join("\n"),
    })
}

fn kind(algorithm: Algorithm) -> Option<(Purpose, Kind)> {
    use Purpose::{AsymmetricDecrypt, AsymmetricSign};
    Some(match algorithm {
        Algorithm::Aes256Gcm => (Purpose::EncryptDecrypt, Kind::GoogleSymmetricEncryption),
        Algorithm::HmacSha256 => (Purpose::Mac, Kind::HmacSha256),
        Algorithm::EcdsaP256 => (AsymmetricSign, Kind::EcSignP256Sha256),
        Algorithm::EcdsaP384 => (AsymmetricSign, Kind::EcSignP384Sha384),
        Algorithm::Rsa2048 => (AsymmetricSign, Kind::RsaSignPkcs12048Sha256),
        Algorithm::Rsa3072 => (AsymmetricSign, Kind::RsaSignPkcs13072Sha256),
        Algorithm::Rsa4096 => (AsymmetricSign, Kind::RsaSignPkcs14096Sha256),
        Algorithm::RsaOaep2048 => (AsymmetricDecrypt, Kind::RsaDecryptOaep2048Sha256),
        Algorithm::RsaOaep3072 => (AsymmetricDecrypt, Kind::RsaDecryptOaep3072Sha256),
        Algorithm::RsaOaep4096 => (AsymmetricDecrypt, Kind::RsaDecryptOaep4096Sha256),
        Algorithm::RsaOaep2048Sha1 => (AsymmetricDecrypt, Kind::RsaDecryptOaep2048Sha1),
        Algorithm::RsaOaep3072Sha1 => (AsymmetricDecrypt, Kind::RsaDecryptOaep3072Sha1),
        Algorithm::RsaOaep4096Sha1 => (AsymmetricDecrypt, Kind::RsaDecryptOaep4096Sha1),
        _ => return None,
    })
}

impl Failure for google_cloud_gax::error::Error {
    fn explain(self) -> (Fault, String) {
        let text = self
            .status()
            .map_or_else(|| chain(&self), |it| format!("{}: {}", it.code, it.message));
        (Fault::of_status(self.http_status_code()), text)
    }
}
