//! A custodian's signature under a request.

use crate::world::folders::Kept;
use conclave_client::{Client, v1};
use conclave_core::TimeMs;
use conclave_core::custody::custodian_statement;
use conclave_crypto::custodian::CustodianKey;

/// Returns how many signatures are still missing. `None` if the vote has failed.
pub(super) async fn sign(
    client: &Client,
    kept: &Kept,
    asked: &v1::CustodianRequest,
    now: TimeMs,
) -> Option<u32> {
    let share = &kept.opened;
    let statement = custodian_statement((share.cluster, share.set.set_id), now, &asked.decision);
    let request = v1::ApproveDecisionRequest {
        request_id: Vec::new(),
        id: asked.id,
        set_id: share.set.set_id.as_bytes().to_vec(),
        signature: CustodianKey::of(&share.share).sign(&statement),
        signed_at_ms: now.0,
    };
    let answer = client.approve_decision(request).await;
    answer.ok().map(|request| request.approvals_missing)
}
