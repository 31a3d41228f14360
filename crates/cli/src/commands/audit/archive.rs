//! `conclave audit archive`.

use crate::error::CliError;
use crate::parse::{interval, verifier_key};
use crate::session::Session;
use clap::Args;
use conclave_admin::audit::archive::{Archiver, Growth};
use conclave_admin::audit::cosign::Witness;
use serde_json::json;
use std::time::Duration;

pub(super) const HELP: &str = "\
Examples:
  conclave audit archive --to /srv/audit
  conclave audit archive --to s3://audit/kms --every 1m --witness 'witness.example+5c1f20a3+BBpc…@http://witness.example:7380'

The archive is a log in the format C2SP tlog-tiles, so other tools can verify it, too. It has no addresses and no contexts. Only one
command at a time may write to it. The cluster needs an unsealed node. S3 is configured as for backups. See the manual (Audit log).";

#[derive(Debug, Args)]
pub(crate) struct ArchiveArgs {
    /// A directory, or `s3://BUCKET/PREFIX`
    #[arg(long, value_name = "PLACE")]
    to: String,
    /// Go on until interrupted, and add the new records this often: 1m, 1h
    #[arg(long, value_name = "TIME", value_parser = interval)]
    pub(super) every: Option<Duration>,
    /// Ask this witness to sign each checkpoint; repeat the option for several
    #[arg(long = "witness", value_name = "KEY@URL", value_parser = Witness::parse)]
    witnesses: Vec<Witness>,
    /// Accept only a log that this verifier key or succession leads to [default: what the node names]
    #[arg(long, value_name = "KEY", value_parser = verifier_key)]
    verifier_key: Option<String>,
}

pub(super) async fn run(args: &ArchiveArgs, session: &Session) -> Result<(), CliError> {
    let (to, key) = (&args.to, args.verifier_key.as_deref());
    let show = |Growth {
                    size,
                    added,
                    signed,
                }| {
        session.output.print(
            || {
                format!(
                    "{to} has {size} records, {added} of them new; witnesses that signed: {signed}"
                )
            },
            || json!({ "archive": to, "size": size, "added": added, "witnesses": signed }),
        )
    };
    let archiver = Archiver::new(to, &args.witnesses, key, session.context())?;
    archiver.run(args.every, show).await
}
