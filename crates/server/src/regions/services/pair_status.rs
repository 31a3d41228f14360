//! How the pair of this cluster is, its fence, and its split.

use crate::context::NodeContext;
use crate::time::timestamp;
use conclave_core::merge::Summary;
use conclave_core::regions::{Fence, Home, Proposal, Votes};
use conclave_core::{Feature, KeyringName, State, TimeMs};
use conclave_proto::v1::{self as wire, PairState, SharedKeyringState};
use std::sync::atomic::Ordering;

pub(super) fn pair_status(context: &NodeContext, state: &State) -> Option<wire::Pair> {
    let problem = context.links.announcing.lock().clone().unwrap_or_default();
    if let Some(proposal) = state.pair_proposal() {
        let shown = proposal_status(context, state, proposal);
        return Some(wire::Pair { problem, ..shown });
    }
    let (home, partner) = (state.regions().home()?, state.regions().partner()?);
    let shown = if !state.is_paired() {
        PairState::TakenOver
    } else if state.is_switching(state.time()) || partner.handover.is_some() {
        PairState::Switching
    } else {
        PairState::Paired
    };
    Some(wire::Pair {
        state: shown.into(),
        name: partner.own_name.to_string(),
        other_name: partner.name.to_string(),
        other_cluster_id: home.cluster.as_bytes().to_vec(),
        is_home: home.has_taken_over && state.regions().fence().is_none(),
        epoch: partner.epoch,
        merges_by_itself: state.has(Feature::Merges),
        problem,
        ..wire::Pair::default()
    })
}

/// The fingerprint is that of this node's own keys, because a forged row could have any offer.
fn proposal_status(context: &NodeContext, state: &State, proposal: &Proposal) -> wire::Pair {
    let Proposal { ours, theirs, .. } = proposal;
    let unsealed = context.unsealed();
    let offer =
        unsealed.and_then(|it| context.offer_to(state, &it, (ours.offer.home, proposal.salt)));
    let other = theirs.as_ref().map(|it| it.offer.region);
    let other = other.or(state.regions().home().map(|it: &Home| it.cluster));
    let (difference, partner) = (proposal.difference(), state.regions().partner());
    let approved = (theirs.as_ref().map(|it| it.offer.fingerprint()))
        .filter(|it| state.regions().partner_with(*it).is_some());
    wire::Pair {
        state: PairState::Proposed.into(),
        name: (theirs
            .as_ref()
            .map_or_default(|it| it.other_name.to_string())),
        other_name: ours.other_name.to_string(),
        other_cluster_id: other.unwrap_or_default().as_bytes().to_vec(),
        is_home: ours.is_home,
        epoch: ours.epoch,
        fingerprint: (offer.map_or_default(|(it, _)| it.fingerprint().to_string())),
        decision: proposal.decision().unwrap_or_default(),
        approvals_missing: if proposal.is_approved {
            0
        } else {
            missing(state, &proposal.votes)
        },
        joining_rules: proposal.joining_rules(),
        problem: String::new(),
        differences: difference.map_or_default(Summary::lines),
        difference_count: difference.map_or(0, |it| it.count),
        is_merge: difference.is_some(),
        approved_fingerprint: approved.map_or_default(|it| it.to_string()),
        merges_by_itself: partner.is_some() && state.has(Feature::Merges),
    }
}

pub(super) fn split_status(context: &NodeContext, state: &State) -> Option<wire::Split> {
    let (split, home) = (state.split()?, state.regions().home());
    let votes = state.regions().giving_up().cloned().unwrap_or_default();
    Some(wire::Split {
        awaited_sites: split.awaited.keys().map(ToString::to_string).collect(),
        keyrings: split.keyrings.keys().map(ToString::to_string).collect(),
        began_at: (split.at > TimeMs(0)).then(|| timestamp(split.at)),
        decision: state.giving_up().unwrap_or_default(),
        approvals_missing: missing(state, &votes),
        is_takeover: home.is_some_and(|it| !it.later.taken.is_empty()),
        is_confirmed: context.links.is_confirmed.load(Ordering::Relaxed),
        problem: context.links.announcing.lock().clone().unwrap_or_default(),
    })
}

/// A fenced cluster is shown like a region that keeps its keys, so its custodians take over in the same way.
pub(super) fn fence_status(state: &State, fence: &Fence) -> wire::Home {
    let kept = |name: &KeyringName| wire::SharedKeyring {
        name: name.to_string(),
        state: SharedKeyringState::Kept.into(),
        ..wire::SharedKeyring::default()
    };
    wire::Home {
        cluster_id: fence.cluster().as_bytes().to_vec(),
        problem: format!("home is {}", fence.whereabouts()),
        keyrings: fence.keyrings.keys().map(kept).collect(),
        approvals_missing: missing(state, &fence.votes),
        since_revision: fence.since.0,
        has_fenced: true,
        ..wire::Home::default()
    }
}

pub(super) fn missing(state: &State, votes: &Votes) -> u32 {
    let missing = state
        .custody()
        .map_or(0, |it| votes.missing(it, state.time()));
    missing.try_into().unwrap_or(u32::MAX)
}
