//! Stores the audit log in runs: one row has the leaves, or the personal data, of many consecutive records. This saves the
//! database a key and an insertion for each record.
//!
//! A row is named after its last record. So a scan from any record begins with the row that has this record. Nodes may divide
//! the same log into different runs.

use super::corrupt;
use crate::limits::{RUN_BYTES, RUNS_AT_ONCE};
use conclave_core::audit::forgotten_by;
use conclave_core::{AuditSequence, Table};
use conclave_env::{Batch, Rows, StoreError};
use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};

/// Values by record, sorted.
pub type Run = Vec<(AuditSequence, Vec<u8>)>;

/// Collects the changes of one table for one batch.
pub(super) struct Runs {
    table: Table,
    /// Records behind the last stored run.
    new: Run,
    /// Stored runs in which personal data is forgotten, by their last record.
    changed: BTreeMap<AuditSequence, Run>,
}

impl Runs {
    pub(super) fn of(table: Table) -> Self {
        Self {
            table,
            new: Run::new(),
            changed: BTreeMap::new(),
        }
    }

    /// `key` and `value` are a row as the state makes it.
    pub(super) fn set(
        &mut self,
        stored: &dyn Rows,
        key: &[u8],
        value: Vec<u8>,
    ) -> Result<(), StoreError> {
        let key = key
            .try_into()
            .expect("the state names these rows by record");
        let record = AuditSequence(u64::from_be_bytes(key));
        let mut run = &mut self.new;
        // Only forgetting changes a record that is already stored.
        if forgotten_by(&value).is_some()
            && let Some((last, found)) = scan(stored, self.table, record, 1)?.pop()
        {
            run = self.changed.entry(last).or_insert(found);
        }
        match run.binary_search_by_key(&record, |(it, _)| *it) {
            Ok(place) => run[place].1 = value,
            Err(place) => run.insert(place, (record, value)),
        }
        Ok(())
    }

    pub(super) fn write(self, batch: &mut Batch) {
        let mut bytes = 0;
        let is_full = |(_, value): &(_, Vec<u8>)| {
            bytes += value.len();
            let is_full = bytes >= RUN_BYTES;
            bytes = if is_full { 0 } else { bytes };
            is_full
        };
        let changed = self.changed.values().map(Vec::as_slice);
        for run in changed.chain(self.new.split_inclusive(is_full)) {
            let (last, _) = run.last().expect("no run is empty");
            batch.put(self.table.name(), last.0.to_be_bytes(), encode_run(run));
        }
    }
}

/// The values of at most `limit` records from `start` on.
pub(super) fn read(
    rows: &dyn Rows,
    table: Table,
    start: AuditSequence,
    limit: usize,
) -> Result<Run, StoreError> {
    let (mut found, mut next) = (Run::new(), Some(start));
    while let Some(from) = next.take().filter(|_| found.len() < limit) {
        let count = RUNS_AT_ONCE.min(limit - found.len());
        for (last, run) in scan(rows, table, from, count)? {
            found.extend(run.into_iter().filter(|(record, _)| *record >= from));
            next = last.0.checked_add(1).map(AuditSequence);
        }
    }
    found.truncate(limit);
    Ok(found)
}

/// Runs with their last records.
fn scan(
    rows: &dyn Rows,
    table: Table,
    from: AuditSequence,
    count: usize,
) -> Result<Vec<(AuditSequence, Run)>, StoreError> {
    let found = rows.scan(
        table.name(),
        Included(&from.0.to_be_bytes()),
        Unbounded,
        count,
    )?;
    let runs = found.into_iter().map(|(key, value)| {
        let run = decode_run(&value)?;
        let (last, _) = *run.last()?;
        (key == last.0.to_be_bytes()).then_some((last, run))
    });
    let damaged = || {
        corrupt(&format!(
            "table {}, at record {from} or soon after it",
            table.name()
        ))
    };
    runs.collect::<Option<_>>().ok_or_else(damaged)
}

/// For each record: its number in 8 bytes, the length of its value in 4 bytes, and the value. Numbers are big endian.
pub fn encode_run(run: &[(AuditSequence, Vec<u8>)]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(run.iter().map(|(_, value)| 12 + value.len()).sum());
    for (record, value) in run {
        let length = u32::try_from(value.len()).expect("a record is much shorter than 4 GiB");
        bytes.extend_from_slice(&record.0.to_be_bytes());
        bytes.extend_from_slice(&length.to_be_bytes());
        bytes.extend_from_slice(value);
    }
    bytes
}

/// `None` if the bytes are cut, or the records are not in order.
pub fn decode_run(mut bytes: &[u8]) -> Option<Run> {
    let mut run = Run::new();
    while !bytes.is_empty() {
        let (record, rest) = bytes.split_first_chunk()?;
        let (length, rest) = rest.split_first_chunk()?;
        let (value, rest) = rest.split_at_checked(u32::from_be_bytes(*length).try_into().ok()?)?;
        run.push((AuditSequence(u64::from_be_bytes(*record)), value.to_vec()));
        bytes = rest;
    }
    run.is_sorted_by(|a, b| a.0 < b.0).then_some(run)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault::Fault;
    use crate::machine::STATE;
    use crate::slot::StoreSlot;
    use conclave_mem::MemStorage;

    /// Every third record has no personal data. Each batch also forgets: in old runs, in gaps, and in its own records.
    #[test]
    fn runs_read_like_single_rows() {
        let slot = StoreSlot::open(&MemStorage::new(), STATE, Fault::none()).unwrap();
        let (table, mut single, mut size) = (Table::PersonalData, BTreeMap::new(), 0_u64);
        for count in [1, 1, 2, 200, 1, 7, 400, 3] {
            let new = (size..size + count).filter(|record| record % 3 != 0);
            let new = new.map(|record| (record, record.to_string().repeat(150).into_bytes()));
            let forgotten = [
                size / 2,
                size / 2 + 1,
                size.saturating_sub(1),
                size + count / 2,
            ];
            size += count;
            let forgotten = forgotten.into_iter().filter(|record| *record < size);
            let (mut runs, mut batch) = (Runs::of(table), Batch::new());
            for (record, value) in new.chain(forgotten.map(|record| (record, vec![0; 9]))) {
                single.insert(AuditSequence(record), value.clone());
                runs.set(&*slot, &record.to_be_bytes(), value).unwrap();
            }
            runs.write(&mut batch);
            slot.with(|store| store.write(batch)).unwrap();
        }
        for (start, limit) in
            (0..=size).flat_map(|it| [0, 1, 30, 999].map(|limit| (AuditSequence(it), limit)))
        {
            let expected = single.range(start..).take(limit);
            let expected: Run = expected
                .map(|(record, value)| (*record, value.clone()))
                .collect();
            assert_eq!(read(&*slot, table, start, limit), Ok(expected));
        }
        let rows = slot.scan(table.name(), Unbounded, Unbounded, 999).unwrap();
        assert!(rows.len() < single.len() / 10);
        assert!(rows.iter().all(|(_, row)| row.len() < 2 * RUN_BYTES));
    }

    #[test]
    fn a_run_keeps_its_bytes() {
        let run = vec![(AuditSequence(258), b"ab".to_vec())];
        let bytes = b"\0\0\0\0\0\0\x01\x02\0\0\0\x02ab";
        assert_eq!(encode_run(&run), bytes);
        assert_eq!(decode_run(bytes), Some(run));
        assert_eq!(decode_run(&bytes[..13]), None);
        assert_eq!(decode_run(&bytes.repeat(2)), None);
    }
}
