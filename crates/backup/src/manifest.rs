//! The manifest of a backup: a signed checkpoint of the audit log, with further lines about the state.

use crate::error::BackupError;
use conclave_core::audit::Hash;
use conclave_core::custody::Backup;
use conclave_core::keys::without_material;
use conclave_core::{Later, LogIndex, RowsDigest, SetId, State, Table, TimeMs};
use conclave_crypto::succession::verify_checkpoint;
use conclave_env::store::Row;
use conclave_proto::v1::{BackupPiece, BackupRow};

pub struct Manifest {
    pub backup: Backup,
    pub(crate) log: (u64, Hash),
    pub(crate) digest: Hash,
    /// Like `digest`, but without the material. Earlier versions sign neither this nor `destroyed`.
    pub(crate) erasable: Option<Hash>,
    /// Of the list of all that the state has destroyed.
    pub(crate) destroyed: Option<Hash>,
}

impl Manifest {
    pub fn verify(verifier_key: &str, text: &str) -> Result<Self, BackupError> {
        let log =
            verify_checkpoint(verifier_key, text).map_err(BackupError::foreign("the backup"))?;
        // Only the lines before the empty one are signed.
        let value = |name| {
            text.lines()
                .take_while(|it| !it.is_empty())
                .find_map(|it| it.strip_prefix(name))
        };
        let hash = |name| hex::decode(value(name)?).ok()?.try_into().ok();
        let parse = || {
            let backup = Backup {
                index: LogIndex(value("backup-index ")?.parse().ok()?),
                time: TimeMs(value("backup-time-ms ")?.parse().ok()?),
                set: SetId::from_slice(&hex::decode(value("backup-set ")?).ok()?)?,
                later: Later::default(),
            };
            Some(Self {
                backup,
                log,
                digest: hash("backup-rows ")?,
                erasable: hash("backup-erasable "),
                destroyed: hash("backup-destroyed "),
            })
        };
        parse().ok_or(BackupError::Damaged("its checkpoint is not a manifest"))
    }
}

/// Makes pieces of rows, and hashes the rows for the manifest.
#[derive(Default)]
pub struct Packer {
    rows: RowsDigest,
    erasable: RowsDigest,
    destroyed: Option<Hash>,
}

impl Packer {
    /// With this packer's manifest, older backups can prove what `state` has destroyed.
    pub fn of(state: &State) -> Self {
        Self {
            destroyed: Some(destroyed_digest(state.keys().destroyed_rows())),
            ..Self::default()
        }
    }

    pub fn pack(&mut self, (table, rows): (Table, Vec<Row>)) -> BackupPiece {
        let piece = piece_of(table, rows);
        self.hash(table, &piece.rows);
        piece
    }

    /// The root in the checkpoint covers the leaves. So the digests do not depend on which segments the caller has.
    pub(crate) fn hash(&mut self, table: Table, rows: &[BackupRow]) {
        if [Table::Audit, Table::AuditTree].contains(&table) {
            return;
        }
        for row in rows {
            self.rows.add(table, &row.name, &row.value);
            let has_material = table == Table::Versions && !row.erased;
            let without = has_material.then(|| without_material(&row.value)).flatten();
            if table != Table::Imports {
                let value = without.as_ref().unwrap_or(&row.value);
                self.erasable.add(table, &row.name, value);
            }
        }
    }

    /// With the material, and without it.
    pub(crate) fn digests(self) -> (Hash, Hash) {
        (self.rows.finish(), self.erasable.finish())
    }

    /// The lines that make a manifest of a checkpoint.
    pub fn lines(
        self,
        Backup {
            index, time, set, ..
        }: Backup,
    ) -> String {
        let line = |it| format!("backup-destroyed {}\n", hex::encode(it));
        let destroyed = self.destroyed.map_or_default(line);
        let [rows, erasable] = <[_; 2]>::from(self.digests()).map(hex::encode);
        format!(
            "backup-index {index}\nbackup-time-ms {time}\nbackup-set {set}\nbackup-rows {rows}\nbackup-erasable {erasable}\n{destroyed}"
        )
    }
}

pub(crate) fn destroyed_digest(names: impl Iterator<Item = impl AsRef<[u8]>>) -> Hash {
    let mut digest = RowsDigest::default();
    names.for_each(|it| digest.add(Table::Versions, it.as_ref(), &[]));
    digest.finish()
}

pub(crate) fn piece_of(table: Table, rows: Vec<Row>) -> BackupPiece {
    let rows = rows
        .into_iter()
        .map(|(name, value)| BackupRow {
            name,
            value,
            erased: false,
        })
        .collect();
    BackupPiece {
        table: table.name().to_owned(),
        rows,
        ..BackupPiece::default()
    }
}
