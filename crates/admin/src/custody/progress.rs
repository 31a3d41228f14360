//! How far a handover is, and what its custodians compare.

use super::status::{names, statuses, unconfirmed, unjoined};
use crate::fleet::Answer;
use crate::table;
use conclave_client::v1;
use conclave_pki::{fingerprint, fingerprint_of_digest};

/// Orders statuses. Of two nodes, the one with the higher rank knows more.
pub fn rank(status: &v1::CustodyStatus) -> impl Ord + use<> {
    (
        status.generation,
        status.kek,
        status
            .handover
            .as_ref()
            .map(|handover| (handover.drawn, approvers(handover).len())),
    )
}

/// Returns the most advanced status, among those that name the same set of shares as a majority of the answers.
///
/// A node that lags may show a handover that was given up, with more approvals than its successor. So most of the answers that name a
/// handover must name the same one.
pub(super) fn majority_status(answers: &[Answer<v1::CustodyStatus>]) -> Option<&v1::CustodyStatus> {
    let all = || statuses(answers);
    let has_majority = |own: &&v1::CustodyStatus| {
        2 * all().filter(|other| other.set_id == own.set_id).count() > all().count()
    };
    let of_set = || all().filter(has_majority);
    let handovers = || of_set().filter_map(|status| status.handover.as_ref());
    let is_current = |status: &&v1::CustodyStatus| {
        status.handover.as_ref().is_none_or(|own| {
            let same = handovers().filter(|other| other.handover_id == own.handover_id);
            2 * same.count() > handovers().count()
        })
    };
    of_set()
        .filter(is_current)
        .max_by_key(|status| rank(status))
}

/// Completes "waiting for", from the proposal of a handover until a backup has its result.
pub(super) fn missing(status: &v1::CustodyStatus) -> Option<String> {
    const ATTEND: &str = "in `conclave custody attend`";
    if let Some(handover) = &status.handover {
        return Some(if let Some(late) = unjoined(&handover.custodians) {
            format!("{late} to join, {ATTEND}")
        } else if handover.drawn {
            let late = unconfirmed(&handover.custodians).unwrap_or_default();
            format!("{late} to accept their new share, {ATTEND}")
        } else {
            let approvers = approvers(handover);
            let needed = (status.threshold as usize).saturating_sub(approvers.len());
            let others = status
                .custodians
                .iter()
                .filter(|custodian| !approvers.contains(&custodian.name));
            format!("{needed} of {} to approve, {ATTEND}", names(others))
        });
    }
    if let Some(renewal) = &status.renewal {
        let nodes: Vec<_> = renewal.awaited_nodes.iter().map(u64::to_string).collect();
        return Some(match nodes.as_slice() {
            [] => "the cluster to re-wrap all keys".to_owned(),
            _ => format!(
                "the nodes with the ids {} to get the new shares, {ATTEND}. A node that is down must come back, or be replaced",
                nodes.join(", ")
            ),
        });
    }
    let is_outdated = !status.backup_set_id.is_empty() && status.backup_set_id != status.set_id;
    is_outdated.then(|| {
        "a backup that the new shares open. If no backup job runs: conclave backup take --to PLACE --encrypt".to_owned()
    })
}

/// Returns what all people compare by voice. `None` until all have joined.
pub(super) fn terms(handover: &v1::Handover) -> Option<String> {
    if unjoined(&handover.custodians).is_some() {
        return None;
    }
    let head = format!(
        "The fingerprint of this {} is {}",
        kind_with_flag(handover),
        fingerprint_of_digest(&digest(handover))
    );
    if handover.kind() == v1::HandoverKind::RotateKek {
        return Some(format!("{head}. The shares stay."));
    }
    let table = fingerprint_table(&handover.custodians);
    Some(format!(
        "{head}: afterwards, any {} of these have the root key.\n\n{table}",
        handover.threshold
    ))
}

/// Lists each custodian with the fingerprint of their recipient.
pub(super) fn fingerprint_table(custodians: &[v1::Custodian]) -> String {
    let row = |custodian: &v1::Custodian| {
        vec![
            custodian.name.clone(),
            fingerprint(custodian.recipient.as_bytes()),
        ]
    };
    let rows: Vec<_> = custodians.iter().map(row).collect();
    table::render(&["CUSTODIAN", "FINGERPRINT"], &rows)
}

/// Returns the name of the command that proposes this kind of handover.
pub fn kind(handover: &v1::Handover) -> String {
    handover
        .kind()
        .as_str_name()
        .trim_start_matches("HANDOVER_KIND_")
        .to_lowercase()
        .replace('_', "-")
}

/// Like [`kind`], and says whether the handover replaces the secrets.
pub fn kind_with_flag(handover: &v1::Handover) -> String {
    if handover.replace_secrets {
        conclave_core::custody::replace_secrets_kind(&kind(handover), handover.overlap_ms)
    } else {
        kind(handover)
    }
}

/// Computes the digest of a handover. The node's digest is not used, so that a custodian approves exactly what they were shown.
pub fn digest(handover: &v1::Handover) -> [u8; 32] {
    let recipients = handover
        .custodians
        .iter()
        .map(|custodian| (custodian.name.as_str(), custodian.recipient.as_str()));
    let kind = kind_with_flag(handover);
    conclave_core::custody::handover_digest(
        &handover.handover_id,
        &kind,
        handover.threshold,
        recipients,
    )
}

/// Returns the custodians whose approval this node has.
pub fn approvers(handover: &v1::Handover) -> &[String] {
    handover
        .approvals
        .as_ref()
        .map_or(&[], |attempt| &attempt.submitted_by)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A rotation of the KEK has no recipients that a custodian would check.
    #[test]
    fn a_handover_that_replaces_the_secrets_cannot_pose_as_another_kind() {
        let of = |kind: v1::HandoverKind| {
            digest(&v1::Handover {
                kind: kind.into(),
                replace_secrets: true,
                ..Default::default()
            })
        };
        assert_ne!(
            of(v1::HandoverKind::RotateRoot),
            of(v1::HandoverKind::RotateKek)
        );
    }
}
