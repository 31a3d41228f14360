//! Replays the audit records that are newer than a backup, and begins a new incarnation (docs/adr/0029 and 0049).

use super::State;
use crate::audit::{Handling, Note, Replay, Replayed};
use crate::custody::Backup;
use crate::entry::Entry;
use crate::ids::{AuditSequence, DataKeyId, LogIndex, NodeId, Revision, TimeMs, VersionNumber};
use crate::keys::{Keys, Restoration};
use crate::level::{Feature, Level};
use crate::lifecycle::Transition;
use crate::members::Member;
use crate::names::{KeyName, PrincipalName};
use crate::places::{Destination, Recipient};
use crate::proposal::Proposals;
use crate::rules::Rule;
use crate::uses::Batches;
use conclave_record::details::{Export, NewLevel, Restore, RevokedPasskeys};
use conclave_record::{AuditOperation as Op, AuditOutcome, AuditRecord, UnreadableRecord};
use std::collections::BTreeSet;

impl State {
    /// Appends the next record of the old incarnation, and makes its change again if the record says enough about it.
    pub fn replay(
        &mut self,
        restoration: &mut Restoration,
        record: &AuditRecord,
        leaf: &[u8],
        personal: Option<&[u8]>,
    ) -> Replay {
        let revision = Revision(record.newest_revision());
        if restoration.newest.is_none() {
            self.begin_restore_split(restoration, self.entry_at(revision, NodeId(record.node_id)));
        }
        restoration.newest = restoration.newest.max(Some(revision));
        if self.is_earlier_loss(restoration, record)? {
            self.note_loss(restoration, Revision(record.node_id));
        }
        self.time = TimeMs(record.time_ms);
        let is_deletion = self.periods().is_on() && record.operation == Op::DeleteDataKey;
        let deleted = DataKeyId::from_slice(&record.data_key_id).filter(|_| is_deletion);
        let mut deleted = deleted.and_then(|id| self.keys.data_key(id).cloned().map(Box::new));
        let replayed = if record.outcome() == AuditOutcome::Allowed {
            self.handle(restoration, record)?
        } else {
            Replayed::Needless
        };
        if replayed == Replayed::Done && self.periods().is_on() {
            self.note_ending(record, &mut deleted);
        }
        if matches!(replayed, Replayed::ToRepeat | Replayed::LeftOut) {
            restoration.note_unmade(record);
        }
        let sequence = self.shared.audit.append_leaf(&mut self.shared.rows, leaf);
        // A policy is not made again, but the versions that it has deactivated count for its author.
        if replayed == Replayed::ToRepeat && record.operation == Op::SetRewrapPolicy {
            self.note_ending(record, &mut None);
        }
        if let Some(personal) = personal {
            self.shared.rows.personal_data.push(sequence, personal);
        }
        Ok(replayed)
    }

    /// Removes all members, and makes `member` the only one. Its id is `index`, where the log of the new incarnation begins.
    pub fn reincarnate(
        &mut self,
        restoration: &Restoration,
        (index, member): (LogIndex, Member),
        backup: Option<Backup>,
        details: Restore,
    ) {
        let entry = self.entry_at(Revision(index.0), NodeId(index.0));
        let before = self.members.clone();
        for node in before.seats().keys() {
            self.note_removed(&before, *node);
        }
        // No restore knows that it has the last record.
        self.shared.note_unlisted(self.time);
        self.members.begin_again(entry.node, member);
        // The repositories still belong to the old incarnation.
        self.shared.give_up_repository(None);
        self.batches = Batches::default();
        // After the backup, they may have been withdrawn or carried out.
        self.proposals = Proposals::default();
        (self.protection.requests).remove_if(&mut self.shared.rows, |_, _| true);
        self.logins.end_all(&mut self.shared, self.time);
        self.clouds.end_orders(entry.revision);
        self.access.give_missing_revisions(entry.revision);
        self.resume_split(restoration, entry);
        self.regions.break_links(&mut self.shared, entry.revision);
        self.put_proposal(None);
        if let Some(backup) = backup {
            self.custodians.note_backup(&mut self.shared, backup);
        }
        // After the backup, somebody may have imported a key with a job, and then destroyed the key. The job's private key
        // could still unwrap that key's material.
        self.keys
            .remove_import_jobs(&mut self.shared, |_| true, usize::MAX);
        // So that forgotten personal data does not wait for the next round.
        self.shared.erasures.destroyed = self
            .shared
            .erasures
            .destroyed
            .max(self.shared.erasures.forgotten);
        self.keys.count_without_backup(&self.custodians);
        self.shared
            .record_event(entry, Op::RestoreCluster, Note::of(details));
        self.keys
            .destroy_erased(&mut self.shared, (&self.access, entry), &restoration.erased);
        self.keys
            .record_reinstated(&mut self.shared, &self.access, restoration, entry);
        for key in &restoration.stopped_policies {
            self.stop_policy(entry, *key);
        }
        self.note_endings();
    }

    /// After [`Self::reincarnate`]: keeps a seat for a further node, which gets its vote when it has joined.
    pub fn expect_voter(&mut self, id: NodeId, member: Member) {
        self.members.expect_voter(id, member);
    }

    /// No restore knows that it has the last record, so a cancellation may be missing. This gives the operator time to cancel.
    pub fn postpone_destructions(&mut self, restoration: &Restoration, now: TimeMs) {
        self.keys
            .postpone_destructions(restoration, now.max(self.time));
        self.adopt_destructions();
    }

    /// Whether the record is that of an earlier restore, which has not gone back on purpose.
    fn is_earlier_loss(
        &self,
        restoration: &Restoration,
        record: &AuditRecord,
    ) -> Result<bool, UnreadableRecord> {
        Ok(record.operation == Op::RestoreCluster
            && self.has(Feature::Merges)
            && !restoration.is_late(record)
            && record.read::<Restore>()?.until_record.is_none())
    }

    fn handle(&mut self, restoration: &mut Restoration, record: &AuditRecord) -> Replay {
        let operation = record.known_operation()?;
        let entry = self.entry_at(Revision(record.newest_revision()), NodeId(record.node_id));
        let is_late = restoration.is_late(record);
        if operation == Op::ShareKeyring {
            self.regions
                .remember_share(&mut self.shared, record, entry.revision)?;
        }
        self.note_copy_again(entry, record, operation)?;
        let transition = Transition::ALL
            .into_iter()
            .find(|it| it.operation() == operation);
        match (Handling::of(operation), transition) {
            (Handling::Nothing, _) => {
                if operation == Op::ReinstateKey {
                    Keys::note_logged_state(restoration, record)?;
                }
                Ok(Replayed::Needless)
            }
            (Handling::Counted, _) => {
                let replayed =
                    self.keys
                        .use_again(&mut self.shared, restoration, entry, record, operation);
                if operation == Op::ExportKey {
                    self.clouds
                        .export_again(&mut self.shared, &self.keys, record)
                } else {
                    Ok(replayed)
                }
            }
            (Handling::Lost, _) => {
                self.keys
                    .lose(&mut self.shared, restoration, entry, record, operation)
            }
            (Handling::MadeAgain, _) if is_late && restoration.keeps(record, operation) => {
                let replayed = match transition {
                    Some(transition) => self.keys.step_again(
                        &mut self.shared,
                        restoration,
                        entry,
                        record,
                        transition,
                    )?,
                    None => self.change_again(restoration, entry, record, operation)?,
                };
                Ok(if replayed == Replayed::Lost {
                    Replayed::LeftOut
                } else {
                    replayed
                })
            }
            (Handling::MadeAgain | Handling::ToRepeat, _) if is_late => {
                if transition.is_some() {
                    let ((key, _), _) = Keys::note_logged_state(restoration, record)?;
                    if self.keys.by_id(key).is_some() {
                        self.shared
                            .rows
                            .save_history(key, AuditSequence(record.sequence));
                    }
                }
                Ok(Replayed::LeftOut)
            }
            (Handling::ToRepeat, _) => self.prepare_repetition(restoration, record, operation),
            (Handling::MadeAgain | Handling::AlwaysMadeAgain, Some(transition)) => self
                .keys
                .step_again(&mut self.shared, restoration, entry, record, transition),
            (Handling::MadeAgain | Handling::AlwaysMadeAgain, None) => {
                self.change_again(restoration, entry, record, operation)
            }
        }
    }

    /// A certificate of destruction also lists the backups and the exports that came after the restored backup.
    fn note_copy_again(
        &mut self,
        entry: Entry,
        record: &AuditRecord,
        operation: Op,
    ) -> Result<(), UnreadableRecord> {
        if operation == Op::TakeBackup {
            let to = Destination::of_details(record.read()?, &record.principal);
            self.shared.note_backup_to(entry, &to);
        } else if operation == Op::ExportKey
            && let Some(key) = self.keys.key_in(record)
        {
            let cloud = KeyName::new(&record.read::<Export>()?.target).map(Recipient::Cloud);
            let caller = PrincipalName::new(&record.principal).map(Recipient::Principal);
            let to = cloud.or(caller).unwrap_or(Recipient::Others);
            let exported = (key.info.id, VersionNumber(record.version));
            self.shared.note_export(exported, to, entry.time);
        }
        Ok(())
    }

    /// Until somebody repeats the change, the state of the backup must do no harm.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "`Handling::of` has decided on all operations"
    )]
    fn prepare_repetition(
        &mut self,
        restoration: &mut Restoration,
        record: &AuditRecord,
        operation: Op,
    ) -> Replay {
        match operation {
            Op::RefreshIssuer => Ok(self.logins.refresh_again(&mut self.shared, &record.read()?)),
            Op::PushKey | Op::RetireCopy => {
                self.clouds
                    .order_again(&mut self.shared, &self.keys, record)
            }
            Op::AddCloudTarget | Op::RemoveCloudTarget => self.clouds.change_target_again(record),
            _ => (self.keys).prepare_repetition(&mut self.shared, restoration, record, operation),
        }
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "`Handling::of` has decided on all operations"
    )]
    fn change_again(
        &mut self,
        restoration: &mut Restoration,
        entry: Entry,
        record: &AuditRecord,
        operation: Op,
    ) -> Replay {
        match operation {
            Op::ChangeRules => self.change_rules_again(entry, record),

            Op::ReceiveKey
            | Op::ReceiveRules
            | Op::DropKeyring
            | Op::LeaveHome
            | Op::TakeOver
            | Op::FormPair => self.follow_again(entry, record, operation),
            Op::StepDown | Op::StepUp | Op::Fence => {
                self.change_owner_again(entry, record, operation)
            }
            Op::DeliverKey => self
                .clouds
                .deliver_again(&mut self.shared, &self.keys, record),

            Op::SetProtectionPeriod => self.set_period_again(record),
            Op::RecoverKey | Op::RecoverDataKey | Op::CancelForgetting => {
                self.recover_again(restoration, entry, record, operation)
            }
            // It has no other effect than its ending.
            Op::ScheduleForgetting => Ok(Replayed::Done),

            Op::RevokePasskeys => self.revoke_passkeys_again(record),
            Op::AbandonHandover => {
                self.custodians.abandon_handover(&mut self.shared, entry);
                Ok(Replayed::Done)
            }
            Op::ForgetPersonalData => {
                let records = record.forgotten_records.iter().copied().map(AuditSequence);
                let forgotten =
                    self.shared
                        .forget_records(entry, &records.collect(), &mut Note::default());
                Ok(Replayed::done_if(forgotten.is_ok()))
            }
            Op::EraseKeyMaterial => {
                let through = Revision(record.destruction_revision);
                self.shared
                    .rows
                    .save_erasure(AuditSequence(record.sequence), entry.node, through);
                Ok(Replayed::Needless)
            }
            // Later records may have rules that only this level knows.
            Op::RaiseLevel => {
                let level =
                    Level::new(record.read::<NewLevel>()?.level).filter(|it| *it <= Level::NEWEST);
                self.shared.level = self
                    .shared
                    .level
                    .max(level.ok_or_else(|| record.unreadable("level"))?);
                self.keys.follow_level(self.shared.level);
                Ok(Replayed::Done)
            }
            _ => self
                .keys
                .change_again(&mut self.shared, restoration, entry, record, operation),
        }
    }

    fn revoke_passkeys_again(&mut self, record: &AuditRecord) -> Replay {
        let revoked: RevokedPasskeys = record.read()?;
        let name =
            PrincipalName::new(&revoked.principal).map_err(|_| record.unreadable("principal"))?;
        let lost =
            self.logins
                .revoke_passkeys(&mut self.shared, &name, revoked.fingerprint.as_deref());
        Ok(Replayed::done_if(
            lost.map(|lost| self.proposals.take_back(&mut self.shared, &lost))
                .is_ok(),
        ))
    }

    fn change_rules_again(&mut self, entry: Entry, record: &AuditRecord) -> Replay {
        let (remove, add) = rules_of(record)?;
        self.commit_rules(entry.revision, &remove, &add);
        Ok(Replayed::Done)
    }
}

/// The removed rules and the added ones.
pub(super) fn rules_of(
    record: &AuditRecord,
) -> Result<(BTreeSet<Rule>, BTreeSet<Rule>), UnreadableRecord> {
    let read = |lines: &[String]| lines.iter().map(|it| it.parse()).collect();
    match (read(&record.removed_rules), read(&record.added_rules)) {
        (Ok(remove), Ok(add)) => Ok((remove, add)),
        (Err(_), _) | (_, Err(_)) => Err(record.unreadable("rules")),
    }
}
