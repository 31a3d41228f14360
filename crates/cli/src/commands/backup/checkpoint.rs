//! Keeps the newest signed checkpoint in a file. A restore learns from it whether records are missing, so it must never go back.

use crate::destination;
use crate::error::CliError;
use conclave_backup::{BackupError, Trust};
use conclave_client::{Client, ClientError, v1};
use conclave_core::audit::{AuditTree, Hash, log_up_to, root_by_path};
use std::fs;
use std::path::Path;

/// The newest signed checkpoint. Unlike `audit_root`, a proof tries another node if a node cannot sign. The last record is never in
/// the archive, so this works while the archive is unreachable.
pub(crate) async fn newest(client: &Client) -> Result<v1::RecordProofs, ClientError> {
    let size = client
        .audit_root(v1::AuditRootRequest::default())
        .await?
        .size;
    prove(client, size.saturating_sub(1)).await
}

async fn prove(client: &Client, record: u64) -> Result<v1::RecordProofs, ClientError> {
    client
        .prove_records(v1::ProveRecordsRequest {
            sequences: vec![record],
            ..Default::default()
        })
        .await
}

/// Fails if the cluster's log does not begin with the log of the kept checkpoint. The file then stays as it is.
pub(super) async fn keep(
    path: &Path,
    client: &Client,
    trust: &Trust,
    new: &str,
) -> Result<(), CliError> {
    let (mut old, (new_size, _)) = (trust.clone(), signed(trust, new)?);
    if fs::metadata(path).is_ok_and(|it| it.len() > 0) {
        old.read_checkpoint(path)?;
    }
    if let Some((size, root)) = old.newest() {
        let goes_on =
            (1..=new_size).contains(&size) && log_at(client, trust, size).await?.root() == root;
        if !goes_on {
            return Err(CliError::Nodes {
                problem: format!(
                    "the cluster's audit log does not begin with the {size} records of {}, so this file stays as it is, and no backup is deleted",
                    path.display()
                ),
                remedy: "if a restore has lost these records, move the file away, and keep it for your auditors; otherwise call the security officer",
            });
        }
    }
    destination::replace(path, new.as_bytes())
}

/// The cluster's log when it had `size` records, at least one.
pub(crate) async fn log_at(
    client: &Client,
    trust: &Trust,
    size: u64,
) -> Result<AuditTree, CliError> {
    let record = size - 1;
    let proofs = prove(client, record).await?;
    let mut trust = trust.clone();
    trust.follow(&proofs.succession);
    let log = proven_log(record, &proofs, signed(&trust, &proofs.checkpoint)?);
    let what = "the proof of an audit record is wrong";
    Ok(log.ok_or(ClientError::BadAnswer { what })?)
}

fn signed(trust: &Trust, checkpoint: &str) -> Result<(u64, Hash), BackupError> {
    let mut trust = trust.clone();
    trust.add_checkpoint(checkpoint)?;
    Ok(trust.newest().unwrap_or_default())
}

fn proven_log(
    record: u64,
    proofs: &v1::RecordProofs,
    (size, root): (u64, Hash),
) -> Option<AuditTree> {
    let v1::RecordProof { entry, path } = proofs.records.first()?;
    let path: Vec<Hash> = path
        .iter()
        .map(|it| it.as_slice().try_into().ok())
        .collect::<Option<_>>()?;
    let leaf = &entry.as_ref()?.leaf;
    (root_by_path(leaf, record, size, &path)? == root).then(|| log_up_to(leaf, record, size, &path))
}
