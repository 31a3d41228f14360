//! [`Keeper`]: takes one backup, and saves the audit records after it.

use super::identity::ClusterIdentity;
use super::job::{Job, Task};
use super::take::TakeArgs;
use super::upkeep::{Erased, destination};
use super::{ask_for_root, checkpoint, describe, page, text};
use crate::error::CliError;
use crate::limits::{BACKUP_ATTEMPTS_MAX, RECORDS_PER_PAGE};
use crate::output::Output;
use crate::session::Session;
use conclave_backup::{
    BackupError, Deposit, Deposited, Repository, Sequel, Trust, machine_name, pieces_of_entries,
};
use conclave_client::store::v1::Outcome;
use conclave_client::{Client, v1};
use conclave_core::{AuditOperation as Op, AuditTree, PlaceId, SetId};
use std::sync::Arc;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// What somebody may want to undo with a restore.
const ENDS: [Op; 5] = [
    Op::DeactivateKey,
    Op::MarkKeyCompromised,
    Op::ScheduleKeyDestruction,
    Op::RemoveKeyMaterial,
    Op::DeleteDataKey,
];

pub(super) struct Keeper {
    pub(super) args: TakeArgs,
    pub(super) output: Output,
    pub(super) client: Client,
    pub(super) job: Job,
    /// Follows the succession, so a retired key never counts again.
    trust: parking_lot::Mutex<Trust>,
    last: Mutex<Option<Last>>,
    /// The name, the digest and the manifest of the last backup that this process has stored.
    pub(super) stored: parking_lot::Mutex<Option<(String, [u8; 32], String)>>,
    /// `None` unless the repository is encrypted for the custodians.
    pub(super) identity: parking_lot::Mutex<Option<Arc<ClusterIdentity>>>,
    /// The last set of shares whose custodians have got their `.identity` files in a repository.
    pub(super) announced: parking_lot::Mutex<Option<(SetId, PlaceId)>>,
    pub(super) erased: parking_lot::Mutex<Option<Erased>>,
}

/// The last backup, and the audit log with the records that were saved after it.
struct Last {
    name: String,
    log: AuditTree,
    /// `None` if the next backup is due at once.
    taken: Option<Instant>,
    /// Whether a later record has brought key material.
    lacks_material: bool,
    /// An early backup is deleted after the next one, unless somebody has ended something since: `--until` may need it.
    is_replaceable: bool,
}

impl Keeper {
    pub(super) async fn new(args: &TakeArgs, session: &Session) -> Result<Self, CliError> {
        let client = session.client()?;
        let trust = match &args.verifier_key {
            Some(key) => Trust::new(key)?,
            None => ask_for_root(&client).await?.1,
        };
        Ok(Self {
            args: args.clone(),
            output: session.output,
            client,
            job: Job::new(args),
            trust: trust.into(),
            last: Mutex::default(),
            stored: None.into(),
            identity: None.into(),
            announced: None.into(),
            erased: None.into(),
        })
    }

    /// When the last regular backup was taken, and whether key material has come since the last one of any kind.
    pub(super) async fn last_taken(&self) -> (Option<Instant>, bool) {
        let last = self.last.lock().await;
        last.as_ref()
            .map_or((None, false), |it| (it.taken, it.lacks_material))
    }

    pub(super) async fn make_due(&self) {
        if let Some(last) = self.last.lock().await.as_mut() {
            (last.taken, last.is_replaceable) = (None, false);
        }
    }

    /// Another job changes the repository now, so nothing that this one knows of it holds.
    pub(super) async fn stand_by(&self) {
        *self.last.lock().await = None;
        (*self.stored.lock(), *self.erased.lock()) = (None, None);
    }

    /// No failure ends a schedule: it must go on keeping checkpoints.
    pub(super) fn tell(&self, ended: Result<(), CliError>) {
        if let Err(error) = ended {
            self.output.error(&error);
        }
    }

    pub(super) fn trust(&self) -> Trust {
        self.trust.lock().clone()
    }

    /// The size of the log, and the piece with its newest checkpoint.
    async fn newest(&self) -> Result<(u64, v1::BackupPiece), CliError> {
        let proofs = checkpoint::newest(&self.client).await?;
        self.trust.lock().follow(&proofs.succession);
        let piece = v1::BackupPiece {
            checkpoint: proofs.checkpoint,
            succession: proofs.succession,
            ..Default::default()
        };
        Ok((proofs.size, piece))
    }

    /// Faster than the records, but blind to what the backups of others have. The follower reports errors.
    pub(super) async fn is_material_missing(&self) -> bool {
        let status = self
            .client
            .cluster_status(v1::ClusterStatusRequest::default())
            .await;
        let recovery = status.ok().and_then(|it| it.recovery).unwrap_or_default();
        if recovery.backup_faults.iter().any(|it| it == "old_shares") {
            // The custodians wait for this backup, and the cluster refuses it until all keys are re-wrapped.
            let custody = self
                .client
                .custody_status(v1::CustodyStatusRequest {})
                .await;
            return custody.is_ok_and(|it| it.renewal.is_none());
        }
        recovery.versions_without_backup > 0 || recovery.data_keys_without_backup > 0
    }

    /// Keeps the newest checkpoint, and saves the records up to it.
    pub(super) async fn follow(&self) -> Result<(), CliError> {
        let mut last = self.last.lock().await;
        let (size, signed) = self.newest().await?;
        // This comes first, so that a restore knows if the records never reached the repository.
        let kept = self.keep_checkpoint(&signed.checkpoint).await;
        let saved = async {
            let Some((repository, _)) = self.open().await?.filter(|_| self.job.may_work()) else {
                return Ok(());
            };
            if last.is_none() && kept.is_ok() {
                *last = self.resume(&repository, size).await?;
            }
            match last.as_mut() {
                Some(last) => self.save_records(&repository, last, size, signed).await,
                None => Ok(()),
            }
        };
        let saved = saved.await;
        kept.and(saved)
    }

    /// After a start, the records go on where the repository ends, because the cluster may refuse a new backup for days.
    async fn resume(
        &self,
        repository: &Repository,
        log_size: u64,
    ) -> Result<Option<Last>, CliError> {
        let Some((name, size)) = repository.end(&self.trust(), log_size)? else {
            return Ok(None);
        };
        Ok(Some(Last {
            name,
            log: checkpoint::log_at(&self.client, &self.trust(), size).await?,
            taken: None,
            lacks_material: false,
            is_replaceable: false,
        }))
    }

    async fn keep_checkpoint(&self, new: &str) -> Result<(), CliError> {
        match &self.args.checkpoint_out {
            Some(path) => checkpoint::keep(path, &self.client, &self.trust(), new).await,
            None => Ok(()),
        }
    }

    /// An early backup gets the time of the last regular one.
    pub(super) async fn back_up(&self, regular: Option<Instant>) -> Result<(), CliError> {
        let taken = regular.or(Some(Instant::now()));
        let identity = self.identity.lock().clone();
        let stored = Box::pin(self.deposit()).await;
        // While the cluster refuses backups, those who open the last one must also open its records.
        if stored.is_err() && identity.is_some() {
            *self.identity.lock() = identity;
        }
        self.job.note(Task::Store, stored.as_ref().map(drop));
        let mut stored = stored?;
        let ended = self.settle(&mut stored, (taken, regular.is_some())).await;
        self.job.note(Task::Upkeep, ended.as_ref().copied());
        ended?;
        let erased = Box::pin(self.erase(&stored.verified, regular.is_some())).await;
        erased.inspect_err(|it| self.job.note(Task::Erasure, Err(it)))
    }

    /// Saves the records around a new backup, confirms it, and deletes older ones.
    async fn settle(
        &self,
        stored: &mut Deposited,
        (taken, is_early): (Option<Instant>, bool),
    ) -> Result<(), CliError> {
        let (name, verified) = (&stored.name, &stored.verified);
        *self.stored.lock() = Some((name.clone(), stored.digest, verified.manifest.clone()));
        self.trust.lock().follow(&verified.succession);
        let (log, mut shown) = (
            verified.state.audit().clone(),
            describe(&stored.place, verified),
        );
        shown["bytes_written"] = stored.bytes.into();
        self.tell(self.output.print(|| text(&shown), || shown.clone()));
        let (size, manifest) = (log.size(), verified.manifest.clone());
        let mut new = Last {
            name: name.clone(),
            log,
            taken,
            lacks_material: false,
            is_replaceable: is_early,
        };
        let (kept, mut replaced);
        if self.args.every.is_some() {
            // First saves the records for the earlier backup, because the new one may be damaged later.
            let saved = self.follow().await;
            let mut last = self.last.lock().await;
            // If the job knew no earlier backup, it has saved these records for the new one.
            if let Some(resumed) = last.take_if(|it| it.name == new.name) {
                new.log = resumed.log;
            }
            replaced = last.replace(new);
            drop(last);
            replaced.take_if(|it| !it.is_replaceable || saved.is_err());
            self.tell(saved);
            kept = self.follow().await;
        } else {
            replaced = self.last.lock().await.replace(new);
            kept = self.keep_checkpoint(&manifest).await;
        }
        let request_id = Vec::new();
        self.client
            .confirm_backup(v1::ConfirmBackupRequest {
                request_id,
                manifest,
            })
            .await?;
        kept?;
        if self.args.every.is_none()
            && let Err(error) = self.save_confirmation(stored.sequel.take(), size).await
        {
            self.output.note(&format!(
                "note: the backup is whole, but a restore will miss the records after it: {error}"
            ));
        }
        self.thin_out(name, is_early, replaced).await
    }

    async fn thin_out(
        &self,
        newest: &str,
        is_early: bool,
        replaced: Option<Last>,
    ) -> Result<(), CliError> {
        let Some((repository, _)) = self.open().await?.filter(|_| self.job.may_work()) else {
            return Ok(());
        };
        if is_early {
            repository.mark_early(newest)?;
        }
        if let Some(replaced) = replaced {
            repository.delete_early(&replaced.name)?;
        }
        if let Some(count) = self.args.keep {
            repository.keep(count.get(), newest, &self.trust())?;
        }
        Ok(())
    }

    /// Without the record of its own confirmation, a backup would look outdated beside any later checkpoint.
    async fn save_confirmation(
        &self,
        sequel: Option<Sequel>,
        mut next: u64,
    ) -> Result<(), CliError> {
        let Some(sequel) = sequel else {
            return self.follow().await;
        };
        let (size, signed) = self.newest().await?;
        self.keep_checkpoint(&signed.checkpoint).await?;
        if size.saturating_sub(next) > RECORDS_PER_PAGE.into() {
            return Err(BackupError::at("a busy cluster")(
                "use --to, because one file has no room for so many",
            )
            .into());
        }
        let mut later = Vec::new();
        while next < size {
            let entries = page(&self.client, next..size).await?;
            next += entries.len() as u64;
            later.extend(pieces_of_entries(entries));
        }
        later.push(signed);
        Ok(sequel.finish(&later)?)
    }

    /// The files of a repository are named after the cluster's first key. The holder of a later key learns it from the succession.
    async fn find_first_key(&self) -> Result<(), CliError> {
        let is_one_key = self.args.verifier_key.is_some() && !self.trust().keys().is_succession();
        if self.args.to.is_none() || !is_one_key {
            return Ok(());
        }
        // The caller may lack the permission `audit`.
        let named = ask_for_root(&self.client).await;
        if named.is_ok_and(|(_, it)| it.keys().first() != it.keys().newest()) {
            self.newest().await?;
        }
        Ok(())
    }

    async fn deposit(&self) -> Result<Deposited, CliError> {
        self.find_first_key().await?;
        self.refresh_identity().await?;
        let Some((repository, survey)) = self.open().await? else {
            let path = self.args.out.as_deref().unwrap_or_default();
            let whole = std::path::absolute(path).unwrap_or_else(|_| path.into());
            let destination = v1::BackupDestination {
                name: format!("{}:{}", machine_name(), whole.display()),
                ..Default::default()
            };
            let trust = self.trust();
            let begin = || Deposit::as_file(path, &self.args.recipients, &trust);
            return self.receive(begin, destination).await;
        };
        self.check_not_overtaken(&repository, &survey).await?;
        let trust = self.trust();
        let begin = || Deposit::in_repository(&repository, &trust);
        let stored = self.receive(begin, destination(&survey)).await?;
        // The shares may have changed meanwhile.
        self.refresh_identity().await?;
        self.mend_identity_files(&repository)?;
        Ok(stored)
    }

    async fn receive<'a>(
        &self,
        begin: impl Fn() -> Result<Deposit<'a>, BackupError>,
        destination: v1::BackupDestination,
    ) -> Result<Deposited, CliError> {
        let (mut held_max, mut attempts) = (u64::MAX, 0);
        loop {
            let mut deposit = begin()?;
            let request = v1::TakeBackupRequest {
                request_id: Vec::new(),
                segments_held: deposit.segments_held().min(held_max),
                destination: Some(destination.clone()),
            };
            let mut pieces = self.client.take_backup(request).await?;
            let received = async {
                while let Some(piece) = pieces.next().await? {
                    deposit.push(piece)?;
                }
                Ok(())
            };
            attempts += 1;
            match received.await {
                Ok(()) => return Ok(deposit.finish()?),
                Err(error) if attempts == BACKUP_ATTEMPTS_MAX => return Err(error),
                Err(CliError::Backup(BackupError::SegmentMissing(number))) => held_max = number,
                Err(CliError::Client(error)) => self
                    .output
                    .note(&format!("note: the backup begins again: {error}")),
                Err(error) => return Err(error),
            }
        }
    }

    async fn save_records(
        &self,
        repository: &Repository,
        last: &mut Last,
        size: u64,
        signed: v1::BackupPiece,
    ) -> Result<(), CliError> {
        let (mut trust, mut log, mut writer) =
            (self.trust(), last.log.clone(), repository.writer()?);
        trust.add_checkpoint(&signed.checkpoint)?;
        while log.size() < size {
            let entries = page(&self.client, log.size()..size).await?;
            for entry in &entries {
                log.append(&entry.leaf);
                let allowed = entry
                    .record
                    .as_ref()
                    .filter(|it| it.outcome() == Outcome::Allowed);
                let Some((record, operation)) =
                    allowed.and_then(|it| Some((it, Op::parse(&it.operation)?)))
                else {
                    continue;
                };
                // After these operations, the last backup has outdated shares or members. So the next backup is due at once.
                last.taken
                    .take_if(|_| [Op::CompleteHandover, Op::RestoreCluster].contains(&operation));
                last.is_replaceable &= record.principal.is_empty() || !ENDS.contains(&operation);
                last.lacks_material |= [
                    Op::CreateKey,
                    Op::ImportKey,
                    Op::RotateKey,
                    Op::PrepareRotation,
                ]
                .contains(&operation)
                    || ([Op::GenerateDataKey, Op::RegisterDataKey].contains(&operation)
                        && !record.data_key_id.is_empty());
            }
            pieces_of_entries(entries)
                .iter()
                .try_for_each(|it| writer.push(it))?;
        }
        if !matches!(trust.signs(&log), Ok(true)) {
            last.taken = None;
            return Err(BackupError::Contradicts(size).into());
        }
        if log != last.log {
            writer.push(&signed)?;
            repository.put_records(&last.name, size, writer)?;
            last.log = log;
        }
        Ok(())
    }
}
