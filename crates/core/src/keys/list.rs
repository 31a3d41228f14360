//! Lists keys page by page: keys that the caller may see, whose names begin with a prefix, and that match a filter.
//!
//! Keys are sorted by name. A page begins after the last name that the previous page examined. So keys that are created
//! in between cause no duplicates or gaps.

use super::Keys;
use super::aliases::AliasView;
use super::key::Key;
use crate::access::Access;
use crate::algorithm::{Algorithm, Protection, Purpose};
use crate::codec;
use crate::context::Labels;
use crate::ids::{KeyId, VersionNumber};
use crate::lifecycle::KeyState;
use crate::names::KeyName;
use crate::rules::{Call, Permission, Scope};
use serde::Serialize;
use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Included, Unbounded};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct LabelFilter {
    pub name: String,
    /// `None` for any value.
    pub value: Option<String>,
}

impl LabelFilter {
    fn fits(&self, labels: &Labels) -> bool {
        let found = labels.get(&self.name);
        found.is_some_and(|found| self.value.as_deref().is_none_or(|value| value == found))
    }
}

/// A key must match every given condition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct KeyFilter {
    /// The name must have this text in it. Capitals do not matter.
    pub name_part: String,
    /// The key must have all these labels.
    pub labels: BTreeSet<LabelFilter>,
    /// The state of the key as a whole.
    pub state: Option<KeyState>,
    pub purpose: Option<Purpose>,
    pub algorithm: Option<Algorithm>,
    pub protection: Option<Protection>,
}

impl KeyFilter {
    pub fn fits(&self, key: &Key) -> bool {
        let info = &key.info;
        let (name, part) = (info.name.as_str().as_bytes(), self.name_part.as_bytes());
        (part.is_empty()
            || name
                .windows(part.len())
                .any(|it| it.eq_ignore_ascii_case(part)))
            && self.state.is_none_or(|it| it == info.state)
            && self.purpose.is_none_or(|it| it == info.algorithm.purpose())
            && self.algorithm.is_none_or(|it| it == info.algorithm)
            && self.protection.is_none_or(|it| it == info.protection)
            && self.labels.iter().all(|label| label.fits(&info.labels))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct KeyListing {
    pub prefix: String,
    pub filter: KeyFilter,
}

impl KeyListing {
    /// Identifies the list, so that a page token works only for this list.
    pub fn digest(&self) -> [u8; 16] {
        codec::digest(&("keys", self))
    }
}

/// The keyrings on which the caller may see some keys. Other keyrings are not examined.
pub(super) enum SeenKeyrings {
    All,
    /// Prefixes of key names, such as `payments/`.
    Some(BTreeSet<String>),
}

impl<'a> FromIterator<&'a Scope> for SeenKeyrings {
    fn from_iter<I: IntoIterator<Item = &'a Scope>>(scopes: I) -> Self {
        let mut some = BTreeSet::new();
        for scope in scopes {
            match scope {
                Scope::All => return Self::All,
                Scope::Keyring(_) | Scope::Key(_) => some.insert(format!("{}/", scope.keyring())),
            };
        }
        Self::Some(some)
    }
}

impl SeenKeyrings {
    /// The prefixes to search, sorted. Together they cover the names that begin with `prefix`, that the caller may see,
    /// and that come after `after`.
    fn within(&self, prefix: &str, after: Option<&KeyName>) -> Vec<String> {
        let keyrings = match self {
            Self::All => return vec![prefix.to_owned()],
            Self::Some(keyrings) => keyrings,
        };
        let narrowed = keyrings.iter().filter_map(|keyring| {
            if prefix.starts_with(keyring.as_str()) {
                Some(prefix)
            } else {
                keyring.starts_with(prefix).then_some(keyring.as_str())
            }
        });
        let left = narrowed.filter(|it| {
            let it: &str = it;
            after.is_none_or(|after| after.as_str() < it || after.as_str().starts_with(it))
        });
        left.map(ToOwned::to_owned).collect()
    }
}

#[derive(Debug, Default)]
pub struct KeyPage<'a> {
    /// Sorted by name.
    pub keys: Vec<&'a Key>,
    /// The next page begins after this name, which the caller may not be allowed to see. `None` if there are no more.
    pub next: Option<KeyName>,
}

#[derive(Debug, Default)]
pub struct AliasPage {
    /// Sorted by name.
    pub aliases: Vec<AliasView>,
    /// The next page begins after this name. `None` if there are no more.
    pub next: Option<KeyName>,
}

impl Keys {
    /// Returns at most `size` keys after `after`. Examines at most `examined_max` keys, to limit the work when few keys
    /// match. So a page can be short or empty although it is not the last one.
    pub fn page(
        &self,
        access: &Access,
        wanted: &KeyListing,
        call: &Call<'_>,
        after: Option<&KeyName>,
        size: usize,
        examined_max: usize,
    ) -> KeyPage<'_> {
        let mut page = KeyPage::default();
        let mut last: Option<&KeyName> = None;
        let mut examined = 0_usize;
        for prefix in seen_by(access, call).within(&wanted.prefix, after) {
            for key in self.list(&prefix, after) {
                if page.keys.len() >= size || examined >= examined_max {
                    page.next = last.cloned();
                    return page;
                }
                examined = examined.saturating_add(1);
                last = Some(&key.info.name);
                if wanted.filter.fits(key)
                    && access.decide(call, Permission::ReadKey, key.into()).is_ok()
                {
                    page.keys.push(key);
                }
            }
        }
        page
    }

    /// Lists the aliases after `after` that begin with `prefix`, of keys that the caller may see. With `key`, lists
    /// only the aliases of this key.
    pub fn alias_page(
        &self,
        access: &Access,
        prefix: &str,
        key: Option<KeyId>,
        call: &Call<'_>,
        after: Option<&KeyName>,
        size: usize,
    ) -> AliasPage {
        let mut page = AliasPage::default();
        let may_see = |name: &&KeyName| {
            access
                .decide(call, Permission::ReadKey, self.target(name))
                .is_ok()
        };
        for prefix in seen_by(access, call).within(prefix, after) {
            for name in self.alias_names(&prefix, key, after, size, may_see) {
                let Some(view) = self.alias(name) else {
                    continue;
                };
                if page.aliases.len() >= size {
                    page.next = page.aliases.last().map(|last| last.name.clone());
                    return page;
                }
                page.aliases.push(view);
            }
        }
        page
    }

    fn alias_names<'s>(
        &'s self,
        prefix: &str,
        key: Option<KeyId>,
        after: Option<&KeyName>,
        size: usize,
        may_see: impl Fn(&&KeyName) -> bool,
    ) -> Vec<&'s KeyName> {
        let is_wanted = |name: &&KeyName| {
            name.as_str().starts_with(prefix) && after.is_none_or(|after| *name > after)
        };
        let Some(key) = key else {
            let from = match after {
                Some(after) if after.as_str() >= prefix => Excluded(after.as_str()),
                Some(_) | None => Included(prefix),
            };
            let all = self.aliases.by_name.range::<str, _>((from, Unbounded));
            let found = all
                .map(|(name, _)| name)
                .take_while(is_wanted)
                .filter(may_see);
            return found.take(size.saturating_add(1)).collect();
        };
        self.aliases
            .of(key)
            .filter(is_wanted)
            .filter(may_see)
            .collect()
    }

    /// Identifies a list of aliases, so that a page token works only for this list.
    pub fn alias_list_digest(prefix: &str, key: Option<KeyId>) -> [u8; 16] {
        codec::digest(&("aliases", prefix, key))
    }

    /// Identifies a key's history, so that a page token works only for this history.
    pub fn history_digest(key: KeyId) -> [u8; 16] {
        codec::digest(&("history", key))
    }

    /// Identifies a list of data keys, so that a page token works only for this list.
    pub fn data_key_list_digest(
        key: KeyId,
        version: Option<VersionNumber>,
        labels: &Labels,
    ) -> [u8; 16] {
        codec::digest(&("data-keys", key, version, labels))
    }
}

fn seen_by(access: &Access, call: &Call<'_>) -> SeenKeyrings {
    access
        .side_of(call)
        .allowing(call.principal, Permission::ReadKey)
        .map(|rule| &rule.scope)
        .collect()
}
