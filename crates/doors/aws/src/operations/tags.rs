//! Tags and the description. Both are labels of the key.

use crate::call::{Call, id_of};
use crate::error::DoorError;
use crate::limits::{
    DESCRIPTION_CHARS, PAGE_ITEMS_DEFAULT, TAG_KEY_CHARS, TAG_VALUE_CHARS, TAGS_MAX,
};
use crate::page::{Page, continuation};
use crate::parameters::{Parameter, escape};
use conclave_door_kit::json::Json;
use conclave_door_kit::object;
use conclave_proto::v1;
use percent_encoding::percent_decode_str;
use std::collections::{BTreeMap, BTreeSet};

/// AWS lets no customer write tags that begin like this, in any case.
const RESERVED: &str = "aws:";
/// AWS has no parameter for it, but every tool can set a tag.
const PROTECTION: &str = "conclave:protection";
const DESCRIPTION: &str = "aws:description";

type Labels = BTreeMap<String, String>;

impl Call<'_> {
    pub(super) async fn tag_resource(&self) -> Result<Json, DoorError> {
        let mut labels = Labels::new();
        add(self.get("Tags"), &mut labels)?;
        self.update_labels(labels, Vec::new()).await
    }

    pub(super) async fn untag_resource(&self) -> Result<Json, DoorError> {
        let names = self.get("TagKeys").items()?.into_iter().map(tag_key);
        let names: BTreeSet<_> = names.collect::<Result<_, _>>()?;
        self.update_labels(
            Labels::new(),
            names.into_iter().map(str::to_owned).collect(),
        )
        .await
    }

    pub(super) async fn list_resource_tags(&self) -> Result<Json, DoorError> {
        let page = Page::read(self.request, PAGE_ITEMS_DEFAULT)?;
        let key = self.read(&self.key_id()?).await?;
        let tags: Vec<_> = key
            .labels
            .iter()
            .filter(|(name, _)| !is_reserved(name))
            .collect();
        let (tags, next_marker) = page.cut(&tags)?;
        let tags = tags
            .iter()
            .map(|(name, value)| object! { "TagKey": name.as_str(), "TagValue": value.as_str() });
        Ok(object! { "Tags": tags.collect::<Json>() }.and(continuation(next_marker)))
    }

    pub(super) async fn update_key_description(&self) -> Result<Json, DoorError> {
        match description_label(self.get("Description").text(DESCRIPTION_CHARS)?) {
            Some(label) => self.update_labels([label].into(), Vec::new()).await,
            None => {
                self.update_labels(Labels::new(), vec![DESCRIPTION.to_owned()])
                    .await
            }
        }
    }

    pub(super) async fn update_labels(
        &self,
        set: Labels,
        remove: Vec<String>,
    ) -> Result<Json, DoorError> {
        let key = self.read_changeable(&self.key_id()?).await?;
        if protection(&set)?.is_some_and(|it| it != key.protection()) {
            return Err(DoorError::Protection);
        }
        if set
            .keys()
            .any(|it| !is_reserved(it) && !key.labels.contains_key(it))
        {
            check_count(
                set.keys()
                    .chain(key.labels.keys())
                    .collect::<BTreeSet<_>>()
                    .into_iter(),
            )?;
        }
        let name = id_of(&key);
        if !set.is_empty() || !remove.is_empty() {
            let request = v1::UpdateKeyLabelsRequest {
                request_id: self.request_id.into(),
                name,
                set,
                remove,
            };
            self.keys
                .update_key_labels(self.caller.request(request))
                .await?;
        }
        Ok(object! {})
    }
}

pub(super) fn add(tags: Parameter<'_>, labels: &mut Labels) -> Result<(), DoorError> {
    for tag in tags.items()? {
        tag.expect_only(&["TagKey", "TagValue"])?;
        let name = tag_key(tag.member("TagKey"))?;
        let value = tag.member("TagValue").text(TAG_VALUE_CHARS)?;
        if labels.insert(name.to_owned(), value.to_owned()).is_some() {
            return Err(DoorError::RepeatedTag(name.into()));
        }
    }
    check_count(labels.keys())
}

fn check_count<'a>(names: impl Iterator<Item = &'a String>) -> Result<(), DoorError> {
    if names.filter(|it| !is_reserved(it)).count() > TAGS_MAX {
        Err(DoorError::TooManyTags)
    } else {
        Ok(())
    }
}

/// The protection that the tags ask for.
pub(super) fn protection(labels: &Labels) -> Result<Option<v1::Protection>, DoorError> {
    match labels
        .get(PROTECTION)
        .map(|it| it.to_ascii_lowercase())
        .as_deref()
    {
        None => Ok(None),
        Some("hsm") => Ok(Some(v1::Protection::Hsm)),
        Some("software") => Ok(Some(v1::Protection::Software)),
        Some(_) => Err(DoorError::Protection),
    }
}

/// An empty description has no label. A description may have line breaks, but a label may not, so they are percent-encoded.
pub(super) fn description_label(description: &str) -> Option<(String, String)> {
    let value = escape(description);
    (!value.is_empty()).then(|| (DESCRIPTION.to_owned(), value))
}

pub(super) fn description(key: &v1::Key) -> String {
    let value = key.labels.get(DESCRIPTION).map_or("", String::as_str);
    percent_decode_str(value).decode_utf8_lossy().into_owned()
}

fn tag_key(parameter: Parameter<'_>) -> Result<&str, DoorError> {
    let name = parameter.text(TAG_KEY_CHARS)?;
    if is_reserved(name) {
        return Err(DoorError::ReservedTag(name.into()));
    }
    Ok(name)
}

fn is_reserved(name: &str) -> bool {
    name.get(..RESERVED.len())
        .is_some_and(|it| it.eq_ignore_ascii_case(RESERVED))
}
