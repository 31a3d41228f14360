//! The calls of `ClusterService` for backups (docs/adr/0029).

use super::ClusterApi;
use super::backup_jobs::destination;
use crate::admission::Certified;
use crate::callers::{Caller, parallel};
use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::limits::{BACKUP_PIECES_AHEAD, BACKUP_SILENCE_MAX, DEADLINE_DEFAULT};
use conclave_backup::{Manifest, Packer, SETTINGS_ROW};
use conclave_core::custody::{Backup, BackupStep};
use conclave_core::{Change, Feature, Permission, Refusal, State, Table, Target};
use conclave_keystore::LogToSign;
use conclave_proto::v1::{
    BackupPiece, ConfirmBackupRequest, ConfirmBackupResponse, TakeBackupRequest,
};
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

pub(super) type Pieces = ReceiverStream<Result<BackupPiece, Status>>;

impl ClusterApi {
    pub(super) async fn take(
        &self,
        caller: Caller,
        certified: Certified,
        asked: TakeBackupRequest,
    ) -> Result<Pieces, ServiceError> {
        let (context, segments_held) = (Arc::clone(&self.0), asked.segments_held);
        let lists_places = context.level()?.has(Feature::CopyTracking);
        let to = asked.destination.as_ref().map(destination).transpose()?;
        let to = to.filter(|_| lists_places).map(Box::new);
        let change = Change::Backup(to.map_or(BackupStep::Take, BackupStep::TakeTo));
        context.authorise(&caller, &change).await?;
        context
            .signer(&context.replica.get()?, caller.deadline)
            .await?;
        let turn = context.backups.take(&caller.asker(), 1).await?;
        context.write_here(&caller, change).await?;

        let (pieces, stream) = mpsc::channel(BACKUP_PIECES_AHEAD);
        let sender = Sender {
            context,
            caller,
            certified,
            pieces,
        };
        // Not joined: the task ends with its caller's connection.
        tokio::spawn(async move {
            let sent = sender.send_all(segments_held).await;
            drop(turn);
            if let Err(error) = sent {
                drop(sender.pieces.send(Err(error.after_commit().into())).await);
            }
        });
        Ok(ReceiverStream::new(stream))
    }

    pub(super) async fn confirm_backup(
        &self,
        caller: &Caller,
        asked: ConfirmBackupRequest,
    ) -> Result<ConfirmBackupResponse, ServiceError> {
        let change = |backup| Change::Backup(BackupStep::Confirm(backup));
        self.0.authorise(caller, &change(Backup::default())).await?;
        let key = self
            .0
            .replica
            .get()?
            .with_state(|state| state.custodians().audit_keys());
        let manifest = Manifest::verify(&key.ok_or(ServiceError::NoCustody)?, &asked.manifest);
        let manifest = manifest.map_err(|why| ServiceError::invalid("manifest", why))?;
        self.0
            .write(caller, change(manifest.backup))
            .await
            .map(|_| ConfirmBackupResponse {})
    }
}

struct Sender {
    context: Arc<NodeContext>,
    caller: Caller,
    certified: Certified,
    pieces: mpsc::Sender<Result<BackupPiece, Status>>,
}

impl Sender {
    async fn send_all(&self, segments_held: u64) -> Result<(), ServiceError> {
        let look = |state: &State| {
            // Again, because the state has moved on since the request was recorded.
            state.custodians().check_backup()?;
            Ok::<_, Refusal>((
                LogToSign::of(state),
                state.time(),
                state.custody().ok_or(Refusal::NoCustody)?.set,
                Packer::of(state),
            ))
        };
        let replica = self.context.replica.get()?;
        let (mut export, seen) = parallel::block_in_place(|| replica.export(segments_held, look));
        let (log, time, set, mut packer) = seen?;
        if replica.with_state(|state| state.has(Feature::BackupJobs)) {
            let settings = self.context.settings().portable.clone().into_bytes();
            let row = (SETTINGS_ROW.to_vec(), settings);
            self.send(packer.pack((Table::Meta, vec![row]))).await?;
        }
        while let Some(piece) =
            parallel::block_in_place(|| Some(export.next()?.map(|rows| packer.pack(rows))))
        {
            self.send(piece?).await?;
        }
        let lines = packer.lines(Backup {
            index: export.index,
            time,
            set,
            ..Backup::default()
        });
        let signer = self
            .context
            .signer(&replica, Instant::now() + DEADLINE_DEFAULT)
            .await?;
        self.send(BackupPiece {
            succession: signer.succession(&log)?,
            checkpoint: signer.manifest(&log.tree, &lines),
            ..BackupPiece::default()
        })
        .await
    }

    /// A backup can take hours, so the caller is checked for each piece.
    async fn send(&self, piece: BackupPiece) -> Result<(), ServiceError> {
        self.certified.check()?;
        let may = |state: &State| {
            self.caller
                .may(state, Permission::TakeBackup, Target::CLUSTER)
        };
        self.context.replica.get()?.with_state(may)?;
        if *self.context.stopping.borrow() {
            return Err(ServiceError::Stopping);
        }
        let sent = self
            .pieces
            .send_timeout(Ok(piece), BACKUP_SILENCE_MAX)
            .await;
        sent.map_err(|_| ServiceError::Deadline {
            why: "the caller stopped reading the backup".to_owned(),
        })
    }
}
