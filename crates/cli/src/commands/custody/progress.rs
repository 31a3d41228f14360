//! Shows how far a handover is, and who must do what next.

use crate::show;
use crate::show::json_of;
use conclave_admin::custody::identity::shown;
use conclave_admin::custody::progress::{approvers, digest, kind, kind_with_flag};
use conclave_admin::custody::status::{names, unconfirmed, unjoined};
use conclave_client::v1;
use serde_json::{Value, json};

const NAMES_LOST: &str = "warning: the handover needs a custodian who was declared lost. If they cannot \
    take part, abandon the handover, and propose it again with --custodian";

/// Returns a paragraph for each thing that is under way, or is left to do.
pub(super) fn texts(status: &v1::CustodyStatus) -> Vec<String> {
    let mut texts = Vec::new();
    let lost = names(status.custodians.iter().filter(|custodian| custodian.lost));
    texts.extend((!lost.is_empty()).then(|| format!("declared lost: {lost}")));
    let new = status
        .handover
        .iter()
        .filter(|handover| handover.kind() != v1::HandoverKind::RotateKek);
    let is_lost = |name: &str| {
        status
            .custodians
            .iter()
            .any(|custodian| custodian.lost && custodian.name == name)
    };
    if new
        .flat_map(|handover| &handover.custodians)
        .any(|custodian| is_lost(&custodian.name))
    {
        texts.push(NAMES_LOST.to_owned());
    }
    texts.extend(
        status
            .handover
            .as_ref()
            .map(|handover| handover_text(handover, status.threshold)),
    );
    texts.extend(
        status
            .renewal
            .as_ref()
            .map(|renewal| renewal_text(renewal, status.kek)),
    );
    texts.extend(
        status
            .old_sets
            .iter()
            .map(|old| old_set_text(old, &status.backup_set_id)),
    );
    texts.extend(status.old_credentials_end_at.map(|end| {
        format!(
            "{} credentials of the old service key work until {} at the latest\n  \
             `conclave access list` marks them. To end them now: conclave access credential revoke --old",
            status.old_credentials,
            show::time(Some(&end))
        )
    }));
    texts.extend(
        status
            .backup_at
            .map(|at| format!("the newest backup is from {}", show::time(Some(&at)))),
    );
    texts.extend((!status.warning.is_empty()).then(|| format!("warning: {}", status.warning)));
    texts
}

fn old_set_text(old: &v1::OldSet, backup_set: &[u8]) -> String {
    let (id, names) = (hex::encode(&old.set_id), old.kept_by.join(", "));
    if old.set_id == backup_set {
        return format!(
            "set {id} was replaced, but the newest backup needs it: {names} must KEEP its shares for now\n  \
             when the handover is complete, an operator runs: conclave backup take --to PLACE --encrypt"
        );
    }
    let fate = if old.abandoned {
        "is from an ABANDONED handover"
    } else {
        "was replaced"
    };
    format!(
        "set {id} {fate}; still to destroy its shares and identities: {names}\n  \
         if you are still a custodian, KEEP the share that passes: conclave custody rehearse --share FILE --identity FILE\n  \
         afterwards, each runs `conclave custody attend`, or by hand: conclave custody discard {id}"
    )
}

fn handover_text(handover: &v1::Handover, needed: u32) -> String {
    let id = hex::encode(&handover.handover_id);
    let mut lines = vec![format!("handover {id}: {}", kind_with_flag(handover))];
    if handover.replace_secrets {
        lines.push("it also replaces the audit signing key and the service key".to_owned());
        let hours = handover.overlap_ms.div_ceil(3_600_000);
        lines.push(format!(
            "all logins end with it, and old credentials after {hours} hours"
        ));
    }
    if handover.kind() != v1::HandoverKind::RotateKek {
        lines.push(format!(
            "afterwards, {} of these custodians unseal:",
            handover.threshold
        ));
        lines.extend(handover.custodians.iter().map(|custodian| {
            format!("  {} {}", custodian.name, shown(&custodian.recipient))
                .trim_end()
                .to_owned()
        }));
    }
    let (state, command) = if let Some(late) = unjoined(&handover.custodians) {
        (
            format!("still to join, with a new identity: {late}"),
            "join --identity FILE".to_owned(),
        )
    } else if handover.drawn {
        let late = unconfirmed(&handover.custodians).unwrap_or_default();
        (
            format!("the old shares stay valid until these custodians accept: {late}"),
            "accept --identity FILE --out FILE".to_owned(),
        )
    } else {
        let (count, by) = (approvers(handover).len(), approvers(handover).join(", "));
        let state = format!("approvals of present custodians: {count} of {needed} {by}");
        (
            state.trim_end().to_owned(),
            format!(
                "approve {} --share FILE --identity FILE",
                hex::encode(digest(handover))
            ),
        )
    };
    lines.extend([
        state,
        format!("each runs `conclave custody attend`, or by hand: conclave custody {command}"),
    ]);
    lines.join("\n  ")
}

fn renewal_text(renewal: &v1::Renewal, kek: u32) -> String {
    if renewal.awaited_nodes.is_empty() {
        return format!(
            "moving to KEK {kek}: {} versions are re-wrapped so far (this needs an unsealed node)",
            renewal.rewrapped_versions
        );
    }
    let nodes: Vec<_> = renewal.awaited_nodes.iter().map(u64::to_string).collect();
    format!(
        "moving to KEK {kek}: waiting for the nodes with the ids {}\n  \
         only after rotate-root, custodians run `conclave custody attend`, or with their new shares: conclave custody unseal --share FILE --identity FILE\n  \
         a node that is down must come back, or be replaced",
        nodes.join(", ")
    )
}

json_of! {
    v1::CustodyStatus as status {
        node_id, cluster_id, seal_reason, threshold, generation, set_id, kek, custodians, verifier_key, has_shares, needs_new_shares,
        requires_signatures, requiring_signatures, handover, renewal, old_sets, hsm_keks, backup_at, backup_set_id, warning,
        service_key_replacements, old_credentials, old_credentials_end_at,
        state: show::seal(status.state),
        joined: status.joined.iter().map(|one| json!({ "name": one.name, "recipient": one.recipient })).collect::<Value>(),
        submitted_by: status.attempt.as_ref().map_or(&[][..], |attempt| &attempt.submitted_by),
        attempt_id: status.attempt.as_ref().map(|attempt| attempt.attempt_id.json()),
        attempt_expires_at: status.attempt.as_ref().map(|attempt| show::time(attempt.expires_at.as_ref())),
    }
    v1::Custodian as custodian { name, recipient, confirmed, lost, proved_at: show::time(custodian.proved_at.as_ref()) }
    v1::UnsealAttempt as attempt { attempt_id, submitted_by, expires_at }
    v1::Handover as handover {
        handover_id, replace_secrets, overlap_ms, threshold, custodians, drawn,
        kind: kind(handover),
        digest: hex::encode(digest(handover)),
        approved_by: approvers(handover),
    }
    v1::Renewal as renewal { awaited_nodes, rewrapped_versions }
    v1::OldSet as set { set_id, generation, threshold, discarded_by, kept_by, abandoned }
}
