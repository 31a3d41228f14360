//! The call of `ClusterService` that gives a backup job the identities which open the backups (docs/adr/0073).

use super::ClusterApi;
use crate::callers::Caller;
use crate::error::ServiceError;
use crate::limits::BACKUP_IDENTITY_SETS_MAX;
use conclave_core::Change;
use conclave_core::custody::BackupStep;
use conclave_keystore::{LogToSign, exits};
use conclave_proto::v1 as wire;

impl ClusterApi {
    pub(super) async fn get_backup_identity(
        &self,
        caller: &Caller,
        _: wire::GetBackupIdentityRequest,
    ) -> Result<wire::BackupIdentity, ServiceError> {
        let (context, change) = (&self.0, Change::Backup(BackupStep::ReadIdentity));
        context.authorise(caller, &change).await?;
        let replica = context.replica.get()?;
        let keys = context.signer(&replica, caller.deadline).await?;
        context.write_here(caller, change).await?;
        let (log, sets) = replica.with_state(|state| {
            let old = state.custodians().succession().old_sets.iter().rev();
            let old = old.filter(|it| !it.is_abandoned).map(|it| it.set);
            let all = state.custody().map(|it| it.set).into_iter().chain(old);
            let sets: Vec<_> = all.take(BACKUP_IDENTITY_SETS_MAX).collect();
            (LogToSign::of(state), sets)
        });
        keys.check_audit_key(&log)?;
        Ok(wire::BackupIdentity {
            set_id: sets.first().ok_or(ServiceError::NoCustody)?.0.into(),
            identities: exits::backup_identities(&keys, &sets).expose().to_vec(),
        })
    }
}
