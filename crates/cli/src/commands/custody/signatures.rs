//! `conclave custody require-signatures`.

use super::nodes::{ask_all, status_json};
use super::sender::SendArgs;
use super::share::Mismatch;
use crate::error::CliError;
use crate::session::Session;
use crate::{fleet, output};
use clap::Args;
use conclave_client::v1;
use conclave_core::custody::require_signatures_digest;

const HELP: &str = "\
Example:
  conclave custody require-signatures

A cluster of `conclave custody ceremony` requires signatures from its first day. In any other, as many custodians as an unseal needs run
this command within ten minutes, with the shares that they have. From then on, a node gives keys to a region only if the custodians have
signed its link. The command also asks you about each node, and pins its key: your share then goes to no other node.
Nobody can undo this (manual: Custodians' signatures).";

const DONE: &str = "This cluster requires the custodians' signatures.";

/// Says what is open without them.
pub(crate) const NOT_REQUIRED: &str = "this cluster does not require the custodians' signatures, so a node's identity is enough to get its \
    keys. From level 4, the custodians run `conclave custody require-signatures`";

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
    let (mut sender, client) = (args.share.open(session).await?, session.custody_client()?);
    let mut voters = super::census::key_holders(&client, |node| node.votes).await?;
    voters.retain(|it| args.node.is_none_or(|id| id == it.id));
    voters.sort_by_key(|it| it.id);
    let answers = ask_all(&client, voters).await;
    let found = answers
        .into_iter()
        .find_map(|(node, it)| Some((node, it.ok()?)));
    let (node, mut status): (fleet::Node, _) = found.ok_or_else(|| CliError::NothingDone {
        problem: "the node does not answer, is not a voter, or is a tiebreaker".to_owned(),
        remedy: "agree with the other custodians on another --node",
    })?;
    Mismatch::check(&sender.share, &status)?;
    if status.requires_signatures {
        let members = sender.members().await?;
        sender.meet(members, |_| true).await?;
    } else {
        sender.pin_members().await?;
        let (share, recipient) = (&sender.share, sender.to(&node)?);
        let client = &recipient.client;
        let regions = client.get_regions(v1::GetRegionsRequest {}).await?.regions;
        let linked = regions
            .iter()
            .filter(|it| it.state() == v1::RegionState::Linked);
        let links: Vec<_> = linked.map(|it| it.decision.as_str()).collect();
        if !links.is_empty() {
            output::say(&output::printable(&format!(
                "You approve these links again:\n  {}\n",
                links.join("\n  ")
            )));
            super::recipients::agree(
                "Do the regions themselves show these fingerprints?",
                args.yes,
            )
            .await?;
        }
        let request = v1::SubmitShareRequest {
            handover_digest: require_signatures_digest((share.cluster, share.set.set_id), links)
                .to_vec(),
            ..Default::default()
        };
        status = recipient.submit(request).await?;
    }
    let text = || progress(node.id, &status);
    session.output.print(text, || status_json(&status))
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
