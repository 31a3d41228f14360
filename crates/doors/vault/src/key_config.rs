//! The operations `keys/NAME/config` and `trim`. Each checks all parameters first, and then makes several writes. If a write fails, the earlier
//! writes stay, and the same request does the rest.

use crate::error::{DoorError, Result};
use crate::exchange::Exchange;
use crate::key_view;
use crate::limits::VERSION_CHANGES_MAX;
use crate::params::Params;
use conclave_door_kit::Answer;
use conclave_proto::v1::{self, Key, KeyState};
use conclave_proto::vault::{
    CIPHERTEXT_FORMAT, DELETION_ALLOWED, MIN_AVAILABLE_VERSION, MIN_DECRYPTION_VERSION,
    MIN_ENCRYPTION_VERSION, VAULT_FORMAT,
};
use prost_types::Duration;

const HOUR_SECONDS: i64 = 3_600;

/// A version, its state, and the state that it needs.
type Change = (u32, KeyState, KeyState);

impl Exchange<'_> {
    pub(crate) async fn configure_key(&mut self, name: &str) -> Result<Answer> {
        refuse_export(&mut self.params)?;
        let min_decryption = self.params.number("min_decryption_version")?;
        let min_encryption = self.params.number("min_encryption_version")?;
        let deletion_allowed = self.params.flag("deletion_allowed")?;
        let period = read_rotation_period(&mut self.params)?;

        let key = self.key(name).await?;
        let format = read_format(&mut self.params, &key)?;
        let changes = plan(&key, min_decryption, min_encryption)?;
        if let Some(period) = period {
            self.set_rotation(name, &key, period).await?;
        }
        for change in changes {
            self.change_version(name, change).await?;
        }
        let mut labels = Vec::from_iter(format);
        if let Some(is_allowed) = deletion_allowed {
            labels.push((DELETION_ALLOWED, is_allowed.then(|| "true".to_owned())));
        }
        if let Some(min) = min_decryption {
            labels.push((MIN_DECRYPTION_VERSION, (min > 1).then(|| min.to_string())));
        }
        if let Some(min) = min_encryption {
            labels.push((MIN_ENCRYPTION_VERSION, (min > 0).then(|| min.to_string())));
        }
        self.set_labels(name, &key, labels).await?;
        let key = self.key(name).await?;
        if min_decryption.is_some_and(|it| it.max(1) < key_view::min_decryption_version(&key)) {
            let warning = "some versions stay out of service: see `conclave key get`";
            self.warnings.push(warning.to_owned());
        }
        Ok(self.describe_changed(&key).await)
    }

    /// Schedules the destruction of the versions below a number.
    pub(crate) async fn trim_key(&mut self, name: &str) -> Result<Answer> {
        const NAME: &str = "min_available_version";
        let min = self.params.number(NAME)?.ok_or(DoorError::Missing(NAME))?;
        let key = self.key(name).await?;
        let max =
            key_view::min_decryption_version(&key).min(key_view::min_encryption_version(&key));
        if !(key_view::noted_number(&key, MIN_AVAILABLE_VERSION).max(1)..=max).contains(&min) {
            return Err(DoorError::invalid(
                NAME,
                "it cannot be lowered, and both min_decryption_version and min_encryption_version must be set to at least this number",
            ));
        }
        let is_left = |it: &&v1::KeyVersion| {
            it.number < min
                && !matches!(it.state(), KeyState::DestroyScheduled | KeyState::Destroyed)
        };
        let left: Vec<_> = key.versions.iter().filter(is_left).collect();
        check_count(left.len())?;
        for version in left {
            let request = v1::ScheduleKeyDestructionRequest {
                request_id: self.next_request_id(),
                name: name.to_owned(),
                version: version.number,
                force: true,
                ..Default::default()
            };
            self.keys
                .schedule_key_destruction(self.request(request))
                .await?;
        }
        self.set_labels(
            name,
            &key,
            vec![(MIN_AVAILABLE_VERSION, Some(min.to_string()))],
        )
        .await?;
        let key = self.key(name).await?;
        Ok(self.describe_changed(&key).await)
    }

    async fn set_rotation(&mut self, name: &str, key: &Key, period: Duration) -> Result<()> {
        let rotation_period = Some(period).filter(|it| it.seconds != 0);
        if rotation_period != key.rotation_period {
            let request = v1::SetKeyRotationRequest {
                request_id: self.next_request_id(),
                name: name.to_owned(),
                rotation_period,
            };
            self.keys.set_key_rotation(self.request(request)).await?;
        }
        Ok(())
    }

    async fn change_version(&mut self, name: &str, change: Change) -> Result<()> {
        let (version, mut state, wanted) = change;
        let keys = self.keys;
        let mut request = || {
            let request_id = self.next_request_id();
            self.request(v1::TransitionRequest {
                request_id,
                name: name.to_owned(),
                version,
            })
        };
        if state == KeyState::Disabled {
            // The version returns to its earlier state, which only the answer shows.
            let key = keys.enable_key(request()).await?.into_inner();
            let enabled = key.versions.iter().find(|it| it.number == version);
            state = enabled.map_or(state, v1::KeyVersion::state);
        }
        match (state, wanted) {
            (_, KeyState::Disabled) => keys.disable_key(request()).await?,
            (KeyState::Active, KeyState::Suspended) => keys.suspend_key(request()).await?,
            (KeyState::Suspended, KeyState::Active) => keys.resume_key(request()).await?,
            _ => return Ok(()),
        };
        Ok(())
    }

    /// A label without a value is removed.
    pub(crate) async fn set_labels(
        &mut self,
        name: &str,
        key: &Key,
        mut labels: Vec<(&str, Option<String>)>,
    ) -> Result<()> {
        labels.retain(|(label, value)| key.labels.get(*label) != value.as_ref());
        if labels.is_empty() {
            return Ok(());
        }
        let mut request = v1::UpdateKeyLabelsRequest {
            request_id: self.next_request_id(),
            name: name.to_owned(),
            ..Default::default()
        };
        for (label, value) in labels {
            match value {
                Some(value) => request.set.extend([(label.to_owned(), value)]),
                None => request.remove.push(label.to_owned()),
            }
        }
        self.keys.update_key_labels(self.request(request)).await?;
        Ok(())
    }
}

pub(crate) fn refuse_export(params: &mut Params) -> Result<()> {
    params.refuse_flag("exportable", "the export of keys in clear")?;
    params.refuse_flag("allow_plaintext_backup", "plaintext backups of keys")
}

/// 0 seconds mean no rotation.
pub(crate) fn read_rotation_period(params: &mut Params) -> Result<Option<Duration>> {
    let name = "auto_rotate_period";
    let Some(period) = params.duration(name)? else {
        return Ok(None);
    };
    match i64::try_from(period.as_secs()) {
        Ok(seconds) if period.is_zero() || seconds >= HOUR_SECONDS => {
            Ok(Some(Duration { seconds, nanos: 0 }))
        }
        Ok(_) | Err(_) => Err(DoorError::invalid(
            name,
            "must be 0 to disable or at least an hour, and at most ten years",
        )),
    }
}

/// Versions below the first minimum are DISABLED, and other versions below the second are SUSPENDED. Lowering a minimum frees only
/// the versions below the number in its label: a later version that an operator has stopped stays stopped.
fn plan(key: &Key, decryption: Option<u32>, encryption: Option<u32>) -> Result<Vec<Change>> {
    if decryption.is_none() && encryption.is_none() {
        return Ok(Vec::new());
    }
    let disabled_below = key_view::noted_number(key, MIN_DECRYPTION_VERSION);
    let suspended_below = key_view::noted_number(key, MIN_ENCRYPTION_VERSION).max(disabled_below);
    let decryption = decryption.unwrap_or_else(|| key_view::min_decryption_version(key));
    let encryption = encryption.unwrap_or_else(|| key_view::min_encryption_version(key));
    if decryption.max(encryption) > key.primary_version {
        let why = "it is greater than the latest key version";
        return Err(DoorError::invalid("minimum version", why));
    }
    if decryption.max(1) < key_view::noted_number(key, MIN_AVAILABLE_VERSION) {
        return Err(DoorError::invalid(
            "min_decryption_version",
            "the versions below min_available_version are trimmed",
        ));
    }
    if encryption != 0 && encryption < decryption {
        let why = "must be greater than or equal to min_decryption_version";
        return Err(DoorError::invalid("min_encryption_version", why));
    }
    let changes = key.versions.iter().filter_map(|version| {
        let (number, state) = (version.number, version.state());
        let wanted = match number {
            _ if number < decryption => KeyState::Disabled,
            _ if number < encryption => KeyState::Suspended,
            _ => KeyState::Active,
        };
        let may_change = match (state, wanted) {
            (KeyState::Active, _) | (KeyState::Suspended, KeyState::Disabled) => true,
            (KeyState::Suspended, _) => number < suspended_below,
            (KeyState::Disabled, _) => number < disabled_below,
            _ => false,
        };
        (may_change && state != wanted).then_some((number, state, wanted))
    });
    let changes: Vec<_> = changes.take(VERSION_CHANGES_MAX + 1).collect();
    check_count(changes.len()).map(|()| changes)
}

fn check_count(changes: usize) -> Result<()> {
    let (what, max) = ("versions to change in one request", VERSION_CHANGES_MAX);
    if changes > max {
        Err(DoorError::TooMany { what, max })
    } else {
        Ok(())
    }
}

/// The change of the label. Vault has no such parameter.
fn read_format(params: &mut Params, key: &Key) -> Result<Option<(&'static str, Option<String>)>> {
    let name = "ciphertext_format";
    let value = match params.text(name)?.as_deref().map(String::as_str) {
        None => return Ok(None),
        Some(VAULT_FORMAT) if key_view::is_from_vault(key) => Some(VAULT_FORMAT.to_owned()),
        Some("conclave")
            if key.origin() != v1::Origin::VaultConvergent
                && !key_view::is_rsa(key.algorithm()) =>
        {
            None
        }
        Some(_) => {
            return Err(DoorError::invalid(
                name,
                "choose conclave, or vault for a key that is derived or from Vault. Convergent keys and RSA keys have only Vault's format",
            ));
        }
    };
    Ok(Some((CIPHERTEXT_FORMAT, value)))
}
