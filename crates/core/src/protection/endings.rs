//! [`Endings`]: all endings that are not final, with the indexes that a tick and a node's status need.

use super::ENDING_ROW;
use super::ending::{Ending, EndingId, EndingKind};
use crate::ids::{AuditSequence, TimeMs};
use crate::names::PrincipalName;
use crate::rows::{CorruptRow, RowSink, StoredRow, Table};
use crate::shared::Shared;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};

/// Endings that one sentence can sum up.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Group {
    pub is_erasure: bool,
    pub kind: EndingKind,
    pub by: Option<PrincipalName>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Endings {
    by_id: BTreeMap<EndingId, Ending>,
    by_date: BTreeSet<(TimeMs, EndingId)>,
    /// Those that people are told of one by one, except for those of data keys.
    by_record: BTreeSet<(AuditSequence, EndingId)>,
    /// Applications may delete data keys all the time. That must hide no other ending.
    data_keys_by_record: BTreeSet<(AuditSequence, EndingId)>,
    /// All that people are told of, by the time at which they are final.
    groups: BTreeMap<Group, BTreeSet<(TimeMs, EndingId)>>,
}

impl Endings {
    pub fn get(&self, id: EndingId) -> Option<&Ending> {
        self.by_id.get(&id)
    }

    /// Sorted by id.
    pub fn iter(&self) -> impl Iterator<Item = &Ending> {
        self.by_id.values()
    }

    /// The endings that people are told of one by one, the newest first. The second list has those of data keys.
    pub fn newest(&self) -> [impl ExactSizeIterator<Item = &Ending>; 2] {
        let ending = |(_, id): &(_, EndingId)| self.get(*id).expect("the index follows the map");
        [&self.by_record, &self.data_keys_by_record].map(|index| index.iter().rev().map(ending))
    }

    /// All endings that people are told of: each group with its size, and the time at which its first ending is final.
    pub fn groups(&self) -> impl Iterator<Item = (&Group, usize, TimeMs)> {
        let all = self.groups.iter();
        all.filter_map(|(group, dates)| Some((group, dates.len(), dates.first()?.0)))
    }

    pub(crate) fn after(&self, id: Option<EndingId>) -> impl Iterator<Item = &Ending> {
        let range = (id.map_or(Unbounded, Excluded), Unbounded);
        self.by_id.range(range).map(|(_, ending)| ending)
    }

    /// The ending that is final first, if it is final at `now`.
    pub(crate) fn due(&self, now: TimeMs) -> Option<EndingId> {
        let (at, id) = self.by_date.first()?;
        (*at <= now).then_some(*id)
    }

    /// Whether an ending is not final at `before`, and is at `then`.
    pub(crate) fn any_final_between(&self, before: TimeMs, then: TimeMs) -> bool {
        let mut dates = self.by_date.iter().map(|(at, _)| *at);
        dates.find(|at| *at > before).is_some_and(|at| at <= then)
    }

    pub(crate) fn put(&mut self, shared: &mut Shared, ending: Ending) {
        self.remove(shared, ending.id);
        shared.rows.save(Table::Proposals, row(ending.id), &ending);
        self.insert(shared, ending);
    }

    pub(crate) fn remove(&mut self, shared: &mut Shared, id: EndingId) -> Option<Ending> {
        let ending = self.by_id.remove(&id)?;
        self.by_date.remove(&(ending.final_at, id));
        self.index_of(id).remove(&(ending.record, id));
        let group = group_of(&ending);
        if let Some(dates) = self.groups.get_mut(&group) {
            dates.remove(&(ending.final_at, id));
            if dates.is_empty() {
                self.groups.remove(&group);
            }
        }
        if let Some((_, name)) = &ending.key {
            shared.capacity.resize(&name.keyring(), ending.bytes(), 0);
        }
        shared.rows.remove(Table::Proposals, row(id));
        Some(ending)
    }

    pub(super) fn load_row(
        &mut self,
        shared: &mut Shared,
        stored: StoredRow<'_>,
    ) -> Result<(), CorruptRow> {
        let ending: Ending = stored.value()?;
        if row(ending.id) != stored.key {
            return Err(stored.corrupt("the ending has another id"));
        }
        self.insert(shared, ending);
        Ok(())
    }

    pub(super) fn each_row(&self, sink: &mut RowSink<'_>) {
        for (id, ending) in &self.by_id {
            sink.add(Table::Proposals, &row(*id), ending);
        }
    }

    fn index_of(&mut self, id: EndingId) -> &mut BTreeSet<(AuditSequence, EndingId)> {
        match id.data_key() {
            None => &mut self.by_record,
            Some(_) => &mut self.data_keys_by_record,
        }
    }

    fn insert(&mut self, shared: &mut Shared, ending: Ending) {
        let (id, date) = (ending.id, (ending.final_at, ending.id));
        self.by_date.insert(date);
        if id.kind.is_told() {
            self.groups
                .entry(group_of(&ending))
                .or_default()
                .insert(date);
            if !ending.is_erasure() {
                self.index_of(id).insert((ending.record, id));
            }
        }
        if let Some((_, name)) = &ending.key {
            shared.capacity.resize(&name.keyring(), 0, ending.bytes());
        }
        self.by_id.insert(id, ending);
    }
}

fn group_of(ending: &Ending) -> Group {
    Group {
        is_erasure: ending.is_erasure(),
        kind: ending.id.kind,
        by: ending.by.clone(),
    }
}

/// The names sort like the ids.
fn row(id: EndingId) -> Vec<u8> {
    let (version, kind) = (id.version.to_be_bytes(), [id.kind as u8]);
    [ENDING_ROW.as_slice(), &id.subject, &version, &kind].concat()
}
