//! Rotation. AWS rotates only symmetric keys: a signature, a code or an RSA ciphertext does not name its version, and no request
//! of AWS can name it.

use super::{DAY_SECONDS, duration_of};
use crate::account::material_id;
use crate::call::{Call, check_enabled, id_of};
use crate::error::DoorError;
use crate::limits::{
    HISTORY_PAGES_MAX, PAGE_ITEMS_DEFAULT, PAGE_ITEMS_MAX, ROTATION_DAYS, ROTATION_DAYS_DEFAULT,
};
use crate::page::{Page, continuation};
use crate::specs::Spec;
use conclave_door_kit::json::Json;
use conclave_door_kit::{has_reason, object, uuid};
use conclave_proto::Reason;
use conclave_proto::v1::{self, KeyState};
use std::collections::BTreeMap;

impl Call<'_> {
    pub(super) async fn enable_key_rotation(&self) -> Result<Json, DoorError> {
        let days = self
            .get("RotationPeriodInDays")
            .number_or(ROTATION_DAYS_DEFAULT, ROTATION_DAYS)?;
        self.set_rotation(Some(days)).await
    }

    pub(super) async fn set_rotation(&self, days: Option<u32>) -> Result<Json, DoorError> {
        let key = self.read_at_once(&self.key_id()?).await?;
        check_rotatable(&key)?;
        check_enabled(&key)?;
        let request = v1::SetKeyRotationRequest {
            request_id: self.request_id.into(),
            name: id_of(&key),
            rotation_period: days.map(duration_of),
        };
        self.keys
            .set_key_rotation(self.caller.request(request))
            .await?;
        Ok(object! {})
    }

    pub(super) async fn get_key_rotation_status(&self) -> Result<Json, DoorError> {
        let key = self.read(&self.key_id()?).await?;
        let period = key
            .rotation_period
            .filter(|_| key.state() != KeyState::DestroyScheduled);
        let days = period.map(|it| {
            it.seconds
                .unsigned_abs()
                .div_ceil(DAY_SECONDS.unsigned_abs())
        });
        Ok(object! {
            "KeyId": self.account.key_arn(&key.key_id),
            "KeyRotationEnabled": period.is_some(),
            "RotationPeriodInDays": days.map(|it| Json::Integer(it.into())),
            "NextRotationDate": key.next_rotation_at,
        })
    }

    pub(super) async fn rotate_key_on_demand(&self) -> Result<Json, DoorError> {
        let key = self.read_at_once(&self.key_id()?).await?;
        check_enabled(&key)?;
        check_rotatable(&key)?;
        if key.origin() == v1::Origin::Lent {
            return Err(DoorError::ImportedMaterial(uuid::format(&key.key_id)));
        }
        let rotate = |keep_schedule| {
            let request = v1::RotateKeyRequest {
                request_id: self.request_id.into(),
                name: id_of(&key),
                keep_schedule,
                expected: None,
            };
            self.keys.rotate_key(self.caller.request(request))
        };
        match rotate(true).await {
            Err(refusal) if has_reason(&refusal, Reason::AboveLevel) => rotate(false).await?,
            rotated => rotated?,
        };
        Ok(object! { "KeyId": self.account.key_arn(&key.key_id) })
    }

    pub(super) async fn list_key_rotations(&self) -> Result<Json, DoorError> {
        let page = Page::read(self.request, PAGE_ITEMS_DEFAULT)?;
        let included = self
            .get("IncludeKeyMaterial")
            .choice_or_first(&["ROTATIONS_ONLY", "ALL_KEY_MATERIAL"])?;
        let key = self.read(&self.key_id()?).await?;
        check_rotatable(&key)?;
        let is_rotation = |version: &v1::KeyVersion| version.number > 1;
        // A version that waits for a backup is no rotation yet.
        let versions = key.versions.iter();
        let versions: Vec<_> = versions
            .filter(|it| it.state() != KeyState::PreActive)
            .filter(|it| is_rotation(it) || included == "ALL_KEY_MATERIAL")
            .collect();
        let (versions, next_marker) = page.cut(&versions)?;
        let types = self.rotation_types(&id_of(&key)).await?;
        let rotations = versions.iter().map(|it| {
            object! {
                "KeyId": self.account.key_arn(&key.key_id),
                "KeyMaterialId": material_id(&key.key_id, it.number),
                "KeyMaterialState": if it.number == key.primary_version { "CURRENT" } else { "NON_CURRENT" },
                "RotationDate": it.created_at.filter(|_| is_rotation(it)),
                "RotationType": types.get(&it.number).copied(),
            }
        });
        Ok(object! { "Rotations": rotations.collect::<Json>() }.and(continuation(next_marker)))
    }

    /// By version. Only the history knows who made a version.
    async fn rotation_types(&self, name: &str) -> Result<BTreeMap<u32, &'static str>, DoorError> {
        let mut types = BTreeMap::new();
        let mut page_token = String::new();
        for _ in 0..HISTORY_PAGES_MAX {
            let request = v1::GetKeyHistoryRequest {
                name: name.to_owned(),
                page_size: PAGE_ITEMS_MAX,
                page_token,
                ..Default::default()
            };
            let history = self
                .keys
                .get_key_history(self.caller.request(request))
                .await?
                .into_inner();
            for event in history
                .events
                .iter()
                .filter(|it| it.operation == "RotateKey")
            {
                types.insert(
                    event.version,
                    if event.principal.is_empty() {
                        "AUTOMATIC"
                    } else {
                        "ON_DEMAND"
                    },
                );
            }
            page_token = history.next_page_token;
            if page_token.is_empty() {
                break;
            }
        }
        Ok(types)
    }
}

fn check_rotatable(key: &v1::Key) -> Result<(), DoorError> {
    if Spec::of(key.algorithm()).is_some_and(Spec::is_symmetric) {
        return Ok(());
    }
    let why = "the key is not a symmetric encryption key; what to do: create another key, and move the alias";
    Err(DoorError::Unsupported {
        what: "rotation",
        why,
    })
}
