//! The life of a key: create, describe, list, enable, disable and delete.

use super::{KEY_STORES, duration_of, tags};
use crate::account::{KeyReference, material_id};
use crate::call::{Call, wrong_state};
use crate::error::DoorError;
use crate::limits::{DESCRIPTION_CHARS, PAGE_ITEMS_DEFAULT, WAITING_DAYS, WAITING_DAYS_DEFAULT};
use crate::page::{Page, continuation};
use crate::specs::{KEY_SPECS, SYMMETRIC, Spec, USAGES};
use conclave_door_kit::json::Json;
use conclave_door_kit::{object, uuid};
use conclave_proto::Reason;
use conclave_proto::v1::{self, KeyState};
use std::collections::BTreeMap;
use tonic::{Request, Response, Status};

/// The first is the default.
const ORIGINS: &[&str] = &["AWS_KMS", "EXTERNAL", "AWS_CLOUDHSM", "EXTERNAL_KEY_STORE"];

impl Call<'_> {
    pub(super) async fn create_key(&self) -> Result<Json, DoorError> {
        let origin = match self.get("Origin").choice_or_first(ORIGINS)? {
            "AWS_KMS" => v1::Origin::Unspecified,
            "EXTERNAL" => v1::Origin::Lent,
            what => {
                return Err(DoorError::Unsupported {
                    what,
                    why: KEY_STORES,
                });
            }
        };
        let labels = self.labels_of_new_key()?;
        let request = v1::CreateKeyRequest {
            request_id: self.request_id.into(),
            name: format!(
                "{}{}",
                self.account.name_prefix,
                uuid::format(&self.request_id)
            ),
            algorithm: self.spec_of_new_key()?.algorithm.into(),
            protection: tags::protection(&labels)?.unwrap_or_default().into(),
            labels,
            origin: origin.into(),
            ..Default::default()
        };
        let key = self.keys.create_key(self.caller.request(request)).await?;
        Ok(object! { "KeyMetadata": self.metadata(key.get_ref()) })
    }

    pub(super) async fn describe_key(&self) -> Result<Json, DoorError> {
        let key = self.read(&self.key_or_alias("KeyId")?).await?;
        Ok(object! { "KeyMetadata": self.metadata(&key) })
    }

    pub(super) async fn list_keys(&self) -> Result<Json, DoorError> {
        let page = Page::read(self.request, PAGE_ITEMS_DEFAULT)?;
        if !self.asks_for_own_keys()? {
            return Ok(object! { "Keys": Json::List(Vec::new()), "Truncated": false });
        }
        let request = v1::ListKeysRequest {
            prefix: self.account.name_prefix.clone(),
            page_size: page.size,
            page_token: page.marker,
            ..Default::default()
        };
        let list = self
            .keys
            .list_keys(self.caller.request(request))
            .await?
            .into_inner();
        let keys = list
            .keys
            .iter()
            .filter(|it| it.state() != KeyState::Destroyed);
        let keys = keys.map(|it| object! { "KeyId": uuid::format(&it.key_id), "KeyArn": self.account.key_arn(&it.key_id) });
        Ok(object! { "Keys": keys.collect::<Json>() }.and(continuation(list.next_page_token)))
    }

    pub(super) async fn enable_key(&self) -> Result<Json, DoorError> {
        let id = self.key_id()?;
        let result = self.keys.enable_key(self.transition(&id)).await;
        self.reach(KeyState::Active, &id, result).await
    }

    pub(super) async fn disable_key(&self) -> Result<Json, DoorError> {
        let id = self.key_id()?;
        let result = self.keys.disable_key(self.transition(&id)).await;
        self.reach(KeyState::Disabled, &id, result).await
    }

    pub(super) async fn schedule_key_deletion(&self) -> Result<Json, DoorError> {
        let id = self.key_id()?;
        let days = self
            .get("PendingWindowInDays")
            .number_or(WAITING_DAYS_DEFAULT, WAITING_DAYS)?;
        let request = v1::ScheduleKeyDestructionRequest {
            request_id: self.request_id.into(),
            name: id.name(),
            version: 0,
            waiting_period: Some(duration_of(days)),
            // An SDK has no way to answer KEY_IN_USE. The waiting period protects the key.
            force: true,
        };
        let result = self
            .keys
            .schedule_key_destruction(self.caller.request(request))
            .await;
        let key = self.changed(&id, result).await?;
        Ok(object! {
            "KeyId": self.account.key_arn(&key.key_id),
            "KeyState": state_name(&key),
            "DeletionDate": key.destruction.and_then(|it| it.at),
            "PendingWindowInDays": days,
        })
    }

    pub(super) async fn cancel_key_deletion(&self) -> Result<Json, DoorError> {
        let id = self.key_id()?;
        let result = self.keys.cancel_key_destruction(self.transition(&id)).await;
        let key = self.changed(&id, result).await?;
        Ok(object! { "KeyId": self.account.key_arn(&key.key_id) })
    }

    pub(super) async fn get_key_last_usage(&self) -> Result<Json, DoorError> {
        let key = self.read(&self.key_id()?).await?;
        let times = key.versions.iter().filter_map(|it| it.last_used_at);
        Ok(object! {
            "KeyId": uuid::format(&key.key_id),
            "KeyCreationDate": key.created_at,
            "TrackingStartDate": key.created_at,
            "KeyLastUsage": object! { "Timestamp": times.max_by_key(|it| (it.seconds, it.nanos)) },
        })
    }

    fn spec_of_new_key(&self) -> Result<&'static Spec, DoorError> {
        let name = match (
            self.get("KeySpec").given(),
            self.get("CustomerMasterKeySpec").given(),
        ) {
            (None, None) => SYMMETRIC,
            (Some(spec), None) | (None, Some(spec)) => spec.choice(KEY_SPECS)?,
            (Some(_), Some(_)) => {
                return Err(DoorError::Invalid(
                    "send KeySpec or CustomerMasterKeySpec, not both",
                ));
            }
        };
        let usage = self.get("KeyUsage");
        // Only a symmetric key has a default.
        let usage = if name == SYMMETRIC {
            usage.choice_or_first(USAGES)?
        } else {
            usage.choice(USAGES)?
        };
        Spec::find(name, usage)
    }

    fn labels_of_new_key(&self) -> Result<BTreeMap<String, String>, DoorError> {
        let mut labels = BTreeMap::new();
        if let Some(description) = self.get("Description").given() {
            labels.extend(tags::description_label(
                description.text(DESCRIPTION_CHARS)?,
            ));
        }
        if let Some(list) = self.get("Tags").given() {
            tags::add(list, &mut labels)?;
        }
        if self.get("Policy").given().is_some() {
            labels.extend([self.policy_label()?]);
        }
        Ok(labels)
    }

    /// No account shares its keys, so the list of other accounts' keys is empty.
    fn asks_for_own_keys(&self) -> Result<bool, DoorError> {
        let Some(owners) = self.get("ResourceOwners").given() else {
            return Ok(true);
        };
        let owners = owners.items()?.into_iter();
        let owners: Result<Vec<_>, _> = owners
            .map(|it| it.choice(&["SELF", "OTHER_ACCOUNTS_VIA_RAM"]))
            .collect();
        let owners = owners?;
        if owners.is_empty() {
            return Err(DoorError::Invalid("ResourceOwners must not be empty"));
        }
        Ok(owners.contains(&"SELF"))
    }

    fn metadata(&self, key: &v1::Key) -> Json {
        let spec = Spec::of(key.algorithm());
        let is_symmetric = spec.is_some_and(Spec::is_symmetric);
        let metadata = object! {
            "AWSAccountId": self.account.number.as_str(),
            "KeyId": uuid::format(&key.key_id),
            "Arn": self.account.key_arn(&key.key_id),
            "CreationDate": key.created_at,
            "Description": tags::description(key),
            "Enabled": state_name(key) == "Enabled",
            "KeyState": state_name(key),
            "ValidTo": key.material_expires_at,
            "ExpirationModel": expiration_model(key),
            "DeletionDate": key.destruction.as_ref().and_then(|it| it.at),
            "Origin": origin(key),
            "KeyManager": "CUSTOMER",
            "MultiRegion": false,
            "CurrentKeyMaterialId": (is_symmetric && key.versions.iter().any(|it| it.imported || !it.lacks_material)).then(|| material_id(&key.key_id, key.primary_version)),
        };
        metadata.and(spec.map(|it| it.describe(key)).into())
    }

    fn transition(&self, id: &KeyReference) -> Request<v1::TransitionRequest> {
        self.caller.request(v1::TransitionRequest {
            request_id: self.request_id.into(),
            name: id.name(),
            version: 0,
        })
    }

    /// AWS lets you enable an enabled key, and disable a disabled key. The write comes first, so that the node checks the
    /// caller's permission and recognises a retry.
    async fn reach(
        &self,
        wanted: KeyState,
        id: &KeyReference,
        result: Result<Response<v1::Key>, Status>,
    ) -> Result<Json, DoorError> {
        match self.changed(id, result).await {
            Ok(key) if key.state() == wanted => Ok(object! {}),
            Ok(key) => Err(wrong_state(&key)),
            Err(DoorError::State { state, .. }) if state == wanted => Ok(object! {}),
            Err(error) => Err(error),
        }
    }

    /// Reads the key if its state has refused the change, because the answer depends on this state.
    async fn changed(
        &self,
        id: &KeyReference,
        result: Result<Response<v1::Key>, Status>,
    ) -> Result<v1::Key, DoorError> {
        match result.map_err(DoorError::from) {
            Err(error) if error.has_reason(Reason::KeyState) => {
                Err(wrong_state(&self.read(id).await?))
            }
            result => result.map(Response::into_inner),
        }
    }
}

pub(super) fn origin(key: &v1::Key) -> &'static str {
    let mut versions = key.versions.iter();
    let is_imported = versions.any(|it| it.number == key.primary_version && it.imported);
    if is_imported || key.origin() == v1::Origin::Lent {
        "EXTERNAL"
    } else {
        "AWS_KMS"
    }
}

fn lacks_material(key: &v1::Key) -> bool {
    key.versions.iter().any(|it| it.lacks_material)
}

fn expiration_model(key: &v1::Key) -> Option<&'static str> {
    let model = match key.material_expires_at {
        Some(_) => "KEY_MATERIAL_EXPIRES",
        None => "KEY_MATERIAL_DOES_NOT_EXPIRE",
    };
    (origin(key) == "EXTERNAL" && !lacks_material(key)).then_some(model)
}

fn state_name(key: &v1::Key) -> &'static str {
    match key.state() {
        KeyState::Active | KeyState::Disabled if lacks_material(key) => "PendingImport",
        KeyState::Active => "Enabled",
        KeyState::Disabled => "Disabled",
        KeyState::DestroyScheduled => "PendingDeletion",
        // `Disabled` would promise that `EnableKey` helps.
        KeyState::PreActive
        | KeyState::Suspended
        | KeyState::Deactivated
        | KeyState::Compromised
        | KeyState::Destroyed
        | KeyState::Unspecified => "Unavailable",
    }
}
