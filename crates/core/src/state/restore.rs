//! Backups, and the way back: replays the audit records that are newer than a backup, and begins a new incarnation.
//! A restore writes all rows of the state at its end, so these steps need not save theirs.

use super::journal::Note;
use super::keys::life_of;
use super::writes::Answer;
use super::{Place, State};
use crate::audit::{AuditOutcome, AuditRecord};
use crate::backup::{Backup, BackupStep, Replayed};
use crate::change::REMOVE_MATERIAL;
use crate::console;
use crate::context::Labels;
use crate::destruction::Destruction;
use crate::handover::{HandoverKind, HandoverRefusal};
use crate::ids::{
    AuditSequence, DataKeyId, KeyId, LogIndex, NodeId, Revision, TimeMs, VersionNumber,
};
use crate::key::Key;
use crate::lifecycle::{KeyState, Transition};
use crate::limits::DESTRUCTION_WAIT_MS;
use crate::members::Member;
use crate::outcome::{Refusal, Written};
use crate::uses::Operation;

/// These records are about the old nodes, or change nothing.
const NEEDLESS: &str = "AddMember CancelUnseal ConfirmArchive ConfirmBackup ConfirmShare DemoteMembers JoinCluster Login MemberDemoted \
    MemberPromoted MemberRemoved PromoteMembers RemoveMembers RenewNode RestoreCluster ResumeUnsealed RewrapVersions Seal \
    QuotaNearlyUsed SubmitShare TakeBackup TransferLeader Unseal UnusualRate Approve PermitExport WithdrawProposal InvitePasskey SignIn SignOut \
    ReportCloud CompleteCloudOrder CloudDrift";

impl State {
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

    pub(super) fn step_backup(&mut self, step: &BackupStep) -> Answer {
        match step {
            BackupStep::Take => self.check_backup()?,
            BackupStep::Confirm(new) => {
                self.succession.backup = self
                    .succession
                    .backup
                    .filter(|known| known.index > new.index)
                    .or(Some(*new));
                self.save_succession();
            }
        }
        Ok(Written::Done)
    }

    /// Appends the next record of the old incarnation, and makes its change again if the record says enough about it.
    pub fn replay(
        &mut self,
        record: &AuditRecord,
        leaf: Vec<u8>,
        personal: Option<Vec<u8>>,
    ) -> Replayed {
        self.time = TimeMs(record.time_ms);
        let place = self.place_at(record.newest_revision(), NodeId(record.node_id));
        let is_needless = record.outcome() != AuditOutcome::Allowed
            || NEEDLESS.split(' ').any(|it| it == record.operation);
        let replayed = if is_needless {
            None
        } else {
            self.change_again(place, record)
        };
        let sequence = self.append_leaf(leaf);
        if let Some(personal) = personal {
            self.save_personal_data(sequence, personal);
        }
        replayed.unwrap_or(Replayed::Needless)
    }

    /// Removes all members, and makes `member` the only one. Its id is `index`, where the log of the new incarnation begins.
    pub fn reincarnate(
        &mut self,
        index: LogIndex,
        member: Member,
        backup: Option<Backup>,
        detail: String,
    ) {
        let place = self.place_at(Revision(index.0), NodeId(index.0));
        self.members.begin_again(place.node, member);
        self.batches.clear();
        // After the backup, they may have been withdrawn or carried out.
        self.proposals.clear();
        self.end_all_logins();
        self.end_cloud_orders(place.revision);
        self.succession.backup = backup.or(self.succession.backup);
        // After the backup, somebody may have imported a key with a job, and then destroyed the key. The job's private key
        // could still unwrap that key's material.
        while let Some(id) = self.imports.keys().next() {
            self.remove_import_job(*id);
        }
        // So that forgotten personal data does not wait for the next round.
        self.destroyed = self.destroyed.max(self.forgotten);
        self.journal_node_event(place, "RestoreCluster", Note::of(detail));
    }

    /// No restore knows that it has the last record, so a cancellation may be missing. And data keys may be under an old version
    /// again. So the operator gets the shortest waiting period to cancel. Nobody can use these keys meanwhile.
    pub fn postpone_destructions(&mut self, now: TimeMs) {
        let earliest = TimeMs(
            now.max(self.time)
                .0
                .saturating_add(*DESTRUCTION_WAIT_MS.start()),
        );
        for key in self.keys.values_mut() {
            self.schedule.remove(key);
            let all = key
                .versions
                .iter_mut()
                .map(|(_, it)| &mut it.destruction)
                .chain([&mut key.info.destruction]);
            for destruction in all.flatten().filter(|it| it.done.is_none()) {
                destruction.at = destruction.at.max(earliest);
            }
            self.schedule.add(key);
        }
    }

    fn change_again(&mut self, place: Place, record: &AuditRecord) -> Option<Replayed> {
        let (operation, sequence) = (record.operation.as_str(), AuditSequence(record.sequence));
        if let Some(transition) = Transition::ALL
            .into_iter()
            .find(|it| it.operation() == operation)
        {
            return self.step_again(place, record, transition);
        }
        if let Some(operation) = Operation::ALL.iter().find(|it| it.as_str() == operation) {
            self.count_again(place, record);
            self.export_again(record);
            let registers =
                [Operation::GenerateDataKey, Operation::RegisterDataKey].contains(operation);
            return (registers && !record.data_key_id.is_empty()).then_some(Replayed::Lost);
        }
        if let Some(replayed) = self
            .change_data_key_again(place, record)
            .or_else(|| self.step_cloud_again(record))
        {
            return Some(replayed);
        }
        match operation {
            "ChangeRules" => return Some(self.change_rules_again(place, record)),
            REMOVE_MATERIAL => return self.end_loan_again(place, record),
            "RefreshIssuer" => return self.refresh_again(&record.detail),
            "UpdateKeyLabels" => return self.label_again(place, record),
            "DeleteDataKey" => self
                .remove_data_key(DataKeyId::from_slice(&record.data_key_id)?)
                .map(drop)?,
            // The record does not have the new policy. The old one could deactivate a version before anybody repeats the change.
            "SetRewrapPolicy" => {
                if let Some(key) = self.key_of(record) {
                    key.info.rewrap.deactivate_old = false;
                    let id = key.info.id;
                    self.refresh_rewraps(id);
                }
                return Some(Replayed::ToRepeat);
            }
            console::REVOKE => self.revoke_again(&record.detail)?,
            "AbandonHandover" => self.abandon_handover(place),
            "ForgetPersonalData" => {
                let records = record
                    .forgotten_records
                    .iter()
                    .copied()
                    .map(AuditSequence)
                    .collect();
                self.forget_records(place, &records, &mut Note::default())
                    .ok()?;
            }
            "EraseKeyMaterial" => {
                self.save_erasure(sequence, place.node, Revision(record.destruction_revision));
                return None;
            }
            "CreateKey" | "RotateKey" | "ImportKey" => {
                if let Some(replayed) = self.begin_loan_again(place, record) {
                    return Some(replayed);
                }
                if let Some(key) = self.key_of(record) {
                    key.info.last_lost = VersionNumber(record.version);
                }
                return Some(Replayed::Lost);
            }
            "RewrapDataKeys" | "DrawHandover" | "CompleteHandover" => return Some(Replayed::Lost),
            _ => return Some(Replayed::ToRepeat),
        }
        Some(Replayed::Done)
    }

    fn change_rules_again(&mut self, place: Place, record: &AuditRecord) -> Replayed {
        let read = |lines: &[String]| lines.iter().map(|it| it.parse()).collect();
        let (Ok(remove), Ok(add)) = (read(&record.removed_rules), read(&record.added_rules)) else {
            return Replayed::ToRepeat;
        };
        self.commit_rules(place.revision, &remove, &add);
        Replayed::Done
    }

    /// A rule can depend on a label, so a changed label can be a revocation.
    fn label_again(&mut self, place: Place, record: &AuditRecord) -> Option<Replayed> {
        let (id, name) = self
            .key_of(record)
            .map(|key| (key.info.id, key.info.name.clone()))?;
        let (set, remove) = (
            Labels::new(record.set_labels.clone()).ok()?,
            record.removed_labels.iter().cloned().collect(),
        );
        self.save_history(id, AuditSequence(record.sequence));
        Some(
            self.set_labels(place, &name, &set, &remove, &mut Note::default())
                .map_or(Replayed::Lost, |_| Replayed::Done),
        )
    }

    fn step_again(
        &mut self,
        place: Place,
        record: &AuditRecord,
        transition: Transition,
    ) -> Option<Replayed> {
        let (key, version) = (
            self.key_of(record)?,
            (record.version > 0).then_some(VersionNumber(record.version)),
        );
        let (id, name, asked) = (
            key.info.id,
            key.info.name.clone(),
            AuditSequence(record.sequence),
        );
        if !life_of(key, version).ok()?.state.allows(transition) {
            return Some(Replayed::Lost);
        }
        // In early builds, every cancellation led to DEACTIVATED. Such a key must not come back.
        if transition == Transition::CancelDestruction
            && record.detail.ends_with(KeyState::Deactivated.as_str())
        {
            match version {
                None => key.info.later.0.earlier = None,
                Some(number) => key.versions.get_mut(number)?.later.0.earlier = None,
            }
        }
        if transition == Transition::Destroy {
            self.remove_material(place, &name, version);
        } else {
            let destruction = Box::new(Destruction {
                at: TimeMs(record.due_ms),
                asked,
                done: None,
            });
            self.step(
                place,
                &name,
                version,
                transition,
                (transition == Transition::ScheduleDestruction).then_some(destruction),
            )
            .ok()?;
        }
        self.save_history(id, asked);
        Some(Replayed::Done)
    }

    /// The last use protects a key from a careless destruction.
    fn count_again(&mut self, place: Place, record: &AuditRecord) {
        for (name, number) in [
            (&record.key, record.version),
            (&record.destination_key, record.destination_version),
        ] {
            if let Some(version) = self
                .keys
                .get_mut(name.as_str())
                .and_then(|it| it.versions.get_mut(VersionNumber(number)))
            {
                version.usage.count = version.usage.count.saturating_add(record.count.into());
                version.usage.last = place.time;
            }
        }
    }

    pub(super) fn key_of(&mut self, record: &AuditRecord) -> Option<&mut Key> {
        self.keys
            .get_mut(self.names.get(&KeyId::from_slice(&record.key_id)?)?)
    }
}
