//! Shows a proposal to its requester and its approvers.

use crate::time::timestamp;
use conclave_core::proposal::Proposal;
use conclave_core::{ProposalId, Rule, State};
use conclave_proto::v1 as wire;
use std::collections::BTreeSet;

/// `page` stands for this node's console.
pub(super) fn shown(
    state: &State,
    id: ProposalId,
    proposal: &Proposal,
    page: &str,
) -> wire::Proposal {
    let signers: BTreeSet<_> = proposal
        .approvals
        .iter()
        .map(|(who, _)| who.to_string())
        .collect();
    wire::Proposal {
        proposal_id: id.0,
        statement: proposal.statement.clone(),
        expires_at: Some(timestamp(proposal.expires_at)),
        requester: proposal.requester.to_string(),
        key: proposal.key().map_or_default(ToString::to_string),
        only_signed_here: !signers.is_empty()
            && proposal
                .approvals
                .iter()
                .all(|(_, it)| it.page.as_deref() == Some(page)),
        needs_another_node: state.needs_another_page(proposal),
        key_use: key_use(state, proposal),
        approved_by: signers.into_iter().collect(),
        waits_for: state.unmet(proposal).map(Rule::to_string).collect(),
        void_because: state
            .check_open(proposal)
            .err()
            .map_or_default(|it| it.to_string()),
    }
}

/// For approvers, who must know what a change puts at risk.
fn key_use(state: &State, proposal: &Proposal) -> Option<wire::KeyUse> {
    let versions = state
        .keys()
        .view(state.keys().get(proposal.key()?)?)
        .versions;
    let used = versions.iter().filter(|it| it.usage.count > 0);
    Some(wire::KeyUse {
        items: versions
            .iter()
            .map(|it| it.usage.count)
            .fold(0, u64::saturating_add),
        last_used_at: used.map(|it| it.usage.last).max().map(timestamp),
        data_keys: versions.iter().map(|it| it.data_keys).sum(),
    })
}
