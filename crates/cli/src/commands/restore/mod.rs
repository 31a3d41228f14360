//! `conclave backup restore`: plans a restore from a repository, writes its invitations, and leads it to the end (docs/adr/0073).

mod lead;
mod plan;
mod reading;

use super::authority::{AuthorityArgs, HsmArgs, InvitationArgs};
use super::backup::identity::OpeningArgs;
use crate::error::CliError;
use crate::parse::{host, key_name, principal};
use crate::session::Session;
use crate::waiting::WaitArgs;
use clap::Args;
use conclave_admin::place::{self, Place};
use conclave_pki::Ledger;
use std::path::PathBuf;

const HELP: &str = "\
Examples:
  conclave backup restore --from /mnt/backups/kms
  conclave backup restore --from s3://backups/kms --node kms4.example.net,kms5.example.net,kms6.example.net
  conclave backup restore --from /mnt/backups/kms --undo payments/cards

A custodian runs this, and needs nothing but their profile. The command verifies the newest backup, shows what is lost, and asks. Then it \
writes an invitation for each new node. If this machine does not have the cluster's authority, it makes a new one, and invites the \
administrators and the custodians, too. It ends when all nodes vote and are unsealed, and a new backup is stored. If it is interrupted, \
run it again. The manual (Disaster recovery) has all steps.";

#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub(crate) struct RestoreArgs {
    /// The repository: a directory or `s3://BUCKET/PREFIX`. The first new node reads it under the same name
    #[arg(long, value_name = "PLACE")]
    from: String,
    /// A new node; repeat the option, or put commas between the nodes [default: the names and addresses of the old voters]
    #[arg(long = "node", value_name = place::FORM, value_delimiter = ',', value_parser = Place::parse)]
    nodes: Vec<Place>,
    /// An administrator who gets an invitation [default: all who may change the rules on *]
    #[arg(long = "admin", value_name = "NAME", value_delimiter = ',', value_parser = principal)]
    admins: Vec<String>,
    /// Go back to before this key was last deactivated, compromised or destroyed. Later changes are left out
    #[arg(long, value_name = "KEY", value_parser = key_name, conflicts_with = "until")]
    undo: Option<String>,
    /// Go back to just before this audit record
    #[arg(long, value_name = "RECORD")]
    until: Option<u64>,
    /// A signed checkpoint that somebody has kept. It shows whether records are missing; repeat the option for several
    #[arg(long = "checkpoint", value_name = "FILE")]
    checkpoints: Vec<PathBuf>,
    /// Restore although keys are lost or records are missing. Try without this option first, and read the report
    #[arg(long)]
    accept_loss: bool,
    /// Ask neither whether to restore, nor whether you know the nodes that have used these invitations
    #[arg(long)]
    yes: bool,
    /// Give up the restore that is under way, and plan another
    #[arg(long)]
    again: bool,
    /// Where the new nodes keep their backups, or `none` [default: the same repository]
    #[arg(long, value_name = "PLACE")]
    backup_to: Option<String>,
    /// One more DNS name or IP address for the certificates of all nodes, such as that of a load balancer
    #[arg(long = "name", value_name = "HOST", value_parser = host, value_delimiter = ',')]
    names: Vec<String>,
    #[command(flatten)]
    hsm: HsmArgs,
    #[command(flatten)]
    opening: OpeningArgs,
    #[command(flatten)]
    invitations: InvitationArgs,
    #[command(flatten)]
    authority: AuthorityArgs,
    #[command(flatten)]
    wait: WaitArgs,
}

pub(crate) async fn run(args: RestoreArgs, session: &Session) -> Result<(), CliError> {
    let dir = args.authority.directory().path()?.to_owned();
    let ledger = Ledger::exists_in(&dir).then(|| Ledger::read(&dir));
    let ledger = ledger.transpose()?;
    let (authority, custodian) =
        if !args.again && ledger.as_ref().is_some_and(|it| it.restoring.is_some()) {
            let note = "going on with the restore that is planned. To plan another, add --again";
            session.output.note(note);
            let (_, custodian) = args
                .opening
                .share
                .options()
                .open_if_any(session.context())
                .await?;
            (
                args.authority.directory().open(session.context()).await?,
                custodian,
            )
        } else {
            let opener = args.opening.open(&args.from, session).await?;
            let planned = Box::pin(plan::plan(&args, (&opener, ledger), session)).await?;
            (planned, opener.custodian)
        };
    Box::pin(lead::lead(&args, authority, custodian, session)).await
}
