//! `conclave cluster backup`.

use super::{ask_for_root, checkpoint, describe, page, text};

use crate::error::CliError;
use crate::limits::BACKUP_ATTEMPTS_MAX;
use crate::parse::{interval, recipient};
use crate::session::Session;
use clap::Args;
use conclave_backup::{BackupError, Deposit, Deposited, Repository, Trust, pieces_of_entries};
use conclave_client::{Client, v1};
use conclave_core::AuditTree;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::{Instant, sleep};

pub(crate) const HELP: &str = "\
Examples:
  conclave cluster backup --out monday.backup
  conclave cluster backup --to s3://backups/kms --every 1h --keep 48 --recipient age1… --checkpoint-out /mnt/other/checkpoint

A backup has all keys, wrapped, and the whole audit log. To restore it, you need the shares of the present custodians, the \
verifier key that `conclave audit root` prints, and a recent checkpoint. S3 is configured with AWS_ACCESS_KEY_ID, \
AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT. See docs/backup.md.";

#[derive(Debug, Args)]
pub(crate) struct TakeArgs {
    /// Write one new file that has everything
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

struct Keeper<'a> {
    args: &'a TakeArgs,
    session: &'a Session,
    client: Client,
    trust: Trust,

    last: Option<Last>,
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
    let mut keeper = Keeper {
        args,
        session,
        client,
        trust,
        last: None,
    };
    let Some(every) = args.every else {
        return keeper.back_up().await;
    };
    loop {
        keeper.follow().await;
        let taken = keeper.last.as_ref().and_then(|it| it.taken);
        if taken.is_none_or(|it| it.elapsed() >= every) {
            let ended = keeper.back_up().await;
            keeper.tell(ended);
        }
        sleep(args.records_every.min(every)).await;
    }
}

impl Keeper<'_> {
    /// No failure ends a schedule: it must go on keeping checkpoints.
    fn tell(&self, ended: Result<(), CliError>) {
        if let Err(error) = ended {
            self.session.output.error(&error);
        }
    }

    fn repository(&self) -> Result<Option<Repository>, BackupError> {
        self.args
            .to
            .as_ref()
            .map(|it| Repository::create(it, &self.args.recipients))
            .transpose()
    }

    async fn follow(&mut self) {
        let saved = async {
            let v1::RecordProofs {
                size, checkpoint, ..
            } = checkpoint::prove(&self.client, 0).await?;
            // This comes first, so that a restore knows if the records never reached the repository.
            self.tell(self.keep_checkpoint(&checkpoint).await);
            self.save_records(size, checkpoint).await
        };
        let saved = saved.await;
        self.tell(saved);
    }

    async fn keep_checkpoint(&self, new: &str) -> Result<(), CliError> {
        match &self.args.checkpoint_out {
            Some(path) => checkpoint::keep(path, &self.client, &self.trust, new).await,
            None => Ok(()),
        }
    }

    async fn back_up(&mut self) -> Result<(), CliError> {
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
        self.tell(self.session.output.print(|| text(&shown), || shown.clone()));
        let kept = self.keep_checkpoint(&manifest).await;

        // So the earlier backup and the records still reach the present if the new backup is damaged.
        let bridged = self.save_records(log.size(), manifest.clone()).await;
        self.tell(bridged);
        self.last = Some(Last {
            name: name.clone(),
            log,
            taken,
        });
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
                    .session
                    .output
                    .note(&format!("note: the backup begins again: {error}")),
                Err(error) => return Err(error),
            }
        }
    }

    async fn save_records(&mut self, size: u64, checkpoint: String) -> Result<(), CliError> {
        let (Some(repository), Some(last)) = (self.repository()?, &mut self.last) else {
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
