//! `conclave backup verify`, and what it shares with the commands that take backups and drill.

pub(super) mod drill;
pub(super) mod identity;
pub(super) mod repositories;
pub(super) mod take;

use crate::error::CliError;
use crate::session::Session;
use clap::{Args, Subcommand};
use conclave_admin::backup::verify;
use conclave_backup::Trust;
use serde_json::{Value, json};
use std::path::PathBuf;

#[derive(Debug, Subcommand)]
pub(crate) enum ReadCommand {
    /// Verify a backup: its signature, its audit log, and that every row loads
    #[command(after_help = "\
Get the verifier key from somebody whom you trust, and not from where the backup is. `conclave audit root` prints it.

Example:
  conclave backup verify monday.backup --verifier-key 'conclave.example/…+c74f20a3+ARpc…'")]
    Verify {
        #[command(flatten)]
        source: SourceArgs,
        /// The cluster's verifier key, its succession, or the record of its ceremony
        #[arg(long, value_name = "KEY", value_parser = conclave_backup::read_verifier_key)]
        verifier_key: String,
    },
    /// Write the identity that opens a repository which the cluster encrypts
    #[command(after_help = identity::HELP)]
    Identity(identity::IdentityArgs),
}

#[derive(Debug, Args)]
pub(crate) struct SourceArgs {
    /// A backup, or a repository (a directory or `s3://BUCKET/PREFIX`) for its newest backup
    place: String,
    /// The age identity that opens an encrypted backup. For the repository of a planned cluster, that of any custodian will do
    #[arg(long, value_name = "FILE")]
    identity: Option<PathBuf>,
}

pub(crate) async fn run(command: &ReadCommand, session: &Session) -> Result<(), CliError> {
    match command {
        ReadCommand::Verify {
            source,
            verifier_key,
        } => verify(source, Trust::new(verifier_key)?, session).await,
        ReadCommand::Identity(args) => identity::run(args, session).await,
    }
}

async fn verify(source: &SourceArgs, trust: Trust, session: &Session) -> Result<(), CliError> {
    let identity = source.identity.as_deref();
    let shown = json!(verify::run(&source.place, identity, trust, session.context()).await?);
    session.output.print(|| text(&shown), || shown.clone())
}

fn text(shown: &Value) -> String {
    let fields = [
        "verified",
        "cluster",
        "taken",
        "keys",
        "records",
        "later_records",
        "archived",
        "shares",
        "bytes_written",
    ];
    let lines = fields.into_iter().filter_map(|field| {
        let value = shown.get(field)?;
        Some(format!(
            "{:<15}{}\n",
            field.replace('_', " ") + ":",
            value
                .as_str()
                .map_or_else(|| value.to_string(), str::to_owned)
        ))
    });
    lines.collect()
}
