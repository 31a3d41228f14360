//! The digest of the state. Nodes compare their digests to find out whether they have the same state (docs/adr/0022).

use super::State;
use super::rows::{
    CUSTODY_ROW, MEMBERS_ROW, META_ROW, SUCCESSION_ROW, Table, batch_row, joined_row, version_row,
};
use crate::audit::{Archived, Hash};
use crate::codec::{self, Later};
use crate::handover::Succession;
use crate::key::{Key, Usage};
use crate::level::Level;
use crate::members::Members;
use serde::Serialize;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;

/// Takes the table, the name and the value of a row.
type Take<'a> = &'a mut dyn FnMut(Table, &[u8], &[u8]);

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

    pub fn finish(self) -> Hash {
        self.0.finalize().into()
    }
}

struct Rows<'a>(Take<'a>);

impl Rows<'_> {
    fn add<T: Serialize>(&mut self, table: Table, key: &[u8], value: &T) {
        (self.0)(table, key, &codec::encode(value));
    }
}

impl State {
    pub fn digest(&self) -> Hash {
        let mut digest = RowsDigest::default();
        self.each_row(&mut |table, key, value| digest.add(table, key, value));
        digest.finish()
    }

    /// The rows that [`State::load`] reads, sorted by table and name. They are computed from memory, because the rows on the disk
    /// were read only once.
    pub fn each_row(&self, take: Take<'_>) {
        let mut rows = Rows(take);
        // Sorted by id, like their rows.
        let keys = self.names.values().filter_map(|name| self.keys.get(name));
        let keys: Vec<&Key> = keys.collect();
        if self.archived != Archived::default() {
            rows.add(Table::Meta, Archived::ROW, &self.archived);
        }
        if self.level > Level::FIRST {
            (rows.0)(Table::Meta, Level::ROW, &self.level.to_row());
        }
        if self.members != Members::default() {
            rows.add(Table::Meta, MEMBERS_ROW, &self.members);
        }
        rows.add(Table::Meta, META_ROW, &self.meta());
        for key in &keys {
            rows.add(Table::Keys, key.info.id.as_bytes(), &key.info);
        }
        for key in &keys {
            for (number, version) in key.versions.iter() {
                rows.add(Table::Versions, &version_row(key.info.id, number), version);
            }
        }
        self.add_people(&mut rows);
        self.add_memories(&mut rows);
        for key in &keys {
            for (number, version) in key.versions.iter() {
                if version.usage != Usage::default() {
                    rows.add(
                        Table::Usage,
                        &version_row(key.info.id, number),
                        &version.usage,
                    );
                }
            }
        }
        for (node, through) in &self.erased {
            rows.add(Table::Erased, &node.0.to_be_bytes(), &(through, Later(())));
        }
        for (id, data_key) in self.data_keys.by_id() {
            rows.add(Table::DataKeys, id.as_bytes(), data_key);
        }
        super::clouds::rows(&self.clouds, |name, value| {
            (rows.0)(Table::Aliases, name, value);
        });
        for (name, alias) in self.aliases.by_name() {
            rows.add(Table::Aliases, name.as_str().as_bytes(), alias);
        }
        for (id, job) in &self.imports {
            rows.add(Table::Imports, id.as_bytes(), job);
        }
        for (name, value) in self.logins.rows() {
            (rows.0)(Table::Logins, &name, &value);
        }
    }

    /// Adds the access rules and the custody.
    fn add_people(&self, rows: &mut Rows<'_>) {
        let mut rules: Vec<_> = self.access.rules().map(codec::encode).collect();
        rules.sort_unstable();
        for rule in &rules {
            rows.add(Table::Rules, rule, &Later(()));
        }
        for (keyring, changed) in self.access.keyrings() {
            rows.add(
                Table::RulesChanged,
                keyring.as_bytes(),
                &(changed, Later(())),
            );
        }
        let meters = self.meters.iter().flat_map(|(rule, all)| {
            all.iter()
                .map(move |(who, it)| (codec::encode(&(rule, who)), it))
        });
        for (name, meter) in meters.collect::<BTreeMap<_, _>>() {
            rows.add(Table::Meters, &name, meter);
        }
        for (id, proposal) in &self.proposals {
            rows.add(Table::Proposals, &id.0.to_be_bytes(), proposal);
        }
        for (name, recipient) in &self.joined {
            rows.add(Table::Custody, &joined_row(name), &(recipient, Later(())));
        }
        if let Some(custody) = &self.custody {
            rows.add(Table::Custody, CUSTODY_ROW, custody);
        }
        if self.succession != Succession::default() {
            rows.add(Table::Custody, SUCCESSION_ROW, &self.succession);
        }
    }

    /// Adds the remembered answers and verdicts.
    fn add_memories(&self, rows: &mut Rows<'_>) {
        for (number, it) in self.requests.answers() {
            rows.add(Table::Requests, &number.to_be_bytes(), it);
        }
        for (node, memory) in &self.batches {
            rows.add(Table::Batches, &node.0.to_be_bytes(), &memory.incarnations);
            for (id, batch) in &memory.applied {
                rows.add(Table::Batches, &batch_row(*node, *id), batch);
            }
        }
    }
}
