//! `conclave enrol`.

use super::authority::AuthorityArgs;
use super::custody::LockArgs;
use crate::connection;
use crate::error::CliError;
use crate::session::Session;
use crate::waiting::WaitArgs;
use clap::Args;
use conclave_admin::Profile as _;
use conclave_admin::enrol::{Enrolment, Outcome};
use conclave_pki::{Invitation, fingerprint};
use serde_json::json;
use std::path::PathBuf;

const HELP: &str = "\
Examples:
  conclave enrol alice.invitation
  conclave enrol alice.invitation --profile production

Makes your key on this machine, leaves a request on the nodes, and waits until the holder of the authority admits it. A custodian also
gets an identity for their share. All files go to ~/.config/conclave/profiles/NAME, and your first profile becomes the default. If
the command is interrupted, run it again.";

#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub(crate) struct EnrolArgs {
    /// Your invitation, or - for standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// As a custodian, make the identity with ML-KEM-768 and X25519
    #[arg(long)]
    post_quantum: bool,
    #[command(flatten)]
    lock: LockArgs,
    #[command(flatten)]
    wait: WaitArgs,
    #[command(flatten)]
    authority: AuthorityArgs,
}

pub(crate) async fn run(args: EnrolArgs, session: &Session) -> Result<(), CliError> {
    let invitation = Invitation::read(&args.file)?;
    let name = invitation.terms.invitee.name();
    let label = session.profile().unwrap_or(name);
    let enrolment = Enrolment {
        invitation: &invitation,
        label,
        profiles: &connection::profiles_file()?,
        is_label_in_file: connection::is_in_file(label)?,
        default: connection::default_name()?,
        post_quantum: args.post_quantum,
        lock: args.lock.lock(),
        authority: args.authority.directory(),
        wait: args.wait.wait,
    };
    let new = session.with_profile(Some(label));
    let Outcome {
        profile,
        recipient,
        is_late,
    } = enrolment.run(new.context()).await?;
    let default = session.with_profile(None).settings();
    let is_default = default.is_ok_and(|default| default.cert == profile.cert());
    let option = (!is_default).then(|| format!(" --profile {label}"));
    let option = option.unwrap_or_default();
    let next = match &recipient {
        Some(_) if is_late && profile.share().exists() => {
            format!("What to do next, if nodes are sealed: conclave custody attend{option}")
        }
        Some(_) if is_late => {
            format!("What to do next, when a rekey names you: conclave custody attend{option}")
        }
        Some(recipient) => format!(
            "Your fingerprint as a custodian is {}. Read it to the administrator.\nWhat to do next: conclave custody attend{option}",
            fingerprint(recipient.as_bytes())
        ),
        None => format!(
            "What to do next: conclave status{option}, or for a new cluster: conclave custody ceremony{option}"
        ),
    };
    let dir = profile.dir();
    let text = || {
        format!(
            "You are {name}. Your key and your profile are in {}. You can delete the invitation.\n{next}",
            dir.display()
        )
    };
    let json =
        || json!({ "principal": name, "profile": label, "directory": dir, "recipient": recipient });
    session.output.print(text, json)
}
