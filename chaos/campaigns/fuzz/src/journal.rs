//! After damage to one file, a journal is refused, or has a prefix of its batches with all that were synced. A forged record with
//! a right checksum is refused, or means what the format says.

use crate::input::{choose, edited, parts, scratch};
use conclave_env::store::{Batch, Database, Storage as _, StoreError, Tables, Write};
use conclave_storage::RocksStorage;
use std::collections::BTreeMap;
use std::fs;
use std::ops::Bound::Unbounded;
use std::os::unix::fs::FileExt as _;
use std::sync::{Arc, LazyLock};

const DATABASE: Database = Database {
    name: "log",
    tables: &["a", "b"],
};
const STEPS_MAX: usize = 32;

static STORAGE: LazyLock<RocksStorage> = LazyLock::new(|| RocksStorage::inline(scratch("data")));

/// By table and key.
type Rows = BTreeMap<(&'static str, Vec<u8>), Vec<u8>>;

pub(crate) fn run(input: &[u8]) {
    match input {
        [b'd', file, rest @ ..] => damage(*file, parts(rest)),
        [b'f', changes @ ..] => forge(changes),
        _ => return,
    }
    fs::remove_dir_all(scratch("data")).unwrap();
}

fn damage(file: u8, [edits, steps]: [&[u8]; 2]) {
    let allowed = write(steps);
    let files = fs::read_dir(scratch("data/log/journal")).unwrap();
    let mut files: Vec<_> = files.map(|entry| entry.unwrap().path()).collect();
    files.sort();
    let path = choose(&files, file);
    let genuine = fs::read(path).unwrap();
    let changed = edited(&genuine, edits);
    fs::write(path, &changed).unwrap();
    let found = recover();
    if changed == genuine {
        assert!(found.as_ref() == allowed.last(), "a whole journal differs");
    }
    assert!(
        found.is_none_or(|rows| allowed.contains(&rows)),
        "no prefix"
    );
}

/// Returns the rows at the last sync, and after each later batch.
fn write(steps: &[u8]) -> Vec<Rows> {
    let (mut journal, mut rows) = (open().unwrap(), Rows::new());
    let mut allowed = vec![rows.clone()];
    for &[step, key, value] in steps.as_chunks().0.iter().take(STEPS_MAX) {
        let (table, mut batch) = (*choose(DATABASE.tables, step / 8), Batch::new());
        match step % 8 {
            // The longest values exceed a file.
            0..=2 => batch.put(table, [key], vec![step; usize::from(value).pow(2) * 2 / 3]),
            3 => batch.delete(table, [key]),
            4 => batch.delete_range(table, [key], [value]),
            5 => journal.sync(Box::new(Result::unwrap)),
            6 => journal.erase(table, Box::new(Result::unwrap)),
            _ => {
                drop(journal);
                journal = open().unwrap();
            }
        }
        if matches!(step % 8, 5 | 7) {
            allowed.clear();
        } else {
            apply(&mut rows, batch.clone());
            journal.write(batch).unwrap();
        }
        allowed.push(rows.clone());
    }
    allowed
}

fn forge(changes: &[u8]) {
    drop(open().unwrap());
    let length = u32::try_from(8 + changes.len()).unwrap().to_be_bytes();
    let checksum = crc32fast::hash(&[&[0; 8][..], &length, changes].concat()).to_be_bytes();
    let path = scratch(&format!("data/log/journal/{:020}.records", 0));
    let file = fs::File::options().write(true).open(path).unwrap();
    file.write_all_at(&[&length, &checksum, changes].concat(), 0)
        .unwrap();
    assert_eq!(recover(), meaning(changes));
}

fn meaning(mut changes: &[u8]) -> Option<Rows> {
    let (mut batch, mut rows) = (Batch::new(), Rows::new());
    while let Some(kind) = changes.split_off_first() {
        let mut field = || {
            let length = u32::from_be_bytes(changes.split_off(..4)?.try_into().ok()?);
            changes.split_off(..length as usize)
        };
        let (table, key, value) = (field()?, field()?, field()?);
        match (
            kind,
            DATABASE.tables.iter().find(|name| name.as_bytes() == table),
        ) {
            (1, Some(table)) => batch.put(table, key, value),
            (2, Some(table)) => batch.delete(table, key),
            (3, Some(table)) => batch.delete_range(table, key, value),
            (1..=3, None) => {}
            _ => return None,
        }
    }
    apply(&mut rows, batch);
    Some(rows)
}

fn apply(rows: &mut Rows, batch: Batch) {
    for write in batch.writes {
        match write {
            Write::Put { table, key, value } => drop(rows.insert((table, key), value)),
            Write::Delete { table, key } => drop(rows.remove(&(table, key))),
            Write::DeleteRange { table, from, to } => {
                let range = (table, from)..(table, to);
                rows.retain(|row, _| !range.contains(row));
            }
        }
    }
}

/// `None` if the journal is refused. Otherwise it must also take a batch, and keep it.
fn recover() -> Option<Rows> {
    let journal = match open() {
        Err(StoreError::Corrupt { .. }) => return None,
        opened => opened.unwrap(),
    };
    let (found, mut batch) = (read(&*journal), Batch::new());
    batch.put("a", [0], []);
    let mut expected = found.clone();
    apply(&mut expected, batch.clone());
    journal.write(batch).unwrap();
    drop(journal);
    assert!(
        read(&*open().unwrap()) == expected,
        "the second start differs"
    );
    Some(found)
}

fn open() -> Result<Arc<dyn Tables>, StoreError> {
    STORAGE.open_journal(DATABASE)
}

fn read(journal: &dyn Tables) -> Rows {
    let rows = DATABASE.tables.iter().flat_map(|&table| {
        let rows = journal
            .scan(table, Unbounded, Unbounded, usize::MAX)
            .unwrap();
        rows.into_iter()
            .map(move |(key, value)| ((table, key), value))
    });
    rows.collect()
}
