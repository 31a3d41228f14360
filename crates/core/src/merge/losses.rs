//! Keeps what each restore of this site may have lost, and the keys and rules with which it has begun. A restored site cannot know which
//! other sites have the lost changes, or when they return. So this outlasts all splits.

use super::facts::KeyFacts;
use super::row::{BaseRow, encode};
use crate::ids::{KeyId, Revision, TimeMs};
use crate::rows::{Rows, Table};
use crate::rules::Rule;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The revisions that a restore may have lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Loss {
    /// Where the restored state ends.
    pub(crate) after: Revision,
    pub(crate) time: TimeMs,
    /// The first entry of the new incarnation.
    pub(crate) resumed: Revision,
}

/// The maps have what each incarnation has changed, as it was before. A revision in them is a [`Loss::resumed`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Losses {
    /// The oldest comes first.
    pub(super) all: Vec<Loss>,
    pub(super) keys: BTreeMap<(KeyId, Revision), KeyFacts>,
    pub(super) rules: BTreeMap<(Rule, Revision), bool>,
}

impl Losses {
    pub(crate) fn all(&self) -> &[Loss] {
        &self.all
    }

    pub(crate) fn add(&mut self, rows: &mut Rows, loss: Loss) {
        self.all.push(loss);
        BaseRow::Losses.save(rows, &self.all);
    }

    /// Call this before a key changes. Only the first change counts, and only of a key that the last restore has had.
    pub(crate) fn note_key(
        &mut self,
        rows: &mut Rows,
        (id, created_at): (KeyId, TimeMs),
        facts: impl FnOnce() -> KeyFacts,
    ) {
        if let Some(loss) = self.all.last().filter(|loss| created_at <= loss.time) {
            self.keys.entry((id, loss.resumed)).or_insert_with(|| {
                let facts = facts();
                BaseRow::RestoredKey((id, loss.resumed)).save(rows, &facts);
                facts
            });
        }
    }

    /// Call this for each rule that comes or goes. A rule that is as restored again takes no room.
    pub(crate) fn note_rule(&mut self, rows: &mut Rows, rule: &Rule, had_it: bool) {
        let Some(loss) = self.all.last() else {
            return;
        };
        let place = (rule.clone(), loss.resumed);
        let row = BaseRow::RestoredRule(place.clone());
        match self.rules.get(&place) {
            Some(restored) if *restored == had_it => {}
            Some(_) => {
                rows.remove(Table::Aliases, row.name());
                self.rules.remove(&place);
            }
            None => {
                row.save(rows, had_it);
                self.rules.insert(place, had_it);
            }
        }
    }

    /// A key as this restore has left it. `None` if it has not changed since.
    pub(crate) fn key_after(&self, loss: Loss, id: KeyId) -> Option<&KeyFacts> {
        let mut later = (self.keys).range((id, loss.resumed)..=(id, Revision(u64::MAX)));
        later.next().map(|(_, facts)| facts)
    }

    /// Whether the site had a rule after this restore. `None` if that has not changed since.
    pub(crate) fn had_rule_after(&self, loss: Loss, rule: &Rule) -> Option<bool> {
        let ((found, _), had_it) = self.rules.range((rule.clone(), loss.resumed)..).next()?;
        (found == rule).then_some(*had_it)
    }

    pub(crate) fn changed_rules(&self) -> impl Iterator<Item = &Rule> {
        self.rules.keys().map(|(rule, _)| rule)
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = (BaseRow, Vec<u8>)> {
        let all = (!self.all.is_empty()).then(|| (BaseRow::Losses, encode(&self.all)));
        let keys = (self.keys.iter()).map(|(place, it)| (BaseRow::RestoredKey(*place), encode(it)));
        let rules = (self.rules.iter())
            .map(|(place, it)| (BaseRow::RestoredRule(place.clone()), encode(it)));
        all.into_iter().chain(keys).chain(rules)
    }
}
