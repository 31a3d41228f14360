//! `conclave custody keygen` and `join`.

use crate::error::CliError;
use crate::files;
use crate::session::Session;
use clap::Args;
use conclave_admin::custody::identity::{Lock, read_recipient, shown};
use conclave_admin::custody::recipients;
use serde_json::json;
use std::path::PathBuf;

const KEYGEN_HELP: &str = "\
Examples:
  conclave custody keygen --out identity.txt
  conclave custody keygen --out identity.txt --with-passphrase
  conclave custody keygen --out identity.txt --with-plugin yubikey-identity.txt

Then join with this identity: `conclave custody join --identity identity.txt`. The identity file
opens your share: keep the file where only you can read it, and keep a copy in another place. The
command prints the recipient of the identity, age1…. You can also use an identity that age-keygen
made.";

const JOIN_HELP: &str = "\
Example:
  conclave custody keygen --out identity.txt
  conclave custody join --identity identity.txt

Run this command with your own certificate, before the ceremony or after a handover has named you. Your share will be encrypted so
that only your identity opens it, and only you can submit the share. The identity stays with you:
only its recipient, age1…, is sent. If you lose the identity before the ceremony, join again with
another identity. If you lose it later, but before all custodians have confirmed, there must be
another ceremony too.";

#[derive(Debug, Args)]
#[command(after_help = KEYGEN_HELP)]
pub(crate) struct KeygenArgs {
    /// The new identity file
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// Use ML-KEM-768 with X25519. This needs nodes of 0.2.0, and age 1.3
    #[arg(long)]
    post_quantum: bool,
    #[command(flatten)]
    lock: LockArgs,
}

#[derive(Debug, Args)]
#[command(after_help = JOIN_HELP)]
#[group(required = true, multiple = false)]
pub(crate) struct JoinArgs {
    /// The recipient of your identity, age1…
    #[arg(long, value_name = "RECIPIENT")]
    recipient: Option<String>,
    /// Your identity file; only its recipient is sent
    #[arg(long, value_name = "FILE")]
    identity: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct LockArgs {
    /// Protect a custodian's new identity with a passphrase: typed, or from --passphrase-file
    #[arg(long)]
    with_passphrase: bool,
    /// Protect it with a hardware token: this file has the identity of its age plugin, AGE-PLUGIN-…
    #[arg(long, value_name = "FILE", conflicts_with = "with_passphrase")]
    with_plugin: Option<PathBuf>,
}

impl LockArgs {
    pub(crate) fn lock(&self) -> Lock {
        match &self.with_plugin {
            Some(path) => Lock::Plugin(path.clone()),
            None if self.with_passphrase => Lock::Passphrase,
            None => Lock::None,
        }
    }
}

pub(super) async fn keygen(args: &KeygenArgs, session: &Session) -> Result<(), CliError> {
    let (identity, recipient) = args
        .lock
        .lock()
        .generate(&session.output, args.post_quantum)
        .await?;
    files::write_new(&args.out, &identity)?;
    session
        .output
        .note(&format!("the identity is in {}", args.out.display()));
    session
        .output
        .print(|| recipient.clone(), || json!({ "recipient": recipient }))
}

pub(super) async fn join(args: JoinArgs, session: &Session) -> Result<(), CliError> {
    let recipient = match (args.recipient, args.identity) {
        (Some(recipient), _) => recipient,
        (None, Some(path)) => read_recipient(&session.output, &path).await?,
        (None, None) => unreachable!("clap asks for one of the two"),
    };
    recipients::join(session.context(), &recipient).await?;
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
