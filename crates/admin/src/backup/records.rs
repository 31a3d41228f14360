//! [`Records`]: saves the audit records after the newest backup, and notes which of them matter for the backups.

use super::job::Job;
use super::view::View;
use crate::audit::log::{log_at, page};
use crate::error::Error;
use crate::limits::BACKUP_ENDINGS_MAX;
use conclave_backup::{BackupError, BackupName, Repository, pieces_of_entries};
use conclave_client::store::v1::{AuditRecord, Outcome};
use conclave_core::{AuditOperation as Op, AuditTree};
use conclave_env::blocking::block_in_place;
use std::collections::BTreeSet;
use std::ops::Range;

/// What somebody may want to undo with a restore.
const ENDS: [Op; 6] = [
    Op::DeactivateKey,
    Op::MarkKeyCompromised,
    Op::ScheduleKeyDestruction,
    Op::DestroyKey,
    Op::RemoveKeyMaterial,
    Op::DeleteDataKey,
];
/// What brings key material, or re-wraps all of it.
const BRINGS: [Op; 5] = [
    Op::CreateKey,
    Op::ImportKey,
    Op::RotateKey,
    Op::PrepareRotation,
    Op::CompleteHandover,
];

#[derive(Default)]
pub(super) struct Records {
    /// The backup after which the job has last saved records, and the log with them. It counts only while the repository has this file.
    last: tokio::sync::Mutex<Option<(String, AuditTree)>>,
    /// Asks for a save before its time.
    pub(super) wanted: tokio::sync::Notify,
    pub(super) seen: parking_lot::Mutex<Seen>,
}

/// The records that this process has read and saved. Of all others, it assumes the worst.
#[derive(Clone, Debug, Default)]
pub(super) struct Seen {
    range: Option<Range<u64>>,
    endings: BTreeSet<u64>,
    last_material: Option<u64>,
}

impl Records {
    /// Saves the records up to the newest checkpoint. The job does this also while the cluster refuses backups, which may be for days.
    pub(super) async fn save(&self, job: &Job, view: &View) -> Result<(), Error> {
        let mut last = self.last.lock().await;
        let (size, signed) = job.log_end().await?;
        let Some(backup) = view.listing.newest().filter(|_| !view.is_other_history) else {
            return Ok(());
        };
        let Some(start) = start(view, backup, last.as_ref(), size) else {
            return Ok(());
        };
        let mut trust = job.trust();
        let mut log = match last.take() {
            Some((_, log)) if log.size() == start => log,
            _ => log_at(&job.client, &trust, start).await?,
        };
        trust.add_checkpoint(&signed.checkpoint)?;
        let mut seen = self.seen.lock().clone().continued_at(start);
        if start < size {
            let repository = block_in_place(|| for_records(job, view, backup.name));
            let mut writer = repository.writer()?;
            while log.size() < size {
                let entries = page(&job.client, log.size()..size).await?;
                for entry in &entries {
                    seen.note(log.size(), entry.record.as_ref());
                    log.append(&entry.leaf);
                }
                (pieces_of_entries(entries).iter()).try_for_each(|piece| writer.push(piece))?;
            }
            if !matches!(trust.signs(&log), Ok(true)) {
                return Err(BackupError::Contradicts(size).into());
            }
            writer.push(&signed)?;
            block_in_place(|| repository.put_records(backup.name, size, writer))?;
        }
        (*self.seen.lock(), *last) = (seen, Some((backup.name.to_owned(), log)));
        Ok(())
    }
}

/// Returns where the next file of records begins: where the newest backup and its records end. If the job has not saved the records up
/// to a new backup yet, it begins earlier, because that backup may be damaged later.
fn start(
    view: &View,
    backup: BackupName<'_>,
    last: Option<&(String, AuditTree)>,
    size: u64,
) -> Option<u64> {
    let end = view.listing.end_after(backup, size)?;
    let is_saved = |(name, log): &&(String, AuditTree)| {
        let mut all = view.listing.backups();
        view.listing.has_records(name, log.size())
            || all.any(|older| (older.name, older.records) == (name, log.size()))
    };
    let before = last
        .filter(is_saved)
        .filter(|(name, _)| name != backup.name && end == backup.records);
    Some(before.map_or(end, |(_, log)| log.size().min(end)))
}

/// Those who open a backup must also open its records. After a rekey, these are not the readers of a new backup.
fn for_records(job: &Job, view: &View, backup: &str) -> Repository {
    let repository = view.repository.clone();
    let opener = view
        .identity
        .text()
        .map(|_| repository.recipient_of(backup, &view.identity));
    let Some(Ok(Some(own))) = opener else {
        return repository;
    };
    let all = [&[own], &job.options.recipients[..]].concat();
    match conclave_crypto::check_recipients(&all) {
        Ok(()) => repository.encrypting(&all),
        Err(_) => repository,
    }
}

impl Seen {
    /// Whether all these records are saved, and none has ended a key or a data key.
    pub(super) fn is_uneventful(&self, records: Range<u64>) -> bool {
        let has_all = |seen: &Range<u64>| seen.start <= records.start && records.end <= seen.end;
        records.start <= records.end
            && self.range.as_ref().is_some_and(has_all)
            && self.endings.range(records).next().is_none()
    }

    /// Whether this record or a later one has brought key material. `None` if this process has not read them.
    pub(super) fn has_material_from(&self, record: u64) -> Option<bool> {
        let has_all = self.range.as_ref().is_some_and(|seen| seen.start <= record);
        let has_material = self.last_material >= Some(record);
        (has_material || has_all).then_some(has_material)
    }

    fn continued_at(self, start: u64) -> Self {
        match &self.range {
            Some(seen) if (seen.start..=seen.end).contains(&start) => self,
            _ => Self {
                range: Some(start..start),
                ..Self::default()
            },
        }
    }

    fn note(&mut self, sequence: u64, record: Option<&AuditRecord>) {
        let seen = self.range.get_or_insert(sequence..sequence);
        seen.end = seen.end.max(sequence + 1);
        let Some(record) = record.filter(|record| record.outcome() == Outcome::Allowed) else {
            return;
        };
        let Some(operation) = Op::parse(&record.operation) else {
            return;
        };
        let registers = [Op::GenerateDataKey, Op::RegisterDataKey].contains(&operation);
        if BRINGS.contains(&operation) || (registers && !record.data_key_id.is_empty()) {
            self.last_material = self.last_material.max(Some(sequence));
        }
        self.endings
            .extend(ENDS.contains(&operation).then_some(sequence));
        if self.endings.len() > BACKUP_ENDINGS_MAX {
            seen.start = self
                .endings
                .pop_first()
                .map_or(seen.start, |first| first + 1);
        }
    }
}
