//! `conclave custody ceremony`.

use super::status::ceremony_json;
use crate::commands::authority::AuthorityArgs;
use crate::error::CliError;
use crate::parse::principal;
use crate::session::Session;
use crate::waiting::WaitArgs;
use clap::Args;
use conclave_admin::custody::ceremony::{CeremonyOptions, lead};
use serde_json::json;
use std::path::PathBuf;

const HELP: &str = "\
Examples:
  conclave custody ceremony
  conclave custody ceremony --custodian alice,bob,carol --threshold 2

An administrator runs this, and it says whom it waits for. On the machine with the authority, it takes the custodians from the plan,
and admits nodes and people. When all custodians have joined, you compare fingerprints with each of them, by voice. Then each runs
`conclave custody attend`. The command ends with a record to print. If it is interrupted, run it again.";

#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub(crate) struct CeremonyArgs {
    /// A custodian; repeat the option, or put commas between the names [default: those of the plan]
    #[arg(long = "custodian", value_name = "NAME", value_delimiter = ',', value_parser = principal)]
    custodians: Vec<String>,
    /// How many custodians are needed to unseal a node [default: as planned, or else more than half]
    #[arg(long, value_name = "K", value_parser = clap::value_parser!(u32).range(2..=255))]
    threshold: Option<u32>,
    /// Where to write the record
    #[arg(long, value_name = "FILE", default_value = "ceremony.txt")]
    record: PathBuf,
    /// Do not ask whether the fingerprints are right
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    wait: WaitArgs,
    #[command(flatten)]
    authority: AuthorityArgs,
}

pub(crate) async fn run(args: CeremonyArgs, session: &Session) -> Result<(), CliError> {
    let options = CeremonyOptions {
        custodians: args.custodians,
        threshold: args.threshold,
        record: args.record,
        has_agreed: args.yes,
        wait: args.wait.wait,
        authority: args.authority.directory(),
    };
    let held = lead(session.context(), &options).await?;
    let text = || {
        format!(
            "{}\nPrint {}, and have it signed. Then make the first rule and the first key:\n  conclave access add 'allow {} user on demo'\n  \
             conclave key create demo/first\n  echo hello | conclave encrypt demo/first --base64",
            held.record,
            held.record_file.display(),
            held.administrator
        )
    };
    let mut shown = ceremony_json(&held.status);
    shown["audit_public_key"] = json!(held.verifier_key);
    shown["record"] = json!(held.record_file);
    session.output.print(text, || shown)
}
