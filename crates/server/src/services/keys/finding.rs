//! Finds keys by prefix, labels, state, purpose, algorithm and protection, and changes labels.

use super::KeyApi;
use crate::callers::{Caller, parallel};
use crate::error::{PageTokenError, ServiceError};
use crate::limits::KEYS_EXAMINED_PER_PAGE;
use crate::services::page::Page;
use crate::services::{convert, page_token};
use conclave_core::limits::{KEY_NAME_BYTES_MAX, PAIRS_BYTES_MAX, PAIRS_MAX};
use conclave_core::{
    Change, Key, KeyFilter, KeyId, KeyListing, KeyName, KeyState, LabelFilter, Labels, Purpose,
    State,
};
use conclave_proto::v1 as wire;
use std::collections::{BTreeMap, BTreeSet};

impl KeyApi {
    pub(super) async fn list_keys(
        &self,
        caller: &Caller,
        asked: wire::ListKeysRequest,
    ) -> Result<wire::ListKeysResponse, ServiceError> {
        let size = convert::page_size(asked.page_size)?;
        let consistency = convert::consistency(asked.consistency)?;
        let (token, without_versions) = (asked.page_token.clone(), asked.without_versions);
        let wanted = listing(asked)?;
        let list = wanted.digest();
        let after = page_token::read(list, &token)?;
        let replica = self.0.read(caller, consistency).await?;
        // The token names a key by its id, because the caller may not be allowed to see the name.
        let after = after.map(|id| KeyId::from_slice(&id).ok_or(PageTokenError::Malformed));
        let after = after.transpose()?;
        let tombstone = after.map(|id| replica.tombstone(id)).transpose()?.flatten();
        let page = |state: &State| {
            let find = |id| {
                let key = state.keys().by_id(id).or(tombstone.as_ref());
                key.ok_or(PageTokenError::Malformed)
            };
            let after = after.map(find).transpose()?.map(|key| &key.info.name);
            let found = state.keys().page(
                state.access(),
                &wanted,
                &caller.reads(state),
                after,
                size,
                KEYS_EXAMINED_PER_PAGE,
            );
            let (mut page, mut next) = (Page::of(size), found.next);
            let mut before: Option<&KeyName> = None;
            for key in found.keys {
                if page.is_full() {
                    next = before.cloned();
                    break;
                }
                let mut shown = Self::shown(state, key);
                if without_versions {
                    shown.versions = Vec::new();
                }
                page.push(shown);
                before = Some(&key.info.name);
            }
            let next = next.and_then(|name| state.keys().get(&name));
            Ok(wire::ListKeysResponse {
                keys: page.entries,
                next_page_token: next
                    .map_or_default(|key| page_token::write(list, key.info.id.as_bytes())),
            })
        };
        parallel::long(&caller.asker(), || replica.with_state(page)).await?
    }

    pub(super) fn shown(state: &State, key: &Key) -> wire::Key {
        convert::key(state.keys().view(key), state)
    }

    pub(super) async fn update_key_labels(
        &self,
        caller: &Caller,
        asked: wire::UpdateKeyLabelsRequest,
    ) -> Result<wire::Key, ServiceError> {
        let name = self.0.key_name(caller, &asked.name).await?;
        if asked.set.is_empty() && asked.remove.is_empty() {
            return Err(ServiceError::invalid(
                "set",
                "give at least one label in `set` or in `remove`",
            ));
        }
        let (set, remove) = label_change(asked.set, asked.remove)?;
        let change = Change::SetLabels { name, set, remove };
        self.key_of(self.0.write(caller, change).await?)
    }
}

pub(super) fn label_change(
    set: BTreeMap<String, String>,
    remove: Vec<String>,
) -> Result<(Labels, BTreeSet<String>), ServiceError> {
    let remove = removed(remove)?;
    if let Some(label) = set.keys().find(|label| remove.contains(*label)) {
        let rule = format!("{label:?} is also in `set`: a request can do only one of the two");
        return Err(ServiceError::invalid("remove", rule));
    }
    let set = Labels::of_key(set).map_err(|e| ServiceError::invalid("set", e))?;
    Ok((set, remove))
}

pub(super) fn removed(names: Vec<String>) -> Result<BTreeSet<String>, ServiceError> {
    let bytes: usize = names.iter().map(String::len).sum();
    if names.len() > PAIRS_MAX || bytes > PAIRS_BYTES_MAX {
        let rule = format!("at most {PAIRS_MAX} names with {PAIRS_BYTES_MAX} bytes together");
        return Err(ServiceError::invalid("remove", rule));
    }
    if names.iter().any(|it| it.chars().any(char::is_control)) {
        return Err(ServiceError::invalid(
            "remove",
            "no label has a control character in its name",
        ));
    }
    Ok(names.into_iter().collect())
}

fn listing(asked: wire::ListKeysRequest) -> Result<KeyListing, ServiceError> {
    let algorithm = (asked.algorithm != 0).then_some(asked.algorithm);
    let protection = (asked.protection != 0).then_some(asked.protection);
    if asked.name_part.len() > KEY_NAME_BYTES_MAX {
        return Err(ServiceError::invalid(
            "name_part",
            format!("may have at most {KEY_NAME_BYTES_MAX} bytes"),
        ));
    }
    Ok(KeyListing {
        prefix: asked.prefix,
        filter: KeyFilter {
            name_part: asked.name_part,
            labels: label_filters(asked.labels)?,
            state: state(asked.state)?,
            purpose: purpose(asked.purpose)?,
            algorithm: algorithm.map(convert::algorithm).transpose()?,
            protection: protection.map(convert::protection).transpose()?,
        },
    })
}

fn label_filters(asked: Vec<wire::LabelFilter>) -> Result<BTreeSet<LabelFilter>, ServiceError> {
    let length = |it: &wire::LabelFilter| it.name.len() + it.value.as_ref().map_or(0, String::len);
    let bytes: usize = asked.iter().map(length).sum();
    if asked.len() > PAIRS_MAX || bytes > PAIRS_BYTES_MAX {
        let rule = format!("at most {PAIRS_MAX} labels with {PAIRS_BYTES_MAX} bytes together");
        return Err(ServiceError::invalid("labels", rule));
    }
    if asked.iter().any(|it| it.name.is_empty()) {
        return Err(ServiceError::invalid("labels", "each label needs a name"));
    }
    let filter = |it: wire::LabelFilter| LabelFilter {
        name: it.name,
        value: it.value,
    };
    Ok(asked.into_iter().map(filter).collect())
}

fn state(value: i32) -> Result<Option<KeyState>, ServiceError> {
    use wire::KeyState as It;
    let state = It::try_from(value).map_err(|_| convert::unknown("state"))?;
    Ok(match state {
        It::Unspecified => None,
        It::PreActive => Some(KeyState::PreActive),
        It::Active => Some(KeyState::Active),
        It::Suspended => Some(KeyState::Suspended),
        It::Disabled => Some(KeyState::Disabled),
        It::Deactivated => Some(KeyState::Deactivated),
        It::Compromised => Some(KeyState::Compromised),
        It::DestroyScheduled => Some(KeyState::DestroyScheduled),
        It::Destroyed => Some(KeyState::Destroyed),
    })
}

fn purpose(value: i32) -> Result<Option<Purpose>, ServiceError> {
    use wire::Purpose as It;
    let purpose = It::try_from(value).map_err(|_| convert::unknown("purpose"))?;
    Ok(match purpose {
        It::Unspecified => None,
        It::Encrypt => Some(Purpose::Encrypt),
        It::Mac => Some(Purpose::Mac),
        It::Sign => Some(Purpose::Sign),
        It::AsymmetricDecrypt => Some(Purpose::AsymmetricDecrypt),
        It::Agree => Some(Purpose::Agree),
    })
}
