//! Lets a profile follow the members of its cluster.

use super::Collected;
use crate::error::CliError;
use crate::fleet::{self, Node};
use crate::output::Output;
use crate::profiles::Enrolled;
use conclave_client::{Client, v1};
use conclave_env::{Clock as _, os::OsClock};

/// Adds the voters that answer, and drops the endpoints that have left. Most endpoints must say so, or one hostile node could become
/// the only one. A profile with another address, such as that of a load balancer, stays as it is.
pub(super) async fn follow(
    profile: &Enrolled,
    collected: &Collected,
    output: Output,
) -> Result<(), CliError> {
    let lists = || {
        collected
            .answers
            .iter()
            .map(|(.., it)| fleet::running(&it.members))
    };
    let names = |answer: &v1::CollectCertificateResponse, address: &str| {
        fleet::running(&answer.members)
            .iter()
            .any(|it| it.address == address)
    };
    let is_listed = |endpoint: &str| collected.answers.iter().any(|(.., it)| names(it, endpoint));
    if !collected
        .answers
        .iter()
        .all(|(endpoint, ..)| is_listed(endpoint))
    {
        return Ok(());
    }
    let before = profile.endpoints();
    let is_member = |address: &str| collected.most_say(|it| names(it, address));
    let is_new = |it: &Node| {
        it.votes && !it.is_tiebreaker && is_member(&it.address) && !before.contains(&it.address)
    };
    let new = lists().flatten().filter(is_new).collect();
    let ask = |node: Client| async move { node.members(v1::MembersRequest {}).await };
    let mut endpoints = before.clone();
    endpoints.retain(|address| !collected.most_say(|it| !names(it, address)));
    for (node, answer) in fleet::ask_each(&collected.client, new, ask).await {
        if answer.is_ok() && !endpoints.contains(&node.address) {
            endpoints.push(node.address);
        }
    }
    if endpoints != before && !endpoints.is_empty() {
        profile.follow(&endpoints, OsClock.now())?;
        output.note(&format!(
            "note: the members have changed, so your profile now calls {}",
            endpoints.join(", ")
        ));
    }
    Ok(())
}
