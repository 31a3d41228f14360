//! Keeps a split, and what each key and rule was before this site first changed it there.

use super::facts::{KeyFacts, Past};
use super::life::{Side, merge_life};
use super::losses::{Loss, Losses};
use super::row::{BASE_ROW, BaseRow, Part, encode};
use super::split::Split;
use crate::codec;
use crate::ids::{KeyId, VersionNumber};
use crate::lifecycle::Life;
use crate::names::KeyName;
use crate::rows::{CorruptRow, RowSink, Rows, StoredRow, Table};
use crate::rules::{Rule, Scope};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// All but `losses` is empty outside a split.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Base {
    split: Option<Box<Split>>,
    keys: BTreeMap<KeyId, KeyBase>,
    /// Those of `keys`, in lower case. They have no row.
    names: BTreeSet<String>,
    rules: BTreeMap<Rule, RuleBase>,
    /// The keys and versions that a restore has lost, and that its records have stopped.
    lost_lives: BTreeMap<Part, Life>,
    pub(crate) losses: Losses,
    /// The digests of the merged differences, because each node of each returning site sends all its states. Also the ids of the data keys
    /// that have come back.
    recorded: BTreeSet<[u8; 16]>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyBase {
    pub(crate) facts: KeyFacts,
    /// The versions, and the whole key (`None`), that a returning site has destroyed.
    pub(crate) destroyed: BTreeSet<Option<VersionNumber>>,
    /// Whether a restore has replayed a change of the key.
    pub(crate) is_replayed: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RuleBase {
    pub(crate) had_it: bool,
    pub(crate) is_replayed: bool,
}

impl RuleBase {
    pub(crate) fn new(had_it: bool) -> Self {
        Self {
            had_it,
            is_replayed: false,
        }
    }
}

impl KeyBase {
    fn new(facts: KeyFacts) -> Self {
        Self {
            facts,
            destroyed: BTreeSet::new(),
            is_replayed: false,
        }
    }
}

impl Base {
    pub(crate) fn split(&self) -> Option<&Split> {
        self.split.as_deref()
    }

    /// The split, if it has this keyring.
    pub(crate) fn split_of(&self, keyring: &str) -> Option<&Split> {
        self.split().filter(|it| it.covers(keyring))
    }

    /// Like [`Self::split_of`], unless the custodians have given the other site up.
    pub(crate) fn wait_of(&self, keyring: &str) -> Option<&Split> {
        self.split_of(keyring).filter(|it| it.is_open())
    }

    /// The split, if this site keeps a base of this keyring.
    pub(crate) fn kept_for(&self, keyring: &str) -> Option<&Split> {
        let is_kept = |split: &&Split| split.is_of_restored_site() || split.covers(keyring);
        self.split().filter(is_kept)
    }

    pub(crate) fn put_split(&mut self, rows: &mut Rows, split: Split) {
        BaseRow::Split.save(rows, &split);
        self.split = Some(split.into());
    }

    pub(crate) fn clear(&mut self, rows: &mut Rows) {
        let losses = std::mem::take(&mut self.losses);
        for name in std::mem::take(self).rows().into_keys() {
            rows.remove(Table::Aliases, name);
        }
        self.losses = losses;
    }

    pub(crate) fn key(&self, id: KeyId) -> Option<&KeyBase> {
        self.keys.get(&id)
    }

    /// Whether a key has had this name during the split, although it may have released it.
    pub(crate) fn has_name(&self, name: &KeyName) -> bool {
        self.names.contains(&name.as_str().to_ascii_lowercase())
    }

    pub(crate) fn rules(&self) -> &BTreeMap<Rule, RuleBase> {
        &self.rules
    }

    /// Only the first change counts.
    pub(crate) fn note_key(&mut self, rows: &mut Rows, before: KeyFacts) {
        if !self.keys.contains_key(&before.id) {
            self.put_key(rows, KeyBase::new(before));
        }
    }

    /// Call this before the key changes.
    pub(crate) fn note_destroyed(
        &mut self,
        rows: &mut Rows,
        key: KeyFacts,
        part: Option<VersionNumber>,
    ) {
        if self.kept_for(key.name.keyring_str()).is_some() {
            let known = self.keys.get(&key.id).cloned();
            let mut base = known.unwrap_or_else(|| KeyBase::new(key));
            base.destroyed.insert(part);
            self.put_key(rows, base);
        }
    }

    /// Moves the base to the state after this restore, or else to the present one, which a replay has left. Released names stay known.
    pub(crate) fn move_up(
        &mut self,
        rows: &mut Rows,
        restore: Option<Loss>,
        facts_of: impl Fn(KeyId) -> Option<KeyFacts>,
        has_rule: impl Fn(&Rule) -> bool,
    ) {
        for (rule, base) in &mut self.rules {
            let restored = restore.and_then(|loss| self.losses.had_rule_after(loss, rule));
            base.had_it = restored.unwrap_or_else(|| has_rule(rule));
            base.is_replayed |= restore.is_none();
            BaseRow::Rule(rule.clone()).save(rows, *base);
        }
        for (id, base) in &mut self.keys {
            let restored = restore.and_then(|loss| self.losses.key_after(loss, *id));
            if let Some(facts) = restored.cloned().or_else(|| facts_of(*id)) {
                let name = base.facts.name.clone();
                base.facts = KeyFacts { name, ..facts };
                base.is_replayed |= restore.is_none();
                BaseRow::Key(*id).save(rows, &*base);
            }
        }
    }

    pub(crate) fn note_rule(&mut self, rows: &mut Rows, rule: &Rule, had_it: bool) {
        let is_kept = rule.scope == Scope::All || self.kept_for(rule.scope.keyring()).is_some();
        if self.split.is_some() && is_kept && !self.rules.contains_key(rule) {
            let base = RuleBase::new(had_it);
            BaseRow::Rule(rule.clone()).save(rows, base);
            self.rules.insert(rule.clone(), base);
        }
    }

    pub(crate) fn note_lost_life(&mut self, rows: &mut Rows, part: Part, life: Life) {
        if !life.state.processes() {
            BaseRow::LostLife(part).save(rows, life);
            self.lost_lives.insert(part, life);
        }
    }

    /// The state of a lost key or version that comes back as `life`. The site that brings it may have missed its revocation.
    pub(crate) fn stopped_as_logged(&self, part: Part, life: Life, history: Past) -> Life {
        let Some(logged) = self.lost_lives.get(&part) else {
            return life;
        };
        let side = |life, has_cancelled| Side {
            life,
            has_cancelled,
        };
        let ours = side(life, history.cancellations > 0);
        merge_life(Some(Life::ACTIVE), ours, side(*logged, false), true)
    }

    pub(crate) fn has_recorded(&self, digest: [u8; 16]) -> bool {
        self.recorded.contains(&digest)
    }

    /// False if the digest was noted before.
    pub(crate) fn note_recorded(&mut self, rows: &mut Rows, digest: [u8; 16]) -> bool {
        let is_new = !self.has_recorded(digest);
        if is_new && self.split.is_some() {
            BaseRow::Recorded(digest).save(rows, ());
            self.recorded.insert(digest);
        }
        is_new
    }

    pub(crate) fn each_row(&self, sink: &mut RowSink<'_>) {
        for (name, value) in self.rows() {
            sink.add_bytes(Table::Aliases, &name, &value);
        }
    }

    pub(crate) fn load_row(&mut self, row: StoredRow<'_>) -> Result<(), CorruptRow> {
        match row.name(|it| codec::decode(it.strip_prefix(BASE_ROW)?).ok())? {
            BaseRow::Split => self.split = Some(row.only_field()?),
            BaseRow::Key(_) => self.insert_key(row.only_field()?),
            BaseRow::Rule(rule) => drop(self.rules.insert(rule, row.only_field()?)),
            BaseRow::Recorded(digest) => drop(self.recorded.insert(digest)),
            BaseRow::Losses => self.losses.all = row.only_field()?,
            BaseRow::RestoredKey(place) => {
                self.losses.keys.insert(place, row.only_field()?);
            }
            BaseRow::RestoredRule(place) => {
                self.losses.rules.insert(place, row.only_field()?);
            }
            BaseRow::LostLife(part) => drop(self.lost_lives.insert(part, row.only_field()?)),
        }
        Ok(())
    }

    fn put_key(&mut self, rows: &mut Rows, base: KeyBase) {
        BaseRow::Key(base.facts.id).save(rows, &base);
        self.insert_key(base);
    }

    fn insert_key(&mut self, base: KeyBase) {
        let name = base.facts.name.as_str().to_ascii_lowercase();
        self.names.insert(name);
        self.keys.insert(base.facts.id, base);
    }

    fn rows(&self) -> BTreeMap<Vec<u8>, Vec<u8>> {
        let split = self.split.iter().map(|it| (BaseRow::Split, encode(it)));
        let keys = self
            .keys
            .iter()
            .map(|(id, it)| (BaseRow::Key(*id), encode(it)));
        let rules = (self.rules.iter()).map(|(it, had)| (BaseRow::Rule(it.clone()), encode(had)));
        let recorded = (self.recorded.iter()).map(|it| (BaseRow::Recorded(*it), encode(())));
        let lives =
            (self.lost_lives.iter()).map(|(part, life)| (BaseRow::LostLife(*part), encode(life)));
        let all = split
            .chain(keys)
            .chain(rules)
            .chain(recorded)
            .chain(lives)
            .chain(self.losses.rows());
        all.map(|(row, value)| (row.name(), value)).collect()
    }
}
