//! The details of audit records about certificates, trust and failed logins.

use super::time_ms;
use conclave_client::store::v1::audit_record::Details;
use conclave_client::store::v1::{AuditRecord, TrustItem};
use serde_json::{Value, json};

/// What the record's own text lacks.
pub(super) fn text(record: &AuditRecord) -> Option<String> {
    let Some(Details::CertificateFacts(it)) = &record.details else {
        return None;
    };
    (it.ends_ms > 0).then(|| format!("until {}", time_ms(it.ends_ms)))
}

/// A further member of the record, with its name.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "other records have no such member"
)]
pub(super) fn member(record: &AuditRecord) -> Option<(&'static str, Value)> {
    let item = |it: &TrustItem| json!({ "kind": it.kind, "name": it.name, "sha256": hex::encode(&it.sha256) });
    let time = |ms| (ms > 0).then(|| time_ms(ms));
    Some(match record.details.as_ref()? {
        Details::CertificateFacts(it) => (
            "certificate",
            json!({
                "kind": it.kind,
                "name": it.name,
                "serial": it.serial,
                "issuer": it.issuer,
                "key": hex::encode(&it.key_sha256),
                "sha256": hex::encode(&it.sha256),
                "begins_at": time(it.begins_ms),
                "ends_at": time(it.ends_ms),
            }),
        ),
        Details::ReloadedSettings(it) => (
            "reload",
            json!({ "changed": it.changed, "at": time(it.at_ms) }),
        ),
        Details::TrustChange(it) => (
            "trust",
            json!({
                "added": it.added.iter().map(item).collect::<Value>(),
                "removed": it.removed.iter().map(item).collect::<Value>(),
                "at": time(it.at_ms),
                "at_start": it.at_start,
            }),
        ),
        Details::FailedLogins(it) => (
            "failed_logins",
            json!({
                "counts": it.counts.iter().map(|it| (it.kind.as_str(), it.count)).collect::<Value>(),
                "from": time(it.from_ms),
                "until": time(it.until_ms),
            }),
        ),
        _ => return None,
    })
}
