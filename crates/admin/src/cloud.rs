//! [`Inventory`]: all keys in the clouds, as the bridge has last reported them.

use crate::error::Error;
use conclave_client::{Client, v1};

pub struct Inventory {
    pub targets: Vec<v1::CloudTargetStatus>,
    pub keys: Vec<Entry>,
}

pub struct Entry {
    pub target: String,
    pub copy: Option<v1::CloudCopy>,
    pub seen: v1::Sighting,
    pub differences: Vec<v1::CloudDifference>,
}

/// How many keys are as wanted, differ from their orders, or have no original.
pub struct Comparison {
    pub equal: usize,
    pub different: usize,
    pub others: usize,
    /// Whether no key differs, and each target has a current report.
    pub is_all_right: bool,
}

impl Inventory {
    /// Reads the keys at one target, or at all.
    pub async fn read(client: &Client, only: Option<&str>) -> Result<Self, Error> {
        let mut targets = client.cloud_targets("").await?;
        targets.retain(|status| only.is_none_or(|name| name == name_of(status)));
        // If a named target is not in the list, the cluster says why.
        let names = only.map_or_else(
            || {
                targets
                    .iter()
                    .map(|status| name_of(status).to_owned())
                    .collect()
            },
            |name| vec![name.to_owned()],
        );
        let mut keys = Vec::new();
        for target in names {
            let entry = |key| Entry::new(target.clone(), key);
            keys.extend(
                client
                    .cloud_keys(&target, false)
                    .await?
                    .into_iter()
                    .map(entry),
            );
        }
        Ok(Self { targets, keys })
    }

    pub fn compare(&self) -> Comparison {
        let equal = self
            .keys
            .iter()
            .filter(|entry| entry.copy.is_some() && entry.differences.is_empty())
            .count();
        let different = self
            .keys
            .iter()
            .filter(|entry| !entry.differences.is_empty())
            .count();
        let others = self.keys.len() - equal - different;
        let is_known =
            !self.targets.is_empty() && self.targets.iter().all(|status| status.warning.is_empty());
        Comparison {
            equal,
            different,
            others,
            is_all_right: different == 0 && is_known,
        }
    }

    /// Returns the orders that remove the differences of these keys, or of all keys if there are none.
    pub fn mending(mut self, keys: &[String]) -> Result<Vec<v1::OrderCopyRequest>, Error> {
        let is_of =
            |entry: &Entry, key: &String| entry.copy.as_ref().is_some_and(|copy| copy.key == *key);
        if let Some(key) = keys
            .iter()
            .find(|key| !self.keys.iter().any(|entry| is_of(entry, key)))
        {
            return Err(Error::NothingDone {
                problem: format!("key {key} has no copy"),
                remedy: "see `conclave cloud list`",
            });
        }
        self.keys
            .retain(|entry| keys.is_empty() || keys.iter().any(|key| is_of(entry, key)));
        let order = |entry: Entry| {
            let copy = entry.copy.filter(|_| {
                entry
                    .differences
                    .iter()
                    .any(|difference| difference.mended_by_order)
            })?;
            Some(v1::OrderCopyRequest {
                key: copy.key,
                target: entry.target,
                wanted: copy.wanted,
                ..Default::default()
            })
        };
        Ok(self.keys.into_iter().filter_map(order).collect())
    }
}

impl Entry {
    pub fn new(target: String, key: v1::CloudKey) -> Self {
        Self {
            target,
            copy: key.copy,
            seen: key.seen.unwrap_or_default(),
            differences: key.differences,
        }
    }

    pub fn name(&self) -> &str {
        let own = if self.seen.name.is_empty() {
            &self.seen.id
        } else {
            &self.seen.name
        };
        self.copy.as_ref().map_or(own, |copy| &copy.name)
    }
}

pub fn name_of(status: &v1::CloudTargetStatus) -> &str {
    status.target.as_ref().map_or("", |target| &target.name)
}
