//! A custodian proves that their share opens. The share itself is not sent.

use super::known_nodes::KnownNodes;
use super::share::{Mismatch, ShareOptions};
use super::verifier_key;
use crate::context::Context;
use crate::error::Error;
use conclave_client::v1::{self, CustodyStatus};
use conclave_client::{Client, ClientError};
use conclave_crypto::ShareFile;

/// Opens the share, and proves this to the cluster. Fails if the share is not of the set that unseals now.
pub async fn confirm(context: Context<'_>, files: &ShareOptions) -> Result<CustodyStatus, Error> {
    let paths = files.paths(context)?;
    let share = paths.open(context.dialog).await?;
    let client = context.custody_client()?;
    let before = client.custody_status(v1::CustodyStatusRequest {}).await?;
    if let Some(mismatch) = Mismatch::between(&share, &before) {
        return Err(Error::Nodes {
            problem: format!("nothing was confirmed: {}", mismatch.problem()),
            remedy: mismatch.remedy(),
        });
    }
    let after = prove(&client, &share).await?;
    // A custodian who came with a handover may never unseal a node before the disaster.
    if let Ok(known) = KnownNodes::of(context, &share, &paths.share) {
        verifier_key::keep(&share, &known.path, [&before, &after].into_iter());
    }
    Ok(after)
}

/// Sends the proof of a share that is on the disk.
pub(super) async fn prove(
    client: &Client,
    share: &ShareFile,
) -> Result<CustodyStatus, ClientError> {
    let request = v1::ConfirmRequest {
        set_id: share.set.set_id.as_bytes().to_vec(),
        proof: share.share.proof().to_vec(),
        ..Default::default()
    };
    let status = client.custody_confirm(request).await?.status;
    status.ok_or(ClientError::BadAnswer {
        what: "it does not say who has confirmed",
    })
}
