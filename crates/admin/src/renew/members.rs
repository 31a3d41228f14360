//! Lets a profile follow the members of its cluster.

use super::collected::Collected;
use crate::fleet::{self, Node};
use crate::profiles::Enrolled;
use crate::{Context, Error};
use conclave_client::{Client, v1};

/// Adds the voters that answer, and drops the endpoints that have left. Most endpoints must say so, or one hostile node could become
/// the only one. A profile with another address, such as that of a load balancer, stays as it is.
pub(super) async fn follow(
    profile: &Enrolled,
    collected: &Collected,
    context: Context<'_>,
) -> Result<(), Error> {
    let members = |answer: &v1::CollectCertificateResponse| fleet::running(&answer.members);
    let lists = |answer: &v1::CollectCertificateResponse, address: &str| {
        members(answer).iter().any(|node| node.address == address)
    };
    let is_listed = |endpoint: &str| collected.answers().any(|answer| lists(answer, endpoint));
    if !(collected.replies.iter()).all(|reply| is_listed(&reply.endpoint)) {
        return Ok(());
    }
    let before = profile.endpoints();
    let is_new = |node: &Node| {
        let is_member = collected.most_say(|answer| lists(answer, &node.address));
        node.votes && !node.is_tiebreaker && is_member && !before.contains(&node.address)
    };
    let new = collected.answers().flat_map(members).filter(is_new);
    let ask = |node: Client| async move { node.members(v1::MembersRequest {}).await };
    let mut endpoints = before.clone();
    endpoints.retain(|address| !collected.most_say(|answer| !lists(answer, address)));
    for (node, answer) in fleet::ask_each(&collected.client, new.collect(), ask).await {
        if answer.is_ok() && !endpoints.contains(&node.address) {
            endpoints.push(node.address);
        }
    }
    if endpoints != before && !endpoints.is_empty() {
        profile.follow(&endpoints, context.clock.now())?;
        context.dialog.note(&format!(
            "note: the members have changed, so your profile now calls {}",
            endpoints.join(", ")
        ));
    }
    Ok(())
}
