//! `conclave cluster backup`.

use super::{ask_for_root, checkpoint, describe, page, text};

use crate::error::CliError;
use crate::limits::BACKUP_ATTEMPTS_MAX;
use crate::output::Output;
use crate::parse::{interval, recipient};
use crate::session::Session;
use clap::Args;
use conclave_backup::{BackupError, Deposit, Deposited, Repository, Trust, pieces_of_entries};
use conclave_client::{Client, v1};
use conclave_core::AuditTree;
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

A backup has all keys, wrapped, and the audit log without its archived part. To restore it, you need the shares of the present \
custodians, the verifier key that `conclave audit root` prints, and a recent checkpoint. S3 is configured with AWS_ACCESS_KEY_ID, \
AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT. See docs/backup.md.";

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
    /// Delete all but this many backups [default: delete none]
    #[arg(long, value_name = "COUNT")]
    keep: Option<NonZeroUsize>,
    /// Replace this file with the newest signed checkpoint each time; keep it apart from the backups
    #[arg(long, value_name = "FILE")]
    checkpoint_out: Option<PathBuf>,
    /// Accept only backups that this verifier key signs [default: the key that the node names]
    #[arg(long, value_name = "KEY")]
    verifier_key: Option<String>,
}

struct Keeper {
    args: TakeArgs,
    output: Output,
    client: Client,
    trust: Trust,
    last: Mutex<Option<Last>>,
}

/// The last backup, and the audit log with the records that were saved after it.
struct Last {
    name: String,
    log: AuditTree,
    /// `None` if the next backup is due at once.
    taken: Option<Instant>,
}

pub(crate) async fn run(args: &TakeArgs, session: &Session) -> Result<(), CliError> {
    if let Some(out) = &args.out {
        if out.contains("://") {
            return Err(CliError::Usage {
                problem: "--out takes only a local file".to_owned(),
                remedy: "use --to for S3",
            });
        }
        if Path::new(out).exists() {
            return Err(CliError::Exists { path: out.into() });
        }
    }
    let client = session.client()?;
    let trust = match &args.verifier_key {
        Some(key) => Trust::new(key)?,
        None => ask_for_root(&client).await?.1,
    };
    let keeper = Arc::new(Keeper {
        args: args.clone(),
        output: session.output,
        client,
        trust,
        last: Mutex::default(),
    });
    let Some(every) = args.every else {
        return keeper.back_up().await;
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
    loop {
        let taken = keeper.last.lock().await.as_ref().and_then(|it| it.taken);
        if taken.is_none_or(|it| it.elapsed() >= every) {
            keeper.tell(keeper.back_up().await);
        }
        sleep(pause).await;
    }
}

impl Keeper {
    /// No failure ends a schedule: it must go on keeping checkpoints.
    fn tell(&self, ended: Result<(), CliError>) {
        if let Err(error) = ended {
            self.output.error(&error);
        }
    }

    fn repository(&self) -> Result<Option<Repository>, BackupError> {
        self.args
            .to
            .as_ref()
            .map(|it| Repository::create(it, &self.args.recipients))
            .transpose()
    }

    /// Keeps the newest checkpoint, and saves the records up to it.
    async fn follow(&self) -> Result<(), CliError> {
        let mut last = self.last.lock().await;
        let v1::RecordProofs {
            size, checkpoint, ..
        } = checkpoint::newest(&self.client).await?;
        // This comes first, so that a restore knows if the records never reached the repository.
        let kept = self.keep_checkpoint(&checkpoint).await;
        if last.is_none() && kept.is_ok() {
            *last = self.resume(size).await?;
        }
        kept.and(self.save_records(last.as_mut(), size, checkpoint).await)
    }

    /// After a start, the records go on where the repository ends, because the cluster may refuse a new backup for days.
    async fn resume(&self, log_size: u64) -> Result<Option<Last>, CliError> {
        let end = self
            .repository()?
            .map(|it| it.end(&self.trust, log_size))
            .transpose()?;
        let Some((name, size)) = end.flatten() else {
            return Ok(None);
        };
        Ok(Some(Last {
            name,
            log: checkpoint::log_at(&self.client, &self.trust, size).await?,
            taken: None,
        }))
    }

    async fn keep_checkpoint(&self, new: &str) -> Result<(), CliError> {
        match &self.args.checkpoint_out {
            Some(path) => checkpoint::keep(path, &self.client, &self.trust, new).await,
            None => Ok(()),
        }
    }

    async fn back_up(&self) -> Result<(), CliError> {
        let taken = Some(Instant::now());
        let Deposited {
            name,
            place,
            bytes,
            manifest,
            verified,
        } = Box::pin(self.deposit()).await?;
        let (log, mut shown) = (verified.state.audit().clone(), describe(&place, &verified));
        shown["bytes_written"] = bytes.into();
        self.tell(self.output.print(|| text(&shown), || shown.clone()));
        let kept = if self.args.every.is_some() {
            // First saves the records for the earlier backup, because the new one may be damaged later.
            self.tell(self.follow().await);
            *self.last.lock().await = Some(Last {
                name: name.clone(),
                log,
                taken,
            });
            self.follow().await
        } else {
            self.keep_checkpoint(&manifest).await
        };
        self.client
            .confirm_backup(v1::ConfirmBackupRequest {
                request_id: Vec::new(),
                manifest,
            })
            .await?;
        kept?;
        if let (Some(repository), Some(count)) = (self.repository()?, self.args.keep) {
            repository.keep(count.get(), &name, &self.trust)?;
        }
        Ok(())
    }

    async fn deposit(&self) -> Result<Deposited, CliError> {
        let (mut held_max, mut attempts) = (u64::MAX, 0);
        loop {
            let mut deposit = match &self.repository()? {
                Some(repository) => Deposit::in_repository(repository, &self.trust)?,
                None => Deposit::as_file(
                    self.args.out.as_deref().unwrap_or_default(),
                    &self.args.recipients,
                    &self.trust,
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
        checkpoint: String,
    ) -> Result<(), CliError> {
        let (Some(repository), Some(last)) = (self.repository()?, last) else {
            return Ok(());
        };
        let (mut trust, mut log, mut writer) =
            (self.trust.clone(), last.log.clone(), repository.writer()?);
        trust.add_checkpoint(&checkpoint)?;
        while log.size() < size {
            let entries = page(&self.client, log.size()..size).await?;
            for entry in &entries {
                log.append(&entry.leaf);
                // After these operations, the last backup has outdated shares or members. So the next backup is due at once.
                let is_outdated = |it: &str| ["CompleteHandover", "RestoreCluster"].contains(&it);
                last.taken.take_if(|_| {
                    entry
                        .record
                        .as_ref()
                        .is_some_and(|it| is_outdated(&it.operation))
                });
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
            writer.push(&v1::BackupPiece {
                checkpoint,
                ..Default::default()
            })?;
            repository.put_records(&last.name, size, writer)?;
            last.log = log;
        }
        Ok(())
    }
}
