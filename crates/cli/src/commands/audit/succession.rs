//! `conclave audit succession`.

use crate::error::CliError;
use crate::parse::verifier_key;
use crate::session::Session;
use clap::Args;
use conclave_admin::audit::succession;
use conclave_backup::Trust;
use serde_json::json;

pub(super) const HELP: &str = "\
Every option --verifier-key takes the output, or the name of a file that has it. For a cluster that
does not require signatures, the output is its only verifier key. See the manual (Audit log).

Examples:
  conclave audit succession --verifier-key ceremony.txt > succession.txt
  conclave audit succession --verifier-key ceremony.txt --check succession.txt";

#[derive(Debug, Args)]
pub(crate) struct SuccessionArgs {
    /// What you trust already: the record of the ceremony, or an earlier succession [default: trust the node]
    #[arg(long, value_name = "KEY", value_parser = verifier_key)]
    verifier_key: Option<String>,
    /// Ask no node, but check this succession, which somebody gave you
    #[arg(long, value_name = "KEY", requires = "verifier_key", value_parser = verifier_key)]
    check: Option<String>,
}

pub(super) async fn run(args: SuccessionArgs, session: &Session) -> Result<(), CliError> {
    let offered = match args.check {
        Some(text) => Trust::new(&text)?,
        None => succession::ask(session.context()).await?,
    };
    let keys = offered.keys();
    if let Some(known) = &args.verifier_key {
        succession::check(known, keys, &session.output)?;
    }
    let text = keys.to_string();
    session.output.print(
        || text.trim_end().to_owned(),
        || json!({ "succession": text, "first_key": keys.first(), "verifier_key": keys.newest() }),
    )
}
