//! `conclave backup identity`, and the options that open a repository.

use crate::commands::custody::share::ShareArgs;
use crate::error::CliError;
use crate::session::Session;
use clap::Args;
use conclave_admin::backup::identity::Opener;
use serde_json::json;
use std::path::PathBuf;

pub(crate) const HELP: &str = "\
Examples:
  conclave backup identity /mnt/backups/kms --out backup.identity

A custodian needs only the repository for this. Anybody else needs a running cluster, and the permissions `backup` and `audit`. The file \
opens the names and the personal data in the backups, but no key. Give it to --identity, or to `age --decrypt --identity`.";

#[derive(Debug, Args)]
pub(crate) struct IdentityArgs {
    /// The repository: a directory, or `s3://BUCKET/PREFIX`
    place: String,
    /// The new file
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    #[command(flatten)]
    opening: OpeningArgs,
}

/// What opens a repository, and what shows that its backups are true.
#[derive(Debug, Args)]
pub(crate) struct OpeningArgs {
    #[command(flatten)]
    pub(crate) share: ShareArgs,
    /// The cluster's verifier key, its succession, or the record of its ceremony [default: the key beside your share]
    #[arg(long, value_name = "KEY", value_parser = conclave_backup::read_verifier_key)]
    pub(crate) verifier_key: Option<String>,
}

pub(crate) async fn run(args: &IdentityArgs, session: &Session) -> Result<(), CliError> {
    let (share, key) = (
        args.opening.share.options(),
        args.opening.verifier_key.as_deref(),
    );
    let opener = Opener::new(&args.place, &share, key, session.context()).await?;
    opener.save(&args.place, &args.out)?;
    let said = || format!("{} opens the backups. Keep it secret.", args.out.display());
    session.output.print(said, || json!({ "file": args.out }))
}
