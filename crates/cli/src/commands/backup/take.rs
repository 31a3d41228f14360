//! `conclave cluster backup`.

use super::{ask_for_root, checkpoint, describe, page, text};

use crate::commands::renew::renew_if_enrolled;
use crate::error::CliError;
use crate::limits::{
    BACKUP_ATTEMPTS_MAX, BACKUP_LOOK_INTERVAL, EARLY_BACKUPS_APART, RECORDS_PER_PAGE,
    RENEWAL_LOOK_INTERVAL,
};
use crate::output::Output;
use crate::parse::{interval, recipient};
use crate::session::Session;
use clap::Args;
use conclave_backup::{
    BackupError, Deposit, Deposited, Repository, Sequel, Trust, pieces_of_entries,
};
use conclave_client::store::v1::Outcome;
use conclave_client::{Client, v1};
use conclave_core::{AuditOperation as Op, AuditTree};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

pub(crate) const HELP: &str = "\
Examples:
  conclave cluster backup --out monday.backup
  conclave cluster backup --to s3://backups/kms --every 1h --keep 48 --recipient age1… --checkpoint-out /mnt/other/checkpoint

A schedule also takes a backup soon after a key was created, rotated or imported.

A backup has all keys, wrapped, and the audit log without its archived part. To restore it, you need the shares of the present \
custodians, the verifier key that `conclave audit root` prints, and a recent checkpoint. S3 is configured with AWS_ACCESS_KEY_ID, \
AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT. See the manual (Disaster recovery).";

/// What somebody may want to undo with a restore.
const ENDS: [Op; 5] = [
    Op::DeactivateKey,
    Op::MarkKeyCompromised,
    Op::ScheduleKeyDestruction,
    Op::RemoveKeyMaterial,
    Op::DeleteDataKey,
];

#[derive(Clone, Debug, Args)]
pub(crate) struct TakeArgs {
    /// Write the backup into one new file, without a repository
    #[arg(long, value_name = "FILE", required_unless_present = "to", conflicts_with_all = ["to", "every", "keep", "records_every"])]
    out: Option<String>,
    /// Write into a repository, in which backups share the older audit log: a directory, or `s3://BUCKET/PREFIX`
    #[arg(long, value_name = "PLACE")]
    to: Option<String>,
    /// Encrypt to this age recipient; repeat the option for several
    #[arg(long = "recipient", value_name = "AGE1…", value_parser = recipient)]
    recipients: Vec<String>,
    /// Go on until interrupted, and take a backup this often: 15m, 6h, 1d
    #[arg(long, value_name = "TIME", value_parser = interval)]
    every: Option<Duration>,
    /// Between two backups, save the new audit records this often
    #[arg(long, value_name = "TIME", value_parser = interval, default_value = "1m", requires = "every")]
    records_every: Duration,
    /// Keep to --every, also after a key or a data key was created, rotated or imported
    #[arg(long, requires = "every")]
    no_early_backups: bool,
    /// Delete all but this many backups [default: delete none]
    #[arg(long, value_name = "COUNT")]
    keep: Option<NonZeroUsize>,
    /// Replace this file with the newest signed checkpoint each time; keep it apart from the backups
    #[arg(long, value_name = "FILE")]
    checkpoint_out: Option<PathBuf>,
    /// Accept only backups that this verifier key or succession leads to [default: what the node names]
    #[arg(long, value_name = "KEY", value_parser = conclave_backup::read_verifier_key)]
    verifier_key: Option<String>,
}

struct Keeper {
    args: TakeArgs,
    output: Output,
    client: Client,
    /// Follows the succession, so a retired key never counts again.
    trust: parking_lot::Mutex<Trust>,
    last: Mutex<Option<Last>>,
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

fn check(args: &TakeArgs) -> Result<(), CliError> {
    let usage = |problem, remedy| CliError::Usage { problem, remedy };
    let outs = args.out.iter().chain(&args.to).map(Path::new);
    outs.chain(args.checkpoint_out.as_deref())
        .try_for_each(crate::files::check_is_file)?;
    match &args.out {
        Some(out) if out.contains("://") => Err(usage(
            "--out takes only a local file".to_owned(),
            "use --to for S3",
        )),
        Some(out) if Path::new(out).exists() => Err(CliError::Exists { path: out.into() }),
        _ => conclave_crypto::check_recipients(&args.recipients)
            .map_err(|why| usage(why.to_string(), "change the options --recipient")),
    }
}

pub(crate) async fn run(args: &TakeArgs, session: &Session) -> Result<(), CliError> {
    check(args)?;
    let client = session.client()?;
    let trust = match &args.verifier_key {
        Some(key) => Trust::new(key)?,
        None => ask_for_root(&client).await?.1,
    };
    let keeper = Arc::new(Keeper {
        args: args.clone(),
        output: session.output,
        client,
        trust: trust.into(),
        last: Mutex::default(),
    });
    let Some(every) = args.every else {
        return keeper.back_up(None).await;
    };
    // A backup can take hours, so another task saves the records meanwhile.
    let (pause, follower, mut task) = (
        args.records_every.min(every),
        keeper.clone(),
        JoinSet::new(),
    );
    task.spawn(async move {
        loop {
            follower.tell(follower.follow().await);
            sleep(pause).await;
        }
    });
    let (mut next_try, mut next_early, mut next_renewal) =
        (Instant::now(), Instant::now(), Instant::now());
    loop {
        if Instant::now() >= next_renewal {
            renew_if_enrolled(session).await;
            next_renewal = Instant::now() + RENEWAL_LOOK_INTERVAL;
        }
        let last = keeper
            .last
            .lock()
            .await
            .as_ref()
            .map(|it| (it.taken, it.lacks_material));
        let (taken, lacks_material) = last.unwrap_or_default();
        let (now, taken) = (Instant::now(), taken.filter(|it| it.elapsed() < every));
        if taken.is_none() && now >= next_try {
            keeper.tell(keeper.back_up(None).await);
            next_try = Instant::now() + pause;
        } else if taken.is_some()
            && !args.no_early_backups
            && now >= next_early
            && (lacks_material || keeper.is_version_missing().await)
        {
            keeper.tell(keeper.back_up(taken).await);
            // Early backups take a quarter of the time at most.
            next_early = now + EARLY_BACKUPS_APART.max(4 * now.elapsed());
        }
        sleep(pause.min(BACKUP_LOOK_INTERVAL)).await;
    }
}

impl Keeper {
    /// No failure ends a schedule: it must go on keeping checkpoints.
    fn tell(&self, ended: Result<(), CliError>) {
        if let Err(error) = ended {
            self.output.error(&error);
        }
    }

    fn trust(&self) -> Trust {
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

    fn repository(&self) -> Result<Option<Repository>, BackupError> {
        self.args
            .to
            .as_ref()
            .map(|it| Repository::create(it, &self.args.recipients))
            .transpose()
    }

    /// Faster than the records, but blind to what the backups of others have. The follower reports errors.
    async fn is_version_missing(&self) -> bool {
        let status = self
            .client
            .cluster_status(v1::ClusterStatusRequest::default())
            .await;
        status.is_ok_and(|it| it.recovery.is_some_and(|it| it.versions_without_backup > 0))
    }

    /// Keeps the newest checkpoint, and saves the records up to it.
    async fn follow(&self) -> Result<(), CliError> {
        let mut last = self.last.lock().await;
        let (size, signed) = self.newest().await?;
        // This comes first, so that a restore knows if the records never reached the repository.
        let kept = self.keep_checkpoint(&signed.checkpoint).await;
        if last.is_none() && kept.is_ok() {
            *last = self.resume(size).await?;
        }
        kept.and(self.save_records(last.as_mut(), size, signed).await)
    }

    /// After a start, the records go on where the repository ends, because the cluster may refuse a new backup for days.
    async fn resume(&self, log_size: u64) -> Result<Option<Last>, CliError> {
        let end = self
            .repository()?
            .map(|it| it.end(&self.trust(), log_size))
            .transpose()?;
        let Some((name, size)) = end.flatten() else {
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
    async fn back_up(&self, regular: Option<Instant>) -> Result<(), CliError> {
        let taken = regular.or(Some(Instant::now()));
        let Deposited {
            name,
            place,
            bytes,
            manifest,
            verified,
            sequel,
        } = Box::pin(self.deposit()).await?;
        self.trust.lock().follow(&verified.succession);
        let (log, mut shown) = (verified.state.audit().clone(), describe(&place, &verified));
        shown["bytes_written"] = bytes.into();
        self.tell(self.output.print(|| text(&shown), || shown.clone()));
        let (size, is_early) = (log.size(), regular.is_some());
        let new = Last {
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
            replaced = self.last.lock().await.replace(new);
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
            && let Err(error) = self.save_confirmation(sequel, size).await
        {
            self.output.note(&format!(
                "note: the backup is whole, but a restore will miss the records after it: {error}"
            ));
        }
        self.thin_out(&name, is_early, replaced)
    }

    fn thin_out(
        &self,
        newest: &str,
        is_early: bool,
        replaced: Option<Last>,
    ) -> Result<(), CliError> {
        let Some(repository) = self.repository()? else {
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
        let (trust, mut held_max, mut attempts) = (self.trust(), u64::MAX, 0);
        loop {
            let mut deposit = match &self.repository()? {
                Some(repository) => Deposit::in_repository(repository, &trust)?,
                None => Deposit::as_file(
                    self.args.out.as_deref().unwrap_or_default(),
                    &self.args.recipients,
                    &trust,
                )?,
            };
            let request = v1::TakeBackupRequest {
                request_id: Vec::new(),
                segments_held: deposit.segments_held().min(held_max),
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
        last: Option<&mut Last>,
        size: u64,
        signed: v1::BackupPiece,
    ) -> Result<(), CliError> {
        let (Some(repository), Some(last)) = (self.repository()?, last) else {
            return Ok(());
        };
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
