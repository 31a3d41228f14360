//! `conclave custody keygen`.

use super::identity::LockArgs;
use crate::error::CliError;
use crate::files;
use crate::session::Session;
use clap::Args;
use serde_json::json;
use std::path::PathBuf;

const HELP: &str = "\
Examples:
  conclave custody keygen --out identity.txt
  conclave custody keygen --out identity.txt --with-passphrase
  conclave custody keygen --out identity.txt --with-plugin yubikey-identity.txt

Then join with this identity: `conclave custody join --identity identity.txt`. The identity file
opens your share: keep the file where only you can read it, and keep a copy in another place. The
command prints the recipient of the identity, age1…. You can also use an identity that age-keygen
made.";

#[derive(Debug, Args)]
#[command(after_help = HELP)]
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

pub(crate) async fn run(args: &KeygenArgs, session: &Session) -> Result<(), CliError> {
    let (identity, recipient) = args.lock.generate(args.post_quantum).await?;
    files::write_new(&args.out, &identity)?;
    session
        .output
        .note(&format!("the identity is in {}", args.out.display()));
    session
        .output
        .print(|| recipient.clone(), || json!({ "recipient": recipient }))
}
