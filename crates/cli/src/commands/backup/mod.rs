//! `conclave backup verify`, and what it shares with the commands that take backups and drill.

mod checkpoint;
pub(super) mod drill;
pub(super) mod identity;
mod job;
mod keeper;
pub(super) mod take;
mod upkeep;

use super::custody::share::ShareArgs;
use crate::error::CliError;
use crate::session::Session;
use crate::show;
use clap::{Args, Subcommand};
use conclave_admin::audit::log::{ask_for_root, page};
use conclave_backup::{BackupError, Identity, Replay, Source, Trust, Verified};
use conclave_core::SetId;
use conclave_env::Clock as _;
use conclave_env::os::OsClock;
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

/// A verified backup, with the records that its repository has after it.
struct Opened {
    place: String,
    shown: Value,
    /// The shares that unseal the backup.
    set: Option<SetId>,
    replay: Replay,
}

impl SourceArgs {
    /// Without --identity, a custodian opens an encrypted repository by their profile, and others ask the cluster.
    async fn identity(&self, trust: &Trust, session: &Session) -> Result<Identity, CliError> {
        let given = Identity::read(self.identity.as_deref())?;
        if self.identity.is_some()
            || !Source::find(&self.place, given.clone(), trust)?.has_identity_files()
        {
            return Ok(given);
        }
        let (own, _) = ShareArgs::default().open_if_any(session).await?;
        if own.text().is_none() {
            return identity::ask_for_identity(session).await;
        }
        let source = Source::find(&self.place, own.clone(), trust)?;
        Ok(source.identity().without(&own))
    }

    fn open(&self, trust: Trust, identity: Identity) -> Result<Opened, BackupError> {
        let source = Source::find(&self.place, identity, &trust)?;
        let verified = Verified::backup(source.pieces(), &trust, &mut |_| Ok(()))?;
        let (place, size) = (source.place(), verified.state.audit().size());
        let (mut shown, set) = (
            describe(&place, &verified),
            verified.state.custody().map(|it| it.set),
        );
        let mut replay = Replay::new(verified, trust, OsClock.now());
        replay.read_own(&mut |_| Ok(()))?;
        replay.read_stored(&source, &mut |_| Ok(()))?;
        let report = replay.report();
        if !report.skipped.is_empty() || report.missing_records() > 0 {
            let why = report
                .skipped
                .first_key_value()
                .map_or("a file is missing".to_owned(), |(file, why)| {
                    format!("{file}: {why}")
                });
            return Err(BackupError::at(place)(format!(
                "the backup is whole, but not the later records ({why})"
            )));
        }
        shown["later_records"] = json!(replay.size() - size);
        shown["has_retired_key"] = json!(report.has_retired_key);
        Ok(Opened {
            place,
            shown,
            set,
            replay,
        })
    }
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
    let identity = source.identity(&trust, session).await?;
    let Opened { shown, .. } = source.open(trust, identity)?;
    if shown["has_retired_key"] == true {
        session.output.warning(
            "this backup is signed by a retired audit key. A thief of that key can make such a backup: prefer a newer one",
        );
    }
    session.output.print(|| text(&shown), || shown.clone())
}

fn describe(place: &str, Verified { state, index, .. }: &Verified) -> Value {
    let shares = state.custody().map(|it| {
        let names: Vec<_> = it.custodians.iter().map(|it| it.name.as_str()).collect();
        format!("{} of {} (set {})", it.threshold, names.join(", "), it.set)
    });
    json!({
        "verified": place,
        "cluster": state.cluster().unwrap_or_default().to_string(),
        "taken": show::time_ms(state.time().0),
        "index": index.0,
        "keys": state.keys().list("", None).count(),
        "records": state.audit().size(),
        "archived": state.archived().agreed().archived_records(),
        "shares": shares,
    })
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
