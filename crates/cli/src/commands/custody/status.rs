//! Shows who the custodians are, as text and as JSON.

use super::progress;
use crate::show::Json as _;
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

/// The status as JSON, with the fingerprint of the ceremony.
pub(super) fn ceremony_json(status: &v1::CustodyStatus) -> Value {
    let mut shown = status.json();
    shown["fingerprint"] = json!(fingerprint_of(status));
    shown
}
