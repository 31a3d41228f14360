//! RocksDB keeps the contracts, and notices what a broken disk has lost.

#![allow(clippy::unwrap_used, reason = "tests")]

mod checkpoints;
mod journal;

use conclave_contract::{
    checkpoint_contract, erasure_contract, fresh_in, settle, store_contract, sync,
};
use conclave_env::{Batch, Database, Storage, StoreError};
use conclave_storage::RocksStorage;
use rocksdb::{DB, Options};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const DATABASE: Database = Database {
    name: "log",
    tables: &["rows"],
};

fn fresh(dir: &Path) -> impl Fn() -> Arc<dyn Storage> {
    fresh_in(dir, |dir| Arc::new(RocksStorage::new(dir)))
}

#[tokio::test]
async fn the_store_keeps_the_contract() {
    let dir = tempfile::tempdir().unwrap();
    store_contract(&fresh(dir.path())).await;
}

#[tokio::test]
async fn checkpoints_keep_the_contract() {
    let dir = tempfile::tempdir().unwrap();
    checkpoint_contract(&fresh(dir.path())).await;
}

/// The first file below a directory that holds these bytes.
fn find(dir: &Path, needle: &[u8]) -> Option<String> {
    let mut entries: Vec<_> = fs::read_dir(dir).unwrap().map(|it| it.unwrap()).collect();
    entries.sort_by_key(fs::DirEntry::path);
    entries.iter().find_map(|entry| {
        let path = entry.path();
        if entry.file_type().unwrap().is_dir() {
            return find(&path, needle);
        }
        let bytes = fs::read(&path).unwrap();
        let found = memchr::memmem::find(&bytes, needle).is_some();
        found.then(|| path.display().to_string())
    })
}

#[tokio::test]
async fn erasure_keeps_the_contract() {
    let dir = tempfile::tempdir().unwrap();
    let search = |storage: &dyn Storage, needle: &[u8]| find(storage.location().as_ref(), needle);
    erasure_contract(&fresh(dir.path()), &search).await;
    let inline = tempfile::tempdir().unwrap();
    let make = fresh_in(inline.path(), |dir| Arc::new(RocksStorage::inline(dir)));
    erasure_contract(&make, &search).await;
}

fn batch(number: u8) -> Batch {
    let mut batch = Batch::new();
    batch.put("rows", [number], vec![number; 1_000]);
    batch
}

/// A database with ten synced rows, closed.
async fn written(data_dir: &Path) -> PathBuf {
    let store = RocksStorage::new(data_dir).open(DATABASE).unwrap();
    for number in 0..10 {
        store.write(batch(number)).unwrap();
        sync(&*store).await.unwrap();
    }
    data_dir.join("log")
}

fn wal(dir: &Path) -> PathBuf {
    let files = fs::read_dir(dir.join("db-1"))
        .unwrap()
        .map(|entry| entry.unwrap().path());
    files
        .filter(|path| path.extension().is_some_and(|extension| extension == "log"))
        .max()
        .unwrap()
}

fn open_error(data_dir: &Path) -> StoreError {
    RocksStorage::new(data_dir)
        .open(DATABASE)
        .err()
        .expect("it must not open")
}

#[tokio::test]
async fn a_lost_tail_of_what_was_synced_is_found() {
    let dir = tempfile::tempdir().unwrap();
    let wal = wal(&written(dir.path()).await);
    let file = fs::OpenOptions::new().write(true).open(&wal).unwrap();
    file.set_len(file.metadata().unwrap().len() - 500).unwrap();
    assert!(matches!(open_error(dir.path()), StoreError::Corrupt { .. }));
}

#[tokio::test]
async fn a_torn_tail_of_what_was_not_synced_is_dropped() {
    let dir = tempfile::tempdir().unwrap();
    let database = written(dir.path()).await;
    let before = fs::metadata(wal(&database)).unwrap().len();
    let store = RocksStorage::inline(dir.path()).open(DATABASE).unwrap();
    store.write(batch(10)).unwrap();
    store.write(batch(11)).unwrap();
    drop(store);
    let wal = wal(&database);
    let after = fs::metadata(&wal).unwrap().len();
    assert!(before > 0 && after > 0);
    fs::OpenOptions::new()
        .write(true)
        .open(&wal)
        .unwrap()
        .set_len(after - 500)
        .unwrap();
    let store = RocksStorage::new(dir.path()).open(DATABASE).unwrap();
    assert!(store.read("rows", &[9]).unwrap().is_some());
    assert!(store.read("rows", &[10]).unwrap().is_some());
    assert!(
        store.read("rows", &[11]).unwrap().is_none(),
        "dropped whole"
    );
}

#[tokio::test]
async fn damage_in_the_middle_of_the_log_is_found() {
    let dir = tempfile::tempdir().unwrap();
    let wal = wal(&written(dir.path()).await);
    let mut data = fs::read(&wal).unwrap();
    let middle = data.len() / 2;
    data[middle] ^= 1;
    fs::write(&wal, data).unwrap();
    assert!(matches!(open_error(dir.path()), StoreError::Corrupt { .. }));
}

const STATE: Database = Database {
    name: "state",
    tables: &["rows", "more"],
};

/// Writes zeros over a part of a file, like a disk that had not written these pages.
fn clear(file: &Path, part: std::ops::Range<usize>) {
    let mut bytes = fs::read(file).unwrap();
    let end = part.end.min(bytes.len());
    bytes[part.start..end].fill(0);
    fs::write(file, bytes).unwrap();
}

/// A file system can store a file's new length before it writes the bytes.
#[tokio::test]
async fn pages_that_a_power_failure_left_empty_are_a_lost_tail() {
    const PAGE: usize = 4 << 10;
    const SYNCED: u8 = 3;
    const WRITTEN: u8 = 50;
    for database in [DATABASE, STATE] {
        let dir = tempfile::tempdir().unwrap();
        let whole = dir.path().join("whole");
        let store = RocksStorage::inline(&whole).open(database).unwrap();
        let log = wal(&whole.join(database.name));
        let mut synced = 0;
        for number in 0..WRITTEN {
            store.write(batch(number)).unwrap();
            if number + 1 == SYNCED {
                sync(&*store).await.unwrap();
                synced = usize::try_from(fs::metadata(&log).unwrap().len()).unwrap();
            }
        }
        drop(store);
        let log = log.strip_prefix(&whole).unwrap();
        let length = fs::read(whole.join(log)).unwrap().len();
        // The last synced page is on the disk as it was at the sync.
        let starts = std::iter::once(synced).chain((PAGE..length).step_by(PAGE));
        for start in starts {
            for end in [(start + 1).next_multiple_of(PAGE), length] {
                let data_dir = dir.path().join(format!("{start}-{end}"));
                copy(&whole, &data_dir);
                clear(&data_dir.join(log), start..end);
                let what = format!("{} without {start}..{end} of {length}", database.name);
                // The second time, this reads the repaired files.
                for _ in 0..2 {
                    let opened = RocksStorage::new(&data_dir).open(database);
                    let store = opened.unwrap_or_else(|error| panic!("{what}: {error}"));
                    let is_there = |row: &u8| store.read("rows", &[*row]).unwrap().is_some();
                    let first_lost = (0..WRITTEN).find(|row| !is_there(row)).unwrap();
                    assert!(first_lost >= SYNCED, "{what}");
                    assert!(!(first_lost..WRITTEN).any(|row| is_there(&row)), "{what}");
                }
                fs::remove_dir_all(data_dir).unwrap();
            }
        }
    }
}

/// One table is flushed and needs no older log, but another table does.
#[tokio::test]
async fn a_newest_log_without_a_record_is_as_good_as_none() {
    let dir = tempfile::tempdir().unwrap();
    drop(RocksStorage::new(dir.path()).open(STATE).unwrap());
    let database = dir.path().join("state");
    let tables = ["default", "rows", "more"];
    let db = DB::open_cf(&Options::default(), database.join("db-1"), tables).unwrap();
    let put = |table, row| db.put_cf(db.cf_handle(table).unwrap(), row, b"x").unwrap();
    put("more", b"a");
    put("rows", b"a");
    db.flush_cf(db.cf_handle("rows").unwrap()).unwrap();
    put("rows", b"b");
    drop(db);
    clear(&wal(&database), 0..usize::MAX);
    // The second time, this reads the repaired files.
    for _ in 0..2 {
        let store = RocksStorage::new(dir.path()).open(STATE).unwrap();
        assert!(store.read("more", b"a").unwrap().is_some());
        assert!(store.read("rows", b"a").unwrap().is_some());
        assert!(store.read("rows", b"b").unwrap().is_none());
    }
}

/// A newer log can reach the disk before the end of an older one that nobody has synced.
#[tokio::test]
async fn nothing_behind_a_gap_is_read() {
    let dir = tempfile::tempdir().unwrap();
    let (live, failed) = (dir.path().join("live"), dir.path().join("failed"));
    let store = RocksStorage::inline(&live).open(STATE).unwrap();
    let older = wal(&live.join("state"));
    let mut ends = vec![0];
    for number in 0..3 {
        store.write(batch(number)).unwrap();
        ends.push(fs::metadata(&older).unwrap().len());
    }
    // The next log has begun, but the tables that replace the older log are not on the disk yet.
    copy(&live, &failed);
    settle(&*store).await.unwrap();
    for number in 3..6 {
        store.write(batch(number)).unwrap();
    }
    let newer = wal(&live.join("state"));
    assert!(newer > older);
    let name = |log: &Path| Path::new("state/db-1").join(log.file_name().unwrap());
    fs::copy(&newer, failed.join(name(&newer))).unwrap();
    drop(store);
    // Between two records, or in the middle of one.
    let cuts = [
        (0, ends[0]),
        (1, ends[1]),
        (2, ends[2]),
        (2, ends[2] + 500),
        (6, ends[3]),
    ];
    for (case, (rows, bytes)) in cuts.into_iter().enumerate() {
        let data_dir = dir.path().join(case.to_string());
        copy(&failed, &data_dir);
        let log = fs::OpenOptions::new()
            .write(true)
            .open(data_dir.join(name(&older)));
        log.unwrap().set_len(bytes).unwrap();
        // The second time, this reads the repaired files.
        for _ in 0..2 {
            let store = RocksStorage::new(&data_dir).open(STATE).unwrap();
            let there = (0..6).filter(|row| store.read("rows", &[*row]).unwrap().is_some());
            assert!(there.eq(0..rows), "of a log of {bytes} bytes");
        }
    }
}

/// RocksDB's list of files in the live generation.
fn manifest(database: &Path) -> PathBuf {
    let name = fs::read_to_string(database.join("db-1/CURRENT")).unwrap();
    database.join("db-1").join(name.trim_end())
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).unwrap();
        }
    }
}

#[tokio::test]
async fn missing_parts_are_found() {
    for part in [
        "watermark",
        "db-1",
        "CURRENT_DB",
        "db-1/CURRENT",
        "MANIFEST",
    ] {
        let dir = tempfile::tempdir().unwrap();
        let database = written(dir.path()).await;
        let path = match part {
            "MANIFEST" => manifest(&database),
            _ => database.join(part),
        };
        fs::rename(&path, dir.path().join("elsewhere")).unwrap();
        let error = open_error(dir.path());
        assert!(
            matches!(error, StoreError::Corrupt { .. }),
            "{part}: {error}"
        );
        if part == "CURRENT_DB" {
            // The directory was not treated as a new one, so its data is still there.
            fs::rename(dir.path().join("elsewhere"), path).unwrap();
            let store = RocksStorage::new(dir.path()).open(DATABASE).unwrap();
            assert!(store.read("rows", &[9]).unwrap().is_some());
        }
    }
}

/// If the MANIFEST is cut short, RocksDB thinks that its end was never written, and forgets the tables that the end names. Later
/// writes hide this gap from a check of the last sequence number.
#[tokio::test]
async fn a_damaged_table_of_contents_loses_nothing_in_silence() {
    let dir = tempfile::tempdir().unwrap();
    let whole = dir.path().join("whole");
    written(&whole).await;
    let store = RocksStorage::new(&whole).open(DATABASE).unwrap();
    // The ten rows are in a table now, and the log that held them is gone.
    store.write(batch(10)).unwrap();
    sync(&*store).await.unwrap();
    drop(store);
    let bytes = fs::read(manifest(&whole.join("log"))).unwrap();
    let cuts = (0..bytes.len()).step_by(5).map(|len| bytes[..len].to_vec());
    let flips = (0..bytes.len()).step_by(3).map(|at| {
        let mut damaged = bytes.clone();
        damaged[at] ^= 1 << (at % 8);
        damaged
    });
    for (number, damaged) in cuts.chain(flips).enumerate() {
        let data_dir = dir.path().join(number.to_string());
        copy(&whole, &data_dir);
        fs::write(manifest(&data_dir.join("log")), damaged).unwrap();
        match RocksStorage::new(&data_dir).open(DATABASE) {
            Ok(store) => {
                for row in 0..=10 {
                    let found = store.read("rows", &[row]).unwrap();
                    assert!(found.is_some(), "damage {number} lost row {row} in silence");
                }
            }
            Err(error) => assert!(matches!(error, StoreError::Corrupt { .. }), "{error}"),
        }
        fs::remove_dir_all(data_dir).unwrap();
    }
}

#[tokio::test]
async fn writes_and_syncs_from_many_tasks_are_all_durable() {
    let dir = tempfile::tempdir().unwrap();
    let storage = RocksStorage::new(dir.path());
    let store = storage.open(DATABASE).unwrap();
    let mut tasks = tokio::task::JoinSet::new();
    for number in 0..200 {
        let store = Arc::clone(&store);
        tasks.spawn(async move {
            store.write(batch(number)).unwrap();
            sync(&*store).await.unwrap();
        });
    }
    tasks.join_all().await;
    drop(store);
    let store = storage.open(DATABASE).unwrap();
    assert!((0..200).all(|number| store.read("rows", &[number]).unwrap().is_some()));
}
