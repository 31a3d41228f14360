//! `conclave backup take`: its options, and its schedule.

use super::job::Task;
use super::keeper::Keeper;
use crate::error::CliError;
use crate::limits::{
    BACKUP_LOOK_INTERVAL, EARLY_BACKUPS_APART, RECORD_SAVES_PER_READ_BACK, RENEWAL_LOOK_INTERVAL,
};
use crate::parse::{interval, recipient};
use crate::session::Session;
use clap::Args;
use conclave_admin::renew::keep_current;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

pub(crate) const HELP: &str = "\
Examples:
  conclave backup take --out monday.backup
  conclave backup take --to s3://backups/kms --every 1h --keep 48 --encrypt --erase-after 2d

A schedule also takes a backup soon after a key was created, rotated or imported. It reads its newest backup back, and tells \
`conclave status` what is wrong.

A backup has all keys, wrapped, and the audit log without its archived part. To restore it, you need the shares of the present \
custodians. S3 is configured with AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT. See the manual (Backups).";

#[derive(Clone, Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is an option")]
pub(crate) struct TakeArgs {
    /// Write the backup into one new file, without a repository
    #[arg(long, value_name = "FILE", required_unless_present = "to", conflicts_with_all = ["to", "every", "keep", "records_every"])]
    pub(super) out: Option<String>,
    /// Write into a repository, in which backups share the older audit log: a directory, or `s3://BUCKET/PREFIX`
    #[arg(long, value_name = "PLACE")]
    pub(super) to: Option<String>,
    /// Encrypt to this age recipient; repeat the option for several
    #[arg(long = "recipient", value_name = "AGE1…", value_parser = recipient, value_delimiter = ',')]
    pub(super) recipients: Vec<String>,
    /// Encrypt for the cluster's custodians: each of them can open the repository, with nothing but their own identity
    #[arg(long, conflicts_with = "out")]
    pub(super) encrypt: bool,
    /// Erase a destroyed key from the older backups when this time has passed. Until then, a restore can undo the destruction
    #[arg(long, value_name = "TIME", value_parser = interval, conflicts_with = "out")]
    pub(super) erase_after: Option<Duration>,
    /// Go on until interrupted, and take a backup this often: 15m, 6h, 1d
    #[arg(long, value_name = "TIME", value_parser = interval)]
    pub(super) every: Option<Duration>,
    /// Between two backups, save the new audit records this often
    #[arg(long, value_name = "TIME", value_parser = interval, default_value = "1m", requires = "every")]
    records_every: Duration,
    /// Keep to --every, also after a key or a data key was created, rotated or imported
    #[arg(long, requires = "every")]
    no_early_backups: bool,
    /// Run this schedule on several machines: one of them works, and another takes over when it fails
    #[arg(long, requires = "every")]
    pub(super) take_turns: bool,
    /// This machine also runs a node, so status warns if the repository is on its disk [default: find out by the nodes' addresses]
    #[arg(long, requires = "every")]
    pub(super) beside_node: bool,
    /// Delete all but this many backups [default: delete none]
    #[arg(long, value_name = "COUNT")]
    pub(super) keep: Option<NonZeroUsize>,
    /// Replace this file with the newest signed checkpoint each time; keep it apart from the backups
    #[arg(long, value_name = "FILE")]
    pub(super) checkpoint_out: Option<PathBuf>,
    /// Accept only backups that this verifier key or succession leads to [default: what the node names]
    #[arg(long, value_name = "KEY", value_parser = conclave_backup::read_verifier_key)]
    pub(super) verifier_key: Option<String>,
}

/// When a schedule may next do each of its tasks.
struct Due {
    retry: Instant,
    early: Instant,
    read_back: Instant,
    /// Status shows a failed read-back until then, although a new backup has mended it.
    warns_until: Instant,
}

impl TakeArgs {
    /// The time between two saves of the records.
    pub(super) fn pause(&self) -> Duration {
        self.records_every.min(self.every.unwrap_or(Duration::MAX))
    }
}

pub(crate) async fn run(args: &TakeArgs, session: &Session) -> Result<(), CliError> {
    check(args)?;
    let keeper = Arc::new(Keeper::new(args, session).await?);
    let Some(every) = args.every else {
        return keeper.back_up(None).await;
    };
    keeper.job.look_for_node(&keeper.client).await;
    // A backup can take hours, so other tasks save the records and report meanwhile.
    let (pause, mut tasks) = (args.pause(), JoinSet::new());
    tasks.spawn(follow(keeper.clone(), pause));
    tasks.spawn(report(keeper.clone()));
    let (now, read_back) = (Instant::now(), pause * RECORD_SAVES_PER_READ_BACK);
    let (mut next_renewal, mut due) = (
        now,
        Due {
            retry: now,
            early: now,
            read_back: now + read_back,
            warns_until: now,
        },
    );
    loop {
        if Instant::now() >= next_renewal {
            keep_current(session.context()).await;
            next_renewal = Instant::now() + RENEWAL_LOOK_INTERVAL;
        }
        if keeper.job.may_work() {
            work(&keeper, every, &mut due).await;
            sleep(pause.min(BACKUP_LOOK_INTERVAL)).await;
        } else {
            keeper.stand_by().await;
            sleep(keeper.job.beat / 10).await;
        }
    }
}

async fn work(keeper: &Keeper, every: Duration, due: &mut Due) {
    let (taken, lacks_material) = keeper.last_taken().await;
    let (now, taken) = (Instant::now(), taken.filter(|it| it.elapsed() < every));
    let pause = keeper.args.pause();
    if taken.is_none() && now >= due.retry {
        keeper.tell(keeper.back_up(None).await);
        due.retry = Instant::now() + pause;
    } else if taken.is_some()
        && !keeper.args.no_early_backups
        && now >= due.early
        && (lacks_material || keeper.is_material_missing().await)
    {
        keeper.tell(keeper.back_up(taken).await);
        // Early backups take a quarter of the time at most.
        due.early = now + EARLY_BACKUPS_APART.max(4 * now.elapsed());
    } else if taken.is_some() && now >= due.read_back {
        let read = keeper.read_back().await;
        if read.is_err() {
            due.warns_until = now + every;
        }
        if read.is_err() || now >= due.warns_until {
            keeper.job.note(Task::ReadBack, read.as_ref().copied());
        }
        keeper.tell(read);
        due.read_back = now + (pause * RECORD_SAVES_PER_READ_BACK).max(10 * now.elapsed());
    }
}

/// A job without the turn only looks whether it could take over.
async fn follow(keeper: Arc<Keeper>, pause: Duration) {
    loop {
        if keeper.job.may_work() {
            let followed = keeper.follow().await;
            keeper.job.note(Task::Records, followed.as_ref().copied());
            keeper.tell(followed);
        } else {
            let place = keeper.args.to.as_deref().unwrap_or_default();
            keeper.tell(keeper.survey(place).map(drop));
            keeper.tell(keeper.job.report(&keeper.client).await.map_err(Into::into));
        }
        sleep(pause).await;
    }
}

/// The other tasks print the errors of a cluster that does not answer.
async fn report(keeper: Arc<Keeper>) {
    loop {
        let next = Instant::now() + keeper.job.beat;
        drop(keeper.job.report(&keeper.client).await);
        tokio::time::sleep_until(next).await;
    }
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
        None if args.erase_after.is_some() && !args.recipients.is_empty() && !args.encrypt => {
            Err(usage(
                "to erase a key from a backup, the command must open this backup".to_owned(),
                "add --encrypt: your recipients can still open the backups",
            ))
        }
        _ => conclave_crypto::check_recipients(&args.recipients)
            .map_err(|why| usage(why.to_string(), "change the options --recipient")),
    }
}
