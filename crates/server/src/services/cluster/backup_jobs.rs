//! The calls of `ClusterService` for backup jobs: their turns, their looks and their erasures (docs/adr/0073, 0074 and 0087).

use super::ClusterApi;
use crate::callers::Caller;
use crate::commit::commit;
use crate::error::ServiceError;
use crate::time::time_ms;
use conclave_backup::Manifest;
use conclave_core::custody::BackupStep;
use conclave_core::limits::{
    BACKUP_JOB_LEASE_MS, BACKUP_PROBLEM_BYTES_MAX, LEFTOVERS_MAX, PLACE_NAME_BYTES_MAX,
};
use conclave_core::observations::plain_within;
use conclave_core::places::{BackupJob, Destination, Leftover, Look, RepositoryErasure, Retention};
use conclave_core::{
    Body, Change, Command, Feature, JobId, Later, Outcome, Permission, PlaceId, Revision, State,
    Target,
};
use conclave_proto::v1 as wire;

impl ClusterApi {
    pub(super) async fn report_backup_job(
        &self,
        caller: &Caller,
        report: wire::ReportBackupJobRequest,
    ) -> Result<wire::ReportBackupJobResponse, ServiceError> {
        self.check_job(caller)?;
        let id = JobId::from_slice(&report.job_id)
            .ok_or_else(|| ServiceError::invalid("job_id", "must have 16 bytes"))?;
        if !BACKUP_JOB_LEASE_MS.contains(&report.lease_ms) {
            return Err(ServiceError::invalid(
                "lease_ms",
                "must be 1,000 to 600,000",
            ));
        }
        let job = Box::new(BackupJob {
            machine: plain_within(&report.machine, PLACE_NAME_BYTES_MAX),
            place: plain_within(&report.place, PLACE_NAME_BYTES_MAX),
            repository: repository_id(&report.repository_id)?,
            is_on_member: report.on_member,
            takes_turns: report.takes_turns,
            is_failing: report.failing,
            problem: plain_within(&report.problem, BACKUP_PROBLEM_BYTES_MAX),
            erases_after_ms: report.erases_after_ms,
            lease_ms: report.lease_ms,
            later: Later(self.look(report.look)?),
        });
        let command = Command::new(self.0.config.node, Body::BackupJob { id, job });
        let outcome = commit(&self.0.replica, command, true, caller.deadline).await?;
        let may_work = matches!(outcome, Outcome::Written(Ok(_)));
        Ok(wire::ReportBackupJobResponse { may_work })
    }

    pub(super) async fn confirm_backup_erasure(
        &self,
        caller: &Caller,
        done: wire::ConfirmBackupErasureRequest,
    ) -> Result<wire::ConfirmBackupErasureResponse, ServiceError> {
        self.check_job(caller)?;
        let repository = done.repository.as_ref().map(destination).transpose()?;
        let repository = repository.filter(|it| it.repository.is_some());
        let repository = repository
            .ok_or_else(|| ServiceError::invalid("repository", "needs a name and an id"))?;
        if done.leftovers.len() > LEFTOVERS_MAX {
            let rule = format!("merge them into at most {LEFTOVERS_MAX}");
            return Err(ServiceError::invalid("leftovers", rule));
        }
        let left = done.leftovers.into_iter().map(|it| Leftover {
            first: Revision(it.first_revision),
            last: Revision(it.last_revision),
            locked_until: it.locked_until.and_then(time_ms),
        });
        let mut seen = Retention {
            oldest_records: done.oldest_backup_records,
            ..Retention::default()
        };
        if self.0.level()?.has(Feature::PlannedRepositories) {
            seen.observed_at = done.observed_at.and_then(time_ms).unwrap_or_default();
            (seen.is_unknown, seen.is_erasing) = (done.unknown, done.erasing);
        }
        let step = BackupStep::Erased(Box::new(RepositoryErasure {
            repository,
            through: Revision(done.through_revision),
            left: left.collect(),
            later: Later(seen),
        }));
        self.0.write(caller, Change::Backup(step)).await?;
        Ok(wire::ConfirmBackupErasureResponse {})
    }

    pub(super) async fn give_up_repository(
        &self,
        caller: &Caller,
        asked: wire::GiveUpRepositoryRequest,
    ) -> Result<wire::GiveUpRepositoryResponse, ServiceError> {
        let id = PlaceId::from_slice(&asked.repository_id)
            .ok_or_else(|| ServiceError::invalid("repository_id", "must have 16 bytes"))?;
        // The list of places keeps the name, so a retry makes the same change.
        let name = |state: &State| Some(state.places().all().get(&id)?.name.clone());
        let name = self.0.replica.get()?.with_state(name);
        let step = BackupStep::GiveUp(Box::new(Destination {
            name: name.unwrap_or_else(|| id.to_string()),
            repository: Some(id),
            has_older_backups: true,
            later: Later::default(),
        }));
        self.0.write(caller, Change::Backup(step)).await?;
        Ok(wire::GiveUpRepositoryResponse {})
    }

    /// A manifest that does not verify counts as no backup.
    fn look(&self, look: Option<wire::RepositoryLook>) -> Result<Option<Look>, ServiceError> {
        let keys = |state: &State| {
            let counts = state.has(Feature::PlannedRepositories);
            counts.then(|| state.custodians().audit_keys()).flatten()
        };
        let keys = self.0.replica.get()?.with_state(keys);
        Ok(look.zip(keys).map(|(look, keys)| Look {
            location: plain_within(&look.location, PLACE_NAME_BYTES_MAX),
            is_local: look.local,
            at: look.looked_at.and_then(time_ms).unwrap_or_default(),
            newest: (Manifest::verify(&keys, &look.manifest).ok()).map(|signed| signed.backup),
            undo_ms: look.undo_ms,
            later: Later::default(),
        }))
    }

    fn check_job(&self, caller: &Caller) -> Result<(), ServiceError> {
        self.0.replica.get()?.with_state(|state| {
            caller.may(state, Permission::TakeBackup, Target::CLUSTER)?;
            Ok(state.require(Feature::BackupJobs)?)
        })
    }
}

pub(super) fn destination(named: &wire::BackupDestination) -> Result<Destination, ServiceError> {
    if named.name.is_empty() {
        return Err(ServiceError::invalid("name", "a place needs a name"));
    }
    Ok(Destination {
        name: plain_within(&named.name, PLACE_NAME_BYTES_MAX),
        repository: repository_id(&named.repository_id)?,
        has_older_backups: named.has_older_backups,
        later: Later::default(),
    })
}

fn repository_id(bytes: &[u8]) -> Result<Option<PlaceId>, ServiceError> {
    let wrong = || ServiceError::invalid("repository_id", "must have 16 bytes, or none");
    let id = (!bytes.is_empty()).then(|| PlaceId::from_slice(bytes).ok_or_else(wrong));
    id.transpose()
}
