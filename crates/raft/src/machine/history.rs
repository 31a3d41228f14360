//! Reads from the disk which audit records belong to the history of a key.

use super::StateMachine;
use conclave_core::audit::history;
use conclave_core::audit::history::Erasure;
use conclave_core::{AuditSequence, KeyId, Table};
use conclave_env::StoreError;
use std::ops::{Bound, RangeInclusive};

pub(super) type Row = (Vec<u8>, Vec<u8>);

impl StateMachine {
    /// Audit records of a key's history from `start` on, the earliest first.
    pub(crate) fn key_history(
        &self,
        key: KeyId,
        start: AuditSequence,
        limit: usize,
    ) -> Result<Vec<AuditSequence>, StoreError> {
        let rows = self.history_rows(&history::rows_of(key, start), limit)?;
        let records = rows.into_iter().map(|(row, _)| history::record_of(&row));
        records.map(|it| it.ok_or_else(|| self.corrupt())).collect()
    }

    /// Erasures that nodes have reported, from the record `start` on, the earliest first.
    pub(crate) fn erasures(
        &self,
        start: AuditSequence,
        limit: usize,
    ) -> Result<Vec<Erasure>, StoreError> {
        let rows = self.history_rows(&history::erasure_rows(start), limit)?;
        let erasures = rows
            .into_iter()
            .map(|(row, value)| Erasure::from_row(&row, &value));
        erasures
            .map(|it| it.ok_or_else(|| self.corrupt()))
            .collect()
    }

    pub(super) fn history_rows(
        &self,
        range: &RangeInclusive<Vec<u8>>,
        limit: usize,
    ) -> Result<Vec<Row>, StoreError> {
        let (from, to) = (Bound::Included(range.start()), Bound::Included(range.end()));
        self.slot().with(|store| {
            let (from, to) = (from.map(Vec::as_slice), to.map(Vec::as_slice));
            store.scan(Table::History.name(), from, to, limit)
        })
    }

    pub(super) fn corrupt(&self) -> StoreError {
        self.slot().corrupt(&"a row of a key's history")
    }
}
