//! Reads the cluster's audit log: its records, its signed checkpoints, and its earlier states.

use crate::error::Error;
use crate::limits::{PAGES_AHEAD, RECORDS_PER_PAGE};
use conclave_backup::{BackupError, Trust};
use conclave_client::{Client, ClientError, v1};
use conclave_core::audit::{AuditTree, Hash, log_up_to, root_by_path};
use futures::{Stream, StreamExt as _, stream};
use std::ops::Range;

/// Returns the root of the audit log, and the verifier key that comes with it. TLS vouches for the node.
pub async fn ask_for_root(client: &Client) -> Result<(v1::AuditRoot, Trust), Error> {
    let root = client.audit_root(v1::AuditRootRequest::default()).await?;
    if root.verifier_key.is_empty() {
        return Err(Error::NothingDone {
            problem: "the cluster has no root key yet".to_owned(),
            remedy: "run `conclave custody ceremony` first",
        });
    }
    let trust = Trust::of_node(&root.verifier_key, &root.succession)?;
    Ok((root, trust))
}

/// Returns the newest signed checkpoint. Unlike `audit_root`, a proof tries another node if a node cannot sign. The last record is never in
/// the archive, so this works while the archive is unreachable.
pub async fn newest(client: &Client) -> Result<v1::RecordProofs, ClientError> {
    let size = client
        .audit_root(v1::AuditRootRequest::default())
        .await?
        .size;
    prove(client, vec![size.saturating_sub(1)]).await
}

/// Returns the newest signed checkpoint, and the cluster's audit keys as the node names them.
pub async fn newest_with_trust(client: &Client) -> Result<(v1::RecordProofs, Trust), Error> {
    let proofs = newest(client).await?;
    let trust = Trust::of_node(&proofs.verifier_key, &proofs.succession)?;
    Ok((proofs, trust))
}

/// Asks for the proofs of these records, under the newest checkpoint.
pub async fn prove(client: &Client, sequences: Vec<u64>) -> Result<v1::RecordProofs, ClientError> {
    let request = v1::ProveRecordsRequest {
        sequences,
        ..Default::default()
    };
    client.prove_records(request).await
}

/// Returns the cluster's log as it was when it had `size` records, at least one.
pub async fn log_at(client: &Client, trust: &Trust, size: u64) -> Result<AuditTree, Error> {
    let record = size - 1;
    let proofs = prove(client, vec![record]).await?;
    let mut trust = trust.clone();
    trust.follow(&proofs.succession);
    let (signed_size, root) = signed(&trust, &proofs.checkpoint)?;
    let log = proven_log(record, &proofs, signed_size, root);
    let what = "the proof of an audit record is wrong";
    Ok(log.ok_or(ClientError::BadAnswer { what })?)
}

/// Verifies a checkpoint, and returns the size and the root of its log.
pub fn signed(trust: &Trust, checkpoint: &str) -> Result<(u64, Hash), BackupError> {
    let mut trust = trust.clone();
    trust.add_checkpoint(checkpoint)?;
    Ok(trust.newest().unwrap_or_default())
}

fn proven_log(record: u64, proofs: &v1::RecordProofs, size: u64, root: Hash) -> Option<AuditTree> {
    let proof = proofs.records.first()?;
    let (path, leaf) = (path_of(proof)?, &proof.entry.as_ref()?.leaf);
    (root_by_path(leaf, record, size, &path)? == root).then(|| log_up_to(leaf, record, size, &path))
}

/// Returns `None` if a hash of the path has the wrong length.
pub(super) fn path_of(proof: &v1::RecordProof) -> Option<Vec<Hash>> {
    let hashes = proof.path.iter();
    hashes.map(|hash| hash.as_slice().try_into().ok()).collect()
}

/// Yields the leaves of these records in order. Other tasks read the next ones while the caller waits for its files.
pub fn read_ahead(
    client: &Client,
    records: Range<u64>,
) -> impl Stream<Item = Result<Vec<v1::AuditEntry>, ClientError>> + Unpin {
    let (client, end) = (client.clone(), records.end);
    let tasks = records
        .step_by(RECORDS_PER_PAGE as usize)
        .map(move |mut next| {
            let (client, end) = (client.clone(), end.min(next + u64::from(RECORDS_PER_PAGE)));
            tokio::spawn(async move {
                let mut part = Vec::new();
                while next < end {
                    let page = leaves(&client, next..end).await?;
                    next += page.len() as u64;
                    part.extend(page);
                }
                Ok(part)
            })
        });
    stream::iter(tasks)
        .buffered(PAGES_AHEAD)
        .map(|part| part.expect("reading does not panic"))
}

/// Returns the first of these records: at least one.
pub async fn page(
    client: &Client,
    records: Range<u64>,
) -> Result<Vec<v1::AuditEntry>, ClientError> {
    list(client, records, false).await
}

/// Like [`page`], but each entry has only its leaf.
async fn leaves(client: &Client, records: Range<u64>) -> Result<Vec<v1::AuditEntry>, ClientError> {
    list(client, records, true).await
}

async fn list(
    client: &Client,
    records: Range<u64>,
    only_leaves: bool,
) -> Result<Vec<v1::AuditEntry>, ClientError> {
    let request = v1::ListAuditRequest {
        only_leaves,
        start: records.start,
        page_size: u32::try_from(records.end - records.start)
            .map_or(RECORDS_PER_PAGE, |count| count.min(RECORDS_PER_PAGE)),
        ..Default::default()
    };
    let mut entries = client.list_audit(request).await?.entries;
    entries.retain(|entry| entry.sequence < records.end);
    if entries
        .first()
        .is_none_or(|entry| entry.sequence != records.start)
    {
        return Err(ClientError::BadAnswer {
            what: "the audit log has a gap",
        });
    }
    Ok(entries)
}
