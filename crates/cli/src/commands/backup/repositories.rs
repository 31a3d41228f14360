//! `conclave backup list` and `conclave backup give-up`.

use super::identity::OpeningArgs;
use crate::error::CliError;
use crate::output::one_line;
use crate::session::Session;
use clap::Args;
use conclave_admin::backup::give_up;
use conclave_admin::backup::list::{self, Health, Listed};
use conclave_admin::table;
use serde_json::json;

pub(crate) const LIST_HELP: &str = "\
Example:
  conclave backup list /mnt/backups/kms

The command verifies each backup. A restore takes the last one. If the cluster answers, the list also says whether custodians still \
have the shares.";

pub(crate) const GIVE_UP_HELP: &str = "\
Example:
  conclave backup give-up /mnt/old-server/kms

Status judges each repository that a schedule has written, and custodians keep old shares for it. This command ends both, and changes no \
file. A job that still reaches the repository brings it back. A job that has lost it begins a new one in its place. You need the \
permission `members`.";

#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    /// The repository: a directory or `s3://BUCKET/PREFIX`
    place: String,
    #[command(flatten)]
    opening: OpeningArgs,
}

#[derive(Debug, Args)]
pub(crate) struct GiveUpArgs {
    /// The repository: its path or URL, or its name or id from `conclave status`
    place: String,
    /// Do not ask
    #[arg(long)]
    yes: bool,
}

pub(crate) async fn list(args: ListArgs, session: &Session) -> Result<(), CliError> {
    let (share, key) = (args.opening.share.options(), args.opening.verifier_key);
    let all = list::run(&args.place, &share, key.as_deref(), session.context()).await?;
    let headings = ["BACKUP", "TAKEN", "KEYS", "SHARES", "HEALTH"];
    let text = || table::render(&headings, &all.iter().map(row).collect::<Vec<_>>());
    session.output.print(text, || json!({ "backups": all }))
}

pub(crate) async fn give_up(args: &GiveUpArgs, session: &Session) -> Result<(), CliError> {
    let given_up = give_up::run(&args.place, args.yes, session.context()).await?;
    let text = || format!("gave up {}", given_up.name);
    let id = hex::encode(&given_up.repository_id);
    (session.output).print(
        text,
        || json!({ "given_up": given_up.name, "repository_id": id }),
    )
}

fn row(listed: &Listed) -> Vec<String> {
    let problem = one_line(listed.problem.as_deref().unwrap_or_default());
    let health = match listed.health {
        Health::Good => "good".to_owned(),
        Health::Verified => "verified".to_owned(),
        Health::OldShares => "needs old shares".to_owned(),
        Health::SharesGone => "ITS SHARES ARE GONE".to_owned(),
        Health::RecordsMissing => format!("LATER RECORDS ARE MISSING: {problem}"),
        Health::Bad => format!("BAD: {problem}"),
    };
    let early = if listed.early { ", early" } else { "" };
    let backup = listed.backup.as_ref();
    let known = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
    vec![
        listed.name.clone(),
        known(backup.map(|backup| backup.taken.clone())),
        known(backup.map(|backup| backup.keys.to_string())),
        known(backup.and_then(|backup| backup.shares.clone())),
        health + early,
    ]
}
