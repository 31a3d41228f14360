//! The tables in which the state is stored. Each subject writes and reads its own rows with these types.

use crate::codec::{self, Later};
use crate::run::{EncodedRun, RunItem};
use serde::Serialize;
use serde::de::DeserializeOwned;
use sha2::{Digest as _, Sha256};
use thiserror::Error;

macro_rules! tables {
    ($($(#[$doc:meta])* $table:ident = $name:literal,)+) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Table {
            $($(#[$doc])* $table,)+
        }

        impl Table {
            pub const NAMES: &[&str] = &[$($name,)+];
            pub const ALL: [Self; Self::NAMES.len()] = [$(Self::$table,)+];

            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$table => $name,)+
                }
            }
        }
    };
}

tables! {
    /// One row each for the level, the members and the archive, and one with everything that has no table of its own. Also what
    /// nodes have observed.
    Meta = "meta",
    /// Keys without their versions, by id.
    Keys = "keys",
    /// Versions, by key id and number.
    Versions = "versions",
    /// Access rules, by their own encoding.
    Rules = "rules",
    /// When the rules on a keyring last changed, by its name.
    RulesChanged = "rules-changed",
    /// What limits have counted, by the encoding of the rule and the principal.
    Meters = "meters",
    /// Writes that wait for approval, by id.
    Proposals = "proposals",
    /// One row for the root key, one for handovers, and one for each principal who has joined, by name.
    Custody = "custody",
    /// Remembered answers, by number.
    Requests = "requests",
    /// Verdicts of recent batches, by node and batch. Also the processes of each node, by node.
    Batches = "batches",
    /// Leaves of the audit log, by sequence.
    Audit = "audit",
    /// How versions were used, by key id and number.
    Usage = "usage",
    /// Up to which revision each node has erased destroyed material, by node. Also the ids of data keys that are gone.
    Erased = "erased",
    /// Registered data keys, by id.
    DataKeys = "data-keys",
    /// Aliases, by name. Also the targets in clouds, and their keys.
    Aliases = "aliases",
    /// Which audit records belong to a key's history.
    History = "history",
    /// Import jobs, by id.
    Imports = "imports",
    /// Roots of the audit log's larger subtrees, for proofs (see [`crate::audit::Subtree`]).
    AuditTree = "audit-tree",
    /// Personal data of audit records, by sequence. The leaf has its hash.
    PersonalData = "personal-data",
    /// Where the leaves are that have moved from [`Table::Audit`] into segments. Only the state machine writes this table.
    Tiles = "tiles",
    /// Logins, the keys of issuers, and the key that verifies the certificates of logins.
    Logins = "logins",
}

impl Table {
    /// The audit log and its indexes. `State::load` ignores these tables, because no decision depends on them.
    pub const ON_DISK_ONLY: [Self; 5] = [
        Self::Tiles,
        Self::Audit,
        Self::AuditTree,
        Self::History,
        Self::PersonalData,
    ];

    /// Tables with wrapped keys. When a key is destroyed, the files of these tables are rewritten. This includes import jobs:
    /// with a job's private key, somebody who recorded the import could still unwrap the imported material.
    pub const OF_KEYS: [Self; 3] = [Self::Versions, Self::Imports, Self::Custody];

    /// Tables with personal data. They can be very large, so their files are rewritten only when personal data was forgotten.
    pub const OF_PEOPLE: [Self; 3] = [Self::PersonalData, Self::DataKeys, Self::Proposals];
}

/// A row to write or to remove.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowChange {
    pub table: Table,
    /// The row's name.
    pub key: Vec<u8>,
    /// `None` removes the row.
    pub value: Option<Vec<u8>>,
}

/// The rows that have changed since the state machine last took them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rows {
    /// The new rows of [`Table::Audit`].
    pub leaves: EncodedRun,
    /// The new rows of [`Table::PersonalData`].
    pub personal_data: EncodedRun,
    /// These come last, because they may forget the personal data.
    pub others: Vec<RowChange>,
}

impl Rows {
    pub(crate) fn save<T: Serialize>(&mut self, table: Table, key: impl Into<Vec<u8>>, value: &T) {
        self.save_bytes(table, key, codec::encode(value));
    }

    pub(crate) fn save_bytes(&mut self, table: Table, key: impl Into<Vec<u8>>, value: Vec<u8>) {
        let (key, value) = (key.into(), Some(value));
        self.others.push(RowChange { table, key, value });
    }

    pub(crate) fn remove(&mut self, table: Table, key: impl Into<Vec<u8>>) {
        let (key, value) = (key.into(), None);
        self.others.push(RowChange { table, key, value });
    }

    pub(crate) fn append(&mut self, other: Self) {
        self.leaves.append(other.leaves);
        self.personal_data.append(other.personal_data);
        self.others.extend(other.others);
    }

    /// Without the new records of the audit log.
    pub(crate) fn len(&self) -> usize {
        self.others.len()
    }

    /// The changes after the first `count`.
    pub(crate) fn after(&self, count: usize) -> &[RowChange] {
        self.others.get(count..).unwrap_or_default()
    }

    /// With a change for each record.
    pub(crate) fn into_changes(self) -> Vec<RowChange> {
        let row = |table, item: RunItem<'_>| RowChange {
            table,
            key: item.record.0.to_be_bytes().to_vec(),
            value: Some(item.value.to_vec()),
        };
        let leaves = self.leaves.items().map(|it| row(Table::Audit, it));
        let personal = (self.personal_data.items()).map(|it| row(Table::PersonalData, it));
        leaves.chain(personal).chain(self.others).collect()
    }
}

/// Gets all rows of the state, sorted by table and name.
pub(crate) struct RowSink<'a>(pub(crate) TakeRow<'a>);

/// Takes the table, the name and the value of a row.
pub type TakeRow<'a> = &'a mut dyn FnMut(Table, &[u8], &[u8]);

impl RowSink<'_> {
    pub(crate) fn add<T: Serialize>(&mut self, table: Table, key: &[u8], value: &T) {
        self.add_bytes(table, key, &codec::encode(value));
    }

    pub(crate) fn add_bytes(&mut self, table: Table, key: &[u8], value: &[u8]) {
        (self.0)(table, key, value);
    }
}

/// Hashes rows. For each row, it hashes the table's name, the row's name and the value, each after its length.
#[derive(Clone, Default)]
pub struct RowsDigest(Sha256);

impl RowsDigest {
    pub fn add(&mut self, table: Table, key: &[u8], value: &[u8]) {
        for part in [table.name().as_bytes(), key, value] {
            let length = u64::try_from(part.len()).expect("a length fits into 64 bits");
            self.0.update(length.to_be_bytes());
            self.0.update(part);
        }
    }

    pub fn finish(self) -> [u8; 32] {
        self.0.finalize().into()
    }
}

/// A row that is being loaded.
#[derive(Clone, Copy)]
pub(crate) struct StoredRow<'a> {
    pub(crate) table: Table,
    pub(crate) key: &'a [u8],
    pub(crate) value: &'a [u8],
}

impl<'a> StoredRow<'a> {
    pub(crate) fn value<T: DeserializeOwned>(self) -> Result<T, CorruptRow> {
        codec::decode(self.value).map_err(|error| self.corrupt(&error.to_string()))
    }

    /// Reads a row that has only one field so far.
    pub(crate) fn only_field<T: DeserializeOwned>(self) -> Result<T, CorruptRow> {
        self.value().map(|(field, Later(()))| field)
    }

    pub(crate) fn name<T>(self, read: impl FnOnce(&'a [u8]) -> Option<T>) -> Result<T, CorruptRow> {
        read(self.key).ok_or_else(|| self.corrupt("the row's name is malformed"))
    }

    /// Reads a name that is encoded like a value.
    pub(crate) fn encoded_name<T: DeserializeOwned>(self) -> Result<T, CorruptRow> {
        codec::decode(self.key).map_err(|error| self.corrupt(&error.to_string()))
    }

    /// Reads a name of big-endian numbers of eight bytes.
    pub(crate) fn numbers<const N: usize>(self) -> Result<[u64; N], CorruptRow> {
        self.name(|key| match key.as_chunks() {
            (numbers, []) => Some(<[_; N]>::try_from(numbers).ok()?.map(u64::from_be_bytes)),
            _ => None,
        })
    }

    pub(crate) fn corrupt(self, detail: &str) -> CorruptRow {
        CorruptRow::new(self.table, self.key, detail)
    }
}

/// A row that cannot be read, or that does not fit the other rows.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("table {table}, row {row}: {detail}", table = .table.name())]
pub struct CorruptRow {
    pub table: Table,
    /// The row's name in hexadecimal.
    pub row: String,
    pub detail: String,
}

impl CorruptRow {
    pub(crate) fn new(table: Table, key: &[u8], detail: &str) -> Self {
        let (row, detail) = (hex::encode(key), detail.to_owned());
        Self { table, row, detail }
    }
}
