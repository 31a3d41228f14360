//! AWS KMS. A key gets its tag when it is created, and its alias afterwards. The description of each material names our version.

mod reading;

use super::{
    Access, Cloud, Known, MARK, Original, all_pages, known_or_new, last_part, unknown_algorithm,
};
use crate::error::{Fault, Result, chain, stuck, unless};
use crate::limits::{AWS_DELETION_DAYS, DESCRIPTIONS_AT_ONCE};
use crate::plan::{self, Change};
use crate::quota::{Failure, Quota};
use async_trait::async_trait;
use aws_config::retry::RetryConfig;
use aws_config::sts::AssumeRoleProvider;
use aws_sdk_kms::config::http::HttpResponse;
use aws_sdk_kms::config::{Region, SharedCredentialsProvider};
use aws_sdk_kms::error::{ProvideErrorMetadata, SdkError};
use aws_sdk_kms::primitives::Blob;
use aws_sdk_kms::types::{
    AlgorithmSpec, ExpirationModelType, ImportType, KeySpec, KeyUsageType, OriginType, Tag,
    WrappingKeySpec,
};
use aws_smithy_http_client::tls::{Provider, rustls_provider::CryptoMode};
use conclave_client::v1::{
    Algorithm, AwsPlace, CloudCopy, ExportMethod, Sighting, VersionSighting,
};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use prost_types::Timestamp;
use reading::{sighting, some};

const VERSION: &str = "Conclave version ";
const SYMMETRIC: &str = "SYMMETRIC_DEFAULT";
/// How the regions of each partition begin (`partitions.json` of AWS's SDKs). All other regions are in `aws`.
const PARTITIONS: [(&str, &str); 7] = [
    ("cn-", "aws-cn"),
    ("eu-isoe-", "aws-iso-e"),
    ("eusc-", "aws-eusc"),
    ("us-gov-", "aws-us-gov"),
    ("us-iso-", "aws-iso"),
    ("us-isob-", "aws-iso-b"),
    ("us-isof-", "aws-iso-f"),
];

pub(super) struct Aws {
    kms: aws_sdk_kms::Client,
    prefix: String,
    reads: Quota,
    lists: Quota,
    writes: Quota,
    wrapping_keys: Quota,
    uses: Quota,
}

impl Aws {
    pub(super) async fn connect(place: &AwsPlace, prefix: &str, access: &Access) -> Result<Self> {
        let http = aws_smithy_http_client::Builder::new()
            .tls_provider(Provider::Rustls(CryptoMode::Ring))
            .build_https();
        let loader = aws_config::from_env()
            .http_client(http)
            .region(Region::new(place.region.clone()));
        let mut config = loader.retry_config(RetryConfig::disabled()).load().await;
        if let Some(role) = &access.aws_role {
            let partition = PARTITIONS
                .into_iter()
                .find(|it| place.region.starts_with(it.0));
            let arn = format!(
                "arn:{}:iam::{}:role/{role}",
                partition.map_or("aws", |it| it.1),
                place.account
            );
            let role = AssumeRoleProvider::builder(arn)
                .session_name("conclave-bridge")
                .configure(&config)
                .build()
                .await;
            config = config
                .into_builder()
                .credentials_provider(SharedCredentialsProvider::new(role))
                .build();
        }
        let quota = |per_second: u32| Quota::new(per_second * 60, access.quota_percent);
        let (sts, reads) = (aws_sdk_sts::Client::new(&config), quota(2_000));
        // The calls of KMS name no account. Approvers have signed one.
        let identity = reads
            .call("GetCallerIdentity", || sts.get_caller_identity().send())
            .await;
        let account = identity
            .map_err(|it| {
                stuck(format!(
                    "the bridge has no identity for AWS, or cannot reach AWS: {it}"
                ))
            })?
            .account
            .unwrap_or_default();
        if account != place.account {
            return Err(stuck(format!(
                "the bridge is in account {account}, and not in {}: see its option --aws-role",
                place.account
            )));
        }
        let (kms, prefix) = (aws_sdk_kms::Client::new(&config), prefix.to_owned());
        Ok(Self {
            kms,
            prefix,
            reads,
            lists: quota(100),
            writes: quota(5),
            wrapping_keys: quota(1),
            uses: quota(5),
        })
    }
}

#[async_trait]
impl Cloud for Aws {
    async fn list(&self, known: &Known) -> Result<Vec<Sighting>> {
        let page = |marker: String| async move {
            let page = self
                .lists
                .call("ListKeys", || {
                    self.kms
                        .list_keys()
                        .limit(1_000)
                        .set_marker(some(&marker))
                        .send()
                })
                .await?;
            Ok((
                page.keys.unwrap_or_default(),
                page.next_marker.unwrap_or_default(),
            ))
        };
        let (keys, aliases) = futures::try_join!(all_pages(page), self.aliases(None))?;
        let listed = |arn| {
            let it = known_or_new(known, arn);
            Sighting {
                name: self.name_among(aliases.get(last_part(&it.id)), &it.name),
                ..it
            }
        };
        let glances: Vec<_> = keys
            .into_iter()
            .filter_map(|it| it.key_arn)
            .map(listed)
            .collect();
        let all = stream::iter(glances)
            .map(|it| Box::pin(self.glance(it)))
            .buffer_unordered(DESCRIPTIONS_AT_ONCE);
        Ok(all
            .try_collect::<Vec<_>>()
            .await?
            .into_iter()
            .flatten()
            .collect())
    }

    async fn inspect(
        &self,
        listed: &Sighting,
        copy: Option<&CloudCopy>,
    ) -> Result<Option<Sighting>> {
        let Some((mut seen, is_external)) = self.describe(listed.clone()).await? else {
            return Ok(None);
        };
        seen.mark = if is_external {
            self.mark(&seen.id).await?
        } else {
            String::new()
        };
        if let Some(copy) = copy {
            let id = last_part(&seen.id);
            seen.name = self.name_among(self.aliases(Some(id)).await?.get(id), &copy.name);
            seen.versions = self.versions(&seen, copy).await?;
        }
        Ok(Some(seen))
    }

    async fn last_use(&self, key: &Sighting) -> Result<Option<Timestamp>> {
        self.read_last_use(key).await
    }

    async fn create(&self, copy: &CloudCopy) -> Result<Sighting> {
        let (spec, usage) = kind(copy.algorithm()).ok_or_else(|| unknown_algorithm(copy))?;
        let tag = Tag::builder()
            .tag_key(MARK)
            .tag_value(&copy.mark)
            .build()
            .expect("the tag has both parts");
        let request = self
            .kms
            .create_key()
            .origin(OriginType::External)
            .key_spec(spec)
            .key_usage(usage)
            .tags(tag);
        let request = request.description(format!("A copy of key {} in Conclave", copy.key));
        let made = self
            .writes
            .once("CreateKey", || request.clone().send())
            .await?
            .key_metadata;
        let made = made.ok_or_else(|| stuck("AWS did not describe the new key"))?;
        Ok(sighting(
            &made,
            Sighting {
                id: made.arn.clone().unwrap_or_default(),
                mark: copy.mark.clone(),
                ..Default::default()
            },
        ))
    }

    /// Only one key can get an alias. So of two keys with our tag, only one gets material.
    async fn name(&self, key: &Sighting, copy: &CloudCopy) -> Result<()> {
        let (alias, id) = (format!("alias/{}", copy.name), last_part(&key.id));
        let create = || {
            self.kms
                .create_alias()
                .alias_name(&alias)
                .target_key_id(id)
                .send()
        };
        if unless(Fault::Exists, self.writes.call("CreateAlias", create).await)?.is_some() {
            return Ok(());
        }
        if self
            .aliases(Some(id))
            .await?
            .get(id)
            .is_some_and(|it| it.contains(&copy.name))
        {
            return Ok(());
        }
        if copy.order == 0 || plan::is_new(copy) {
            return Err(stuck(format!(
                "{alias} already points to another key: if nobody uses this alias, delete it"
            )));
        }
        self.writes
            .call("UpdateAlias", || {
                self.kms
                    .update_alias()
                    .alias_name(&alias)
                    .target_key_id(id)
                    .send()
            })
            .await
            .map(drop)
    }

    async fn import(
        &self,
        key: &Sighting,
        into: Option<&str>,
        original: Original<'_>,
    ) -> Result<()> {
        if key.algorithm != SYMMETRIC && !key.versions.is_empty() {
            return Err(stuck("AWS cannot rotate a key of this algorithm"));
        }
        // AWS documents RSA with AES only for key pairs. A private RSA key is too long for OAEP alone.
        let (algorithm, method) =
            if key.algorithm == SYMMETRIC || key.algorithm.starts_with("HMAC_") {
                (AlgorithmSpec::RsaesOaepSha256, ExportMethod::RsaOaepSha256)
            } else {
                (
                    AlgorithmSpec::RsaAesKeyWrapSha256,
                    ExportMethod::Unspecified,
                )
            };
        let ask = self
            .kms
            .get_parameters_for_import()
            .key_id(&key.id)
            .wrapping_key_spec(WrappingKeySpec::Rsa4096)
            .wrapping_algorithm(algorithm);
        let job = self
            .wrapping_keys
            .call("GetParametersForImport", || ask.clone().send())
            .await?;
        let wrapped = original
            .wrapped_for(
                job.public_key.map_or_default(Blob::into_inner),
                method,
                None,
            )
            .await?;
        let mut request = self
            .kms
            .import_key_material()
            .key_id(&key.id)
            .set_import_token(job.import_token);
        request = request
            .encrypted_key_material(Blob::new(wrapped))
            .expiration_model(ExpirationModelType::KeyMaterialDoesNotExpire);
        if key.algorithm == SYMMETRIC {
            let kind = if into.is_some() {
                ImportType::ExistingKeyMaterial
            } else {
                ImportType::NewKeyMaterial
            };
            request = request
                .import_type(kind)
                .set_key_material_id(into.map(str::to_owned));
            request = request.key_material_description(format!("{VERSION}{}", original.version));
        }
        self.writes
            .once("ImportKeyMaterial", || request.clone().send())
            .await
            .map(drop)
    }

    async fn change(&self, key: &Sighting, _: &str, change: Change) -> Result<()> {
        let (kms, writes, id) = (&self.kms, &self.writes, &key.id);
        match change {
            Change::Enable => writes
                .call("EnableKey", || kms.enable_key().key_id(id).send())
                .await
                .map(drop),
            Change::Disable => writes
                .call("DisableKey", || kms.disable_key().key_id(id).send())
                .await
                .map(drop),
            Change::Recover => writes
                .once("CancelKeyDeletion", || {
                    kms.cancel_key_deletion().key_id(id).send()
                })
                .await
                .map(drop),
            Change::MakeCurrent => writes
                .once("RotateKeyOnDemand", || {
                    kms.rotate_key_on_demand().key_id(id).send()
                })
                .await
                .map(drop),
            Change::Delete => {
                let delete = || {
                    kms.schedule_key_deletion()
                        .key_id(id)
                        .pending_window_in_days(AWS_DELETION_DAYS)
                        .send()
                };
                writes.once("ScheduleKeyDeletion", delete).await.map(drop)
            }
        }
    }

    fn can_make_current(&self, key: &Sighting, version: &VersionSighting) -> bool {
        key.algorithm == SYMMETRIC && key.versions.len() > 1 && key.versions.last() == Some(version)
    }
}

fn kind(algorithm: Algorithm) -> Option<(KeySpec, KeyUsageType)> {
    use KeyUsageType::{EncryptDecrypt, GenerateVerifyMac, SignVerify};
    Some(match algorithm {
        Algorithm::Aes256Gcm => (KeySpec::SymmetricDefault, EncryptDecrypt),
        Algorithm::HmacSha256 => (KeySpec::Hmac256, GenerateVerifyMac),
        Algorithm::EcdsaP256 => (KeySpec::EccNistP256, SignVerify),
        Algorithm::EcdsaP384 => (KeySpec::EccNistP384, SignVerify),
        Algorithm::Rsa2048 => (KeySpec::Rsa2048, SignVerify),
        Algorithm::Rsa3072 => (KeySpec::Rsa3072, SignVerify),
        Algorithm::Rsa4096 => (KeySpec::Rsa4096, SignVerify),
        Algorithm::RsaOaep2048 | Algorithm::RsaOaep2048Sha1 => (KeySpec::Rsa2048, EncryptDecrypt),
        Algorithm::RsaOaep3072 | Algorithm::RsaOaep3072Sha1 => (KeySpec::Rsa3072, EncryptDecrypt),
        Algorithm::RsaOaep4096 | Algorithm::RsaOaep4096Sha1 => (KeySpec::Rsa4096, EncryptDecrypt),
        _ => return None,
    })
}

impl<E: ProvideErrorMetadata + std::error::Error + 'static> Failure for SdkError<E, HttpResponse> {
    fn explain(self) -> (Fault, String) {
        let fault = match self.code() {
            Some("NotFoundException") => Fault::NotFound,
            Some("AlreadyExistsException") => Fault::Exists,
            Some("ThrottlingException" | "Throttling") => Fault::Throttled,
            _ if self
                .raw_response()
                .is_some_and(|it| it.status().is_client_error()) =>
            {
                Fault::Refused
            }
            _ => Fault::Unknown,
        };
        (
            fault,
            self.code().map_or_else(
                || chain(&self),
                |code| format!("{code}: {}", self.message().unwrap_or_default()),
            ),
        )
    }
}
