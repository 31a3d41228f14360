//! The paths under `sys/mounts`. A mount is the beginning of key names, so it exists without being enabled. Its settings, which have no
//! effect but which Terraform reads back, are labels of a key that never becomes active.

use crate::error::{DoorError, Result};
use crate::exchange::Exchange;
use crate::key_config::label_changes;
use crate::params::Params;
use crate::route::MountAction;
use crate::{key_view, reply};
use conclave_door_kit::Answer;
use conclave_proto::Reason;
use conclave_proto::v1::{self, Key};
use http::StatusCode;
use serde_json::{Map, Value, json};

pub(crate) const SETTINGS_KEY: &str = "/sys/mount";
const DESCRIPTION: &str = "vault.description";
const TTLS: [(&str, &str); 2] = [
    ("default_lease_ttl", "vault.default-lease-ttl"),
    ("max_lease_ttl", "vault.max-lease-ttl"),
];

/// A label without a value is removed.
type Settings = Vec<(&'static str, Option<String>)>;

impl Exchange<'_> {
    pub(crate) async fn list_mounts(&mut self) -> Result<Answer> {
        let keyring = self.holder.keyring.iter();
        let mut mounts: Map<_, _> = keyring
            .map(|it| (format!("{it}/"), describe(None)))
            .collect();
        for key in self
            .all_keys("")
            .await?
            .iter()
            .filter(|it| !key_view::is_deleted(it))
        {
            if let Some(mount) = key.name.strip_suffix(SETTINGS_KEY) {
                mounts.insert(format!("{mount}/"), describe(Some(key)));
            } else if let Some((mount, _)) = key.name.rsplit_once('/') {
                mounts
                    .entry(format!("{mount}/"))
                    .or_insert_with(|| describe(None));
            }
        }
        Ok(twice(mounts.into()))
    }

    pub(crate) async fn mount(&mut self, mount: &str, action: MountAction) -> Result<Answer> {
        self.check_scope(mount)?;
        let name = &format!("{mount}{SETTINGS_KEY}");
        let settings = match action {
            MountAction::Read => return Ok(twice(describe(self.settings(name).await?.as_ref()))),
            MountAction::ReadAsSecrets => {
                return Ok(twice(
                    json!({ "type": "kv", "path": format!("{mount}/"), "options": { "version": "2" } }),
                ));
            }
            MountAction::Enable => {
                if self.params.text("type")?.is_none_or(|it| *it != "transit") {
                    return Err(DoorError::NotOffered("this type of mount: choose transit"));
                }
                let mut settings = read_settings(&mut self.params)?;
                if let Some(config) = self.params.take("config") {
                    settings.extend(read_settings(&mut Params::new(config)?)?);
                }
                settings
            }
            MountAction::Tune => read_settings(&mut self.params)?,
            MountAction::Disable => {
                let keys = self.all_keys(&format!("{mount}/")).await?;
                if keys
                    .iter()
                    .any(|it| !key_view::is_deleted(it) && it.name != *name)
                {
                    return Err(DoorError::MountInUse);
                }
                [DESCRIPTION, TTLS[0].1, TTLS[1].1]
                    .map(|it| (it, None))
                    .into()
            }
        };
        self.save_settings(name, settings).await?;
        Ok(reply::empty(StatusCode::NO_CONTENT))
    }

    /// `None` also for a caller who may not read them.
    async fn settings(&mut self, name: &str) -> Result<Option<Key>> {
        match self.key_even_if_deleted(name).await {
            Err(DoorError::KeyNotFound) => Ok(None),
            Err(error) if error.has_reason(Reason::PermissionDenied) => Ok(None),
            found => found.map(Some),
        }
    }

    async fn save_settings(&mut self, name: &str, settings: Settings) -> Result<()> {
        if let Some(key) = self.settings(name).await? {
            let changes = label_changes(&key, settings);
            return self
                .update_as_read(name, &Key { revision: 0, ..key }, changes)
                .await
                .map(drop);
        }
        let labels = settings
            .into_iter()
            .filter_map(|(label, value)| Some((label.to_owned(), value?)));
        let request = v1::CreateKeyRequest {
            request_id: self.next_request_id(),
            name: name.to_owned(),
            labels: labels.collect(),
            pre_active: true,
            ..Default::default()
        };
        if !request.labels.is_empty() {
            self.keys.create_key(self.request(request)).await?;
        }
        Ok(())
    }
}

fn read_settings(params: &mut Params) -> Result<Settings> {
    const OTHERS: &str = "this setting of a mount: give only a description and lease times";
    let mut settings = Settings::new();
    if params.peek("description").is_some() {
        settings.push((
            DESCRIPTION,
            params.text("description")?.map(|it| it.to_string()),
        ));
    }
    for (name, label) in TTLS {
        if let Some(time) = params.duration(name)? {
            settings.push((label, (!time.is_zero()).then(|| time.as_secs().to_string())));
        }
    }
    for flag in [
        "local",
        "seal_wrap",
        "external_entropy_access",
        "force_no_cache",
    ] {
        params.refuse_flag(flag, OTHERS)?;
    }
    if params.ignored().iter().any(|it| *it != "config") {
        return Err(DoorError::NotOffered(OTHERS));
    }
    Ok(settings)
}

fn describe(settings: Option<&Key>) -> Value {
    let [default_ttl, max_ttl] =
        TTLS.map(|(_, label)| settings.map_or(0, |key| key_view::noted_number(key, label)));
    json!({
        "type": "transit",
        "accessor": "",
        "description": settings.and_then(|it| it.labels.get(DESCRIPTION)).map_or("", String::as_str),
        "config": { "default_lease_ttl": default_ttl, "max_lease_ttl": max_ttl, "force_no_cache": false },
        "options": null,
        "local": false,
        "seal_wrap": false,
        "external_entropy_access": false,
    })
}

/// As Vault does, this gives the members twice: in `data`, and beside it.
fn twice(mut view: Value) -> Answer {
    view["data"] = view.clone();
    reply::bare(StatusCode::OK, &view)
}
