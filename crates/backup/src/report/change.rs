//! The changes that a report lists, and how it shortens long lists.

use crate::limits::NAMED_MAX;
use conclave_core::AuditRecord;
use serde_json::{Value, json};
use std::collections::BTreeMap;

#[derive(Clone, Debug)]
pub(crate) struct Change {
    pub(super) record: u64,
    pub(super) operation: String,
    pub(super) principal: String,
    pub(super) key: String,
    pub(super) version: u32,
    alias: String,
    data_key_id: Vec<u8>,
    pub(super) detail: String,
    /// The added and the removed rules.
    rules: [Vec<String>; 2],
}

impl Change {
    pub(super) fn of(record: &AuditRecord) -> Self {
        Self {
            record: record.sequence,
            operation: record.operation.clone(),
            principal: record.principal.clone(),
            key: record.key.clone(),
            version: record.version,
            alias: record.alias.clone(),
            data_key_id: record.data_key_id.clone(),
            detail: record.detail.clone(),
            rules: [record.added_rules.clone(), record.removed_rules.clone()],
        }
    }

    fn line(&self) -> String {
        let Self {
            record,
            operation,
            alias,
            detail,
            ..
        } = self;
        let (key, data_key) = (
            name(&self.key, self.version),
            hex::encode(&self.data_key_id),
        );
        let text = format!("record {record}: {operation} {alias} {key} {data_key} {detail}");
        text.split_whitespace().collect::<Vec<_>>().join(" ")
    }

    pub(super) fn json(&self) -> Value {
        json!({
            "record": self.record,
            "operation": self.operation,
            "key": self.key,
            "version": self.version,
            "alias": self.alias,
            "data_key_id": hex::encode(&self.data_key_id),
            "detail": self.detail,
            "added_rules": self.rules[0],
            "removed_rules": self.rules[1],
        })
    }
}

/// Indented lines. Unless `is_whole`, only the first few of each group, and then how many more each group has.
pub(super) fn list<'a>(lines: impl Iterator<Item = (&'a str, String)>, is_whole: bool) -> String {
    let (mut text, mut counts) = (String::new(), BTreeMap::<_, usize>::new());
    for (group, line) in lines {
        let count = counts.entry(group).or_default();
        *count += 1;
        if is_whole || *count <= NAMED_MAX {
            text.extend(["  ", &line.escape_debug().to_string(), "\n"]);
        }
    }
    for (group, count) in counts
        .into_iter()
        .filter(|(_, count)| !is_whole && *count > NAMED_MAX)
    {
        text.extend([format!(
            "  and {} more {group} (`conclaved restore --report FILE` lists all)\n",
            count - NAMED_MAX
        )]);
    }
    text
}

pub(super) fn list_changes<'a>(
    changes: impl Iterator<Item = &'a Change>,
    is_whole: bool,
) -> String {
    list(
        changes.map(|it| (it.operation.as_str(), it.line())),
        is_whole,
    )
}

pub(super) fn name(key: &str, version: u32) -> String {
    if version == 0 {
        key.to_owned()
    } else {
        format!("{key} v{version}")
    }
}
