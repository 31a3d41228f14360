//! Keeps what each restore of this site may have lost, and the states and rules with which it has begun. A restored site cannot know which
//! other sites have the lost changes, or when they return. So this outlasts all splits.

use super::base::{Row, encode};
use super::facts::Lives;
use super::split::RestorePoint;
use crate::ids::{KeyId, Revision, TimeMs};
use crate::rows::{Rows, Table};
use crate::rules::Rule;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The revisions that a restore may have lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Loss {
    pub(crate) after: RestorePoint,
    /// The first entry of the new incarnation.
    pub(crate) resumed: Revision,
}

/// The maps have what each incarnation has changed, as it was before. A revision in them is a [`Loss::resumed`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Losses {
    /// The oldest comes first.
    pub(super) all: Vec<Loss>,
    pub(super) lives: BTreeMap<(KeyId, Revision), Lives>,
    pub(super) rules: BTreeMap<(Rule, Revision), bool>,
}

impl Losses {
    pub(crate) fn all(&self) -> &[Loss] {
        &self.all
    }

    pub(crate) fn add(&mut self, rows: &mut Rows, loss: Loss) {
        self.all.push(loss);
        Row::Losses.save(rows, &self.all);
    }

    /// Call this before a key changes. Only the first change counts, and only of a key that the last restore has had.
    pub(crate) fn note_key(
        &mut self,
        rows: &mut Rows,
        (id, created_at): (KeyId, TimeMs),
        lives: impl FnOnce() -> Lives,
    ) {
        if let Some(loss) = self.all.last().filter(|loss| created_at <= loss.after.time) {
            self.lives.entry((id, loss.resumed)).or_insert_with(|| {
                let lives = lives();
                Row::RestoredLives((id, loss.resumed)).save(rows, &lives);
                lives
            });
        }
    }

    /// Call this for each rule that comes or goes. A rule that is as restored again takes no room.
    pub(crate) fn note_rule(&mut self, rows: &mut Rows, rule: &Rule, had_it: bool) {
        let Some(loss) = self.all.last() else {
            return;
        };
        let place = (rule.clone(), loss.resumed);
        let row = Row::RestoredRule(place.clone());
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

    /// The states of a key after this restore. `None` if it has not changed since.
    pub(crate) fn lives_after(&self, loss: Loss, id: KeyId) -> Option<&Lives> {
        let mut later = (self.lives).range((id, loss.resumed)..=(id, Revision(u64::MAX)));
        later.next().map(|(_, lives)| lives)
    }

    /// Whether the site had a rule after this restore. `None` if that has not changed since.
    pub(crate) fn had_rule_after(&self, loss: Loss, rule: &Rule) -> Option<bool> {
        let ((found, _), had_it) = self.rules.range((rule.clone(), loss.resumed)..).next()?;
        (found == rule).then_some(*had_it)
    }

    pub(crate) fn changed_rules(&self) -> impl Iterator<Item = &Rule> {
        self.rules.keys().map(|(rule, _)| rule)
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = (Row, Vec<u8>)> {
        let all = (!self.all.is_empty()).then(|| (Row::Losses, encode(&self.all)));
        let lives = (self.lives.iter()).map(|(place, it)| (Row::RestoredLives(*place), encode(it)));
        let rules =
            (self.rules.iter()).map(|(place, it)| (Row::RestoredRule(place.clone()), encode(it)));
        all.into_iter().chain(lives).chain(rules)
    }
}
