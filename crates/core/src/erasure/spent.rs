//! The ids of registered data keys that are gone. An id comes from its request, so a repeated request would give it other material.

use crate::codec::Later;
use crate::ids::DataKeyId;
use crate::limits::SPENT_IDS_MAX;
use crate::rows::{CorruptRow, RowSink, Rows, StoredRow, Table};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Begins the name of each row, so that it comes after the rows of all nodes.
const ROW: [u8; 8] = [u8::MAX; 8];

/// Why a data key is gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Spent {
    Deleted,
    /// A restore has lost it. A region may still hand it back.
    Lost,
}

/// The fields of a data key, and of its spent id, that came with the fifth level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryFields {
    /// How often custodians have taken its deletion back. This orders the deletions and recoveries that two sites know.
    pub(crate) recoveries: u32,
    later: Later<()>,
}

/// The newest [`SPENT_IDS_MAX`] ids. That of a recovered data key stays among them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SpentIds {
    /// The values are the rows.
    in_order: BTreeMap<u64, ((DataKeyId, Spent), Later<RecoveryFields>)>,
    places: BTreeMap<DataKeyId, u64>,
}

impl SpentIds {
    /// `None` if the id was never spent, or is forgotten.
    pub fn get(&self, id: DataKeyId) -> Option<Spent> {
        let ((_, why), _) = self.in_order.get(self.places.get(&id)?)?;
        Some(*why)
    }

    /// How often the data key had been recovered when it went.
    pub(crate) fn recoveries(&self, id: DataKeyId) -> u32 {
        let row = (self.places.get(&id)).and_then(|place| self.in_order.get(place));
        row.map_or(0, |(_, later)| later.recoveries)
    }

    /// Whether the data key was deleted after it had been recovered this often.
    pub(crate) fn is_deleted_after(&self, id: DataKeyId, recoveries: u32) -> bool {
        self.get(id) == Some(Spent::Deleted) && self.recoveries(id) >= recoveries
    }

    /// How many ids can come before the oldest is forgotten.
    pub(crate) fn room(&self) -> usize {
        SPENT_IDS_MAX.saturating_sub(self.in_order.len())
    }

    /// The deleted ids from this place on, each with its place and its recoveries.
    pub(crate) fn deleted_from(
        &self,
        place: u64,
    ) -> impl DoubleEndedIterator<Item = (u64, (DataKeyId, u32))> {
        let all = self.in_order.range(place..);
        all.filter_map(|(place, ((id, why), later))| {
            (*why == Spent::Deleted).then_some((*place, (*id, later.recoveries)))
        })
    }

    /// The count of recoveries never falls.
    pub(crate) fn add(&mut self, rows: &mut Rows, id: DataKeyId, why: Spent, recoveries: u32) {
        let mut later = Later(RecoveryFields::default());
        later.recoveries = recoveries.max(self.recoveries(id));
        let next = self
            .in_order
            .last_key_value()
            .map_or(0, |(last, _)| last.saturating_add(1));
        let place = *self.places.entry(id).or_insert(next);
        self.in_order.insert(place, ((id, why), later));
        rows.save(Table::Erased, row_name(place), &((id, why), later));
        if self.in_order.len() > SPENT_IDS_MAX
            && let Some((place, ((id, _), _))) = self.in_order.pop_first()
        {
            self.places.remove(&id);
            rows.remove(Table::Erased, row_name(place));
        }
    }

    pub(super) fn is_row(name: &[u8]) -> bool {
        name.len() > ROW.len() && name.starts_with(&ROW)
    }

    pub(super) fn load_row(&mut self, row: StoredRow<'_>) -> Result<(), CorruptRow> {
        let ([_, place], spent @ ((id, _), _)) = (row.numbers()?, row.value()?);
        self.in_order.insert(place, spent);
        self.places.insert(id, place);
        Ok(())
    }

    pub(super) fn each_row(&self, sink: &mut RowSink<'_>) {
        for (place, spent) in &self.in_order {
            sink.add(Table::Erased, &row_name(*place), spent);
        }
    }
}

fn row_name(place: u64) -> Vec<u8> {
    [ROW, place.to_be_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_oldest_id_is_forgotten() {
        let id = |number: usize| DataKeyId(u128::try_from(number).unwrap().to_be_bytes());
        let mut spent = SpentIds::default();
        for number in 0..=SPENT_IDS_MAX {
            spent.add(&mut Rows::default(), id(number), Spent::Lost, 0);
        }
        spent.add(&mut Rows::default(), id(2), Spent::Deleted, 0);
        assert_eq!(
            [0, 1, 2].map(|it| spent.get(id(it))),
            [None, Some(Spent::Lost), Some(Spent::Deleted)]
        );
        assert_eq!(
            (spent.in_order.len(), spent.places.len()),
            (SPENT_IDS_MAX, SPENT_IDS_MAX)
        );
    }
}
