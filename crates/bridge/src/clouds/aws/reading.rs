//! Reads keys at AWS.

use super::{Aws, SYMMETRIC, VERSION};
use crate::clouds::{MARK, all_pages, time};
use crate::error::{BridgeError, Fault, Result, unless};
use aws_sdk_kms::config::interceptors::AfterDeserializationInterceptorContextRef;
use aws_sdk_kms::config::{ConfigBag, Intercept, RuntimeComponents};
use aws_sdk_kms::error::BoxError;
use aws_sdk_kms::types::{
    ImportState, IncludeKeyMaterial, KeyMetadata, KeyState, OriginType, RotationsListEntry,
};
use conclave_client::v1::{CloudCopy, RemoteState, Sighting, VersionSighting};
use prost_types::Timestamp;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

impl Aws {
    /// The newest SDK for our oldest Rust lacks `GetKeyLastUsage`. Its request is that of `DescribeKey` under another name.
    pub(super) async fn read_last_use(&self, key: &Sighting) -> Result<Option<Timestamp>> {
        let body = Body::default();
        let call = || {
            let request = self
                .kms
                .describe_key()
                .key_id(&key.id)
                .customize()
                .interceptor(body.clone());
            request
                .mutate_request(|it| {
                    drop(
                        it.headers_mut()
                            .insert("x-amz-target", "TrentService.GetKeyLastUsage"),
                    );
                })
                .send()
        };
        self.uses.call("GetKeyLastUsage", call).await?;
        let seconds = body
            .0
            .get()
            .and_then(|it| it["KeyLastUsage"]["Timestamp"].as_f64());
        Ok(seconds
            .and_then(|it| {
                Duration::try_from_secs_f64(it)
                    .ok()?
                    .as_secs()
                    .try_into()
                    .ok()
            })
            .map(time))
    }

    /// The aliases of all keys or of one key, by the key's id.
    pub(super) async fn aliases(&self, of: Option<&str>) -> Result<BTreeMap<String, Vec<String>>> {
        let page = |marker: String| async move {
            let list = || {
                self.kms
                    .list_aliases()
                    .set_key_id(of.map(str::to_owned))
                    .limit(100)
                    .set_marker(some(&marker))
                    .send()
            };
            let page = self.lists.call("ListAliases", list).await?;
            Ok((
                page.aliases.unwrap_or_default(),
                page.next_marker.unwrap_or_default(),
            ))
        };
        let mut all = BTreeMap::<_, Vec<_>>::new();
        for it in all_pages(page).await? {
            if let (Some(id), Some(name)) = (
                it.target_key_id,
                it.alias_name
                    .as_deref()
                    .and_then(|it| it.strip_prefix("alias/")),
            ) {
                all.entry(id).or_default().push(name.to_owned());
            }
        }
        Ok(all)
    }

    /// A key can have several aliases. It keeps the wanted name if it can.
    pub(super) fn name_among(&self, aliases: Option<&Vec<String>>, wanted: &str) -> String {
        let best = aliases
            .into_iter()
            .flatten()
            .min_by_key(|it| (*it != wanted, !it.starts_with(&self.prefix), *it));
        best.cloned().unwrap_or_default()
    }

    /// Also says whether the key takes imported material.
    pub(super) async fn describe(&self, listed: Sighting) -> Result<Option<(Sighting, bool)>> {
        let found = unless(
            Fault::NotFound,
            self.reads
                .call("DescribeKey", || {
                    self.kms.describe_key().key_id(&listed.id).send()
                })
                .await,
        )?;
        Ok(found.and_then(|it| it.key_metadata).map(|it| {
            (
                sighting(&it, listed),
                it.origin == Some(OriginType::External),
            )
        }))
    }

    pub(super) async fn mark(&self, id: &str) -> Result<String> {
        // A key has at most 50 tags.
        let page = self
            .reads
            .call("ListResourceTags", || {
                self.kms.list_resource_tags().key_id(id).limit(50).send()
            })
            .await?;
        Ok(page
            .tags()
            .iter()
            .find(|it| it.tag_key == MARK)
            .map_or_default(|it| it.tag_value.clone()))
    }

    /// Reads the tags only of keys that may be ours, and that the cluster does not know as ours yet.
    pub(super) async fn glance(&self, listed: Sighting) -> Result<Option<Sighting>> {
        let read = async {
            let Some((mut seen, is_external)) = self.describe(listed.clone()).await? else {
                return Ok(None);
            };
            if is_external && seen.mark.is_empty() {
                seen.mark = self.mark(&seen.id).await?;
            }
            Ok(Some(seen))
        };
        match read.await {
            // The policy of one key can shut the bridge out.
            Err(
                error @ BridgeError::Cloud {
                    fault: Fault::Refused,
                    ..
                },
            ) => Ok(Some(Sighting {
                state: RemoteState::Unspecified.into(),
                problem: error.to_string(),
                ..listed
            })),
            other => other,
        }
    }

    pub(super) async fn versions(
        &self,
        key: &Sighting,
        copy: &CloudCopy,
    ) -> Result<Vec<VersionSighting>> {
        if key.algorithm != SYMMETRIC {
            let only = VersionSighting {
                id: "only".to_owned(),
                version: copy.first,
                state: key.state,
            };
            // AWS does not say whether a key that it is about to delete has material.
            let has_material = match key.state() {
                RemoteState::Empty => false,
                RemoteState::Deleting => !key.versions.is_empty(),
                _ => true,
            };
            return Ok(has_material.then_some(only).into_iter().collect());
        }
        let page = |marker: String| async move {
            let list = self
                .kms
                .list_key_rotations()
                .key_id(&key.id)
                .include_key_material(IncludeKeyMaterial::AllKeyMaterial);
            let page = self
                .lists
                .call("ListKeyRotations", || {
                    list.clone().set_marker(some(&marker)).send()
                })
                .await?;
            Ok((
                page.rotations.unwrap_or_default(),
                page.next_marker.unwrap_or_default(),
            ))
        };
        let mut all = all_pages(page).await?;
        // The first material has no date, and neither has the one that waits for its rotation.
        let waits = |it: &RotationsListEntry| {
            it.key_material_state
                .as_ref()
                .is_some_and(|it| it.as_str().starts_with("PENDING"))
        };
        all.sort_by_key(|it| (waits(it), it.rotation_date));
        let version = |it: RotationsListEntry| VersionSighting {
            version: it
                .key_material_description()
                .and_then(|it| it.strip_prefix(VERSION)?.parse().ok())
                .unwrap_or(0),
            state: match (key.state(), it.import_state == Some(ImportState::Imported)) {
                (RemoteState::Deleting, _) => RemoteState::Deleting,
                (_, false) => RemoteState::Empty,
                (RemoteState::Empty, true) => RemoteState::Disabled,
                (state, true) => state,
            }
            .into(),
            id: it.key_material_id.unwrap_or_default(),
        };
        Ok(all.into_iter().map(version).collect())
    }
}

pub(super) fn sighting(it: &KeyMetadata, listed: Sighting) -> Sighting {
    let state = match it.key_state {
        Some(KeyState::Enabled) => RemoteState::Enabled,
        Some(KeyState::Disabled) => RemoteState::Disabled,
        Some(KeyState::PendingImport) => RemoteState::Empty,
        Some(KeyState::PendingDeletion | KeyState::PendingReplicaDeletion) => RemoteState::Deleting,
        _ => RemoteState::Unspecified,
    };
    Sighting {
        state: state.into(),
        algorithm: it
            .key_spec
            .as_ref()
            .map_or_default(|it| it.as_str().to_owned()),
        current: it.current_key_material_id.clone().unwrap_or_default(),
        expires: it.valid_to.is_some(),
        created_at: it.creation_date.map(|it| time(it.secs())),
        ..listed
    }
}

pub(super) fn some(marker: &str) -> Option<String> {
    (!marker.is_empty()).then(|| marker.to_owned())
}

/// Keeps the body of an answer that the SDK cannot read.
#[derive(Clone, Debug, Default)]
struct Body(Arc<OnceLock<serde_json::Value>>);

impl Intercept for Body {
    fn name(&self) -> &'static str {
        "Body"
    }

    fn read_after_deserialization(
        &self,
        context: &AfterDeserializationInterceptorContextRef<'_>,
        _: &RuntimeComponents,
        _: &mut ConfigBag,
    ) -> std::result::Result<(), BoxError> {
        if let Some(bytes) = context
            .response()
            .body()
            .bytes()
            .filter(|_| context.response().status().is_success())
        {
            drop(self.0.set(serde_json::from_slice(bytes)?));
        }
        Ok(())
    }
}
