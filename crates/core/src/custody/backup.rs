//! Which backups the cluster allows, and what it knows of its newest one (docs/adr/0029).

use super::Custodians;
use super::handover_kind::HandoverKind;
use crate::descriptor::{About, Descriptor};
use crate::entry::Entry;
use crate::ids::TimeMs;
use crate::level::Feature;
use crate::places::{Backup, Destination, RepositoryErasure};
use crate::refusal::{HandoverRefusal, Refusal};
use crate::rules::{Actor, Permission, Scope};
use crate::shared::Shared;
use conclave_record::AuditOperation as Op;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupStep {
    /// Recorded before anything leaves the node.
    Take,
    /// The caller has stored and verified the backup.
    Confirm(Backup),
    /// Like `Take`, by a caller who says where it stores the backup.
    TakeTo(Box<Destination>),
    /// Recorded before the identities that open the backups leave the node.
    ReadIdentity,
    Erased(Box<RepositoryErasure>),
    /// The cluster stops judging a planned repository, and old shares no longer stay for it.
    GiveUp(Box<Destination>),
}

impl BackupStep {
    pub(crate) fn describe(&self) -> Descriptor<'static> {
        let of = |operation| {
            Descriptor::new(operation, Permission::TakeBackup, About::Scope(Scope::All))
        };
        match self {
            // A repeated request gets another backup, so it needs another record.
            Self::Take => of(Op::TakeBackup).not_remembered(),
            Self::Confirm(it) => {
                of(Op::ConfirmBackup).detail(format!("entry {}, set {}", it.index, it.set))
            }
            Self::TakeTo(to) => of(Op::TakeBackup)
                .detail(to.details())
                .not_remembered()
                .needs(Feature::BackupJobs),
            Self::ReadIdentity => of(Op::ReadBackupIdentity)
                .not_remembered()
                .needs(Feature::BackupJobs),
            Self::Erased(done) => {
                let (name, through) = (&done.repository.name, done.through);
                let but = if done.left.is_empty() {
                    ""
                } else {
                    ", except in some files"
                };
                of(Op::EraseBackups)
                    .detail(format!(
                        "{name}: all that was destroyed up to revision {through}{but}"
                    ))
                    .needs(done.feature())
            }
            // Not the permission `backup`: a job must not be able to hide the loss of its repository.
            Self::GiveUp(repository) => Descriptor::new(
                Op::GiveUpRepository,
                Permission::ManageMembers,
                About::Scope(Scope::All),
            )
            .detail(repository.details())
            .needs(Feature::PlannedRepositories),
        }
    }

    pub(crate) fn is_bounded(&self) -> bool {
        match self {
            Self::Take | Self::Confirm(_) | Self::ReadIdentity => true,
            Self::TakeTo(to) | Self::GiveUp(to) => to.is_bounded(),
            Self::Erased(done) => done.is_bounded(),
        }
    }
}

impl Custodians {
    /// Refuses a backup while the new root key wraps the old KEK. With this backup, the new shares would open all older ones.
    pub fn check_backup(&self) -> Result<(), Refusal> {
        let custody = self.custody.as_ref().ok_or(Refusal::NoCustody)?;
        self.check_root_key(custody.first_set())?;
        let (handover, old_sets) = (self.succession.handover.as_ref(), &self.succession.old_sets);
        let is_drawn =
            handover.is_some_and(|it| it.kind == HandoverKind::RotateRoot && it.drawn.is_some());
        if is_drawn
            || old_sets
                .iter()
                .any(|it| it.root_replaced.is_some() && it.kek_dropped.is_none())
        {
            return Err(HandoverRefusal::NoBackupNow.into());
        }
        Ok(())
    }

    pub(crate) fn step_backup(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        (actor, step): (&Actor, &BackupStep),
    ) -> Result<(), Refusal> {
        match step {
            BackupStep::Take => {
                self.check_backup()?;
                let to = Destination::of_caller(actor.principal()?.as_str());
                shared.note_backup_to(entry, &to);
            }
            BackupStep::TakeTo(to) => {
                self.check_backup()?;
                shared.note_backup_to(entry, to);
            }
            BackupStep::ReadIdentity => {}
            BackupStep::Erased(done) => shared.note_repository_erased(entry, done),
            BackupStep::GiveUp(repository) => shared.give_up_repository(Some(repository.id())),
            BackupStep::Confirm(new) => {
                let newer = self
                    .succession
                    .backup
                    .filter(|known| known.index > new.index);
                self.note_backup(shared, newer.unwrap_or(*new));
            }
        }
        Ok(())
    }

    pub(crate) fn note_backup(&mut self, shared: &mut Shared, backup: Backup) {
        self.succession.backup = Some(backup);
        self.save_succession(shared);
    }

    /// Without this, new versions would look older than the backup.
    pub(crate) fn correct_backup(&mut self, shared: &mut Shared, now: TimeMs) {
        if let Some(backup) = self
            .succession
            .backup
            .filter(|_| shared.has(Feature::BackupTimeCorrection))
        {
            let time = backup.time.min(now);
            self.note_backup(shared, Backup { time, ..backup });
        }
    }

    /// The newest backup has every version that is older than this. It may lack one of the same millisecond.
    pub(crate) fn backed_up_before(&self) -> TimeMs {
        self.succession.backup.unwrap_or_default().time
    }
}
