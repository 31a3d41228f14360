//! `conclave authority invite` and `admit`.

use super::options::{AuthorityArgs, HsmArgs, InvitationArgs};
use crate::error::CliError;
use crate::parse::{interval, principal_name};
use crate::session::Session;
use clap::{ArgGroup, Args};
use conclave_admin::authority::admit;
use conclave_admin::authority::invite::{self, Guest};
use conclave_admin::text::time_ms;
use conclave_core::PrincipalName;
use serde_json::json;
use std::path::PathBuf;
use std::time::Duration;

const INVITE_HELP: &str = "\
Examples:
  conclave authority invite billing-app
  conclave authority invite dave --custodian
  conclave cluster replace kms2 --with kms4 --api kms4:7101 --peer kms4:7201 --out kms4.join
  conclave authority invite --join-file kms4.join

The invitee runs `conclave enrol FILE`, or on a node `conclaved-setup enrol FILE`. Then run `conclave authority admit`. A new
invitation withdraws the earlier ones of the same name. An invitation gives no rights: add rules with `conclave access add`.";

#[derive(Debug, Args)]
#[command(after_help = INVITE_HELP, group = ArgGroup::new("invitee").required(true))]
pub(crate) struct InviteArgs {
    /// A principal
    #[arg(value_name = "NAME", group = "invitee", value_parser = principal_name, conflicts_with_all = ["hsm", "token", "auto_unseal"])]
    principal: Option<PrincipalName>,
    /// The principal also gets an identity for a share, and registers it
    #[arg(long, requires = "principal")]
    custodian: bool,
    /// One of the planned nodes, whose invitation is lost or has expired
    #[arg(long, value_name = "NAME", group = "invitee")]
    node: Option<String>,
    /// A later node: the file of `conclave cluster add` or `replace`
    #[arg(long, value_name = "FILE", group = "invitee")]
    join_file: Option<PathBuf>,
    #[command(flatten)]
    hsm: HsmArgs,
    #[command(flatten)]
    invitation: InvitationArgs,
    #[command(flatten)]
    authority: AuthorityArgs,
}

const ADMIT_HELP: &str = "\
Examples:
  conclave authority admit
  conclave authority admit --wait 1h

An invitee's `enrol` leaves a request on the nodes. This command fetches the requests, issues the certificates, and leaves them on
the nodes. It also gives each node the newest revocation list and certificate, so run it after a node was down.";

#[derive(Debug, Args)]
#[command(after_help = ADMIT_HELP)]
pub(crate) struct AdmitArgs {
    /// Go on for this long, or until all invitations are used: 30s, 10m, 8h
    #[arg(long, value_name = "TIME", value_parser = interval)]
    wait: Option<Duration>,
    #[command(flatten)]
    authority: AuthorityArgs,
}

pub(crate) async fn invite(args: InviteArgs, session: &Session) -> Result<(), CliError> {
    let guest = match (args.principal, args.join_file) {
        (Some(name), _) if args.custodian => Guest::Custodian(name),
        (Some(name), _) => Guest::Principal(name),
        (None, Some(path)) => Guest::from_join_file(&path)?,
        (None, None) => Guest::Founder(args.node.expect("clap requires an invitee")),
    };
    let (hsm, terms) = (args.hsm.choice(), args.invitation.terms());
    let (dir, context) = (args.authority.directory(), session.context());
    let (invitation, path) = invite::invite(guest, &hsm, &terms, &dir, context).await?;
    let (name, certificate) = (invitation.terms.invitee.name(), &invitation.certificate);
    let text = || {
        format!(
            "{} works once, until {}. Hand it to {name}, and keep it secret.\nWhat to do next: after {name} has run `enrol`, run \
             `conclave authority admit`.",
            path.display(),
            certificate.end_text()
        )
    };
    let json =
        || json!({ "name": name, "file": path, "expires_at": time_ms(certificate.ends().0) });
    session.output.print(text, json)
}

pub(crate) async fn admit(args: &AdmitArgs, session: &Session) -> Result<(), CliError> {
    let done = admit::admit(args.wait, &args.authority.directory(), session.context()).await?;
    let text = || match done.invited.as_slice() {
        [] => "No invitation of a principal is open.".to_owned(),
        invited => format!("Invited, and not enrolled yet: {}.", invited.join(", ")),
    };
    let json = || json!({ "events": done.events, "invited": done.invited });
    session.output.print(text, json)?;
    done.delivery
}
