//! `conclave backup take`.

use super::text;
use crate::error::CliError;
use crate::output::Output;
use crate::parse::{interval, recipient};
use crate::session::Session;
use async_trait::async_trait;
use clap::Args;
use conclave_admin::Dialog;
use conclave_admin::backup::{Host, Options, Summary, TakeOver, take};
use conclave_backup::storage::{Location, Storage, machine_name};
use conclave_core::{ClusterId, TimeMs};
use conclave_env::Clock as _;
use conclave_env::os::{OsClock, OsEntropy};
use serde_json::json;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::UdpSocket;

pub(crate) const HELP: &str = "\
Examples:
  conclave backup take --out monday.backup
  conclave backup take --to s3://backups/kms --every 1h --keep 48 --encrypt --erase-after 2d

A schedule also takes a backup soon after a key was created, rotated or imported. It reads its newest backup back, and tells \
`conclave status` what is wrong.

A backup has all keys, wrapped, and the audit log without its archived part. To restore it, you need the shares of the present \
custodians. S3 is configured with AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT. See the manual (Backups).";

// The package's unit has a schedule, and the operator's options come after it.
#[derive(Debug, Args)]
#[command(args_override_self = true)]
#[expect(clippy::struct_excessive_bools, reason = "each is an option")]
pub(crate) struct TakeArgs {
    /// Write the backup into one new file, without a repository
    #[arg(long, value_name = "FILE", required_unless_present = "to", conflicts_with_all = ["to", "every", "keep", "records_every"])]
    out: Option<String>,
    /// Write into a repository, in which backups share the older audit log: a directory, or `s3://BUCKET/PREFIX`
    #[arg(long, value_name = "PLACE")]
    to: Option<String>,
    /// Encrypt to this age recipient; repeat the option for several
    #[arg(long = "recipient", value_name = "AGE1…", value_parser = recipient, value_delimiter = ',')]
    recipients: Vec<String>,
    /// Encrypt for the cluster's custodians: each of them can open the repository, with nothing but their own identity
    #[arg(long, conflicts_with = "out")]
    encrypt: bool,
    /// Erase a destroyed key from the older backups when this time has passed. Until then, a restore can undo the destruction
    #[arg(long, value_name = "TIME", value_parser = interval, conflicts_with = "out")]
    erase_after: Option<Duration>,
    /// Go on until interrupted, and take a backup this often: 15m, 6h, 1d
    #[arg(long, value_name = "TIME", value_parser = interval)]
    every: Option<Duration>,
    /// Between two backups, save the new audit records this often
    #[arg(long, value_name = "TIME", value_parser = interval, default_value = "1m", requires = "every")]
    records_every: Duration,
    /// Keep to --every, also after a key or a data key was created, rotated or imported
    #[arg(long, requires = "every")]
    no_early_backups: bool,
    /// Run this schedule on several machines: one of them works, and another takes over when it fails
    #[arg(long, requires = "every")]
    take_turns: bool,
    /// This machine also runs a node, so status warns if the repository is on its disk [default: find out by the nodes' addresses]
    #[arg(long, requires = "every")]
    beside_node: bool,
    /// Delete all but this many backups, and keep those that an undo needs for --erase-after [default: delete none]
    #[arg(long, value_name = "COUNT")]
    keep: Option<NonZeroUsize>,
    /// Replace this file with the newest signed checkpoint each time; keep it apart from the backups
    #[arg(long, value_name = "FILE")]
    checkpoint_out: Option<PathBuf>,
    /// Accept only backups that this verifier key or succession leads to [default: what the node names]
    #[arg(long, value_name = "KEY", value_parser = conclave_backup::read_verifier_key)]
    verifier_key: Option<String>,
    /// Take the repository over from the cluster that this one was restored from. Never in a rehearsal. With a value, only if the
    /// cluster is this incarnation
    #[arg(long, value_name = "INCARNATION", value_parser = take_over, num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "", conflicts_with = "out")]
    take_over: Option<TakeOver>,
}

struct ThisMachine(Output);

pub(crate) async fn run(args: TakeArgs, session: &Session) -> Result<(), CliError> {
    let options = Options {
        out: args.out,
        to: args.to,
        recipients: args.recipients,
        encrypt: args.encrypt,
        erase_after: args.erase_after,
        every: args.every,
        records_every: args.records_every,
        no_early_backups: args.no_early_backups,
        take_turns: args.take_turns,
        beside_node: args.beside_node,
        keep: args.keep,
        checkpoint_out: args.checkpoint_out,
        verifier_key: args.verifier_key,
        take_over: args.take_over,
    };
    let host = Arc::new(ThisMachine(session.output));
    take::run(options, host, &OsEntropy::new(), session.context()).await
}

fn take_over(text: &str) -> Result<TakeOver, &'static str> {
    let incarnation = hex::decode(text)
        .ok()
        .and_then(|bytes| ClusterId::from_slice(&bytes));
    let any = text.is_empty().then_some(TakeOver::Any);
    (incarnation.map(TakeOver::For).or(any))
        .ok_or("an incarnation has 32 hexadecimal digits: see `conclave status --output json`")
}

#[async_trait]
impl Host for ThisMachine {
    fn name(&self) -> String {
        machine_name()
    }

    /// A machine can listen only at its own addresses.
    async fn has_address(&self, host: &str) -> bool {
        UdpSocket::bind(format!("{host}:0")).await.is_ok()
    }

    fn storage(&self, location: &Location) -> std::io::Result<Arc<dyn Storage>> {
        location.open()
    }

    fn now(&self) -> TimeMs {
        OsClock.now()
    }

    fn dialog(&self) -> &dyn Dialog {
        &self.0
    }

    fn show(&self, backup: &Summary, bytes_written: u64) -> Result<(), CliError> {
        let mut shown = json!(backup);
        shown["bytes_written"] = json!(bytes_written);
        self.0.print(|| text(&shown), || shown.clone())
    }
}
