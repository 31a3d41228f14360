//! The manifest of a backup: a signed checkpoint of the audit log, with further lines about the state.

use crate::error::BackupError;
use conclave_core::audit::Hash;
use conclave_core::custody::Backup;
use conclave_core::{Later, LogIndex, RowsDigest, SetId, Table, TimeMs};
use conclave_crypto::succession::verify_checkpoint;
use conclave_env::store::Row;
use conclave_proto::v1::{BackupPiece, BackupRow};

pub struct Manifest {
    pub backup: Backup,
    pub(crate) log: (u64, Hash),
    pub(crate) digest: Hash,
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
                digest: hex::decode(value("backup-rows ")?).ok()?.try_into().ok()?,
            })
        };
        parse().ok_or(BackupError::Damaged("its checkpoint is not a manifest"))
    }
}

/// Makes pieces of rows, and hashes the rows for the manifest.
#[derive(Default)]
pub struct Packer(RowsDigest);

impl Packer {
    pub fn pack(&mut self, (table, rows): (Table, Vec<Row>)) -> BackupPiece {
        let piece = piece_of(table, rows);
        self.hash(table, &piece.rows);
        piece
    }

    /// The root in the checkpoint covers the leaves. So the digest does not depend on which segments the caller has.
    pub(crate) fn hash(&mut self, table: Table, rows: &[BackupRow]) {
        for row in rows
            .iter()
            .filter(|_| ![Table::Audit, Table::AuditTree].contains(&table))
        {
            self.0.add(table, &row.name, &row.value);
        }
    }

    pub(crate) fn digest(self) -> Hash {
        self.0.finish()
    }

    /// The lines that make a manifest of a checkpoint.
    pub fn lines(
        self,
        Backup {
            index, time, set, ..
        }: Backup,
    ) -> String {
        format!(
            "backup-index {index}\nbackup-time-ms {time}\nbackup-set {set}\nbackup-rows {}\n",
            hex::encode(self.digest())
        )
    }
}

pub(crate) fn piece_of(table: Table, rows: Vec<Row>) -> BackupPiece {
    let rows = rows
        .into_iter()
        .map(|(name, value)| BackupRow { name, value })
        .collect();
    BackupPiece {
        table: table.name().to_owned(),
        rows,
        ..BackupPiece::default()
    }
}
