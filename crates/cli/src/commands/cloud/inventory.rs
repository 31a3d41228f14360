//! Shows the keys in the clouds, and their differences.

use super::target;
use crate::error::CliError;
use crate::output::Output;
use crate::show::{Json, json_of};
use crate::{show, table};
use clap::Args;
use conclave_admin::cloud::{Comparison, Entry, Inventory};
use conclave_client::Client;
use conclave_client::v1::{self, RemoteState, WantedState};
use serde_json::{Value, json};
use std::time::SystemTime;

#[derive(Debug, Args)]
pub(crate) struct Filter {
    /// Only at this target
    #[arg(long, value_parser = target::name)]
    target: Option<String>,
}

impl Filter {
    pub(super) async fn read(&self, client: &Client) -> Result<Inventory, CliError> {
        Inventory::read(client, self.target.as_deref()).await
    }
}

pub(super) fn list(inventory: &Inventory, output: Output) -> Result<(), CliError> {
    print(inventory, output, || {
        let rows: Vec<_> = inventory.keys.iter().map(row).collect();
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

pub(super) fn diff(
    mut inventory: Inventory,
    output: Output,
    only_copies: bool,
) -> Result<(), CliError> {
    let Comparison {
        equal,
        different,
        others,
        is_all_right,
    } = inventory.compare();
    inventory
        .keys
        .retain(|entry| !entry.differences.is_empty() || (entry.copy.is_none() && !only_copies));
    print(&inventory, output, || {
        let summary =
            format!("different: {different}, as wanted: {equal}, without an original: {others}");
        crate::output::join_lines(inventory.keys.iter().flat_map(lines).chain([summary]))
    })?;
    is_all_right.then_some(()).ok_or(CliError::No)
}

fn print(
    inventory: &Inventory,
    output: Output,
    text: impl FnOnce() -> String,
) -> Result<(), CliError> {
    target::warn(&inventory.targets, output);
    output.print(
        || {
            if inventory.targets.is_empty() {
                target::NONE.to_owned()
            } else {
                text()
            }
        },
        || json!({ "targets": inventory.targets.json(), "keys": inventory.keys.json() }),
    )
}

fn row(entry: &Entry) -> Vec<String> {
    let age = entry
        .seen
        .created_at
        .and_then(|created| SystemTime::try_from(created).ok())
        .map(|age| age.elapsed().unwrap_or_default());
    let kinds: Vec<_> = entry
        .differences
        .iter()
        .map(|difference| difference.kind.as_str())
        .collect();
    let cells = [
        entry.target.clone(),
        entry.name().to_owned(),
        state(entry.seen.state()).to_owned(),
        age.map_or_default(|age| format!("{}d", age.as_secs() / 86_400)),
        entry
            .seen
            .used_at
            .map_or_default(|time| show::day(Some(&time))),
        entry
            .copy
            .as_ref()
            .map_or_default(|copy| show::key_and_version(&copy.key, copy.delivered)),
        kinds.join(","),
    ];
    cells
        .map(|cell| {
            if cell.is_empty() {
                "-".to_owned()
            } else {
                cell
            }
        })
        .into()
}

fn lines(entry: &Entry) -> Vec<String> {
    let (target, name) = (
        &entry.target,
        entry.copy.as_ref().map_or(entry.name(), |copy| &copy.key),
    );
    if entry.differences.is_empty() {
        let why = if entry.seen.problem.is_empty() {
            String::new()
        } else {
            format!(" ({})", entry.seen.problem)
        };
        return vec![format!(
            "? {name} at {target}: has no original here, and is {}{why}",
            state(entry.seen.state())
        )];
    }
    let sign = |difference: &v1::CloudDifference| {
        if difference.mended_by_order {
            '~'
        } else if difference.kind == "WAITING" {
            '>'
        } else {
            '!'
        }
    };
    entry
        .differences
        .iter()
        .map(|difference| {
            format!(
                "{} {name} at {target}: {}",
                sign(difference),
                difference.text
            )
        })
        .collect()
}

impl Json for Entry {
    fn json(&self) -> Value {
        let (seen, copy) = (&self.seen, self.copy.as_ref());
        let version = |version: &v1::VersionSighting| {
            let wanted = copy.filter(|_| version.version > 0).map(|copy| {
                copy.retired
                    .get(&version.version)
                    .map_or(copy.wanted, |retired| copy.wanted.max(*retired))
            });
            let wanted = wanted
                .and_then(|number| WantedState::try_from(number).ok())
                .map(self::wanted);
            json!({ "id": version.id, "version": (version.version > 0).then_some(version.version), "wanted": wanted, "state": state(version.state()) })
        };
        json!({
            "target": self.target,
            "name": self.name(),
            "id": seen.id,
            "state": state(seen.state()),
            "algorithm": seen.algorithm,
            "created_at": seen.created_at.json(),
            "used_at": seen.used_at.json(),
            "inspected_at": seen.inspected_at.json(),
            "expires": seen.expires,
            "rotates": seen.rotates,
            "problem": seen.problem,
            "key": copy.map(|copy| &copy.key),
            "wanted": copy.map(|copy| wanted(copy.wanted())),
            "tag": copy.map(|copy| &copy.mark),
            "delivered": copy.map(|copy| copy.delivered),
            "first_version": copy.map(|copy| copy.first),
            "in_transit": copy.map(|copy| &copy.in_transit),
            "versions": seen.versions.iter().map(version).collect::<Vec<_>>(),
            "differences": self.differences.json(),
        })
    }
}

json_of! { v1::CloudDifference as difference { kind, text, mended_by_order } }

fn state(state: RemoteState) -> &'static str {
    match state {
        RemoteState::Unspecified => "unknown",
        RemoteState::Enabled => "enabled",
        RemoteState::Disabled => "disabled",
        RemoteState::Empty => "empty",
        RemoteState::Deleting => "deleting",
        RemoteState::Gone => "gone",
    }
}

pub(super) fn wanted(state: WantedState) -> &'static str {
    match state {
        WantedState::Unspecified => "unknown",
        WantedState::Enabled => "enabled",
        WantedState::Disabled => "disabled",
        WantedState::Deleted => "deleted",
    }
}
