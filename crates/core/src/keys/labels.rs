//! Changes of the labels of keys and data keys.

use super::Keys;
use super::key::KeyView;
use crate::audit::Note;
use crate::context::{Labels, PairsError};
use crate::entry::Entry;
use crate::level::Level;
use crate::limits::{PAIRS_BYTES_MAX, PAIRS_MAX, TEXT_BYTES_MAX};
use crate::names::KeyName;
use crate::refusal::{LimitedThing, Malformation, Refusal};
use crate::shared::Shared;
use std::collections::BTreeSet;

impl Keys {
    /// Also works for a destroyed key, because the key stays listed.
    pub(crate) fn set_labels(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        name: &KeyName,
        set: &Labels,
        remove: &BTreeSet<String>,
        note: &mut Note,
    ) -> Result<KeyView, Refusal> {
        let labels = self.labels_after(shared, name, set, remove)?;
        if labels != self.find(name)?.info.labels {
            self.update(shared, entry, name, |key, _| key.info.labels = labels);
        }
        (note.set_labels, note.removed_labels) = (set.clone(), remove.iter().cloned().collect());
        self.view_of(name)
    }

    /// Refuses labels for which the key or its keyring has no room.
    pub(crate) fn labels_after(
        &self,
        shared: &Shared,
        name: &KeyName,
        set: &Labels,
        remove: &BTreeSet<String>,
    ) -> Result<Labels, Refusal> {
        check_label_change(set, remove)?;
        let old = &self.find(name)?.info.labels;
        let labels = changed_labels(old, set, remove, shared.level)?;
        if labels.bytes() > old.bytes() {
            shared.capacity.check_memory(&name.keyring())?;
        }
        Ok(labels)
    }
}

/// Within the limits that a key's labels have at `level`.
pub(super) fn changed_labels(
    labels: &Labels,
    set: &Labels,
    remove: &BTreeSet<String>,
    level: Level,
) -> Result<Labels, Refusal> {
    labels
        .changed(set, remove, level)
        .map_err(|error| match error {
            PairsError::Bytes { max, .. } => Refusal::limit(LimitedThing::LabelBytes, max),
            PairsError::Count { max, .. } => Refusal::limit(LimitedThing::Labels, max),
            PairsError::EmptyName | PairsError::Control { .. } => {
                Refusal::limit(LimitedThing::Labels, PAIRS_MAX)
            }
        })
}

pub(crate) fn check_label_change(set: &Labels, remove: &BTreeSet<String>) -> Result<(), Refusal> {
    let bytes: usize = remove.iter().map(String::len).sum();
    if remove.len() > PAIRS_MAX
        || bytes > PAIRS_BYTES_MAX
        || set.iter().any(|(label, _)| remove.contains(label))
    {
        return Err(Refusal::Malformed(Malformation::Labels));
    }
    Ok(())
}

/// A short text for the audit log: `team=cards, tier=1, without env`.
pub(crate) fn describe_labels(set: &Labels, remove: &BTreeSet<String>) -> String {
    let set = set.iter();
    let set = set.map(|(name, value)| format!("{}={}", quote(name), quote(value)));
    let removed = remove.iter().map(|name| format!("without {}", quote(name)));
    let all: Vec<String> = set.chain(removed).collect();
    let mut text = String::new();
    for (said, part) in all.iter().enumerate() {
        if text.len().saturating_add(part.len()) > TEXT_BYTES_MAX {
            let left = all.len().saturating_sub(said);
            let more = format!("{left} more");
            return join(&text, &more);
        }
        text = join(&text, part);
    }
    text
}

/// Puts text in quotes unless it is one plain word. So a value cannot look like another change.
fn quote(text: &str) -> String {
    let is_word = |c: char| c.is_ascii_alphanumeric() || "-_./:@+".contains(c);
    if !text.is_empty() && text.chars().all(is_word) {
        return text.to_owned();
    }
    let escaped = text.replace('\\', "\\\\").replace('"', "\\\"");
    format!("\"{escaped}\"")
}

fn join(text: &str, part: &str) -> String {
    if text.is_empty() {
        part.to_owned()
    } else {
        format!("{text}, {part}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_said_of_labels_is_bounded() {
        let pairs = |pairs: &[(&str, &str)]| {
            let owned = pairs
                .iter()
                .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()));
            Labels::new(owned.collect()).unwrap()
        };
        let remove = BTreeSet::from(["env".to_owned()]);
        let some = pairs(&[("team", "cards"), ("tier", "1")]);
        assert_eq!(
            describe_labels(&some, &remove),
            "team=cards, tier=1, without env"
        );
        assert_eq!(describe_labels(&Labels::default(), &remove), "without env");
        let sly = pairs(&[
            ("tier", "1, without env"),
            ("who", r#"a "b\c"#),
            ("none", ""),
        ]);
        assert_eq!(
            describe_labels(&sly, &BTreeSet::new()),
            r#"none="", tier="1, without env", who="a \"b\\c""#
        );
        let long = "x".repeat(510);
        let much = pairs(&[("a", "1"), ("b", &long), ("c", "2")]);
        assert_eq!(describe_labels(&much, &remove), "a=1, 3 more");
    }
}
