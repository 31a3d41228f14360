//! Stores the audit log in runs: one row has the leaves, or the personal data, of many consecutive records. This saves the
//! database a key and an insertion for each record.
//!
//! A row is named after its last record. So a scan from any record begins with the row that has this record. Nodes may divide
//! the same log into different runs.

use super::corrupt;
use crate::limits::{RUN_BYTES, RUNS_AT_ONCE};
use conclave_core::audit::{EncodedRun, RunItem};
use conclave_core::{AuditSequence, Table};
use conclave_env::{Batch, Rows, StoreError};
use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};

/// Values by record, sorted.
pub type Run = Vec<(AuditSequence, Vec<u8>)>;

/// Puts a run of new records into rows of limited length. Returns the last record of each row.
pub(super) fn put_runs(batch: &mut Batch, table: Table, mut run: &[u8]) -> Vec<AuditSequence> {
    let (mut rows, mut bytes) = (Vec::new(), 0);
    for item in RunItem::all(run) {
        bytes += item.encoded.len();
        if bytes >= RUN_BYTES || bytes == run.len() {
            let row;
            (row, run) = run.split_at(std::mem::take(&mut bytes));
            batch.put(table.name(), item.record.0.to_be_bytes(), row);
            rows.push(item.record);
        }
    }
    rows
}

/// Puts the personal data of new records into rows. Each of the `marks` says that the data of a record is forgotten, and takes its place.
/// That record can be a stored one, or a new one, and need not have had any data.
pub(super) fn put_personal_data(
    (batch, stored): (&mut Batch, &dyn Rows),
    new: EncodedRun,
    marks: Run,
) -> Result<(), StoreError> {
    let (table, mut new) = (Table::PersonalData, new.into_bytes());
    if !marks.is_empty() {
        let mut unstored = decode_run(&new).expect("the state has made it");
        let mut changed = BTreeMap::new();
        for (record, mark) in marks {
            let run = match scan(stored, table, record, 1)?.pop() {
                Some((last, found)) => changed.entry(last).or_insert(found),
                None => &mut unstored,
            };
            match run.binary_search_by_key(&record, |(it, _)| *it) {
                Ok(place) => run[place].1 = mark,
                Err(place) => run.insert(place, (record, mark)),
            }
        }
        for (last, run) in changed {
            batch.put(table.name(), last.0.to_be_bytes(), encode_run(&run));
        }
        new = encode_run(&unstored);
    }
    put_runs(batch, table, &new);
    Ok(())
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
pub(super) fn scan(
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

/// The bytes of an [`EncodedRun`].
pub fn encode_run(run: &[(AuditSequence, Vec<u8>)]) -> Vec<u8> {
    let mut encoded = EncodedRun::default();
    for (record, value) in run {
        encoded.push(*record, value);
    }
    encoded.into_bytes()
}

/// `None` if the bytes are cut, or the records are not in order.
pub fn decode_run(bytes: &[u8]) -> Option<Run> {
    let (mut run, mut read) = (Run::new(), 0);
    for item in RunItem::all(bytes) {
        run.push((item.record, item.value.to_vec()));
        read += item.encoded.len();
    }
    (read == bytes.len() && run.is_sorted_by(|a, b| a.0 < b.0)).then_some(run)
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
            let (mut run, mut batch) = (EncodedRun::default(), Batch::new());
            for (record, value) in new {
                run.push(AuditSequence(record), &value);
                single.insert(AuditSequence(record), value);
            }
            let marks: Run = forgotten
                .map(|it| (AuditSequence(it), vec![0; 9]))
                .collect();
            single.extend(marks.clone());
            put_personal_data((&mut batch, &*slot), run, marks).unwrap();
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
