//! Keeps a split, and what each key and rule was before this site first changed it there.

use super::facts::{KeyFacts, Past};
use super::life::{Side, merge_life};
use super::losses::Losses;
use super::split::Split;
use crate::codec::{self, Later};
use crate::ids::{KeyId, Revision, VersionNumber};
use crate::lifecycle::Life;
use crate::names::KeyName;
use crate::rows::{CorruptRow, RowSink, Rows, StoredRow, Table};
use crate::rules::{Rule, Scope};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Begins the name of each row. They follow the rows of regions.
pub(crate) const BASE_ROW: &[u8] = b"+~";

/// A key as a whole, or one of its versions.
type Part = (KeyId, Option<VersionNumber>);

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
    /// The key as a restore in the split has left it, if it had changed before.
    pub(crate) restored: Option<Box<KeyFacts>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RuleBase {
    pub(crate) had_it: bool,
    pub(crate) is_replayed: bool,
    /// Like [`KeyBase::restored`].
    pub(crate) restored: Option<bool>,
}

impl RuleBase {
    pub(crate) fn new(had_it: bool) -> Self {
        Self {
            had_it,
            ..Self::default()
        }
    }
}

impl KeyBase {
    fn new(facts: KeyFacts) -> Self {
        Self {
            facts,
            destroyed: BTreeSet::new(),
            is_replayed: false,
            restored: None,
        }
    }
}

#[derive(Serialize, Deserialize)]
pub(super) enum Row {
    Split,
    Key(KeyId),
    Rule(Rule),
    Recorded([u8; 16]),
    LostLife(Part),
    Losses,
    RestoredLives((KeyId, Revision)),
    RestoredRule((Rule, Revision)),
}

impl Row {
    pub(super) fn name(&self) -> Vec<u8> {
        [BASE_ROW, &codec::encode(self)].concat()
    }

    pub(super) fn save(&self, rows: &mut Rows, value: impl Serialize) {
        rows.save_bytes(Table::Aliases, self.name(), encode(value));
    }
}

pub(super) fn encode(value: impl Serialize) -> Vec<u8> {
    codec::encode(&(value, Later(())))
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
        Row::Split.save(rows, &split);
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

    /// After a replay: makes the present state the base. Released names stay known.
    pub(crate) fn move_up(
        &mut self,
        rows: &mut Rows,
        facts_of: impl Fn(KeyId) -> Option<KeyFacts>,
        has_rule: impl Fn(&Rule) -> bool,
    ) {
        for (rule, base) in &mut self.rules {
            (base.had_it, base.is_replayed) = (has_rule(rule), true);
            Row::Rule(rule.clone()).save(rows, *base);
        }
        for (id, mut base) in self.keys.clone() {
            if let Some(facts) = facts_of(id) {
                let name = base.facts.name;
                (base.facts, base.is_replayed) = (KeyFacts { name, ..facts }, true);
                self.put_key(rows, base);
            }
        }
    }

    /// After a restore in the split: keeps the present state as the base for copies from the lost time.
    pub(crate) fn note_restore(
        &mut self,
        rows: &mut Rows,
        facts_of: impl Fn(KeyId) -> Option<KeyFacts>,
        has_rule: impl Fn(&Rule) -> bool,
    ) {
        for (rule, base) in &mut self.rules {
            base.restored = Some(has_rule(rule));
            Row::Rule(rule.clone()).save(rows, *base);
        }
        for (id, base) in &mut self.keys {
            base.restored = facts_of(*id).map(Box::new);
            Row::Key(*id).save(rows, &*base);
        }
    }

    /// Makes the restored state the base, because the other site has all that came before it.
    pub(crate) fn move_to_restore(&mut self, rows: &mut Rows) {
        for (rule, base) in &mut self.rules {
            base.had_it = base.restored.unwrap_or(base.had_it);
            Row::Rule(rule.clone()).save(rows, *base);
        }
        for (id, base) in &mut self.keys {
            if let Some(restored) = base.restored.as_deref().cloned() {
                let name = base.facts.name.clone();
                base.facts = KeyFacts { name, ..restored };
                Row::Key(*id).save(rows, &*base);
            }
        }
    }

    pub(crate) fn note_rule(&mut self, rows: &mut Rows, rule: &Rule, had_it: bool) {
        let is_kept = rule.scope == Scope::All || self.kept_for(rule.scope.keyring()).is_some();
        if self.split.is_some() && is_kept && !self.rules.contains_key(rule) {
            let base = RuleBase::new(had_it);
            Row::Rule(rule.clone()).save(rows, base);
            self.rules.insert(rule.clone(), base);
        }
    }

    pub(crate) fn note_lost_life(&mut self, rows: &mut Rows, part: Part, life: Life) {
        if !life.state.processes() {
            Row::LostLife(part).save(rows, life);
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
            Row::Recorded(digest).save(rows, ());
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
            Row::Split => self.split = Some(row.only_field()?),
            Row::Key(_) => self.insert_key(row.only_field()?),
            Row::Rule(rule) => drop(self.rules.insert(rule, row.only_field()?)),
            Row::Recorded(digest) => drop(self.recorded.insert(digest)),
            Row::Losses => self.losses.all = row.only_field()?,
            Row::RestoredLives(place) => drop(self.losses.lives.insert(place, row.only_field()?)),
            Row::RestoredRule(place) => drop(self.losses.rules.insert(place, row.only_field()?)),
            Row::LostLife(part) => drop(self.lost_lives.insert(part, row.only_field()?)),
        }
        Ok(())
    }

    fn put_key(&mut self, rows: &mut Rows, base: KeyBase) {
        Row::Key(base.facts.id).save(rows, &base);
        self.insert_key(base);
    }

    fn insert_key(&mut self, base: KeyBase) {
        let name = base.facts.name.as_str().to_ascii_lowercase();
        self.names.insert(name);
        self.keys.insert(base.facts.id, base);
    }

    fn rows(&self) -> BTreeMap<Vec<u8>, Vec<u8>> {
        let split = self.split.iter().map(|it| (Row::Split, encode(it)));
        let keys = self.keys.iter().map(|(id, it)| (Row::Key(*id), encode(it)));
        let rules = (self.rules.iter()).map(|(it, had)| (Row::Rule(it.clone()), encode(had)));
        let recorded = (self.recorded.iter()).map(|it| (Row::Recorded(*it), encode(())));
        let lives =
            (self.lost_lives.iter()).map(|(part, life)| (Row::LostLife(*part), encode(life)));
        let all = split
            .chain(keys)
            .chain(rules)
            .chain(recorded)
            .chain(lives)
            .chain(self.losses.rows());
        all.map(|(row, value)| (row.name(), value)).collect()
    }
}
