//! `conclave custody require-signatures`.

use super::sender::SendArgs;
use crate::error::CliError;
use crate::session::Session;
use crate::show::Json as _;
use clap::Args;
use conclave_admin::custody::signatures::require;
use conclave_client::v1;

const HELP: &str = "\
Example:
  conclave custody require-signatures

A cluster of `conclave custody ceremony` requires signatures from its first day. In any other, as many custodians as an unseal needs run
this command within ten minutes, with the shares that they have. From then on, a node gives keys to a region only if the custodians have
signed its link. The command also asks you about each node, and pins its key: your share then goes to no other node.
Nobody can undo this (manual: Custodians' signatures).";

const DONE: &str = "This cluster requires the custodians' signatures.";

#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub(crate) struct RequireArgs {
    #[command(flatten)]
    share: SendArgs,
    /// The id of the node that gets the shares [default: the voter with the lowest id that answers]
    #[arg(long, value_name = "ID")]
    node: Option<u64>,
    /// Do not ask whether you know the regions
    #[arg(long)]
    yes: bool,
}

pub(super) async fn run(args: &RequireArgs, session: &Session) -> Result<(), CliError> {
    let (node, status) = require(
        session.context(),
        &args.share.options(),
        args.node,
        args.yes,
    )
    .await?;
    let text = || progress(node, &status);
    session.output.print(text, || status.json())
}

fn progress(node: u64, status: &v1::CustodyStatus) -> String {
    if status.requires_signatures {
        return DONE.to_owned();
    }
    let attempt = status.requiring_signatures.clone();
    let names = attempt.unwrap_or_default().submitted_by;
    format!(
        "Node {node} has {} of {} shares ({}). The other custodians run this command within ten minutes.",
        names.len(),
        status.threshold,
        names.join(", ")
    )
}
