//! The test suite for the rows of every [`Store`], and functions that wait for a store's answers. Other tests use these functions
//! too.

use conclave_env::store::{Batch, Checkpoint, Database, Row, Storage, Store, StoreError, Tables};
use std::cell::Cell;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::path::Path;
use std::sync::Arc;

pub(super) const DATABASE: Database = Database {
    name: "contract",
    tables: &["one", "two"],
};
const WIDER: Database = Database {
    name: "contract",
    tables: &["one", "three", "two"],
};

pub async fn sync(store: &dyn Tables) -> Result<(), StoreError> {
    let (done, wait) = tokio::sync::oneshot::channel();
    store.sync(Box::new(move |result| {
        let _ = done.send(result);
    }));
    wait.await.expect("a store answers every sync")
}

pub async fn settle(store: &dyn Store) -> Result<(), StoreError> {
    let (done, wait) = tokio::sync::oneshot::channel();
    store.settle(Box::new(move |result| drop(done.send(result))));
    wait.await.expect("a store answers every call to settle")
}

pub async fn erase(store: &dyn Tables, table: &'static str) -> Result<(), StoreError> {
    let (done, wait) = tokio::sync::oneshot::channel();
    store.erase(table, Box::new(move |result| drop(done.send(result))));
    wait.await.expect("a store answers every call to erase")
}

pub async fn checkpoint(
    store: &dyn Store,
    name: &str,
    meta: &[u8],
) -> Result<Checkpoint, StoreError> {
    let (answer, wait) = tokio::sync::oneshot::channel();
    store.checkpoint(name, meta, Box::new(move |taken| drop(answer.send(taken))));
    wait.await.expect("a store answers every checkpoint")
}

/// Makes each storage in a new directory below `dir`, for the suites.
pub fn fresh_in(dir: &Path, make: fn(&Path) -> Arc<dyn Storage>) -> impl Fn() -> Arc<dyn Storage> {
    let count = Cell::new(0);
    move || {
        count.set(count.get() + 1);
        make(&dir.join(count.get().to_string()))
    }
}

/// `make` must give a new and empty storage each time.
pub async fn store_contract(make: &dyn Fn() -> Arc<dyn Storage>) {
    for open in OPENINGS {
        tables_contract(make, open).await;
    }
    databases_are_apart(&*make());
    probing_leaves_nothing_behind(&*make());
    segments_outlive_checkpoints(&*make())
        .await
        .expect("the disk works");
}

/// Opens a database of one kind.
pub type Opening = fn(&dyn Storage, Database) -> Result<Arc<dyn Tables>, StoreError>;

/// A store, and a journal.
pub const OPENINGS: [Opening; 2] = [
    |storage, database| Ok(storage.open(database)?),
    |storage, database| storage.open_journal(database),
];

async fn tables_contract(make: &dyn Fn() -> Arc<dyn Storage>, open: Opening) {
    let fresh = || open(&*make(), DATABASE).unwrap();
    writes_are_visible_at_once_and_in_order(&*fresh());
    scans_keep_to_their_bounds(&*fresh());
    ranges_are_deleted(&*fresh());
    a_batch_is_applied_in_its_order(&*fresh());
    synced_rows_survive_a_reopen(&*make(), open).await;
    syncs_are_answered_in_order(&*fresh()).await;
    a_database_is_opened_once(&*make(), open);
    tables_can_be_added(&*make(), open);
    what_is_condemned_stays_closed(&*make(), open);
}

async fn segments_outlive_checkpoints(storage: &dyn Storage) -> Result<(), StoreError> {
    let store = storage.open(DATABASE)?;
    checkpoint(&*store, "before", b"").await?;
    store.write_segment(7, 3, b"later")?;
    store.write_segment(7, 0, b"ab")?;
    store.sync_segment(7)?;
    store.install("before")?;
    drop(store);

    let store = storage.open(DATABASE)?;
    assert_eq!(store.read_segment(7, 1, 3)?, b"b\0l");
    assert_eq!(store.read_segment(7, 6, 9)?, b"er");
    assert_eq!(store.read_segment(7, 9, 9)?, b"");
    assert_eq!(store.read_segment(8, 0, 9)?, b"");

    store.write_segment(9, 0, b"stays")?;
    store.remove_segment(7)?;
    store.sync_segment(7)?;
    assert_eq!(store.segments()?, [9]);
    assert_eq!(store.read_segment(7, 0, 9)?, b"");

    for (offset, data) in [(0, b"with "), (5, b"batch")] {
        let mut batch = Batch::new();
        batch
            .segment_writes
            .push(conclave_env::store::SegmentWrite {
                number: 3,
                offset,
                data: data.as_slice().into(),
            });
        store.write(batch)?;
    }
    assert_eq!(store.read_segment(3, 0, 99)?, b"with batch");
    Ok(())
}

pub(super) fn open(storage: Arc<dyn Storage>) -> (Arc<dyn Storage>, Arc<dyn Store>) {
    let store = storage.open(DATABASE).unwrap();
    (storage, store)
}

pub(super) fn put(store: &dyn Tables, table: &'static str, key: &[u8], value: &[u8]) {
    let mut batch = Batch::new();
    batch.put(table, key, value);
    store.write(batch).unwrap();
}

pub(super) fn rows(store: &dyn Tables, table: &'static str) -> Vec<Row> {
    store.scan(table, Unbounded, Unbounded, usize::MAX).unwrap()
}

fn keys(rows: Vec<Row>) -> Vec<Vec<u8>> {
    rows.into_iter().map(|(key, _)| key).collect()
}

fn writes_are_visible_at_once_and_in_order(store: &dyn Tables) {
    assert_eq!(store.read("one", b"a").unwrap(), None);
    assert_eq!(store.last("one").unwrap(), None);
    let mut batch = Batch::new();
    batch.put("one", *b"b", *b"1");
    batch.put("one", *b"a", *b"2");
    batch.put("two", *b"a", *b"3");
    store.write(batch).unwrap();
    assert_eq!(store.read("one", b"a").unwrap(), Some(b"2".to_vec()));
    assert_eq!(store.read("two", b"a").unwrap(), Some(b"3".to_vec()));
    assert_eq!(store.read("two", b"b").unwrap(), None);
    assert_eq!(
        store.last("one").unwrap(),
        Some((b"b".to_vec(), b"1".to_vec()))
    );
    put(store, "one", b"a", b"");
    assert_eq!(store.read("one", b"a").unwrap(), Some(Vec::new()));
    put(store, "one", b"", b"empty key");
    assert_eq!(
        keys(rows(store, "one")),
        [b"".to_vec(), b"a".to_vec(), b"b".to_vec()]
    );
    let mut batch = Batch::new();
    batch.delete("one", *b"a");
    batch.delete("one", *b"not there");
    store.write(batch).unwrap();
    assert_eq!(store.read("one", b"a").unwrap(), None);
    store.write(Batch::new()).unwrap();
}

fn scans_keep_to_their_bounds(store: &dyn Tables) {
    for byte in [1_u8, 3, 5, 7, 0xFF] {
        put(store, "one", &[byte], &[byte]);
    }
    put(store, "one", &[0xFF, 0xFF], b"last");
    let scan = |from, to, limit| keys(store.scan("one", from, to, limit).unwrap());
    let (three, four, five) = (&[3][..], &[4][..], &[5][..]);
    let cases: [(_, _, _, &[u8]); 12] = [
        (Included(three), Included(five), 9, &[3, 5]),
        (Excluded(three), Included(five), 9, &[5]),
        (Included(three), Excluded(five), 9, &[3]),
        (Excluded(three), Excluded(five), 9, &[]),
        (Included(four), Unbounded, 2, &[5, 7]),
        (Unbounded, Excluded(four), 9, &[1, 3]),
        (Unbounded, Included(four), 9, &[1, 3]),
        (Unbounded, Unbounded, 0, &[]),
        (Included(five), Included(three), 9, &[]),
        (Included(five), Excluded(five), 9, &[]),
        (Excluded(five), Included(five), 9, &[]),
        (Excluded(five), Excluded(five), 9, &[]),
    ];
    for (from, to, limit, bytes) in cases {
        let expected: Vec<Vec<u8>> = bytes.iter().map(|byte| vec![*byte]).collect();
        assert_eq!(scan(from, to, limit), expected, "{from:?} to {to:?}");
    }
    let end = scan(Excluded(&[0xFF]), Unbounded, 9);
    assert_eq!(end, [vec![0xFF, 0xFF]], "the last element of an open range");
    assert_eq!(scan(Included(b""), Unbounded, 9).len(), 6);
    assert_eq!(store.last("one").unwrap().unwrap().1, b"last");
}

fn ranges_are_deleted(store: &dyn Tables) {
    for table in ["one", "two"] {
        for byte in 0..10_u8 {
            put(store, table, &[byte], b"x");
        }
    }
    let mut batch = Batch::new();
    batch.put("one", [4], *b"gone, too");
    batch.delete_range("one", [3], [6]);
    batch.put("one", [5], *b"after");
    store.write(batch).unwrap();
    let left: Vec<u8> = keys(rows(store, "one")).concat();
    assert_eq!(left, [0, 1, 2, 5, 6, 7, 8, 9]);
    assert_eq!(rows(store, "two").len(), 10, "only in the table named");
    let mut batch = Batch::new();
    batch.delete_range("one", [6], [6]);
    store.write(batch).unwrap();
    assert_eq!(
        rows(store, "one").len(),
        8,
        "an empty range deletes nothing"
    );
    let mut batch = Batch::new();
    batch.delete_range("one", [7], [0xFF]);
    store.write(batch).unwrap();
    assert_eq!(
        store.last("one").unwrap().unwrap().0,
        [6],
        "not a deleted row"
    );
}

fn a_batch_is_applied_in_its_order(store: &dyn Tables) {
    let mut batch = Batch::new();
    batch.put("one", *b"a", *b"1");
    batch.delete("one", *b"a");
    batch.put("one", *b"b", *b"1");
    batch.put("one", *b"b", *b"2");
    batch.delete("one", *b"c");
    batch.put("one", *b"c", *b"3");
    store.write(batch).unwrap();
    assert_eq!(
        rows(store, "one"),
        [
            (b"b".to_vec(), b"2".to_vec()),
            (b"c".to_vec(), b"3".to_vec())
        ]
    );
}

async fn synced_rows_survive_a_reopen(storage: &dyn Storage, open: Opening) {
    let mut expected = Vec::new();
    for round in 0..3_u8 {
        let store = open(storage, DATABASE).unwrap();
        assert_eq!(rows(&*store, "one"), expected, "round {round}");
        put(&*store, "one", &[round], &vec![round; 100_000]);
        sync(&*store).await.unwrap();
        assert_eq!(store.syncs(), 1, "since the open");
        expected.push((vec![round], vec![round; 100_000]));
    }
}

async fn syncs_are_answered_in_order(store: &dyn Tables) {
    let (sender, mut receiver) = tokio::sync::mpsc::unbounded_channel();
    for number in 0..100_u8 {
        put(store, "one", &[number], b"x");
        let sender = sender.clone();
        store.sync(Box::new(move |result| {
            result.unwrap();
            sender.send(number).unwrap();
        }));
    }
    drop(sender);
    for number in 0..100 {
        assert_eq!(receiver.recv().await, Some(number));
    }
    assert_eq!(receiver.recv().await, None, "each is answered once");
}

fn a_database_is_opened_once(storage: &dyn Storage, open: Opening) {
    let store = open(storage, DATABASE).unwrap();
    let second = open(storage, DATABASE).err().unwrap();
    assert!(matches!(second, StoreError::InUse { .. }), "{second}");
    drop(store);
    open(storage, DATABASE).unwrap();
}

fn tables_can_be_added(storage: &dyn Storage, open: Opening) {
    let store = open(storage, DATABASE).unwrap();
    put(&*store, "two", b"a", b"1");
    drop(store);
    let store = open(storage, WIDER).unwrap();
    put(&*store, "three", b"b", b"2");
    assert_eq!(rows(&*store, "two").len() + rows(&*store, "three").len(), 2);
}

fn databases_are_apart(storage: &dyn Storage) {
    let one = storage.open(DATABASE).unwrap();
    let other = storage
        .open(Database {
            name: "other",
            tables: &["one"],
        })
        .unwrap();
    put(&*one, "one", b"a", b"1");
    assert_eq!(rows(&*other, "one"), []);
    assert!(!storage.location().is_empty());
}

fn probing_leaves_nothing_behind(storage: &dyn Storage) {
    storage.probe().unwrap();
    let store = storage.open(DATABASE).unwrap();
    storage.probe().unwrap();
    assert_eq!(rows(&*store, "one"), []);
}

fn what_is_condemned_stays_closed(storage: &dyn Storage, open: Opening) {
    drop(open(storage, DATABASE).unwrap());
    storage.condemn("a row is gone").unwrap();
    let error = open(storage, DATABASE).err().unwrap();
    assert!(matches!(error, StoreError::Corrupt { .. }), "{error}");
    assert!(error.to_string().contains("a row is gone"), "{error}");
}
