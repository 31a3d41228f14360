//! Converts the state to rows of tables. [`super::load`] does the reverse.

use super::State;
use super::batches::{AppliedBatch, Incarnations};
use super::requests::Remembered;
use crate::access::{Rule, Scope};
use crate::alias::Alias;
use crate::approval::Proposal;
use crate::audit::{AuditTree, Hash, Subtree};
use crate::batch::BatchId;
use crate::codec::{self, Later};
use crate::data_key::DataKey;
use crate::history::{self, Erasure};
use crate::ids::{
    AuditSequence, ClusterId, DataKeyId, ImportJobId, KeyId, NodeId, ProposalId, Revision, TimeMs,
    VersionNumber,
};
use crate::import::ImportJob;
use crate::key::{KeyInfo, KeyVersion, Usage};
use crate::level::Level;
use crate::names::{KeyName, PrincipalName};
use serde::{Deserialize, Serialize};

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
    /// One row each for the level, the members and the archive, and one with everything that has no table of its own.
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
    /// Up to which revision each node has erased destroyed material, by node.
    Erased = "erased",
    /// Registered data keys, by id.
    DataKeys = "data-keys",
    /// Aliases, by name. Also the targets in clouds, and their keys.
    Aliases = "aliases",
    /// Which audit records belong to a key's history (see [`crate::history`]).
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
    /// The audit log and its indexes. [`State::load`] ignores these tables, because no decision depends on them.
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

/// Everything that has no table of its own.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Meta {
    pub(super) cluster: Option<ClusterId>,
    pub(super) time: TimeMs,
    pub(super) access_revision: Revision,
    pub(super) next_request: u64,
    pub(super) destroyed: Revision,
    pub(super) destroying: TimeMs,
    pub(super) forgotten: Revision,
    pub(super) forgetting: Option<TimeMs>,
    pub(super) audit: AuditTree,
    pub(super) later: Later<()>,
}

/// The state's row in [`Table::Meta`]. The state machine has other rows there.
pub(super) const META_ROW: &[u8] = b"state";
pub(super) const MEMBERS_ROW: &[u8] = b"members";
pub(super) const CUSTODY_ROW: &[u8] = b"custody";
pub(super) const SUCCESSION_ROW: &[u8] = b"succession";
/// Prefix of the rows of principals who have joined. No name begins with this character.
pub(super) const JOINED_ROW: &[u8] = b"/";

pub(super) fn joined_row(name: &PrincipalName) -> Vec<u8> {
    [JOINED_ROW, name.as_str().as_bytes()].concat()
}

pub(super) fn version_row(id: KeyId, number: VersionNumber) -> Vec<u8> {
    [id.as_bytes().as_slice(), &number.0.to_be_bytes()].concat()
}

pub(super) fn batch_row(node: NodeId, batch: BatchId) -> Vec<u8> {
    [node.0, batch.incarnation, batch.sequence]
        .map(u64::to_be_bytes)
        .concat()
}

impl State {
    pub(super) fn save<T: Serialize>(&mut self, table: Table, key: impl Into<Vec<u8>>, value: &T) {
        let value = Some(codec::encode(value));
        self.changes.push(RowChange {
            table,
            key: key.into(),
            value,
        });
    }

    pub(super) fn remove(&mut self, table: Table, key: impl Into<Vec<u8>>) {
        self.changes.push(RowChange {
            table,
            key: key.into(),
            value: None,
        });
    }

    pub(super) fn meta(&self) -> Meta {
        Meta {
            cluster: self.cluster,
            time: self.time,
            access_revision: self.access.revision(&Scope::All),
            next_request: self.requests.next(),
            destroyed: self.destroyed,
            destroying: self.destroying,
            forgotten: self.forgotten,
            forgetting: self.forgetting,
            audit: self.audit.clone(),
            later: Later::default(),
        }
    }

    pub(super) fn save_meta(&mut self) {
        self.save(Table::Meta, META_ROW, &self.meta());
    }

    pub(super) fn save_members(&mut self) {
        self.save(Table::Meta, MEMBERS_ROW, &self.members.clone());
    }

    pub(super) fn save_level(&mut self) {
        self.changes.push(RowChange {
            table: Table::Meta,
            key: Level::ROW.to_vec(),
            value: Some(self.level.to_row()),
        });
    }

    pub(super) fn save_key(&mut self, info: &KeyInfo) {
        self.save(Table::Keys, *info.id.as_bytes(), info);
    }

    pub(super) fn save_version(&mut self, id: KeyId, number: VersionNumber, it: &KeyVersion) {
        self.save(Table::Versions, version_row(id, number), it);
    }

    pub(super) fn save_usage(&mut self, id: KeyId, number: VersionNumber, it: Usage) {
        self.save(Table::Usage, version_row(id, number), &it);
    }

    pub(super) fn save_erased(&mut self, node: NodeId, through: Revision) {
        self.save(Table::Erased, node.0.to_be_bytes(), &(through, Later(())));
    }

    pub(super) fn save_data_key(&mut self, id: DataKeyId, it: &DataKey) {
        self.save(Table::DataKeys, *id.as_bytes(), it);
    }

    pub(super) fn save_data_key_removed(&mut self, id: DataKeyId) {
        self.remove(Table::DataKeys, *id.as_bytes());
    }

    pub(super) fn save_alias(&mut self, name: &KeyName, it: &Alias) {
        self.save(Table::Aliases, name.as_str().as_bytes(), it);
    }

    pub(super) fn save_alias_removed(&mut self, name: &KeyName) {
        self.remove(Table::Aliases, name.as_str().as_bytes());
    }

    pub(super) fn save_history(&mut self, id: KeyId, record: AuditSequence) {
        self.changes.push(RowChange {
            table: Table::History,
            key: history::record_row(id, record),
            value: Some(Vec::new()),
        });
    }

    pub(super) fn save_erasure(&mut self, record: AuditSequence, node: NodeId, through: Revision) {
        let erasure = Erasure {
            record,
            node,
            through,
        };
        let (key, value) = erasure.to_row();
        self.changes.push(RowChange {
            table: Table::History,
            key,
            value: Some(value),
        });
    }

    pub(super) fn save_import_job(&mut self, id: ImportJobId, it: &ImportJob) {
        self.save(Table::Imports, *id.as_bytes(), it);
    }

    pub(super) fn save_import_job_removed(&mut self, id: ImportJobId) {
        self.remove(Table::Imports, *id.as_bytes());
    }

    pub(super) fn save_rule(&mut self, rule: &Rule) {
        self.save(Table::Rules, codec::encode(rule), &Later(()));
    }

    /// Also forgets what the rule has counted.
    pub(super) fn remove_rule(&mut self, rule: &Rule) {
        self.remove(Table::Rules, codec::encode(rule));
        for principal in self.meters.remove(rule).unwrap_or_default().keys() {
            self.remove(Table::Meters, codec::encode(&(rule, principal)));
        }
    }

    pub(super) fn save_rules_changed(&mut self, home: &Scope, changed: Revision) {
        // The revision of the rules on `*` is in the meta row.
        let Scope::Keyring(name) = home else { return };
        match self.access.count_on(name.as_str()) {
            0 => self.remove(Table::RulesChanged, name.as_str()),
            _ => self.save(Table::RulesChanged, name.as_str(), &(changed, Later(()))),
        }
    }

    pub(super) fn save_meter(&mut self, rule: &Rule, principal: &PrincipalName) {
        self.save(
            Table::Meters,
            codec::encode(&(rule, principal)),
            &self.meter(rule, principal),
        );
    }

    pub(super) fn put_proposal(&mut self, id: ProposalId, it: Proposal) {
        self.save(Table::Proposals, id.0.to_be_bytes(), &it);
        self.proposals.insert(id, it);
    }

    pub(super) fn remove_proposal(&mut self, id: ProposalId) {
        self.remove(Table::Proposals, id.0.to_be_bytes());
        self.proposals.remove(&id);
    }

    pub(super) fn save_custody(&mut self) {
        if let Some(custody) = self.custody.clone() {
            self.save(Table::Custody, CUSTODY_ROW, &custody);
        }
    }

    pub(super) fn save_succession(&mut self) {
        self.save(Table::Custody, SUCCESSION_ROW, &self.succession.clone());
    }

    pub(super) fn save_joined(&mut self, name: &PrincipalName, recipient: &str) {
        self.save(Table::Custody, joined_row(name), &(recipient, Later(())));
    }

    pub(super) fn save_request(&mut self, number: u64, it: &Remembered) {
        self.save(Table::Requests, number.to_be_bytes(), it);
    }

    pub(super) fn remove_request(&mut self, number: u64) {
        self.remove(Table::Requests, number.to_be_bytes());
    }

    pub(super) fn save_batch(&mut self, node: NodeId, id: BatchId, batch: &AppliedBatch) {
        self.save(Table::Batches, batch_row(node, id), batch);
    }

    pub(super) fn save_incarnations(&mut self, node: NodeId, it: &Incarnations) {
        self.save(Table::Batches, node.0.to_be_bytes(), it);
    }

    pub(super) fn remove_incarnations(&mut self, node: NodeId) {
        self.remove(Table::Batches, node.0.to_be_bytes());
    }

    pub(super) fn remove_batch(&mut self, node: NodeId, batch: BatchId) {
        self.remove(Table::Batches, batch_row(node, batch));
    }

    pub(super) fn save_leaf(&mut self, sequence: u64, leaf: Vec<u8>) {
        let key = sequence.to_be_bytes().to_vec();
        self.changes.push(RowChange {
            table: Table::Audit,
            key,
            value: Some(leaf),
        });
    }

    pub(super) fn save_personal_data(&mut self, record: AuditSequence, message: Vec<u8>) {
        self.changes.push(RowChange {
            table: Table::PersonalData,
            key: record.0.to_be_bytes().to_vec(),
            value: Some(message),
        });
    }

    pub(super) fn save_subtree(&mut self, subtree: Subtree, root: Hash) {
        self.changes.push(RowChange {
            table: Table::AuditTree,
            key: subtree.row(),
            value: Some(root.to_vec()),
        });
    }
}
