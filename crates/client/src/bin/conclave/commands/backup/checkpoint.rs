//! Keeps the newest signed checkpoint in a file. A restore learns from it whether records are missing, so it must never go back.

use crate::error::CliError;
use crate::files;
use conclave_backup::Trust;
use conclave_client::{Client, ClientError, v1};
use conclave_core::audit::{Hash, root_by_path, root_up_to};
use std::fs::{self, File};
use std::path::{Path, PathBuf};

/// Unlike `audit_root`, this call tries another node if a node cannot sign.
pub(super) async fn prove(client: &Client, record: u64) -> Result<v1::RecordProofs, ClientError> {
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
    let signed = |text: &str| {
        let mut trust = trust.clone();
        trust
            .add_checkpoint(text)
            .map(|()| trust.newest().unwrap_or_default())
    };
    let (mut old, new_log) = (trust.clone(), signed(new)?);
    if fs::metadata(path).is_ok_and(|it| it.len() > 0) {
        old.read_checkpoint(path)?;
    }
    if let Some((size, root)) = old.newest() {
        let mut goes_on = (1..=new_log.0).contains(&size);
        if goes_on {
            let proofs = prove(client, size - 1).await?;
            goes_on = root_at(size - 1, &proofs, signed(&proofs.checkpoint)?) == Some(root);
        }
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
    let mut draft = path.as_os_str().to_owned();
    draft.push(".new");
    let draft = PathBuf::from(draft);
    drop(fs::remove_file(&draft));
    files::write_new(&draft, new.as_bytes())?;
    let renamed =
        fs::rename(&draft, path).and_then(|()| File::open(path.with_file_name("."))?.sync_all());
    renamed.map_err(CliError::file("write", path))
}

/// The root of the log up to a record. `None` if the proof of the record is wrong.
fn root_at(record: u64, proofs: &v1::RecordProofs, (size, root): (u64, Hash)) -> Option<Hash> {
    let v1::RecordProof { entry, path } = proofs.records.first()?;
    let path: Vec<Hash> = path
        .iter()
        .map(|it| it.as_slice().try_into().ok())
        .collect::<Option<_>>()?;
    let leaf = &entry.as_ref()?.leaf;
    (root_by_path(leaf, record, size, &path)? == root)
        .then(|| root_up_to(leaf, record, size, &path))
}
