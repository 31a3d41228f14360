//! Tells a caller about this node's seal, the custodians, and the handover under way.

use crate::context::NodeContext;
use crate::time::timestamp;
use conclave_core::custody::{Handover, HandoverKind, HsmCard, OldSet};
use conclave_core::{
    ClusterId, Custodian, Feature, Fingerprint, PrincipalName, SetId, State, TimeMs,
};
use conclave_keystore::ShareSlot;
use conclave_proto::v1 as wire;
use std::collections::BTreeSet;
use tokio::time::Instant;

pub(super) fn status(context: &NodeContext, caller: &PrincipalName) -> wire::CustodyStatus {
    let replicated = context
        .replica
        .get()
        .map(|it| it.with_state(|state| replicated(context, state, caller)));
    let replicated = replicated.unwrap_or_default();
    let reason = context
        .why_keyless()
        .map(str::to_owned)
        .or_else(|| context.seal.reason());
    wire::CustodyStatus {
        state: context.seal_state(replicated.generation > 0).into(),
        node_id: context.config.node.0,
        cluster_id: context.config.cluster.as_bytes().to_vec(),
        seal_reason: reason.unwrap_or_default(),
        needs_new_shares: context
            .unsealed()
            .is_ok_and(|keys| keys.generation().0 < replicated.generation),
        authority_proposals: context
            .host()
            .map_or_default(|it| it.certificates().proposals(context.env.clock.now())),
        ..replicated
    }
}

fn replicated(context: &NodeContext, state: &State, caller: &PrincipalName) -> wire::CustodyStatus {
    // Once all custodians have confirmed, there is no other ceremony.
    let is_open = state.custody().is_none_or(|it| it.unconfirmed().is_some());
    let joined = state
        .custodians()
        .joined()
        .filter(|_| is_open)
        .map(|(name, it)| named(name, it, false));
    let common = wire::CustodyStatus {
        joined: joined.collect(),
        ..wire::CustodyStatus::default()
    };
    let Some(custody) = state.custody() else {
        return common;
    };
    let succession = state.custodians().succession();
    let mut dealt = context.seal.dealt.lock();
    dealt.take_if(|_| !is_open);
    let shares = dealt
        .as_ref()
        .filter(|(set, _)| *set == custody.set)
        .map(|(_, shares)| shares);
    let custodian = |it: &Custodian| wire::Custodian {
        proved_at: succession.proved.get(&it.name).copied().map(timestamp),
        lost: succession.lost.contains(&it.name),
        ..named(&it.name, &it.recipient, it.confirmed)
    };
    let renewal = succession.renewal.as_ref().map(|it| wire::Renewal {
        awaited_nodes: state.unrenewed().iter().map(|id| id.0).collect(),
        rewrapped_versions: it.rewrapped_versions,
    });
    let old_credentials = context.old_credentials(state);
    wire::CustodyStatus {
        service_key_replacements: custody.service_number(),
        old_credentials: old_credentials.map_or(0, |(count, _)| count),
        old_credentials_end_at: old_credentials.map(|(_, end)| timestamp(end)),
        encrypted_share: shares
            .and_then(|it| it.get(caller))
            .cloned()
            .unwrap_or_default(),
        has_shares: shares.is_some(),
        verifier_key: state.custodians().audit_keys().unwrap_or_default(),
        threshold: custody.threshold.into(),
        generation: custody.generation.0,
        set_id: custody.set.as_bytes().to_vec(),
        custodians: custody.custodians.iter().map(custodian).collect(),
        attempt: attempt(context, &context.seal.attempt, custody.set),
        hsm_keks: hsm_keks(context, state, custody.set),
        requires_signatures: custody.signers().is_some(),
        requiring_signatures: attempt(context, &context.seal.approvals, custody.set),
        kek: custody.wrapped.software_kek.kek.0,
        handover: succession
            .handover
            .as_ref()
            .map(|it| handover(context, it, caller)),
        renewal,
        old_sets: succession
            .old_sets
            .iter()
            .map(old_set)
            .filter(|it| !it.kept_by.is_empty())
            .collect(),
        // Old shares stay until every planned repository has a backup for the present ones.
        backup_set_id: (state.places().jobs().planned().values())
            .filter_map(|repository| repository.look.newest)
            .find(|newest| newest.set != custody.set)
            .or(succession.backup)
            .map_or_default(|it| it.set.0.to_vec()),
        backup_at: succession.backup.map(|it| timestamp(it.time)),
        warning: warning(context, state).unwrap_or_default(),
        ..common
    }
}

fn hsm_keks(context: &NodeContext, state: &State, set: SetId) -> Option<wire::HsmKeks> {
    let (keks, unsealed) = (state.custodians().hsm_keks(), context.unsealed().ok());
    let receiver = unsealed.as_ref().and_then(|it| it.hsm_receiver());
    let is_missing =
        |name: &&Fingerprint| (unsealed.as_ref()).is_some_and(|keys| !keys.has_hsm_kek(**name));
    let ours: BTreeSet<_> = keks.all().collect();
    let has_ours = |theirs: &BTreeSet<Fingerprint>| keks.own.is_some() && ours.is_subset(theirs);
    let site = |(cluster, card): (ClusterId, &HsmCard)| {
        let (name, parcel) = (card.receiver.fingerprint(), card.parcel.as_ref());
        let algorithms = keks.own.iter().flat_map(|it| &it.algorithms);
        let lacking = algorithms.filter(|it| !card.receiver.algorithms.contains(*it));
        wire::HsmSite {
            cluster_id: cluster.as_bytes().to_vec(),
            fingerprint: name.to_string(),
            is_given: keks.given.get(&name).is_some_and(|it| has_ours(&it.keks)),
            has_taken: has_ours(&card.keks()),
            waits: parcel.is_some(),
            is_taken: ours.contains(&name) && parcel.is_none_or(|it| it.keks.is_subset(&ours)),
            lacking_algorithms: lacking.cloned().collect(),
        }
    };
    state.has(Feature::HsmKeysInRegions).then(|| wire::HsmKeks {
        fingerprint: receiver.map_or_default(|it| it.fingerprint().to_string()),
        sites: state.hsm_sites().map(site).collect(),
        missing: keks
            .taken
            .keys()
            .filter(is_missing)
            .map(ToString::to_string)
            .collect(),
        attempt: attempt(context, &context.seal.for_hsm_keks, set),
    })
}

/// Warns if the cluster cannot afford to lose one more custodian.
pub(crate) fn warning(context: &NodeContext, state: &State) -> Option<String> {
    let (custody, now) = (state.custody()?, context.env.clock.now());
    let left = custody
        .custodians
        .iter()
        .filter(|it| state.custodians().succession().can_count_on(&it.name, now));
    let (left, needed) = (left.count(), usize::from(custody.threshold));
    (left <= needed && custody.unconfirmed().is_none()).then(|| {
        format!(
            "only {left} custodians are left who have proved their share in the last year, and {needed} are needed to unseal: \
             have the others run `conclave custody rehearse`, or add custodians with `conclave custody reshare`"
        )
    })
}

pub(crate) fn old_set(it: &OldSet) -> wire::OldSet {
    let those = |said: bool| {
        it.discarded
            .iter()
            .filter(|(_, it)| **it == said)
            .map(|(name, _)| name.to_string())
            .collect()
    };
    wire::OldSet {
        set_id: it.set.as_bytes().to_vec(),
        generation: it.generation.0,
        threshold: it.threshold.into(),
        discarded_by: those(true),
        kept_by: those(false),
        abandoned: it.is_abandoned,
    }
}

fn named(name: &PrincipalName, recipient: &str, confirmed: bool) -> wire::Custodian {
    wire::Custodian {
        name: name.to_string(),
        recipient: recipient.to_owned(),
        confirmed,
        ..wire::Custodian::default()
    }
}

fn handover(context: &NodeContext, it: &Handover, caller: &PrincipalName) -> wire::Handover {
    let dealt = |name: &PrincipalName| {
        let drawn = it.drawn.as_ref()?;
        drawn
            .custody
            .custodians
            .iter()
            .zip(&drawn.shares)
            .find(|(it, _)| it.name == *name)
    };
    let custodians = it.custodians.iter().map(|(name, recipient)| {
        named(
            name,
            recipient.as_deref().unwrap_or_default(),
            dealt(name).is_some_and(|(it, _)| it.confirmed),
        )
    });
    let kind = match it.kind {
        HandoverKind::Reshare => wire::HandoverKind::Reshare,
        HandoverKind::RotateRoot => wire::HandoverKind::RotateRoot,
        HandoverKind::RotateKek => wire::HandoverKind::RotateKek,
    };
    wire::Handover {
        handover_id: it.id.as_bytes().to_vec(),
        kind: kind.into(),
        threshold: it.threshold.into(),
        custodians: custodians.collect(),
        approvals: attempt(context, &context.seal.approvals, it.id),
        drawn: it.drawn.is_some(),
        replace_secrets: it.replaces_secrets(),
        overlap_ms: it.overlap_ms(),
        digest: it.digest().to_vec(),
        encrypted_share: dealt(caller).map_or_default(|(_, share)| share.clone()),
    }
}

pub(crate) fn attempt(
    context: &NodeContext,
    slot: &ShareSlot,
    set: SetId,
) -> Option<wire::UnsealAttempt> {
    let attempt = slot.under_way().filter(|attempt| attempt.is_current(set))?;
    let left = attempt
        .expires_at()
        .saturating_duration_since(Instant::now());
    let left_ms = u64::try_from(left.as_millis()).unwrap_or(u64::MAX);
    Some(wire::UnsealAttempt {
        attempt_id: attempt.id.as_bytes().to_vec(),
        submitted_by: attempt.custodians.iter().map(ToString::to_string).collect(),
        expires_at: Some(timestamp(TimeMs(
            context.env.clock.now().0.saturating_add(left_ms),
        ))),
    })
}
