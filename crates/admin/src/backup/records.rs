//! Saves the audit records after a backup, and learns from them when the next backup is due.

use super::store::Store;
use crate::audit::log::{log_at, page};
use crate::error::Error;
use conclave_backup::{BackupError, Repository, pieces_of_entries};
use conclave_client::store::v1::{AuditRecord, Outcome};
use conclave_client::v1;
use conclave_core::{AuditOperation as Op, AuditTree};
use tokio::time::Instant;

/// What somebody may want to undo with a restore.
const ENDS: [Op; 5] = [
    Op::DeactivateKey,
    Op::MarkKeyCompromised,
    Op::ScheduleKeyDestruction,
    Op::RemoveKeyMaterial,
    Op::DeleteDataKey,
];

/// The last backup, and the audit log with the records that were saved after it.
pub(super) struct Last {
    pub(super) name: String,
    pub(super) log: AuditTree,
    /// `None` if the next backup is due at once.
    pub(super) taken: Option<Instant>,
    /// Whether a later record has brought key material.
    pub(super) lacks_material: bool,
    /// An early backup is deleted after the next one, unless somebody has ended something since: `--until` may need it.
    pub(super) is_replaceable: bool,
}

impl Last {
    /// Finds where the repository ends. After a start, the records go on there, because the cluster may refuse a new backup for days.
    pub(super) async fn resume(
        store: &Store,
        repository: &Repository,
        log_size: u64,
    ) -> Result<Option<Self>, Error> {
        let Some((name, size)) = repository.end(&store.trust(), log_size)? else {
            return Ok(None);
        };
        Ok(Some(Self {
            name,
            log: log_at(&store.client, &store.trust(), size).await?,
            taken: None,
            lacks_material: false,
            is_replaceable: false,
        }))
    }

    /// Saves the records up to `size`, whose checkpoint is in `signed`.
    pub(super) async fn save_records(
        &mut self,
        store: &Store,
        repository: &Repository,
        size: u64,
        signed: v1::BackupPiece,
    ) -> Result<(), Error> {
        let (mut trust, mut log, mut writer) =
            (store.trust(), self.log.clone(), repository.writer()?);
        trust.add_checkpoint(&signed.checkpoint)?;
        while log.size() < size {
            let entries = page(&store.client, log.size()..size).await?;
            for entry in &entries {
                log.append(&entry.leaf);
                if let Some(record) = &entry.record {
                    self.note(record);
                }
            }
            pieces_of_entries(entries)
                .iter()
                .try_for_each(|piece| writer.push(piece))?;
        }
        if !matches!(trust.signs(&log), Ok(true)) {
            self.taken = None;
            return Err(BackupError::Contradicts(size).into());
        }
        if log != self.log {
            writer.push(&signed)?;
            repository.put_records(&self.name, size, writer)?;
            self.log = log;
        }
        Ok(())
    }

    /// Notes what a record means for the schedule.
    fn note(&mut self, record: &AuditRecord) {
        let operation = Op::parse(&record.operation);
        let Some(operation) = operation.filter(|_| record.outcome() == Outcome::Allowed) else {
            return;
        };
        // After these operations, the last backup has outdated shares or members. So the next backup is due at once.
        self.taken
            .take_if(|_| [Op::CompleteHandover, Op::RestoreCluster].contains(&operation));
        self.is_replaceable &= record.principal.is_empty() || !ENDS.contains(&operation);
        self.lacks_material |= [
            Op::CreateKey,
            Op::ImportKey,
            Op::RotateKey,
            Op::PrepareRotation,
        ]
        .contains(&operation)
            || ([Op::GenerateDataKey, Op::RegisterDataKey].contains(&operation)
                && !record.data_key_id.is_empty());
    }
}
