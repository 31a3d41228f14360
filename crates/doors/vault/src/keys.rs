//! Creating, reading, listing, rotating and deleting keys.

use crate::error::{DoorError, Result};
use crate::exchange::Exchange;
use crate::key_config::{destruction, read_rotation_period, refuse_export};
use crate::key_view::{self, HMAC_SIZES};
use crate::limits::{LIST_PAGE_KEYS, LIST_PAGES_MAX, PUBLIC_KEYS_MAX};
use crate::mounts::SETTINGS_KEY;
use crate::{params, reply, route};
use conclave_door_kit::Answer;
use conclave_proto::Reason;
use conclave_proto::v1::{self, Algorithm, Key, KeyState, Origin};
use conclave_proto::vault;
use http::StatusCode;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

const TOO_MANY_KEYS: DoorError = DoorError::TooMany {
    what: "keys to list in one mount",
    max: LIST_PAGES_MAX * LIST_PAGE_KEYS as usize,
};

impl Exchange<'_> {
    pub(crate) async fn create_key(&mut self, name: &str) -> Result<Answer> {
        let new = self.read_new_key(name)?;
        let key = self.ensure_key(new).await?;
        Ok(self.describe_changed(&key).await)
    }

    pub(crate) fn read_new_key(&mut self, name: &str) -> Result<v1::CreateKeyRequest> {
        let params = &mut self.params;
        refuse_export(params)?;
        let mut algorithm = key_view::read_type(params)?;
        let origin = match (
            params.flag("derived")?,
            params.flag("convergent_encryption")?,
        ) {
            (Some(true), _) if !key_view::is_cipher(algorithm) => {
                return Err(key_view::lacks(algorithm, "derivation"));
            }
            (Some(true), Some(true)) => Origin::VaultConvergent,
            (Some(true), _) => Origin::VaultDerived,
            (_, Some(true)) => {
                return Err(DoorError::invalid(
                    "convergent_encryption",
                    "it requires derivation to be enabled",
                ));
            }
            _ => Origin::Unspecified,
        };
        if let Some(size @ 1..) = params.number("key_size")? {
            let row = HMAC_SIZES
                .iter()
                .find(|row| row.0 == size && algorithm == Algorithm::HmacSha256);
            algorithm = row
                .ok_or(DoorError::invalid(
                    "key_size",
                    "only the type hmac has a size: choose 32, 48 or 64",
                ))?
                .1;
        }
        let rotation_period = read_rotation_period(params)?.filter(|it| it.seconds != 0);
        Ok(v1::CreateKeyRequest {
            rotation_period,
            ..self.new_key(name, algorithm, origin)
        })
    }

    pub(crate) fn new_key(
        &self,
        name: &str,
        algorithm: Algorithm,
        origin: Origin,
    ) -> v1::CreateKeyRequest {
        let is_renamed = name.rsplit('/').next() != Some(self.name_in_path);
        v1::CreateKeyRequest {
            name: name.to_owned(),
            algorithm: algorithm.into(),
            // Only this origin lets an RSA key both sign and encrypt.
            origin: if key_view::is_rsa(algorithm) {
                Origin::Vault
            } else {
                origin
            }
            .into(),
            labels: is_renamed
                .then(|| (vault::NAME.to_owned(), self.name_in_path.to_owned()))
                .into_iter()
                .collect(),
            ..Default::default()
        }
    }

    /// As in Vault, a key that exists is not an error, and stays as it is.
    pub(crate) async fn ensure_key(&mut self, new: v1::CreateKeyRequest) -> Result<Key> {
        let refusal = match self.create(&new).await {
            Err(it) if it.has_reason(Reason::KeyExists) || it.has_reason(Reason::AliasExists) => it,
            created => return created,
        };
        let key = match self.key_even_if_deleted(&new.name).await {
            // The name that is taken differs in case.
            Err(DoorError::KeyNotFound) => return Err(refusal),
            found => found?,
        };
        if key_view::is_deleted(&key) {
            self.release_if_deleted(&new.name, &key).await?;
            return self.create(&new).await;
        }
        if matches!(new.origin(), Origin::VaultDerived | Origin::VaultConvergent)
            && key.origin != new.origin
        {
            return Err(DoorError::invalid(
                "derived",
                "the key exists already, with other settings for derivation and convergence",
            ));
        }
        if (key.algorithm, key.rotation_period) != (new.algorithm, new.rotation_period) {
            let warning = "key already existed: it keeps its type and its settings";
            self.warnings.push(warning.to_owned());
        }
        Ok(key)
    }

    pub(crate) async fn release_if_deleted(&mut self, name: &str, key: &Key) -> Result<()> {
        if !key_view::is_deleted(key) {
            return Ok(());
        }
        // Rules on labels would miss the new key.
        if key.protection() == v1::Protection::Hsm
            || key.labels.keys().any(|it| !it.starts_with("vault."))
        {
            return Err(DoorError::NameSpent(
                "it has labels or a protection that a new key would lack".to_owned(),
            ));
        }
        let release = v1::UpdateKeyRequest {
            release_name: true,
            ..Default::default()
        };
        match self.update_as_read(name, key, release).await {
            Err(why) if why.status().is_client_error() => {
                Err(DoorError::NameSpent(why.to_string()))
            }
            released => released.map(drop),
        }
    }

    async fn create(&mut self, new: &v1::CreateKeyRequest) -> Result<Key> {
        let request = v1::CreateKeyRequest {
            request_id: self.next_request_id(),
            ..new.clone()
        };
        let created = match self
            .keys
            .create_key(self.request(request))
            .await
            .map_err(DoorError::from)
        {
            // A cluster at level 1 has no origins, so its RSA keys only sign.
            Err(error) if error.has_reason(Reason::AboveLevel) && new.origin() == Origin::Vault => {
                let request = v1::CreateKeyRequest {
                    request_id: self.next_request_id(),
                    origin: 0,
                    ..new.clone()
                };
                self.keys.create_key(self.request(request)).await?
            }
            created => created?,
        };
        Ok(created.into_inner())
    }

    pub(crate) async fn export_public_keys(
        &mut self,
        name: &str,
        version: Option<&str>,
    ) -> Result<Answer> {
        let key = match self.shown_key(name).await {
            Err(DoorError::KeyNotFound) => return Err(DoorError::Nothing),
            found => found?,
        };
        let wanted = match version {
            Some("latest") => Some(key.primary_version),
            number => number
                .map(|it| params::number("version", it.trim_start_matches('v')))
                .transpose()?,
        };
        let shown = key_view::shown_versions(&key).map(|it| it.number);
        let numbers: Vec<_> = shown
            .filter(|it| wanted.is_none_or(|wanted| wanted == *it))
            .collect();
        if numbers.is_empty() || numbers.len() > PUBLIC_KEYS_MAX {
            return Err(DoorError::invalid(
                "version",
                "name one version that is in service",
            ));
        }
        let mut keys = BTreeMap::new();
        for number in numbers {
            keys.insert(
                number,
                key_view::public_text(&self.public_key(&key, number).await?),
            );
        }
        Ok(self.answer(&json!({ "name": self.name_in_path, "type": key_view::type_name(key.algorithm()), "keys": keys })))
    }

    pub(crate) async fn public_key(&mut self, key: &Key, version: u32) -> Result<v1::PublicKey> {
        let request = self.request(v1::GetPublicKeyRequest {
            name: key.name.clone(),
            version,
            ..Default::default()
        });
        Ok(self.keys.get_public_key(request).await?.into_inner())
    }

    pub(crate) async fn read_key(&mut self, name: &str) -> Result<Answer> {
        let key = match self.shown_key(name).await {
            Err(DoorError::KeyNotFound) => return Err(DoorError::Nothing),
            found => found?,
        };
        let versions = self.versions(&key).await?;
        Ok(self.answer(&key_view::describe(self.name_in_path, &key, versions)))
    }

    pub(crate) async fn rotate_key(&mut self, name: &str) -> Result<Answer> {
        self.params
            .refuse_text("external_key_ref", "external keys")?;
        // A caller who may rotate need not be allowed to read.
        if self
            .key(name)
            .await
            .is_ok_and(|it| it.labels.contains_key(vault::NO_ROTATION))
        {
            return Err(DoorError::invalid(
                "key",
                "it was imported without allow_rotation, so use import_version",
            ));
        }
        let request = v1::RotateKeyRequest {
            request_id: self.next_request_id(),
            name: name.to_owned(),
            ..Default::default()
        };
        match self.keys.rotate_key(self.request(request)).await {
            Ok(rotated) => Ok(self.describe_changed(rotated.get_ref()).await),
            Err(status) => Err(self.explain(name, status.into()).await),
        }
    }

    pub(crate) async fn delete_key(&mut self, name: &str) -> Result<Answer> {
        let plan = |key: &Key| {
            if !key_view::is_deletion_allowed(key) {
                return Err(DoorError::DeletionNotAllowed);
            }
            Ok(v1::UpdateKeyRequest {
                states: vec![destruction(vec![0])],
                ..Default::default()
            })
        };
        self.update(name, plan).await?;
        Ok(reply::empty(StatusCode::NO_CONTENT))
    }

    pub(crate) async fn list_keys(&mut self, mount: &str) -> Result<Answer> {
        let head = &self.visit.head;
        let after = route::query(head, "after").unwrap_or_default();
        let limit = route::query(head, "limit").map_or(Ok(0), |it| it.parse::<i64>());
        let limit = limit.map_err(|_| DoorError::invalid("limit", "give a whole number"))?;
        // In Vault, a limit below 1 is no limit.
        let limit = usize::try_from(limit).ok().filter(|it| *it > 0);
        let prefix = format!("{mount}/");
        let (keys, is_whole) = self.first_keys(&prefix).await?;
        let present = keys.iter().filter(|it| !key_view::is_deleted(it));
        let mut names: Vec<_> = present
            .filter_map(|it| name_in(mount, it))
            .filter(|it| *it > &*after)
            .collect();
        names.sort_unstable();
        if !is_whole && limit.is_none_or(|it| names.len() < it) {
            return Err(TOO_MANY_KEYS);
        }
        names.truncate(limit.unwrap_or(usize::MAX));
        if names.is_empty() {
            return Err(DoorError::Nothing);
        }
        Ok(self.answer(&BTreeMap::from([("keys", names)])))
    }

    /// Never fails: after an error, the caller would repeat a write that was made.
    pub(crate) async fn describe_changed(&mut self, key: &Key) -> Answer {
        let versions = self.versions(key).await.unwrap_or_else(|error| {
            let warning = format!("the public keys are not shown: {error}");
            self.warnings.push(warning);
            Map::new()
        });
        self.answer(&key_view::describe(self.name_in_path, key, versions))
    }

    /// The node refuses a deleted key for its state, but Vault's clients expect that it is absent.
    pub(crate) async fn explain(&mut self, name: &str, error: DoorError) -> DoorError {
        if error.has_reason(Reason::KeyState)
            && let Err(absent @ DoorError::KeyNotFound) = self.key(name).await
        {
            return absent;
        }
        error
    }

    async fn versions(&mut self, key: &Key) -> Result<Map<String, Value>> {
        if key.state() != KeyState::Active {
            let state = key.state().as_str_name().trim_start_matches("KEY_STATE_");
            self.warnings.push(format!("the key is {state}"));
        }
        let mut versions = Map::new();
        for version in key_view::shown_versions(key).rev() {
            let shown = if !key_view::signs(key.algorithm()) {
                version.created_at.unwrap_or_default().seconds.into()
            } else if versions.len() < PUBLIC_KEYS_MAX {
                key_view::public_version(version, &self.public_key(key, version.number).await?)
            } else {
                let warning = format!("only the newest {PUBLIC_KEYS_MAX} versions are shown");
                self.warnings.push(warning);
                break;
            };
            versions.insert(version.number.to_string(), shown);
        }
        Ok(versions)
    }

    pub(crate) async fn all_keys(&mut self, prefix: &str) -> Result<Vec<Key>> {
        let (keys, is_whole) = self.first_keys(prefix).await?;
        is_whole.then_some(keys).ok_or(TOO_MANY_KEYS)
    }

    /// Also returns whether these are all.
    async fn first_keys(&mut self, prefix: &str) -> Result<(Vec<Key>, bool)> {
        let (mut keys, mut page_token) = (Vec::new(), String::new());
        for _ in 0..LIST_PAGES_MAX {
            let request = self.request(v1::ListKeysRequest {
                prefix: prefix.to_owned(),
                page_size: LIST_PAGE_KEYS,
                without_versions: true,
                page_token,
                ..Default::default()
            });
            let page = self.keys.list_keys(request).await?.into_inner();
            // Lists need little of a key, and there can be many.
            keys.extend(page.keys.into_iter().map(|mut it| {
                it.labels
                    .retain(|name, _| name == vault::NAME || it.name.ends_with(SETTINGS_KEY));
                Key {
                    name: it.name,
                    state: it.state,
                    labels: it.labels,
                    ..Key::default()
                }
            }));
            page_token = page.next_page_token;
            if page_token.is_empty() {
                return Ok((keys, true));
            }
        }
        Ok((keys, false))
    }
}

/// `None` for names with more segments, because no path of this mount leads to them.
fn name_in<'a>(mount: &str, key: &'a Key) -> Option<&'a str> {
    let noted = key
        .labels
        .get(vault::NAME)
        .filter(|it| vault::key_name(mount, it) == key.name);
    let own = key.name.strip_prefix(mount)?.strip_prefix('/')?;
    Some(noted.map_or(own, String::as_str)).filter(|it| !it.contains('/'))
}
