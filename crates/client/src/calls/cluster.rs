//! The stream of `ClusterService`.

use crate::limits::BACKUP_SILENCE_MAX;
use crate::limits::limited;
use crate::v1::cluster_service_client::ClusterServiceClient;
use crate::{CallFailure, Client, ClientError, v1};
use conclave_proto::ApiRequest as _;
use tonic::{Status, Streaming};

impl Client {
    /// Begins a backup. The crate `conclave-backup` verifies and stores its pieces.
    ///
    /// # Errors
    /// [`ClientError::Call`] if the cluster refuses, or no unsealed node answers in time.
    pub async fn take_backup(
        &self,
        mut request: v1::TakeBackupRequest,
    ) -> Result<BackupStream, ClientError> {
        request.identify(|| self.request_id().to_vec());
        let invoke = |channel, request: tonic::Request<_>| async move {
            // No deadline on the wire, because the stream lasts longer than the attempt.
            limited!(ClusterServiceClient<_>, channel)
                .take_backup(request.into_inner())
                .await
        };
        Ok(BackupStream {
            pieces: Box::pin(self.attempts(|| request.clone(), invoke)).await?,
            client: self.clone(),
        })
    }
}

/// The pieces of a backup, from one node.
pub struct BackupStream {
    pieces: Streaming<v1::BackupPiece>,
    client: Client,
}

impl BackupStream {
    /// The next piece, or `None` after the last one.
    ///
    /// # Errors
    /// [`ClientError::Call`] if the node fails. The backup must then begin again, and the client will ask another node.
    pub async fn next(&mut self) -> Result<Option<v1::BackupPiece>, ClientError> {
        let next = tokio::time::timeout(BACKUP_SILENCE_MAX, self.pieces.message()).await;
        next.unwrap_or_else(|_| {
            Err(Status::deadline_exceeded(
                "the node stopped sending the backup",
            ))
        })
        .map_err(|status| {
            let address = self.client.leave_current();
            ClientError::Call(Box::new(CallFailure::from_status(&status, &address, 1)))
        })
    }
}
