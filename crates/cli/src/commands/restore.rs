//! `conclave backup restore`.

use super::authority::{AuthorityArgs, HsmArgs, InvitationArgs};
use super::backup::identity::OpeningArgs;
use crate::error::CliError;
use crate::parse::{host, key_name, principal_name};
use crate::session::Session;
use crate::waiting::WaitArgs;
use clap::Args;
use conclave_admin::place::{self, Place};
use conclave_admin::restore::Restore;
use conclave_core::PrincipalName;
use conclave_env::os::OsEntropy;
use serde_json::json;
use std::path::PathBuf;

const HELP: &str = "\
Examples:
  conclave backup restore --from /mnt/backups/kms --take-over
  conclave backup restore --from s3://backups/kms --take-over --node kms4.example.net,kms5.example.net,kms6.example.net
  conclave backup restore --from /mnt/backups/kms --take-over --undo payments/cards

A custodian runs this, and needs nothing but their profile. The command verifies the newest backup, shows what is lost, and asks. Then it \
writes an invitation for each new node. If this machine does not have the cluster's authority, it makes a new one, and invites the \
administrators and the custodians, too. It ends when all nodes vote and are unsealed, and a new backup is stored. Without --take-over, \
the new nodes write nothing into the old cluster's repository. If it is interrupted, \
run it again. The manual (Disaster recovery) has all steps.";

#[derive(Debug, Args)]
#[command(after_help = HELP)]
#[expect(clippy::struct_excessive_bools, reason = "each is an option")]
pub(crate) struct RestoreArgs {
    /// The repository: a directory or `s3://BUCKET/PREFIX`. The first new node reads it under the same name
    #[arg(long, value_name = "PLACE")]
    from: String,
    /// A new node; repeat the option, or put commas between the nodes [default: the names and addresses of the old voters]
    #[arg(long = "node", value_name = place::FORM, value_delimiter = ',', value_parser = Place::parse)]
    nodes: Vec<Place>,
    /// An administrator who gets an invitation [default: all who may change the rules on *]
    #[arg(long = "admin", value_name = "NAME", value_delimiter = ',', value_parser = principal_name)]
    admins: Vec<PrincipalName>,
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
    /// Let the new nodes write into the old cluster's repository, which that cluster then loses. Never in a rehearsal
    #[arg(long)]
    take_over: bool,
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
    let restore = Restore {
        from: args.from,
        nodes: args.nodes,
        admins: args.admins,
        undo: args.undo,
        until: args.until,
        checkpoints: args.checkpoints,
        accepts_loss: args.accept_loss,
        has_agreed: args.yes,
        again: args.again,
        backup_to: args.backup_to,
        takes_over: args.take_over,
        hosts: args.names,
        hsm: args.hsm.choice(),
        share: args.opening.share.options(),
        verifier_key: args.opening.verifier_key,
        invitations: args.invitations.terms(),
        authority: args.authority.directory(),
        wait: args.wait.wait,
    };
    let done = restore.run(&OsEntropy::new(), session.context()).await?;
    let text = || {
        let late = (!done.invited.is_empty()).then(|| {
            format!("\nInvited, and not enrolled yet: {}. After their `conclave enrol`, run `conclave authority admit`.", done.invited.join(", "))
        });
        format!(
            "The cluster is restored: {} nodes vote, and are unsealed. If the report has listed changes to repeat, make them now.{}\n\
             The authority is in {}. If it is new, hand it to an administrator, and give each program a new invitation.",
            done.endpoints.len(),
            late.unwrap_or_default(),
            done.authority.display()
        )
    };
    session.output.print(text, || json!(done))
}
