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

/// The newest [`SPENT_IDS_MAX`] ids.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SpentIds {
    in_order: BTreeMap<u64, (DataKeyId, Spent)>,
    places: BTreeMap<DataKeyId, u64>,
}

impl SpentIds {
    /// `None` if the id was never spent, or is forgotten.
    pub fn get(&self, id: DataKeyId) -> Option<Spent> {
        self.in_order
            .get(self.places.get(&id)?)
            .map(|(_, why)| *why)
    }

    /// The deleted ids from this place on, each with its place. A recovered data key stays among them.
    pub(crate) fn deleted_from(
        &self,
        place: u64,
    ) -> impl DoubleEndedIterator<Item = (u64, DataKeyId)> {
        let all = self.in_order.range(place..);
        all.filter_map(|(place, (id, why))| (*why == Spent::Deleted).then_some((*place, *id)))
    }

    pub(crate) fn add(&mut self, rows: &mut Rows, id: DataKeyId, why: Spent) {
        let next = self
            .in_order
            .last_key_value()
            .map_or(0, |(last, _)| last.saturating_add(1));
        let place = *self.places.entry(id).or_insert(next);
        self.in_order.insert(place, (id, why));
        rows.save(Table::Erased, row_name(place), &((id, why), Later(())));
        if self.in_order.len() > SPENT_IDS_MAX
            && let Some((place, (id, _))) = self.in_order.pop_first()
        {
            self.places.remove(&id);
            rows.remove(Table::Erased, row_name(place));
        }
    }

    pub(super) fn is_row(name: &[u8]) -> bool {
        name.len() > ROW.len() && name.starts_with(&ROW)
    }

    pub(super) fn load_row(&mut self, row: StoredRow<'_>) -> Result<(), CorruptRow> {
        let ([_, place], (id, why)) = (row.numbers()?, row.only_field()?);
        self.in_order.insert(place, (id, why));
        self.places.insert(id, place);
        Ok(())
    }

    pub(super) fn each_row(&self, sink: &mut RowSink<'_>) {
        for (place, spent) in &self.in_order {
            sink.add(Table::Erased, &row_name(*place), &(spent, Later(())));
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
            spent.add(&mut Rows::default(), id(number), Spent::Lost);
        }
        spent.add(&mut Rows::default(), id(2), Spent::Deleted);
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
