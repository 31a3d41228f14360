//! Azure Key Vault and Managed HSM. One call makes a version with its tags, and the first version makes the key. A list shows the
//! tags, the state and the date of each key's newest version.

use super::{
    Access, Cloud, Known, MARK, Original, known_or_new, last_part, time, unknown_algorithm,
};
use crate::error::{BridgeError, Fault, Result, chain, stuck, unless};
use crate::limits::{CALL_MAX, PAGES_MAX};
use crate::plan::Change;
use crate::quota::{Failure, Quota};
use async_trait::async_trait;
use azure_core::credentials::TokenCredential;
use azure_core::http::{ClientOptions, ExponentialRetryOptions, RetryOptions};
use azure_identity::{
    AzureCliCredential, ManagedIdentityCredential, ManagedIdentityCredentialOptions,
    UserAssignedId, WorkloadIdentityCredential,
};
use azure_security_keyvault_keys::models::{
    CurveName, ImportKeyParameters, JsonWebKey, KeyAttributes, KeyClientUpdateKeyPropertiesOptions,
    KeyProperties, KeyType, UpdateKeyPropertiesParameters,
};
use azure_security_keyvault_keys::{KeyClient, KeyClientOptions};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use conclave_client::v1::{
    Algorithm, CloudCopy, ExportMethod, RemoteState, Sighting, VersionSighting,
};
use conclave_crypto::{PublicKey, PublicKind};
use futures::{Stream, TryStreamExt as _};
use serde_json::json;
use std::collections::HashMap;
use std::env;
use std::sync::Arc;
use tokio::time::timeout;

/// The wrapping key. The owner of the vault makes it.
const KEK: &str = "conclave-kek";
const VERSION: &str = "conclave-version";
/// Azure sends no more.
const KEYS_PER_PAGE: usize = 25;

pub(super) struct Azure {
    host: String,
    /// Never repeats a call.
    keys: KeyClient,
    /// Repeats the call for a page, because only the SDK knows where a list goes on.
    lister: KeyClient,
    reads: Quota,
    writes: Quota,
}

impl Azure {
    pub(super) fn connect(host: &str, access: &Access) -> Result<Self> {
        let unfit = |it: azure_core::Error| {
            stuck(format!(
                "the bridge has no identity for Azure: {}",
                chain(&it)
            ))
        };
        let credential = credential(access).map_err(unfit)?;
        let client = |retry| {
            let options = KeyClientOptions {
                client_options: ClientOptions {
                    retry,
                    ..Default::default()
                },
                ..Default::default()
            };
            KeyClient::new(
                &format!("https://{host}"),
                credential.clone(),
                Some(options),
            )
            .map_err(unfit)
        };
        Ok(Self {
            host: host.to_owned(),
            keys: client(RetryOptions::none())?,
            lister: client(RetryOptions::exponential(ExponentialRetryOptions {
                max_retries: 3,
                ..Default::default()
            }))?,
            reads: Quota::new(12_000, access.quota_percent),
            writes: Quota::new(60, access.quota_percent),
        })
    }

    fn id(&self, name: &str) -> String {
        format!("https://{}/keys/{}", self.host, name.to_ascii_lowercase())
    }

    async fn collect<T>(
        &self,
        call: &'static str,
        pager: azure_core::Result<impl Stream<Item = azure_core::Result<T>> + Unpin>,
    ) -> Result<Vec<T>> {
        let failed = |(fault, text)| BridgeError::Cloud { call, fault, text };
        let (mut pager, mut all) = (pager.map_err(|it| failed(it.explain()))?, Vec::new());
        while all.len() < PAGES_MAX * KEYS_PER_PAGE {
            if all.len() % KEYS_PER_PAGE == 0 {
                self.reads.wait().await;
            }
            let next = timeout(CALL_MAX, pager.try_next())
                .await
                .map_err(|_| failed((Fault::Unknown, "no answer in time".to_owned())))?;
            let Some(item) = next.map_err(|it| failed(it.explain()))? else {
                return Ok(all);
            };
            all.push(item);
        }
        Err(stuck(format!(
            "a list of the cloud has more than {PAGES_MAX} pages"
        )))
    }

    async fn get(&self, name: &str) -> Result<JsonWebKey> {
        let found = self
            .reads
            .call("GetKey", || async {
                self.keys.get_key(name, None).await?.into_model()
            })
            .await?;
        Ok(found.key.unwrap_or_default())
    }
}

#[async_trait]
impl Cloud for Azure {
    async fn list(&self, known: &Known) -> Result<Vec<Sighting>> {
        let listed = |kid: Option<&str>| {
            let name = last_part(kid.unwrap_or_default());
            Sighting {
                name: name.to_ascii_lowercase(),
                ..known_or_new(known, self.id(name))
            }
        };
        let keys = self
            .collect("ListKeys", self.lister.list_key_properties(None))
            .await?;
        let deleted = self
            .collect(
                "ListDeletedKeys",
                self.lister.list_deleted_key_properties(None),
            )
            .await?;
        let keys = keys
            .iter()
            .map(|it| sighting(it, listed(it.kid.as_deref())));
        // The id of a deleted key can have its version at the end.
        let deleted = deleted.into_iter().map(|it| {
            let (mut known, mark) = (
                listed(it.recovery_id.as_deref()),
                tag(it.tags.as_ref(), MARK),
            );
            if known.state() == RemoteState::Gone && known.mark != mark {
                // Another key has taken the name of a key that is gone.
                known.versions.clear();
            }
            Sighting {
                mark: mark.to_owned(),
                ..deleting(known)
            }
        });
        Ok(keys.chain(deleted).collect())
    }

    async fn inspect(
        &self,
        listed: &Sighting,
        copy: Option<&CloudCopy>,
    ) -> Result<Option<Sighting>> {
        let name = last_part(&listed.id);
        let versions = self
            .collect(
                "ListKeyVersions",
                self.lister.list_key_properties_versions(name, None),
            )
            .await;
        let mut all = unless(Fault::NotFound, versions)?.unwrap_or_default();
        let number = |it: &KeyProperties| {
            let is_ours = copy.is_some_and(|copy| tag(it.tags.as_ref(), MARK) == copy.mark);
            tag(it.tags.as_ref(), VERSION)
                .parse::<u32>()
                .ok()
                .filter(|_| is_ours)
        };
        // Azure sorts versions by their random ids, and its dates have whole seconds.
        all.sort_by_key(|it| {
            (
                it.attributes.as_ref().and_then(|it| it.created),
                number(it).unwrap_or(u32::MAX),
            )
        });
        let Some(newest) = all.last() else {
            let deleted = self
                .reads
                .call("GetDeletedKey", || self.keys.get_deleted_key(name, None))
                .await;
            return Ok(unless(Fault::NotFound, deleted)?.map(|_| deleting(listed.clone())));
        };
        let mut seen = sighting(newest, listed.clone());
        let version = |it: &KeyProperties| VersionSighting {
            id: last_part(it.kid.as_deref().unwrap_or_default()).to_owned(),
            version: number(it).unwrap_or(0),
            state: state(it).into(),
        };
        seen.versions = all.iter().map(version).collect();
        seen.current = seen.versions.last().map_or_default(|it| it.id.clone());
        // Azure refuses to show a disabled key.
        if seen.algorithm.is_empty() && seen.state() == RemoteState::Enabled {
            seen.algorithm = self
                .get(name)
                .await?
                .kty
                .map_or_default(|it| it.to_string());
        }
        Ok(Some(seen))
    }

    async fn create(&self, copy: &CloudCopy) -> Result<Sighting> {
        let (name, mark, state) = (
            copy.name.clone(),
            copy.mark.clone(),
            RemoteState::Empty.into(),
        );
        Ok(Sighting {
            id: self.id(&name),
            name,
            mark,
            state,
            ..Default::default()
        })
    }

    async fn import(&self, key: &Sighting, _: Option<&str>, original: Original<'_>) -> Result<()> {
        let (copy, version) = (original.copy, original.version);
        if key.versions.iter().any(|it| it.version > version) {
            return Err(stuck(format!(
                "the bridge cannot import version {version} again, because Azure would make it the newest version"
            )));
        }
        let kek = unless(Fault::NotFound, self.get(KEK).await)?;
        let kek = kek.ok_or_else(|| {
            stuck(format!(
                "the vault has no key {KEK}: create it as the manual (BYOK in clouds) says"
            ))
        })?;
        let wrapped = original
            .wrapped_for(public_key(&kek)?, ExportMethod::RsaAesSha1, None)
            .await?;
        let blob = json!({
            "schema_version": "1.0.0",
            "header": { "kid": kek.kid, "alg": "dir", "enc": "CKM_RSA_AES_KEY_WRAP" },
            "ciphertext": URL_SAFE_NO_PAD.encode(wrapped),
            "generator": "Conclave",
        });
        let request = ImportKeyParameters {
            key: Some(JsonWebKey {
                t: Some(blob.to_string().into_bytes()),
                ..kind(copy.algorithm()).ok_or_else(|| unknown_algorithm(copy))?
            }),
            tags: Some(
                [
                    (MARK.to_owned(), copy.mark.clone()),
                    (VERSION.to_owned(), version.to_string()),
                ]
                .into(),
            ),
            ..Default::default()
        };
        self.writes
            .once("ImportKey", || async {
                self.keys
                    .import_key(&copy.name, request.clone().try_into()?, None)
                    .await
            })
            .await
            .map(drop)
    }

    async fn change(&self, key: &Sighting, version: &str, change: Change) -> Result<()> {
        let (keys, writes, name) = (&self.keys, &self.writes, last_part(&key.id));
        match change {
            Change::Delete => writes
                .once("DeleteKey", || keys.delete_key(name, None))
                .await
                .map(drop),
            Change::Recover => writes
                .once("RecoverDeletedKey", || keys.recover_deleted_key(name, None))
                .await
                .map(drop),
            Change::MakeCurrent => Ok(()),
            Change::Enable | Change::Disable => {
                let update = || async {
                    let key_attributes = Some(KeyAttributes {
                        enabled: Some(change == Change::Enable),
                        ..Default::default()
                    });
                    let options = KeyClientUpdateKeyPropertiesOptions {
                        key_version: Some(version.to_owned()),
                        ..Default::default()
                    };
                    keys.update_key_properties(
                        name,
                        UpdateKeyPropertiesParameters {
                            key_attributes,
                            ..Default::default()
                        }
                        .try_into()?,
                        Some(options),
                    )
                    .await
                };
                writes.call("UpdateKey", update).await.map(drop)
            }
        }
    }

    fn can_make_current(&self, _: &Sighting, _: &VersionSighting) -> bool {
        false
    }

    fn is_ours(&self, key: &Sighting, copy: &CloudCopy) -> bool {
        // The newest version may be foreign. A deleted key shows only this version, so there the earlier sighting counts.
        key.id == self.id(&copy.name)
            && (key.mark == copy.mark || key.versions.iter().any(|it| it.version > 0))
    }
}

fn credential(access: &Access) -> azure_core::Result<Arc<dyn TokenCredential>> {
    Ok(if access.azure_cli {
        AzureCliCredential::new(None)?
    } else if env::var_os("AZURE_FEDERATED_TOKEN_FILE").is_some() {
        WorkloadIdentityCredential::new(None)?
    } else {
        let user_assigned_id = env::var("AZURE_CLIENT_ID")
            .ok()
            .map(UserAssignedId::ClientId);
        ManagedIdentityCredential::new(Some(ManagedIdentityCredentialOptions {
            user_assigned_id,
            ..Default::default()
        }))?
    })
}

fn tag<'a>(tags: Option<&'a HashMap<String, String>>, name: &str) -> &'a str {
    tags.and_then(|it| it.get(name)).map_or("", String::as_str)
}

fn state(it: &KeyProperties) -> RemoteState {
    match it.attributes.as_ref().and_then(|it| it.enabled) {
        Some(true) => RemoteState::Enabled,
        Some(false) => RemoteState::Disabled,
        None => RemoteState::Unspecified,
    }
}

fn sighting(it: &KeyProperties, listed: Sighting) -> Sighting {
    let attributes = it.attributes.as_ref();
    Sighting {
        state: state(it).into(),
        mark: tag(it.tags.as_ref(), MARK).to_owned(),
        expires: attributes.is_some_and(|it| it.expires.is_some()),
        created_at: attributes
            .and_then(|it| it.created)
            .map(|it| time(it.unix_timestamp())),
        ..listed
    }
}

fn deleting(mut it: Sighting) -> Sighting {
    it.set_state(RemoteState::Deleting);
    for version in &mut it.versions {
        version.set_state(RemoteState::Deleting);
    }
    it
}

fn public_key(kek: &JsonWebKey) -> Result<Vec<u8>> {
    let modulus = kek.n.as_deref().unwrap_or_default();
    let modulus = modulus.strip_prefix(&[0]).unwrap_or(modulus);
    let found = PublicKind::ALL
        .into_iter()
        .filter(|it| it.rsa_size().is_some())
        .find_map(|it| PublicKey::from_raw(it, modulus).ok());
    found.map(|it| it.spki()).ok_or_else(|| {
        stuck(format!(
            "the vault's key {KEK} is not an RSA key of 2048, 3072 or 4096 bits"
        ))
    })
}

fn kind(algorithm: Algorithm) -> Option<JsonWebKey> {
    use Algorithm as A;
    let (signs, encrypts) = (
        ["sign", "verify"].as_slice(),
        ["encrypt", "decrypt", "wrapKey", "unwrapKey"].as_slice(),
    );
    let (kty, crv, operations) = match algorithm {
        A::Aes256Gcm => (KeyType::OctHsm, None, encrypts),
        A::EcdsaP256 => (KeyType::EcHsm, Some(CurveName::P256), signs),
        A::EcdsaP384 => (KeyType::EcHsm, Some(CurveName::P384), signs),
        A::Rsa2048 | A::Rsa3072 | A::Rsa4096 => (KeyType::RsaHsm, None, signs),
        A::RsaOaep2048
        | A::RsaOaep3072
        | A::RsaOaep4096
        | A::RsaOaep2048Sha1
        | A::RsaOaep3072Sha1
        | A::RsaOaep4096Sha1 => (KeyType::RsaHsm, None, encrypts),
        _ => return None,
    };
    Some(JsonWebKey {
        kty: Some(kty),
        crv,
        key_ops: Some(operations.iter().map(ToString::to_string).collect()),
        ..Default::default()
    })
}

impl Failure for azure_core::Error {
    fn explain(self) -> (Fault, String) {
        (
            Fault::of_status(self.http_status().map(u16::from)),
            chain(&self),
        )
    }
}
