//! How the regions and the home of this cluster are, for `GetRegions`, for a node's status, and for metrics.

use super::pair_status::{fence_status, missing, pair_status, split_status};
use crate::context::NodeContext;
use crate::time::timestamp;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_core::regions::{Link, LinkState, Position, Share, ShareState, Votes};
use conclave_core::{KeyringName, RegionName, Revision, State};
use conclave_input::OFFER_PREFIX;
use conclave_proto::v1::{self as wire, RegionState, SharedKeyringState};
use std::sync::atomic::Ordering;

impl NodeContext {
    pub(crate) fn regions(&self, state: &State) -> wire::GetRegionsResponse {
        let links = state.regions().links().iter();
        wire::GetRegionsResponse {
            regions: links
                .map(|(name, link)| region_status(self, state, name, link))
                .collect(),
            home: home_status(self, state).filter(|it| !it.taken_over || !state.is_paired()),
            pair: pair_status(self, state),
            split: split_status(self, state),
        }
    }

    /// Everybody may see a node's status, so these name no keyring.
    pub(crate) fn region_warnings(&self, state: &State) -> Vec<String> {
        let wire::GetRegionsResponse {
            regions,
            home,
            pair,
            split,
        } = self.regions(state);
        let lacks_lease = |it: &wire::SharedKeyring| {
            it.state() == SharedKeyringState::Shared && it.lease_left_ms == 0
        };
        let of_regions = regions.iter().filter_map(|it| {
            let what = match it.state() {
                RegionState::Broken => "lost its link when this cluster was restored",
                RegionState::TakenOver => "has taken over",
                RegionState::Removed => "is removed, but has not said that it has erased its keys",
                RegionState::Linked if !it.kept_keyrings.is_empty() => {
                    "has keys that this cluster may lack"
                }
                RegionState::Linked if it.keyrings.iter().any(lacks_lease) => "has no lease",
                RegionState::Linked | RegionState::Proposed | RegionState::Unspecified => {
                    return None;
                }
            };
            Some(format!(
                "region {} {what}: see `conclave region status`",
                it.name
            ))
        });
        let of_home = home.and_then(|it| {
            if it.has_fenced {
                return Some("this cluster is fenced, and does not serve the keyrings that another has taken over: see `conclave region status`".to_owned());
            }
            if it
                .keyrings
                .iter()
                .any(|it| it.state() == SharedKeyringState::Kept)
            {
                return Some(
                    "this region keeps keys that its home may lack: see `conclave region status`"
                        .to_owned(),
                );
            }
            let is_cut_off = !it.problem.is_empty() || it.keyrings.iter().any(lacks_lease);
            is_cut_off.then(|| {
                "this region does not get its leases from home: see `conclave region status`"
                    .to_owned()
            })
        });
        let of_return = return_warnings(pair.as_ref(), split.as_ref());
        of_regions.chain(of_home).chain(of_return).collect()
    }
}

fn return_warnings(pair: Option<&wire::Pair>, split: Option<&wire::Split>) -> Vec<String> {
    let unconfirmed = split.filter(|it| it.is_takeover && !it.is_confirmed).map(|_| {
        "the old home has not confirmed the takeover, so it may still use and change the keys: see `conclave region status`".to_owned()
    });
    let open = split.map(|it| {
        format!(
            "a split is open, so policies and older destructions wait until these sites have returned: {}. See `conclave region status`. \
             The custodians end it with `conclave region merge`, or with `conclave region give-up`",
            it.awaited_sites.join(", ")
        )
    });
    let merge = pair.filter(|it| it.is_merge).map(|it| {
        format!(
            "the merge with site {} waits for the custodians of {}: they run `conclave region merge`",
            it.other_name,
            if it.approvals_missing == 0 { "that site" } else { "this site" }
        )
    });
    [unconfirmed, open, merge].into_iter().flatten().collect()
}

pub(super) fn region_status(
    context: &NodeContext,
    state: &State,
    name: &RegionName,
    link: &Link,
) -> wire::Region {
    let (shown, approvals_missing) = match &link.state {
        LinkState::Proposed(votes) => (RegionState::Proposed, missing(state, votes)),
        LinkState::Linked => (RegionState::Linked, 0),
        LinkState::Removed => (RegionState::Removed, 0),
        LinkState::Broken => (RegionState::Broken, 0),
        LinkState::TakenOver => (RegionState::TakenOver, 0),
    };
    let (shares, kept) = (
        link.shares.iter(),
        link.offer
            .later
            .keeps
            .iter()
            .filter(|_| link.heard_at.is_none()),
    );
    wire::Region {
        name: name.to_string(),
        cluster_id: link.offer.region.as_bytes().to_vec(),
        fingerprint: link.id.to_string(),
        state: shown.into(),
        approvals_missing,
        quota_percent: link.quota_percent.into(),
        heard_at: link.heard_at.map(timestamp),
        round_trip_ms: link.round_trip_ms,
        audit_verifier_key: link.offer.audit_key.clone(),
        audit_checkpoint: link.root.1.clone(),
        audit_records: link.recorded.0,
        audit_root_record: link.root_record.map_or(0, |it| it.0),
        without_credentials: !link.has_credentials,
        kept_keyrings: kept.map(ToString::to_string).collect(),
        hand_back_fingerprint: Vec::new(),
        decision: link.decision(name),
        keyrings: shares
            .map(|(keyring, share)| share_status(context, state, keyring, share))
            .collect(),
    }
}

fn share_status(
    context: &NodeContext,
    state: &State,
    keyring: &KeyringName,
    share: &Share,
) -> wire::SharedKeyring {
    let (leases, changed) = (&share.leases, state.regions().changed(keyring, share));
    let shown = match share.state {
        ShareState::Open if leases.confirmed() < share.id => SharedKeyringState::Copying,
        ShareState::Open => SharedKeyringState::Shared,
        ShareState::Ended(_) => SharedKeyringState::Unshared,
        ShareState::Refused => SharedKeyringState::Refused,
    };
    // At least 1 until the log has the end.
    let left_ms = |is_running: bool, change| {
        if is_running {
            context.wait_left_ms(share, change).max(1)
        } else {
            0
        }
    };
    let behind = context
        .links
        .watches
        .lock()
        .get(&share.key())
        .and_then(|it| it.behind);
    wire::SharedKeyring {
        name: keyring.to_string(),
        state: shown.into(),
        lease_ms: leases.length_ms(),
        lease_left_ms: left_ms(
            share.is_running() && !leases.have_ended(),
            Revision(u64::MAX),
        ),
        lag_ms: behind.map_or(0, |(_, since)| {
            context.env.clock.uptime().0.saturating_sub(since.0)
        }),
        wait_left_ms: left_ms(!leases.has_settled(changed), changed),
        second_site: share.is_open() && share.second_site().is_some(),
        ..wire::SharedKeyring::default()
    }
}

pub(super) fn home_status(context: &NodeContext, state: &State) -> Option<wire::Home> {
    if let Some(fence) = state.regions().fence() {
        return Some(fence_status(state, fence));
    }
    let home = state.regions().home()?;
    let unsealed = context.unsealed().ok().filter(|_| !home.has_taken_over);
    let offer = unsealed.and_then(|it| Some(context.offer(state, &it).ok()?.0));
    let keyring = |name: &KeyringName, state: SharedKeyringState| wire::SharedKeyring {
        name: name.to_string(),
        state: state.into(),
        lease_left_ms: context.lease_left_ms(home, name),
        revision: home.keyrings.get(name).map_or(0, |it| it.whole.0),
        ..wire::SharedKeyring::default()
    };
    let keeps_keys =
        home.keeps_keys_of_another() || context.links.keeps_keys.load(Ordering::Relaxed);
    let state_of = |it: &Position| {
        if keeps_keys {
            SharedKeyringState::Kept
        } else if it.is_complete() {
            SharedKeyringState::Shared
        } else {
            SharedKeyringState::Copying
        }
    };
    let accepted = home
        .keyrings
        .iter()
        .map(|(name, it)| keyring(name, state_of(it)));
    let mut keyrings: Vec<_> = accepted
        .chain(
            home.refused
                .iter()
                .map(|it| keyring(it, SharedKeyringState::Refused)),
        )
        .collect();
    keyrings.sort_by(|one, other| one.name.cmp(&other.name));
    let difference = keeps_keys.then(|| context.links.difference.lock().clone());
    let (differences, difference_count) = difference.unwrap_or_default();
    Some(wire::Home {
        differences,
        difference_count,
        cluster_id: home.cluster.as_bytes().to_vec(),
        web_addresses: home.web.clone(),
        api_addresses: home.contact.api.clone(),
        fingerprint: offer
            .as_ref()
            .map_or_default(|it| it.fingerprint().to_string()),
        offer: offer.map_or_default(|it| format!("{OFFER_PREFIX}{}", STANDARD.encode(it.encode()))),
        problem: context.link_problem(state).unwrap_or_default(),
        keyrings,
        answered_at: context.links.answers.lock().1.map(timestamp),
        taken_over: home.has_taken_over,
        has_fenced: false,
        since_revision: home.since.0,
        follow_approvals_missing: Some(&home.later.decisions.follow)
            .filter(|it| **it != Votes::default())
            .map_or(0, |it| missing(state, it)),
        approvals_missing: if home.has_taken_over {
            0
        } else {
            missing(state, &home.takeover)
        },
    })
}

/// In a region: the versions of a keyring whose material it has from home.
pub(super) fn versions_of_home(state: &State, keyring: &str) -> u64 {
    let prefix = format!("{keyring}/");
    let keys = state
        .keys()
        .list(&prefix, None)
        .filter(|it| it.info.is_of_home());
    let versions = keys.flat_map(|it| it.versions.iter());
    versions.filter(|(_, it)| it.wrapped.is_some()).count() as u64
}
