//! `conclave custody join`.

use super::identity::{read_identity, shown};
use super::share::wrong;
use crate::error::CliError;
use crate::session::Session;
use clap::Args;
use conclave_client::v1;
use conclave_crypto::recipient_of;
use serde_json::json;
use std::path::PathBuf;

const HELP: &str = "\
Example:
  conclave custody keygen --out identity.txt
  conclave custody join --identity identity.txt

Run this command with your own certificate, before the ceremony or after a handover has named you. Your share will be encrypted so
that only your identity opens it, and only you can submit the share. The identity stays with you:
only its recipient, age1…, is sent. If you lose the identity before the ceremony, join again with
another identity. If you lose it later, but before all custodians have confirmed, there must be
another ceremony too.";

#[derive(Debug, Args)]
#[command(after_help = HELP)]
#[group(required = true, multiple = false)]
pub(crate) struct JoinArgs {
    /// The recipient of your identity, age1…
    #[arg(long, value_name = "RECIPIENT")]
    recipient: Option<String>,
    /// Your identity file; only its recipient is sent
    #[arg(long, value_name = "FILE")]
    identity: Option<PathBuf>,
}

pub(crate) async fn run(args: JoinArgs, session: &Session) -> Result<(), CliError> {
    let recipient = match (args.recipient, args.identity) {
        (Some(recipient), _) => recipient,
        (None, Some(path)) => recipient_of(&read_identity(&path).await?).map_err(wrong(&path))?,
        (None, None) => unreachable!("clap asks for one of the two"),
    };
    let request = v1::JoinRequest {
        recipient: recipient.clone(),
        ..v1::JoinRequest::default()
    };
    session.custody_client()?.custody_join(request).await?;
    super::recipients::remember_own(session, &recipient)?;
    let text = || {
        format!(
            "You can be a custodian now, with the recipient {}.\n\
             What to do next: tell the administrator. `conclave custody status` shows the next step.",
            shown(&recipient)
        )
    };
    session
        .output
        .print(text, || json!({ "recipient": recipient }))
}
