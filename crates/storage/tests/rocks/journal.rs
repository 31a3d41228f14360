//! A journal frees its files, survives torn writes, notices damage, and takes over the log of an earlier version.

use crate::rocks::{DATABASE, batch, find, written};
use conclave_contract::{erase, sync};
use conclave_env::{Batch, Storage, StoreError, Tables};
use conclave_storage::RocksStorage;
use std::fs;
use std::ops::Bound::Unbounded;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The length of the record of one [`batch`].
const RECORD_BYTES: u64 = 1_026;

/// With small files.
fn open(data_dir: &Path) -> Result<Arc<dyn Tables>, StoreError> {
    RocksStorage::inline(data_dir).open_journal(DATABASE)
}

/// The keys of all rows, after checking their values.
fn numbers(journal: &dyn Tables) -> Vec<u8> {
    let rows = journal.scan("rows", Unbounded, Unbounded, 999).unwrap();
    let number = |(key, value): (Vec<u8>, Vec<u8>)| {
        assert_eq!(value, key.repeat(1_000));
        key[0]
    };
    rows.into_iter().map(number).collect()
}

fn record_files(data_dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(data_dir.join("log/journal")).unwrap();
    let mut files: Vec<_> = entries.map(|it| it.unwrap().path()).collect();
    files.retain(|it| it.extension().is_some_and(|it| it == "records"));
    files.sort();
    files
}

/// Appends synced rows, and closes the journal.
async fn fill(data_dir: &Path, rows: std::ops::Range<u8>) {
    let journal = open(data_dir).unwrap();
    for number in rows {
        journal.write(batch(number)).unwrap();
        sync(&*journal).await.unwrap();
    }
}

fn overwrite(file: &Path, offset: u64, bytes: &[u8]) {
    let file = fs::OpenOptions::new().write(true).open(file).unwrap();
    file.write_all_at(bytes, offset).unwrap();
}

fn is_damaged<T>(result: &Result<T, StoreError>) -> bool {
    matches!(result, Err(StoreError::Corrupt { .. }))
}

/// With real threads, large files and direct access. Rows are read while they are written, moved and removed.
#[tokio::test]
async fn files_are_freed_and_old_rows_that_are_in_use_stay() {
    let dir = tempfile::tempdir().unwrap();
    let storage = RocksStorage::new(dir.path());
    let journal = storage.open_journal(DATABASE).unwrap();
    journal.write(batch(0)).unwrap();
    let value = |number: u8| vec![number; 100_003 + usize::from(number)];
    for number in 1..=200_u8 {
        let mut batch = Batch::new();
        batch.put("rows", [number], value(number));
        batch.delete_range("rows", [1], [number.saturating_sub(9)]);
        journal.write(batch).unwrap();
        if number % 3 == 0 {
            sync(&*journal).await.unwrap();
        }
        let rows = journal.scan("rows", Unbounded, Unbounded, 99).unwrap();
        assert_eq!(rows.len(), usize::from(number.min(10)) + 1);
        assert_eq!(rows[0].1, [0; 1_000]);
        assert!(rows[1..].iter().all(|(key, it)| *it == value(key[0])));
    }
    sync(&*journal).await.unwrap();
    let before = journal.scan("rows", Unbounded, Unbounded, 99).unwrap();
    drop(journal);
    assert!(record_files(dir.path()).len() <= 2, "20 MB were written");
    let journal = storage.open_journal(DATABASE).unwrap();
    assert!(journal.scan("rows", Unbounded, Unbounded, 99).unwrap() == before);
}

#[tokio::test]
async fn a_record_may_be_longer_than_a_file() {
    let dir = tempfile::tempdir().unwrap();
    let long = vec![7; 100_000];
    for number in 0..2 {
        let mut batch = Batch::new();
        batch.put("rows", [number], long.clone());
        batch.put("rows", [number, 0], []);
        open(dir.path()).unwrap().write(batch).unwrap();
    }
    let journal = open(dir.path()).unwrap();
    erase(&*journal, "rows").await.unwrap();
    let rows = journal.scan("rows", Unbounded, Unbounded, 9).unwrap();
    let lengths: Vec<_> = rows.iter().map(|(_, value)| value.len()).collect();
    assert_eq!(lengths, [100_000, 0, 100_000, 0]);
}

/// The disk wrote the second record of a sync, but not the first. A later record is as long as the lost one.
#[tokio::test]
async fn a_record_behind_a_torn_one_never_comes_back() {
    let dir = tempfile::tempdir().unwrap();
    fill(dir.path(), 0..3).await;
    let journal = open(dir.path()).unwrap();
    for number in (3..9).chain(10..30) {
        journal.write(batch(number)).unwrap();
    }
    drop(journal);
    let file = &record_files(dir.path())[0];
    overwrite(file, 3 * RECORD_BYTES + 500, &[0; 9]);
    assert_eq!(numbers(&*open(dir.path()).unwrap()), [0, 1, 2]);
    assert_eq!(find(dir.path(), &[8; 100]), None);
    assert_eq!(find(dir.path(), &[29; 100]), None);
    fill(dir.path(), 9..10).await;
    assert_eq!(numbers(&*open(dir.path()).unwrap()), [0, 1, 2, 9]);
}

#[tokio::test]
async fn whatever_was_durable_and_is_lost_is_found() {
    let whole = tempfile::tempdir().unwrap();
    fill(whole.path(), 0..80).await;
    let files = record_files(whole.path());
    assert_eq!(files.len(), 3);
    for (file, records) in files.iter().zip([31, 31, 18]) {
        let bytes = fs::read(file).unwrap();
        let end = records * RECORD_BYTES;
        for offset in [0, 5, 9, RECORD_BYTES, end / 2, end - 1] {
            let at = usize::try_from(offset).unwrap();
            overwrite(file, offset, &[bytes[at] ^ 4]);
            assert!(is_damaged(&open(whole.path())), "flipped at {offset}");
            fs::write(file, &bytes[..at]).unwrap();
            assert!(is_damaged(&open(whole.path())), "cut at {offset}");
            fs::write(file, &bytes).unwrap();
        }
    }
    let others = ["log/CURRENT_DB", "log/journal", "log/journal/watermark"];
    let (others, aside) = (
        others.map(|it| whole.path().join(it)),
        whole.path().join("aside"),
    );
    for file in files.iter().chain(&others) {
        fs::rename(file, &aside).unwrap();
        assert!(is_damaged(&open(whole.path())), "{}", file.display());
        fs::rename(&aside, file).unwrap();
    }
    assert_eq!(numbers(&*open(whole.path()).unwrap()).len(), 80);
}

#[tokio::test]
async fn one_slot_of_the_watermark_is_enough_after_files_were_removed() {
    for slot in [0, 4096] {
        let dir = tempfile::tempdir().unwrap();
        fill(dir.path(), 0..40).await;
        let (journal, mut purge) = (open(dir.path()).unwrap(), Batch::new());
        purge.delete_range("rows", [0], [35]);
        journal.write(purge).unwrap();
        sync(&*journal).await.unwrap();
        drop(journal);
        assert_eq!(record_files(dir.path()).len(), 1);
        overwrite(&dir.path().join("log/journal/watermark"), slot, b"torn");
        assert!(numbers(&*open(dir.path()).unwrap()).into_iter().eq(35..40));
    }
}

#[tokio::test]
async fn damage_under_an_open_journal_is_found_by_its_reader() {
    let dir = tempfile::tempdir().unwrap();
    fill(dir.path(), 0..40).await;
    let (journal, files) = (open(dir.path()).unwrap(), record_files(dir.path()));
    overwrite(&files[0], RECORD_BYTES + 500, &[9]);
    assert!(is_damaged(&journal.read("rows", &[1])));
    assert!(journal.read("rows", &[2]).unwrap().is_some());
    fs::remove_file(&files[0]).unwrap();
    assert!(is_damaged(&journal.read("rows", &[2])));
}

/// A directory in the place of the next file makes the write fail, like a full disk.
#[tokio::test]
async fn a_failed_write_is_final_and_loses_nothing_that_was_synced() {
    let dir = tempfile::tempdir().unwrap();
    fill(dir.path(), 0..31).await;
    let spare = dir.path().join("log/journal/spare");
    fs::remove_file(&spare).unwrap();
    fs::create_dir(&spare).unwrap();
    let journal = RocksStorage::new(dir.path())
        .open_journal(DATABASE)
        .unwrap();
    let mut long = Batch::new();
    long.put("rows", [99], vec![99; 5 << 20]);
    journal.write(long).unwrap();
    sync(&*journal).await.unwrap_err();
    fs::remove_dir(&spare).unwrap();
    journal.write(batch(32)).unwrap_err();
    drop(journal);
    fill(dir.path(), 31..40).await;
    assert!(numbers(&*open(dir.path()).unwrap()).into_iter().eq(0..40));
}

#[tokio::test]
async fn the_log_of_an_earlier_version_is_converted() {
    let dir = tempfile::tempdir().unwrap();
    let database = written(dir.path()).await;
    let old = RocksStorage::new(dir.path()).open(DATABASE).unwrap();
    assert!(matches!(open(dir.path()), Err(StoreError::InUse { .. })));
    (10..200).for_each(|number| old.write(batch(number)).unwrap());
    drop(old);
    // An earlier conversion has crashed. The earlier version has run since.
    let other = tempfile::tempdir().unwrap();
    fill(other.path(), 250..255).await;
    fs::rename(other.path().join("log/journal"), database.join("journal")).unwrap();

    assert!(numbers(&*open(dir.path()).unwrap()).into_iter().eq(0..200));
    assert!(!database.join("db-1").exists());
    assert!(is_damaged(&RocksStorage::new(dir.path()).open(DATABASE)));
    // The conversion has crashed before it removed the old files.
    let old = tempfile::tempdir().unwrap();
    fs::rename(
        written(old.path()).await.join("db-1"),
        database.join("db-1"),
    )
    .unwrap();
    assert!(numbers(&*open(dir.path()).unwrap()).into_iter().eq(0..200));
    assert!(!database.join("db-1").exists());
}

#[tokio::test]
async fn a_damaged_log_of_an_earlier_version_is_not_taken_for_a_new_one() {
    let dir = tempfile::tempdir().unwrap();
    fs::remove_file(written(dir.path()).await.join("CURRENT_DB")).unwrap();
    assert!(is_damaged(&open(dir.path())));
    assert!(dir.path().join("log/db-1").exists());
}
