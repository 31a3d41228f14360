//! Makes the state of a cluster that comes from another state format.

use super::State;
use crate::audit::Note;
use crate::custody::Custody;
use crate::ids::{AuditSequence, ClusterId, DataKeyId, LogIndex, NodeId, Revision, TimeMs};
use crate::keys::Keys;
use crate::keys::{Alias, DataKey, Key, created_key};
use crate::level::Level;
use crate::members::{Member, Members};
use crate::names::KeyName;
use crate::rows::{CorruptRow, RowChange, Table};
use crate::rules::Rule;
use conclave_record::AuditOperation;
use conclave_record::details::{StateChange, Upgrade};
use std::collections::{BTreeMap, BTreeSet};

/// Everything that comes over, except the audit log.
pub struct Adopted {
    pub cluster: ClusterId,
    /// Where the new Raft log begins. It is above all revisions.
    pub index: LogIndex,
    pub time: TimeMs,
    pub members: BTreeMap<NodeId, Member>,
    pub custody: Custody,
    pub keys: Vec<Key>,
    pub data_keys: Vec<(DataKeyId, DataKey)>,
    pub aliases: Vec<(KeyName, Alias)>,
    pub rules: Vec<Rule>,
}

impl State {
    /// Continues the audit log with a leaf of the other format. All leaves come before [`State::adopt`].
    pub fn adopt_leaf(&mut self, leaf: &[u8]) -> AuditSequence {
        self.shared.audit.append_leaf(&mut self.shared.rows, leaf)
    }

    /// Checks the parts like rows from a disk. The changes of the result are the new records of the audit log.
    pub fn adopt(mut self, adopted: Adopted) -> Result<Self, CorruptRow> {
        let revision = Revision(adopted.index.0);
        let first = adopted.members.keys().next().copied().unwrap_or_default();
        let upgrade = Upgrade {
            root: self.shared.audit.tree.root().into(),
            shares: Some(adopted.custody.share_set()),
        };
        let mut whole = {
            self.save_adopted(adopted);
            let row = |RowChange { table, key, value }| Some((table, key, value?));
            let rows = self.take_changes().into_iter();
            Self::load(
                rows.filter(|it| !Table::ON_DISK_ONLY.contains(&it.table))
                    .filter_map(row),
            )?
        };
        let entry = whole.entry_at(revision, first);
        whole
            .shared
            .record_event(entry, AuditOperation::UpgradeCluster, Note::of(upgrade));
        for Key { info, .. } in whole.keys.list("", None) {
            let created = created_key(
                info.algorithm,
                info.protection,
                info.rotate_every,
                info.exportable,
            );
            let note = Note {
                created: Some(created),
                detail: StateChange::new(info.state, info.state).into(),
                ..whole
                    .keys
                    .key_note(&whole.access, &info.name, Some(info.primary))
            };
            whole
                .shared
                .record_event(entry, AuditOperation::AdoptKey, note);
        }
        Ok(whole)
    }

    fn save_adopted(&mut self, adopted: Adopted) {
        (self.cluster, self.time) = (Some(adopted.cluster), adopted.time);
        self.shared.set_level(Level::NEWEST);
        self.keys.follow_level(Level::NEWEST);
        self.custodians
            .set_custody(&mut self.shared, adopted.custody);
        self.shared.rows.save(
            Table::Meta,
            Members::ROW,
            &Members::founded_by(&adopted.members),
        );
        for key in &adopted.keys {
            Keys::adopt(&mut self.shared, key);
        }
        for (id, data_key) in &adopted.data_keys {
            self.shared.rows.save_data_key(*id, data_key);
        }
        for (name, alias) in &adopted.aliases {
            self.shared.rows.save_alias(name, alias);
        }
        for rule in adopted.rules {
            self.commit_rules(Revision(adopted.index.0), &BTreeSet::new(), &[rule].into());
        }
        self.save_meta();
    }
}
