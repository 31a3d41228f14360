//! Makes a cluster require the custodians' signatures, if its ceremony has not done so.

use super::census::{ask_voters, no_such_voter};
use super::recipients::agree;
use super::sender::SendOptions;
use super::share::Mismatch;
use super::status::answered;
use crate::context::Context;
use crate::error::Error;
use conclave_client::v1;
use conclave_core::custody::require_signatures_digest;

/// Says what is open without them.
pub const NOT_REQUIRED: &str = "this cluster does not require the custodians' signatures, so a node's identity is enough to get its \
    keys. From level 4, the custodians run `conclave custody require-signatures`";

/// Pins all nodes, and gives the share to the voter `chosen`, or else to the first that answers. Asks about the links of regions, unless
/// the custodian `has_agreed`. Returns the voter's id and its status.
pub async fn require(
    context: Context<'_>,
    send: &SendOptions,
    chosen: Option<u64>,
    has_agreed: bool,
) -> Result<(u64, v1::CustodyStatus), Error> {
    let mut sender = send.open(context).await?;
    let answers = ask_voters(&sender.client, chosen).await?;
    let (node, status) = answered(&answers).next().ok_or_else(no_such_voter)?;
    Mismatch::check(&sender.share, status)?;
    if status.requires_signatures {
        let members = sender.members().await?;
        sender.meet(members, |_| true).await?;
        return Ok((node.id, status.clone()));
    }
    sender.pin_members().await?;
    let (share, recipient) = (&sender.share, sender.to(node)?);
    let regions = recipient
        .client
        .get_regions(v1::GetRegionsRequest {})
        .await?
        .regions;
    let linked = regions
        .iter()
        .filter(|region| region.state() == v1::RegionState::Linked);
    let links: Vec<_> = linked.map(|region| region.decision.as_str()).collect();
    if !links.is_empty() {
        let shown = format!("You approve these links again:\n  {}\n", links.join("\n  "));
        context.dialog.explain(&shown);
        let question = "Do the regions themselves show these fingerprints?";
        agree(context.dialog, question, has_agreed).await?;
    }
    let digest = require_signatures_digest((share.cluster, share.set.set_id), links);
    Ok((node.id, recipient.submit(Some(&digest)).await?))
}
