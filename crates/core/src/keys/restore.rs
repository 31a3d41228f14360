//! Replays the audit records about keys that are newer than a backup. A restore writes all rows of the state at its end, so these
//! steps need not save theirs.

use super::Keys;
use super::data_key_life::LifeStep;
use super::erased_backups::ErasedRows;
use super::key::Key;
use super::origin::Loan;
use crate::audit::{Note, Replay, Replayed};
use crate::context::Labels;
use crate::entry::Entry;
use crate::erasure::Spent;
use crate::ids::{AuditSequence, DataKeyId, KeyId, Revision, TimeMs, VersionNumber};
use crate::lifecycle::{KeyState, Life, Transition};
use crate::material::Wrapped;
use crate::names::KeyName;
use crate::shared::Shared;
use conclave_record::details::NewMaterial;
use conclave_record::{AuditOperation as Op, AuditRecord};
use std::collections::{BTreeMap, BTreeSet};

/// A key as a whole, or one of its versions.
pub(super) type Part = (KeyId, Option<VersionNumber>);

/// What a restore remembers from one record to the next.
#[derive(Clone, Debug, Default)]
pub struct Restoration {
    /// The changes from this record on are not made.
    pub until: Option<AuditSequence>,
    /// These versions have only a digest in place of their material.
    pub erased: ErasedRows,
    /// The last revision that the backup and the records are known to have.
    pub through: Revision,
    /// The newest revision that a replayed record names. `None` before the first.
    pub(crate) newest: Option<Revision>,
    /// Keys of which a newer version is lost.
    lost_versions: BTreeSet<KeyId>,
    /// Keys whose data keys are back under older versions.
    lost_rewraps: BTreeSet<KeyId>,
    /// Keys whose data or alias has gone to a key or a version that is lost.
    lost_successors: BTreeSet<KeyId>,
    /// Data keys whose name has gone to a data key that is lost.
    replaced_data_keys: BTreeSet<DataKeyId>,
    /// Destructions that were scheduled after their replacement was lost.
    pub(super) spared: BTreeSet<Part>,
    /// The last key of the backup to which a later record has set an alias.
    aliases: BTreeMap<KeyName, KeyId>,
    /// Material that its lender has taken back, and may lend again.
    returned: BTreeMap<KeyId, Wrapped>,
    /// What the records have made of lost keys and versions. Another site may bring these back.
    pub(crate) lost_lives: BTreeMap<Part, Life>,
    /// Keys whose re-wrap policy could deactivate a version that the old cluster had kept, or that the restore brings back.
    pub(crate) stopped_policies: BTreeSet<KeyId>,
    /// The states by the last records.
    pub(super) logged: BTreeMap<Part, KeyState>,
}

impl Restoration {
    pub fn is_spared(&self, key: KeyId, version: Option<VersionNumber>) -> bool {
        self.spared.contains(&(key, version))
    }

    /// Going back must not trust what others know, keep what a lender has taken back, destroy what somebody has saved, or await shares
    /// that their custodians have deleted. But the mistake itself is always left out.
    pub(crate) fn keeps(&self, record: &AuditRecord, operation: Op) -> bool {
        self.until != Some(AuditSequence(record.sequence))
            && [
                Op::MarkKeyCompromised,
                Op::MarkDataKeyCompromised,
                Op::CancelKeyDestruction,
                Op::RemoveKeyMaterial,
                Op::AbandonHandover,
            ]
            .contains(&operation)
    }

    /// For a change that the restore does not make. Without it, the key's policy could deactivate a version before anybody repeats it.
    pub(crate) fn note_unmade(&mut self, record: &AuditRecord) {
        let steps = Transition::ALL.map(Transition::operation);
        let mut deciding = steps
            .iter()
            .chain(&[Op::SetKeyRotation, Op::SetRewrapPolicy]);
        if deciding.any(|operation| record.operation == *operation) {
            self.stopped_policies
                .extend(KeyId::from_slice(&record.key_id));
        }
    }

    /// Whether the operator has chosen to go back before this record.
    pub(crate) fn is_late(&self, record: &AuditRecord) -> bool {
        self.until.is_some_and(|until| record.sequence >= until.0)
    }

    /// Whoever ends a whole key also ends its newer versions, so they are no replacement for it.
    pub(super) fn is_replacement_lost(&self, keys: &Keys, (key, version): Part) -> bool {
        self.lost_successors.contains(&key)
            || version.is_some_and(|number| {
                self.lost_versions.contains(&key)
                    || (self.lost_rewraps.contains(&key) && keys.data_key_count(key, number) > 0)
            })
    }
}

impl Keys {
    /// The last use protects a key from a careless destruction.
    pub(crate) fn use_again(
        &mut self,
        shared: &mut Shared,
        restoration: &mut Restoration,
        entry: Entry,
        record: &AuditRecord,
        operation: Op,
    ) -> Replayed {
        let used = [
            (&record.key, record.version),
            (&record.destination_key, record.destination_version),
        ];
        let [_, has_destination] = used.map(|(name, number)| {
            self.count_use(name, VersionNumber(number), record.count, entry.time)
                .is_some()
        });
        if operation == Op::ReEncrypt && !has_destination && record.destination_key != record.key {
            restoration
                .lost_successors
                .extend(KeyId::from_slice(&record.key_id));
        }

        let registers = [Op::GenerateDataKey, Op::RegisterDataKey].contains(&operation);
        if let Some(id) = DataKeyId::from_slice(&record.data_key_id).filter(|_| registers) {
            // The record may be of a repeated request, whose data key the backup has.
            if self.data_key(id).is_none() {
                shared.spend(id, Spent::Lost, 0);
            }
            Replayed::Lost
        } else {
            Replayed::Needless
        }
    }

    pub(crate) fn lose(
        &mut self,
        shared: &mut Shared,
        restoration: &mut Restoration,
        entry: Entry,
        record: &AuditRecord,
        operation: Op,
    ) -> Replay {
        let number = VersionNumber(record.version);
        let Some(key) = self.key_in(record) else {
            return Ok(Replayed::Lost);
        };
        let (id, name) = (key.info.id, key.info.name.clone());
        if operation == Op::RewrapDataKeys {
            restoration.lost_rewraps.insert(id);
            return Ok(Replayed::Lost);
        }
        if operation == Op::ImportKey
            && let Ok(fingerprint) = record.read::<NewMaterial>()?.fingerprint.try_into()
        {
            let is_mistake = restoration.until == Some(AuditSequence(record.sequence));
            let returned = restoration.returned.remove(&id);
            let loan = Loan::of_record(record, fingerprint);
            // A loan that ends a kept removal is kept, too. So is an earlier date, which is a kind of removal.
            let is_kept = returned.is_some() || self.shortens_loan(&name, &loan);
            if is_mistake || (restoration.is_late(record) && !is_kept) {
                return Ok(Replayed::LeftOut);
            }
            return Ok(self
                .begin_loan_again(shared, entry, record, loan, returned)
                .unwrap_or(Replayed::Lost));
        }
        // The rotation has waited for a backup, and this backup has its version.
        if operation == Op::RotateKey
            && self
                .step(
                    shared,
                    entry,
                    &name,
                    Some(number),
                    Transition::Activate,
                    None,
                )
                .is_ok()
        {
            shared.rows.save_history(id, AuditSequence(record.sequence));
            return Ok(Replayed::Done);
        }
        let key = self.by_name.get_mut(&name).expect("it was just found");
        self.schedule.remove(key);
        key.info.last_lost = key.info.last_lost.max(number);
        self.schedule.add(key);
        restoration.lost_versions.insert(id);
        Ok(Replayed::Lost)
    }

    /// Until somebody repeats the change, the state of the backup must do no harm.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "`Handling::of` has decided on all operations"
    )]
    pub(crate) fn prepare_repetition(
        &mut self,
        shared: &mut Shared,
        restoration: &mut Restoration,
        record: &AuditRecord,
        operation: Op,
    ) -> Replay {
        match operation {
            // The old policy could deactivate a version.
            Op::SetRewrapPolicy => {
                if let Ok(name) = KeyName::new(&record.key) {
                    self.note_base(shared, &name);
                }
                if let Some(key) = self.by_name.get_mut(record.key.as_str()) {
                    key.info.rewrap.deactivate_old = false;
                    let id = key.info.id;
                    self.refresh_rewraps(id);
                }
            }
            Op::CreateAlias | Op::UpdateAlias => {
                let alias = KeyName::new(&record.alias).map_err(|_| record.unreadable("alias"))?;
                let in_backup = self.named(&alias).map(|(key, _)| key.info.id);
                let before = restoration.aliases.get(&alias).copied().or(in_backup);
                match self.key_in(record) {
                    Some(key) => restoration.aliases.extend([(alias, key.info.id)]),
                    None => restoration.lost_successors.extend(before),
                }
            }
            _ => {}
        }
        Ok(Replayed::ToRepeat)
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "`Handling::of` has decided on all operations"
    )]
    pub(crate) fn change_again(
        &mut self,
        shared: &mut Shared,
        restoration: &mut Restoration,
        entry: Entry,
        record: &AuditRecord,
        operation: Op,
    ) -> Replay {
        let at = Some(TimeMs(record.due_ms));
        let mut step_data_key = |state: &mut Self, step| {
            let (replayed, holders) = state.change_data_key_again(shared, entry, record, step)?;
            let is_lost = |_: &DataKeyId| replayed == Replayed::Lost;
            restoration
                .replaced_data_keys
                .extend(holders.into_iter().filter(is_lost));
            Ok(replayed)
        };
        match operation {
            Op::UpdateDataKeyLabels => step_data_key(self, None),
            Op::ActivateDataKey => step_data_key(self, Some(LifeStep::Activate(at))),
            Op::DeactivateDataKey => step_data_key(self, Some(LifeStep::Deactivate(at))),
            Op::MarkDataKeyCompromised => step_data_key(self, Some(LifeStep::MarkCompromised)),
            Op::DeleteDataKey => {
                let id = DataKeyId::from_slice(&record.data_key_id);
                let id = id.ok_or_else(|| record.unreadable("data key"))?;
                if restoration.replaced_data_keys.contains(&id) {
                    return Ok(Replayed::Withheld);
                }
                Ok(Replayed::done_if(self.end_data_key(shared, id, 0)))
            }

            Op::ReleaseKeyName => Ok(self.release_name_again(shared, entry, record)),
            Op::UpdateKeyLabels => self.label_again(shared, entry, record),

            Op::RemoveKeyMaterial => {
                let material = |key: &Key| {
                    Some((
                        key.info.id,
                        key.versions.get(key.info.primary)?.wrapped.clone()?,
                    ))
                };
                restoration
                    .returned
                    .extend(self.key_in(record).and_then(material));
                Ok(Replayed::done_if(
                    self.end_loan_again(shared, entry, record).is_some(),
                ))
            }
            _ => Err(record.unreadable("change")),
        }
    }

    /// A rule can depend on a label, so a changed label can be a revocation.
    fn label_again(&mut self, shared: &mut Shared, entry: Entry, record: &AuditRecord) -> Replay {
        let set =
            Labels::of_key(record.set_labels.clone()).map_err(|_| record.unreadable("labels"))?;
        let remove = record.removed_labels.iter().cloned().collect();
        let Some((id, name)) = self
            .key_in(record)
            .map(|key| (key.info.id, key.info.name.clone()))
        else {
            return Ok(Replayed::Needless);
        };
        shared.rows.save_history(id, AuditSequence(record.sequence));
        let done = self.set_labels(shared, entry, &name, &set, &remove, &mut Note::default());
        Ok(done.map_or(Replayed::Lost, |_| Replayed::Done))
    }

    /// `None` if the key is lost.
    pub(crate) fn key_in(&self, record: &AuditRecord) -> Option<&Key> {
        self.by_id(KeyId::from_slice(&record.key_id)?)
    }
}
