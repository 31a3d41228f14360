//! The requests that custodians send with an opened share. Simulated and real custodians both use them.

use conclave_client::v1;
use conclave_core::TimeMs;
use conclave_core::custody::custodian_statement;
use conclave_crypto::ShareFile;
use conclave_crypto::custodian::CustodianKey;

/// Submits the share to unseal a node.
pub fn submission(file: &ShareFile) -> v1::SubmitShareRequest {
    v1::SubmitShareRequest {
        custodian: file.custodian.to_string(),
        cluster_id: file.cluster.as_bytes().to_vec(),
        set_id: file.set.set_id.as_bytes().to_vec(),
        generation: file.set.generation.0,
        share: file.share.expose().to_vec(),
        ..v1::SubmitShareRequest::default()
    }
}

/// Proves to the cluster that the share opens.
pub fn confirmation(file: &ShareFile) -> v1::ConfirmRequest {
    v1::ConfirmRequest {
        set_id: file.set.set_id.as_bytes().to_vec(),
        proof: file.share.proof().to_vec(),
        ..v1::ConfirmRequest::default()
    }
}

/// A vote in a cluster that requires signatures.
pub fn signed_vote(file: &ShareFile, now: TimeMs, decision: &str) -> v1::CustodianVote {
    let statement = custodian_statement((file.cluster, file.set.set_id), now, decision);
    v1::CustodianVote {
        signature: CustodianKey::of(&file.share).sign(&statement),
        signed_at_ms: now.0,
        ..v1::CustodianVote::default()
    }
}

/// A vote in any other cluster.
pub fn vote_with_share(file: &ShareFile) -> v1::CustodianVote {
    v1::CustodianVote {
        share: file.share.expose().to_vec(),
        ..v1::CustodianVote::default()
    }
}
