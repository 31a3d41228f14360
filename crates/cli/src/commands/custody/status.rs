//! Shows who the custodians are, as text and as JSON.

use super::progress;
use crate::show;
use conclave_admin::custody::identity::shown;
use conclave_admin::custody::record::fingerprint_of;
use conclave_admin::custody::status::{names, unconfirmed};
use conclave_client::v1;
use serde_json::{Value, json};

pub(super) fn custody_text(status: &v1::CustodyStatus) -> String {
    let parts = [custodians_text(status), joined_text(status)]
        .into_iter()
        .chain(progress::texts(status));
    parts
        .filter(|part| !part.is_empty())
        .collect::<Vec<_>>()
        .join("\n\n")
}

fn custodians_text(status: &v1::CustodyStatus) -> String {
    if status.custodians.is_empty() {
        return String::new();
    }
    let (threshold, count) = (status.threshold, status.custodians.len());
    let generation = status.generation;
    let text = format!(
        "custodians: {} ({threshold} of {count} unseal; generation {generation}, set {})",
        names(&status.custodians),
        hex::encode(&status.set_id)
    );
    match unconfirmed(&status.custodians) {
        Some(missing) => format!(
            "{text}\nstill to confirm, before any key can be created: {missing} (each runs `conclave custody confirm`)"
        ),
        None => text,
    }
}

/// Lists the principals who have joined, as long as there can be another ceremony.
fn joined_text(status: &v1::CustodyStatus) -> String {
    if status.joined.is_empty() {
        return String::new();
    }
    let joined = status
        .joined
        .iter()
        .map(|custodian| format!("\n  {}: {}", custodian.name, shown(&custodian.recipient)));
    format!(
        "joined, so that a ceremony can name them:{}",
        joined.collect::<String>()
    )
}

pub(crate) fn status_json(status: &v1::CustodyStatus) -> Value {
    let attempt = status.attempt.as_ref();
    let custodians = status.custodians.iter().map(|custodian| {
        json!({
            "name": custodian.name,
            "recipient": custodian.recipient,
            "confirmed": custodian.confirmed,
            "proved_at": show::time(custodian.proved_at.as_ref()),
            "lost": custodian.lost,
        })
    });
    let joined = status
        .joined
        .iter()
        .map(|custodian| json!({ "name": custodian.name, "recipient": custodian.recipient }));
    let mut shown = json!({
        "node_id": status.node_id,
        "state": show::seal(status.state),
        "seal_reason": status.seal_reason,
        "threshold": status.threshold,
        "requires_signatures": status.requires_signatures,
        "generation": status.generation,
        "set_id": hex::encode(&status.set_id),
        "cluster_id": hex::encode(&status.cluster_id),
        "custodians": custodians.collect::<Vec<_>>(),
        "joined": joined.collect::<Vec<_>>(),
        "submitted_by": attempt.map(|attempt| attempt.submitted_by.clone()).unwrap_or_default(),
        "attempt_id": attempt.map(|attempt| hex::encode(&attempt.attempt_id)),
        "attempt_expires_at": attempt.map(|attempt| show::time(attempt.expires_at.as_ref())),
    });
    progress::add_json(status, &mut shown);
    shown
}

/// Like [`status_json`], with the fingerprint of the ceremony.
pub(super) fn ceremony_json(status: &v1::CustodyStatus) -> Value {
    let mut shown = status_json(status);
    shown["fingerprint"] = json!(fingerprint_of(status));
    shown
}
