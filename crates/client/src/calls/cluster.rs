//! `ClusterService`.

use super::unary;
use crate::limits::BACKUP_SILENCE_MAX;
use crate::limits::limited;
use crate::v1::cluster_service_client::ClusterServiceClient;
use crate::{CallFailure, Client, ClientError, v1};
use conclave_proto::ApiRequest as _;
use tonic::{Status, Streaming};

unary! { cluster:
    /// The status of the node that answers. Choose the node with
    /// [`Client::node`](crate::Client::node).
    cluster_status = STATUS(ClusterStatusRequest) -> NodeStatus;
    /// The nodes of the cluster.
    members = MEMBERS(MembersRequest) -> MembersResponse;
    /// Gives a new node its id and its join file.
    add_member = ADD_MEMBER(AddMemberRequest) -> AddMemberResponse;
    /// Promotes, demotes or removes members. The leader carries this out as soon as it is safe.
    change_members = CHANGE_MEMBERS(ChangeMembersRequest) -> MembersResponse;
    /// Gives members other addresses. Call it on each node, and first on those that move.
    move_members = MOVE_MEMBERS(MoveMembersRequest) -> MembersResponse;
    /// Makes the node that answers read its configuration file again.
    reload = RELOAD(ReloadRequest) -> ReloadResponse;
    /// Makes another voter the leader.
    transfer_leader = TRANSFER_LEADER(TransferLeaderRequest) -> MembersResponse;
    /// Sets recorded time back after the clocks of most nodes were ahead.
    correct_time = CORRECT_TIME(CorrectTimeRequest) -> CorrectTimeResponse;
    /// The level of the cluster, and the highest level that each node supports.
    level = LEVEL(LevelRequest) -> LevelResponse;
    /// Raises the level of the cluster by one.
    raise_level = RAISE_LEVEL(RaiseLevelRequest) -> RaiseLevelResponse;
    /// Says that a backup is stored and verified.
    confirm_backup = CONFIRM_BACKUP(ConfirmBackupRequest) -> ConfirmBackupResponse;
    /// The age identities that open the cluster's encrypted backups.
    get_backup_identity = GET_BACKUP_IDENTITY(GetBackupIdentityRequest) -> BackupIdentity;
    /// Says that a backup schedule runs, and asks whether it has the turn.
    report_backup_job = REPORT_BACKUP_JOB(ReportBackupJobRequest) -> ReportBackupJobResponse;
    /// Says that destroyed material is erased from the backups of a repository.
    confirm_backup_erasure = CONFIRM_BACKUP_ERASURE(ConfirmBackupErasureRequest) -> ConfirmBackupErasureResponse;
}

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
