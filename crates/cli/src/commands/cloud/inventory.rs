//! [`Inventory`]: all keys in the clouds, as the bridge has last reported them.

use super::target::{self, name_of};
use crate::error::CliError;
use crate::output::Output;
use crate::{show, table};
use clap::Args;
use conclave_client::Client;
use conclave_client::v1::{self, RemoteState, WantedState};
use prost_types::Timestamp;
use serde_json::{Value, json};
use std::time::SystemTime;

#[derive(Debug, Args)]
pub(crate) struct Filter {
    /// Only at this target
    #[arg(long, value_parser = target::name)]
    target: Option<String>,
}

pub(super) struct Inventory {
    targets: Vec<v1::CloudTargetStatus>,
    keys: Vec<Entry>,
}

struct Entry {
    target: String,
    copy: Option<v1::CloudCopy>,
    seen: v1::Sighting,
    differences: Vec<v1::CloudDifference>,
}

impl Inventory {
    pub(super) async fn read(client: &Client, filter: &Filter) -> Result<Self, CliError> {
        let mut targets = client.cloud_targets("").await?;
        targets.retain(|it| {
            filter
                .target
                .as_ref()
                .is_none_or(|name| name == name_of(it))
        });
        // If a named target is not in the list, the cluster says why.
        let names = filter.target.clone().map_or_else(
            || targets.iter().map(|it| name_of(it).to_owned()).collect(),
            |it| vec![it],
        );
        let mut keys = Vec::new();
        for target in names {
            let entry = |it: v1::CloudKey| Entry {
                target: target.clone(),
                copy: it.copy,
                seen: it.seen.unwrap_or_default(),
                differences: it.differences,
            };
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

    pub(super) fn list(&self, output: Output) -> Result<(), CliError> {
        self.print(output, || {
            let rows: Vec<_> = self.keys.iter().map(Entry::row).collect();
            table::render(
                &[
                    "TARGET",
                    "NAME",
                    "STATE",
                    "AGE",
                    "LAST USE",
                    "ORIGINAL",
                    "DIFFERENCES",
                ],
                &rows,
            )
        })
    }

    pub(super) fn diff(mut self, output: Output, only_copies: bool) -> Result<(), CliError> {
        let equal = self
            .keys
            .iter()
            .filter(|it| it.copy.is_some() && it.differences.is_empty())
            .count();
        let different = self
            .keys
            .iter()
            .filter(|it| !it.differences.is_empty())
            .count();
        let others = self.keys.len() - equal - different;
        self.keys
            .retain(|it| !it.differences.is_empty() || (it.copy.is_none() && !only_copies));
        self.print(output, || {
            let summary = format!(
                "different: {different}, as wanted: {equal}, without an original: {others}"
            );
            crate::output::join_lines(self.keys.iter().flat_map(Entry::lines).chain([summary]))
        })?;
        let is_known =
            !self.targets.is_empty() && self.targets.iter().all(|it| it.warning.is_empty());
        if different == 0 && is_known {
            Ok(())
        } else {
            Err(CliError::No)
        }
    }

    /// The orders that remove the differences of these keys, or of all keys if there are none.
    pub(super) fn mending(
        mut self,
        keys: &[String],
    ) -> Result<Vec<v1::OrderCopyRequest>, CliError> {
        let is_of = |it: &Entry, key: &String| it.copy.as_ref().is_some_and(|it| it.key == *key);
        if let Some(key) = keys
            .iter()
            .find(|key| !self.keys.iter().any(|it| is_of(it, key)))
        {
            return Err(CliError::NothingDone {
                problem: format!("key {key} has no copy"),
                remedy: "see `conclave cloud list`",
            });
        }
        self.keys
            .retain(|it| keys.is_empty() || keys.iter().any(|key| is_of(it, key)));
        let order = |it: Entry| {
            let copy = it
                .copy
                .filter(|_| it.differences.iter().any(|it| it.mended_by_order))?;
            Some(v1::OrderCopyRequest {
                key: copy.key,
                target: it.target,
                wanted: copy.wanted,
                ..Default::default()
            })
        };
        Ok(self.keys.into_iter().filter_map(order).collect())
    }

    fn print(&self, output: Output, text: impl FnOnce() -> String) -> Result<(), CliError> {
        target::warn(&self.targets, output);
        output.print(
            || if self.targets.is_empty() { target::NONE.to_owned() } else { text() },
            || {
                let targets: Vec<_> = self.targets.iter().map(target::as_json).collect();
                json!({ "targets": targets, "keys": self.keys.iter().map(Entry::as_json).collect::<Vec<_>>() })
            },
        )
    }
}

impl Entry {
    fn name(&self) -> &str {
        let own = if self.seen.name.is_empty() {
            &self.seen.id
        } else {
            &self.seen.name
        };
        self.copy.as_ref().map_or(own, |it| &it.name)
    }

    fn row(&self) -> Vec<String> {
        let age = self
            .seen
            .created_at
            .and_then(|it| SystemTime::try_from(it).ok())
            .map(|it| it.elapsed().unwrap_or_default());
        let kinds: Vec<_> = self.differences.iter().map(|it| it.kind.as_str()).collect();
        let cells = [
            self.target.clone(),
            self.name().to_owned(),
            state(self.seen.state()).to_owned(),
            age.map(|it| format!("{}d", it.as_secs() / 86_400))
                .unwrap_or_default(),
            self.seen
                .used_at
                .map(|it| show::day(Some(&it)))
                .unwrap_or_default(),
            self.copy
                .as_ref()
                .map(|it| show::key_and_version(&it.key, it.delivered))
                .unwrap_or_default(),
            kinds.join(","),
        ];
        cells
            .map(|it| if it.is_empty() { "-".to_owned() } else { it })
            .into()
    }

    fn lines(&self) -> Vec<String> {
        let (target, name) = (
            &self.target,
            self.copy.as_ref().map_or(self.name(), |it| &it.key),
        );
        if self.differences.is_empty() {
            let why = if self.seen.problem.is_empty() {
                String::new()
            } else {
                format!(" ({})", self.seen.problem)
            };
            return vec![format!(
                "? {name} at {target}: has no original here, and is {}{why}",
                state(self.seen.state())
            )];
        }
        let sign = |it: &v1::CloudDifference| {
            if it.mended_by_order {
                '~'
            } else if it.kind == "WAITING" {
                '>'
            } else {
                '!'
            }
        };
        self.differences
            .iter()
            .map(|it| format!("{} {name} at {target}: {}", sign(it), it.text))
            .collect()
    }

    fn as_json(&self) -> Value {
        let (seen, copy) = (&self.seen, self.copy.as_ref());
        let time = |it: Option<Timestamp>| it.map(|it| it.to_string());
        let version = |it: &v1::VersionSighting| {
            let wanted = copy.filter(|_| it.version > 0).map(|copy| {
                copy.retired
                    .get(&it.version)
                    .map_or(copy.wanted, |it| copy.wanted.max(*it))
            });
            let wanted = wanted
                .and_then(|it| WantedState::try_from(it).ok())
                .map(self::wanted);
            json!({ "id": it.id, "version": (it.version > 0).then_some(it.version), "wanted": wanted, "state": state(it.state()) })
        };
        json!({
            "target": self.target,
            "name": self.name(),
            "id": seen.id,
            "state": state(seen.state()),
            "algorithm": seen.algorithm,
            "created_at": time(seen.created_at),
            "used_at": time(seen.used_at),
            "inspected_at": time(seen.inspected_at),
            "problem": seen.problem,
            "key": copy.map(|it| &it.key),
            "wanted": copy.map(|it| wanted(it.wanted())),
            "tag": copy.map(|it| &it.mark),
            "delivered": copy.map(|it| it.delivered),
            "versions": seen.versions.iter().map(version).collect::<Vec<_>>(),
            "differences": self.differences.iter().map(|it| json!({ "kind": it.kind, "text": it.text })).collect::<Vec<_>>(),
        })
    }
}

fn state(it: RemoteState) -> &'static str {
    match it {
        RemoteState::Unspecified => "unknown",
        RemoteState::Enabled => "enabled",
        RemoteState::Disabled => "disabled",
        RemoteState::Empty => "empty",
        RemoteState::Deleting => "deleting",
        RemoteState::Gone => "gone",
    }
}

pub(super) fn wanted(it: WantedState) -> &'static str {
    match it {
        WantedState::Unspecified => "unknown",
        WantedState::Enabled => "enabled",
        WantedState::Disabled => "disabled",
        WantedState::Deleted => "deleted",
    }
}
