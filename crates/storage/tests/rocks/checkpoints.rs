//! Checkpoints, and what a broken disk makes of them.

use crate::rocks::{DATABASE, batch, wal, written};
use conclave_contract::checkpoint;
use conclave_env::store::Checkpoint;
use conclave_env::{Storage as _, StoreError};
use conclave_storage::RocksStorage;
use std::fs;

#[tokio::test]
async fn what_a_crash_left_behind_is_removed() {
    let dir = tempfile::tempdir().unwrap();
    let database = written(dir.path()).await;
    let store = RocksStorage::new(dir.path()).open(DATABASE).unwrap();
    checkpoint(&*store, "kept", b"").await.unwrap();
    drop(store);
    let checkpoints = database.join("checkpoints");
    fs::create_dir(database.join("db-2")).unwrap();
    fs::create_dir(checkpoints.join(".new-7")).unwrap();
    fs::rename(checkpoints.join("kept"), checkpoints.join(".old-kept")).unwrap();
    let store = RocksStorage::new(dir.path()).open(DATABASE).unwrap();
    assert!(!database.join("db-2").exists());
    assert!(!checkpoints.join(".new-7").exists());
    assert_eq!(
        store.checkpoints().unwrap().len(),
        1,
        "the replaced one came back"
    );
    store.install("kept").unwrap();
    assert!(!database.join("db-1").exists());
    assert_eq!(
        store.read("rows", &[9]).unwrap().map(|value| value.len()),
        Some(1_000)
    );
}

#[tokio::test]
async fn a_damaged_checkpoint_is_not_installed() {
    let dir = tempfile::tempdir().unwrap();
    let database = written(dir.path()).await;
    let store = RocksStorage::new(dir.path()).open(DATABASE).unwrap();
    let taken = checkpoint(&*store, "snap", b"").await.unwrap();
    let table = taken
        .files
        .iter()
        .find(|file| file.name.contains(".sst"))
        .unwrap();
    assert_eq!(store.check_checkpoint("snap"), Ok(()));
    let path = database.join("checkpoints/snap/db").join(&table.name);
    let mut data = fs::read(&path).unwrap();
    data[10] ^= 1;
    fs::remove_file(&path).unwrap();
    fs::write(&path, data).unwrap();
    for refused in [store.install("snap"), store.check_checkpoint("snap")] {
        assert!(matches!(refused, Err(StoreError::Corrupt { .. })));
    }
    assert!(
        store.read("rows", &[9]).unwrap().is_some(),
        "the old contents are there"
    );
}

/// The checksums of damaged files would match, and another node would install these files.
#[tokio::test]
async fn damaged_rows_are_not_in_a_checkpoint() {
    let dir = tempfile::tempdir().unwrap();
    let database = written(dir.path()).await;
    let store = RocksStorage::new(dir.path()).open(DATABASE).unwrap();
    checkpoint(&*store, "whole", b"").await.unwrap();
    let tables = fs::read_dir(database.join("db-1")).unwrap();
    let tables = tables.map(|entry| entry.unwrap().path());
    let table = tables
        .filter(|path| path.extension().is_some_and(|it| it == "sst"))
        .max_by_key(|path| fs::metadata(path).unwrap().len())
        .unwrap();
    let mut data = fs::read(&table).unwrap();
    data[500] ^= 1;
    // In place, like a disk: the first checkpoint shares these files.
    fs::write(&table, data).unwrap();
    let error = checkpoint(&*store, "next", b"").await.unwrap_err();
    assert!(matches!(error, StoreError::Corrupt { .. }), "{error}");
    let names = store.checkpoints().unwrap();
    assert_eq!(names.len(), 1);
    assert!(store.write(batch(1)).is_err(), "the handle is at its end");
    assert!(store.install("whole").is_err());
}

/// Rows that are not in tables are in a checkpoint's log. Even the end of this log must be undamaged.
#[tokio::test]
async fn a_damaged_log_is_not_in_a_checkpoint() {
    for is_short in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let database = written(dir.path()).await;
        let store = RocksStorage::inline(dir.path()).open(DATABASE).unwrap();
        store.write(batch(1)).unwrap();
        let log = wal(&database);
        let mut data = fs::read(&log).unwrap();
        let last = data.pop().unwrap();
        if !is_short {
            data.push(last ^ 1);
        }
        fs::write(&log, data).unwrap();
        assert!(checkpoint(&*store, "next", b"").await.is_err());
        assert_eq!(store.checkpoints().unwrap(), []);
    }
}

/// An earlier checkpoint vouches for the tables that it shares, so they are not described again.
#[tokio::test]
async fn a_checkpoint_shares_what_an_earlier_one_holds() {
    let dir = tempfile::tempdir().unwrap();
    let database = written(dir.path()).await;
    let storage = RocksStorage::new(dir.path());
    let store = storage.open(DATABASE).unwrap();
    let first = checkpoint(&*store, "first", b"").await.unwrap();
    store.write(batch(200)).unwrap();
    drop(store);
    let store = storage.open(DATABASE).unwrap();
    let second = checkpoint(&*store, "second", b"").await.unwrap();
    let tables = |taken: &Checkpoint| -> Vec<_> {
        let tables = taken.files.iter().filter(|it| it.name.contains(".sst"));
        tables.cloned().collect()
    };
    let new: Vec<_> = tables(&second)
        .into_iter()
        .filter(|table| !tables(&first).contains(table))
        .collect();
    assert!(!new.is_empty() && new.len() < tables(&second).len());
    // New tables are read, so damage in them is found.
    store.write(batch(201)).unwrap();
    let newest = database.join("db-1").join(&new[0].name);
    let mut data = fs::read(&newest).unwrap();
    data[10] ^= 1;
    fs::write(&newest, data).unwrap();
    let error = checkpoint(&*store, "third", b"").await.unwrap_err();
    assert!(matches!(error, StoreError::Corrupt { .. }), "{error}");
}

#[tokio::test]
async fn closing_answers_whoever_waits_for_a_checkpoint() {
    let dir = tempfile::tempdir().unwrap();
    drop(written(dir.path()).await);
    let storage = RocksStorage::new(dir.path());
    for _ in 0..20 {
        let store = storage.open(DATABASE).unwrap();
        let (answer, answers) = std::sync::mpsc::channel();
        for name in ["one", "two"] {
            let answer = answer.clone();
            let taken = Box::new(move |taken| answer.send(taken).unwrap());
            store.checkpoint(name, b"", taken);
        }
        drop((store, answer));
        assert_eq!(answers.iter().count(), 2);
        // The database is closed: the lock is free, and incomplete checkpoints are gone.
        let store = storage.open(DATABASE).unwrap();
        assert!(store.read("rows", &[9]).unwrap().is_some());
        for taken in store.checkpoints().unwrap() {
            store.install(&taken.name).unwrap();
            store.remove_checkpoint(&taken.name).unwrap();
        }
    }
}
