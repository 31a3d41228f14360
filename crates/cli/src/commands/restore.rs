//! `conclave backup restore`.

use super::authority::{AuthorityArgs, HsmArgs, InvitationArgs};
use super::backup::identity::OpeningArgs;
use crate::error::CliError;
use crate::parse::{host, key_name, principal_name};
use crate::session::Session;
use crate::waiting::WaitArgs;
use clap::Args;
use conclave_admin::authority::Directory;
use conclave_admin::place::{self, Place};
use conclave_admin::restore::{self, Restore, Restored};
use conclave_core::PrincipalName;
use conclave_env::os::OsEntropy;
use serde_json::json;
use std::path::PathBuf;

const HELP: &str = "\
Examples:
  conclave backup restore --from /mnt/backups/kms --take-over
  conclave backup restore --from s3://backups/kms --take-over --node kms4.example.net,kms5.example.net,kms6.example.net
  conclave backup restore --from /mnt/backups/kms --take-over --survivor kms3
  conclave backup restore --from /mnt/backups/kms --take-over --undo payments/cards
  conclave backup restore --from /mnt/backups/kms --practice --node spare1.example.net
  conclave backup restore --give-up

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
    #[arg(long, value_name = "PLACE", required_unless_present_any = ["show", "give_up", "survivor"])]
    from: Option<String>,
    /// Begin from this running node, whose cluster has lost its majority. Its machine becomes the first new node
    #[arg(long, value_name = "NODE", conflicts_with_all = ["undo", "until", "practice"])]
    survivor: Option<String>,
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
    /// Show the restore that is under way, and change nothing
    #[arg(long, conflicts_with_all = ["again", "give_up", "practice"])]
    show: bool,
    /// End the restore that is under way, so that the old nodes can serve again. Stop its new nodes first
    #[arg(long, conflicts_with_all = ["again", "practice"])]
    give_up: bool,
    /// Restore on spare machines while the cluster runs. This changes neither its repository, nor its authority, nor any profile
    #[arg(long, requires = "nodes", conflicts_with_all = ["authority", "backup_to", "take_over"])]
    practice: bool,
    /// Where the new nodes keep their backups, or `none` [default: the same repository]
    #[arg(long, value_name = "PLACE")]
    backup_to: Option<String>,
    /// Let the new nodes write into the old cluster's repository, which that cluster then loses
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
    if args.show {
        return show(&args.authority.directory(), session);
    }
    if args.give_up {
        return give_up(&args.authority.directory(), session).await;
    }
    let restore = Restore {
        from: args.from.unwrap_or_default(),
        survivor: args.survivor,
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
        is_practice: false,
        hosts: args.names,
        hsm: args.hsm.choice(),
        share: args.opening.share.options(),
        verifier_key: args.opening.verifier_key,
        invitations: args.invitations.terms(),
        authority: args.authority.directory(),
        wait: args.wait.wait,
    };
    let restore = if args.practice {
        restore.for_practice()
    } else {
        restore
    };
    let done = restore.run(&OsEntropy::new(), session.context()).await?;
    session.output.print(|| text(&done), || json!(done))
}

fn text(done: &Restored) -> String {
    let left: String = done
        .left
        .iter()
        .flat_map(|text| ["\nNOT DONE YET: ", text])
        .collect();
    let (count, authority) = (done.endpoints.len(), done.authority.display());
    if done.practice {
        return format!(
            "The practice has worked: {count} nodes vote, and are unsealed. A real restore would have lost {}.{left}\n\
             These nodes hold all keys. Stop them, destroy their disks, initialise their HSM tokens again, and delete the folder {}.",
            done.loss.as_deref().unwrap_or_default(),
            done.authority.parent().unwrap_or(&done.authority).display(),
        );
    }
    let late = (!done.invited.is_empty()).then(|| {
        format!("\nInvited, and not enrolled yet: {}. After their `conclave enrol`, run `conclave authority admit`.", done.invited.join(", "))
    });
    let old = (!done.survivors.is_empty()).then(|| {
        format!("\nOn {}, delete the data directory of the old node (manual: Two of three nodes are lost).", done.survivors.join(", "))
    });
    format!(
        "The cluster is restored: {count} nodes vote, and are unsealed. If the report has listed changes to repeat, make them now.{}{}\n\
         The authority is in {authority}. If it is new, hand it to an administrator, and give each program a new invitation.{left}",
        late.unwrap_or_default(),
        old.unwrap_or_default(),
    )
}

fn show(authority: &Directory, session: &Session) -> Result<(), CliError> {
    let shown = restore::show(authority)?;
    let none = || "No restore is under way on this machine.".to_owned();
    let text = || shown.as_ref().map_or_else(none, ToString::to_string);
    session.output.print(text, || json!({ "restore": shown }))
}

async fn give_up(authority: &Directory, session: &Session) -> Result<(), CliError> {
    let done = restore::give_up(authority, session.context()).await?;
    let text = || {
        let people = done.set_aside.as_ref().map_or_else(
            || "When the old nodes run, run `conclave authority admit`, so that they learn of later revocations. Each principal that has moved \
                to the new addresses runs `conclave renew --endpoint` with the old ones.".to_owned(),
            |dir| format!("Its authority is now in {}. Each principal that has enrolled with it needs a new invitation from the old authority.", dir.display()),
        );
        if !done.survivors.is_empty() {
            return format!(
                "The restore is given up. If you have enrolled a new node on {}, run `sudo conclaved-setup give-up` there, and keep that \
                 machine's disk and HSM token. Destroy the disks of the other new nodes, and initialise their tokens again.\n{people}",
                done.survivors.join(", ")
            );
        }
        format!(
            "The restore is given up. The old nodes can serve again. Destroy the disks of the new nodes, and initialise their HSM tokens again.\n{people}"
        )
    };
    session.output.print(text, || json!(done))
}
