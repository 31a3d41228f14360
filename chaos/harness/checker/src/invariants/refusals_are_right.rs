//! Every refusal that a client received is in the log with the same reason, and was committed before the client
//! received it. So a follower that lags never refuses wrongly (P1). `rules_hold_in_place` checks that the reason was
//! right.

#![expect(clippy::wildcard_enum_match_arm, reason = "few calls share a record")]

use super::Invariant;
use crate::evidence::{Evidence, Leaf};
use crate::history::{Answer, Asked, Call};
use std::collections::BTreeMap;

pub(super) const INVARIANT: Invariant = Invariant {
    name: "refusals_are_right",
    promise: "P1",
    check,
};

fn check(evidence: &Evidence) -> Vec<String> {
    let mut broken = Vec::new();
    let mut refused: BTreeMap<(&str, &str), u64> = BTreeMap::new();
    for call in &evidence.history.calls {
        let (Some(operation), Some((moment, Answer::Refused(reason)))) =
            (call.asked.operation(), &call.ended)
        else {
            continue;
        };
        if let Asked::OpenDataKey(place) = &call.asked
            && reason == "DATA_KEY_NOT_FOUND"
        {
            // A missing data key uses no key, so the log needs no record of the refusal. But somebody must have deleted
            // the data key.
            let id = &evidence.history.data_keys[place.0].id;
            let deleted = |leaf: &Leaf| {
                leaf.is_allowed()
                    && leaf.record.operation == "DeleteDataKey"
                    && leaf.record.data_key_id == *id
                    && leaf.applied.is_none_or(|applied| applied <= moment.at)
            };
            if !evidence.leaves.iter().any(deleted) {
                let id = hex::encode(id);
                broken.push(format!(
                    "data key {id} was not found, and nobody deleted it"
                ));
            }
            continue;
        }
        let kind = (call.principal.as_str(), reason.as_str());
        *refused.entry(kind).or_default() += 1;
        let fits = |leaf: &&Leaf| {
            let record = &leaf.record;
            let is_it = record.operation == operation && concerns(call, leaf, evidence);
            !leaf.is_allowed()
                && record.principal == call.principal
                && record.reason == *reason
                // A record that counts several refusals names only the first one.
                && (is_it || record.count > 1)
                && leaf.applied.is_none_or(|applied| applied <= moment.at)
        };
        if !evidence.leaves.iter().any(|leaf| fits(&leaf)) {
            broken.push(format!(
                "{operation} by {}, request {}, was refused with {reason} at {} ms, and the log has no such refusal",
                call.principal,
                hex::encode(&call.request),
                moment.at.as_millis()
            ));
        }
    }
    for ((principal, reason), calls) in refused {
        let alike = evidence.leaves.iter().filter(|leaf| {
            let record = &leaf.record;
            !leaf.is_allowed() && record.principal == principal && record.reason == reason
        });
        let counted: u64 = alike.map(|leaf| u64::from(leaf.record.count)).sum();
        if counted < calls {
            broken.push(format!(
                "{principal} was refused with {reason} {calls} times, and the log counts {counted}"
            ));
        }
    }
    broken
}

/// Whether a record of a single refusal belongs to the call.
fn concerns(call: &Call, leaf: &Leaf, evidence: &Evidence) -> bool {
    let record = &leaf.record;
    if record.request_id == call.request {
        return true;
    }
    match &call.asked {
        Asked::Encrypt { key, .. }
        | Asked::DataKey { key }
        | Asked::Register { key }
        | Asked::Plain { key, .. }
        | Asked::Prove { key, .. } => record.key == *key || record.alias == *key,
        Asked::OpenDataKey(place) => evidence.history.data_keys[place.0].key == record.key,
        Asked::Check { proof, .. } => evidence.history.proofs[proof.0].key == record.key,
        Asked::Decrypt { messages } => messages
            .iter()
            .any(|id| evidence.history.messages[id.0].key == record.key),
        Asked::ReEncrypt { message } => evidence.history.messages[message.0].key == record.key,
        Asked::Random => true,
        _ => record.request_id == call.request,
    }
}
