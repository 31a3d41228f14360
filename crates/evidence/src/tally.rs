//! [`Tally`]: reads records in the order of the log, and keeps what the queries need.

use crate::custody::Custody;
use crate::exceptions::Exceptions;
use crate::keys::Keys;
use crate::population::{Drawing, Population};
use crate::regions::Regions;
use crate::scope::{Scope, Side};
use crate::words;
use conclave_record::Reason;
use conclave_record::details::{FailedLogins, Restore, TimeCorrection};
use conclave_record::{AuditOperation as Op, UnreadableRecord};
use conclave_record::{AuditOutcome as Outcome, AuditRecord};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub struct Tally {
    pub(crate) scope: Scope,
    /// The number of records, with those that were skipped.
    pub(crate) size: u64,
    /// The times of the first and of the last record.
    pub(crate) begin_ms: u64,
    pub(crate) end_ms: u64,
    /// The first and the last record of the period.
    pub(crate) range: Option<(u64, u64)>,
    /// Records that were skipped: before the last record that is not after the period, and since this record.
    pub(crate) skipped: [u64; 2],
    pub(crate) populations: BTreeMap<Population, Drawing>,
    /// The allowed records of the period that are no uses, by operation.
    operations: BTreeMap<Op, u64>,
    pub(crate) keys: Keys,
    pub(crate) algorithms: BTreeMap<String, u64>,
    pub(crate) users: BTreeSet<String>,
    pub(crate) nameless: Exceptions,
    pub(crate) refusals: u64,
    pub(crate) failed_logins: u64,
    pub(crate) recipients: BTreeSet<String>,
    pub(crate) bad_exports: Exceptions,
    pub(crate) compromised: Exceptions,
    /// The destructions of the period.
    pub(crate) destroyed: Vec<AuditRecord>,
    /// By node: the revision up to which it has erased everything.
    pub(crate) erasures: BTreeMap<u64, u64>,
    /// By node: the record since which it is a member. The first nodes have none.
    pub(crate) joined: BTreeMap<u64, u64>,
    pub(crate) custody: Custody,
    pub(crate) regions: Regions,
    pub(crate) confirmers: BTreeSet<String>,
    /// The proposals that somebody has signed.
    signed: BTreeSet<u64>,
    pub(crate) approved: u64,
    pub(crate) unsigned: Exceptions,
    pub(crate) backups_ms: Vec<u64>,
    pub(crate) tampered: Exceptions,
    /// Restores, and corrections of time.
    pub(crate) incidents: Exceptions,
    /// Any control may depend on such a record.
    pub(crate) unreadable: Exceptions,
    /// The record of an upgrade from the first format, if the period begins before it.
    pub(crate) upgrade: Option<u64>,
    /// The last record, if it is a restore before the period.
    restore: Option<AuditRecord>,
}

/// Whether a report needs this record even if it lies outside the period.
pub fn is_needed(record: &AuditRecord) -> bool {
    use Population::{Approvals, Backups, Custody, Destructions, Keys, Rotations, States};
    record.outcome() == Outcome::Allowed
        && record.data_key_id.is_empty()
        && (matches!(
            record.known_operation(),
            Ok(Op::CorrectTime
                | Op::JoinCluster
                | Op::ShareKeyring
                | Op::ReceiveKeyring
                | Op::ReceiveKey)
                | Err(_)
        ) || matches!(
            Population::of(record),
            Keys | Rotations | States | Destructions | Custody | Approvals | Backups
        ))
}

impl Tally {
    pub fn new(scope: Scope) -> Self {
        Self {
            scope,
            ..Self::default()
        }
    }

    /// Takes the place of records that the reader does not have.
    pub fn skip(&mut self, count: u64) {
        self.size = self.size.saturating_add(count);
        self.skipped[1] = self.skipped[1].saturating_add(count);
    }

    pub fn push(&mut self, record: &AuditRecord) {
        let (side, population) = (self.scope.side(record.time_ms), Population::of(record));
        // A restore has the time of the record before it. It happened at some time until the next one.
        if let Some(restore) = self.restore.take().filter(|_| side != Side::Before) {
            self.note_restore(&restore);
        }
        if self.size == 0 {
            self.begin_ms = record.time_ms;
        }
        (self.size, self.end_ms) = (self.size.saturating_add(1), record.time_ms);
        if side != Side::After {
            self.skipped = [self.skipped[0].saturating_add(self.skipped[1]), 0];
        }
        if side == Side::Inside {
            self.range = Some((
                self.range.map_or(record.sequence, |(first, _)| first),
                record.sequence,
            ));
            self.populations
                .entry(population)
                .or_default()
                .push(record, &self.scope);
        }
        if let Err(error) = self.read(record, population, side) {
            self.unreadable.add(record.sequence, || error.to_string());
        }
    }

    fn read(
        &mut self,
        record: &AuditRecord,
        population: Population,
        side: Side,
    ) -> Result<(), UnreadableRecord> {
        if side == Side::Inside {
            self.judge(record, population)?;
        }
        if population != Population::Uses && is_needed(record) {
            self.remember(record, side)?;
        }
        if population != Population::Uses
            && side != Side::After
            && record.outcome() == Outcome::Allowed
        {
            self.regions.read(record, side == Side::Inside)?;
        }
        Ok(())
    }

    /// How many allowed records of the period have this operation. Not for uses.
    pub(crate) fn done(&self, operation: Op) -> u64 {
        self.operations.get(&operation).copied().unwrap_or(0)
    }

    /// Judges a record of the period by the records before it.
    fn judge(
        &mut self,
        record: &AuditRecord,
        population: Population,
    ) -> Result<(), UnreadableRecord> {
        let (number, who) = (record.sequence, &record.principal);
        if record.outcome() != Outcome::Allowed {
            if population == Population::Refusals {
                self.refusals = self.refusals.saturating_add(record.count.max(1).into());
            }
            if record.reason == Reason::MaterialTampered {
                self.tampered.add(number, || {
                    format!(
                        "the material of {} did not open: somebody may have changed it",
                        record.key
                    )
                });
            }
            return Ok(());
        }
        let operation = record.known_operation()?;
        if matches!(population, Population::Uses | Population::Exports)
            && !self.regions.is_inherited_share(record)
        {
            if !self.regions.is_of_home(&record.key) {
                self.keys.check_use(record, operation);
            }
            if who.is_empty() || record.credential_id.is_empty() {
                self.nameless.add(number, || {
                    format!(
                        "{} has no principal, or no proof of the name",
                        record.operation
                    )
                });
            } else if !self.users.contains(who) {
                self.users.insert(who.clone());
            }
        }
        if population != Population::Uses {
            *self.operations.entry(operation).or_default() += 1;
            self.judge_change(record, operation)?;
        }
        Ok(())
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "`Population::of` has decided on all operations"
    )]
    fn judge_change(
        &mut self,
        record: &AuditRecord,
        operation: Op,
    ) -> Result<(), UnreadableRecord> {
        let (number, who, key) = (record.sequence, &record.principal, &record.key);
        if let Some(new) = &record.created_key {
            *self.algorithms.entry(new.algorithm.clone()).or_default() += 1;
        }
        match operation {
            Op::ExportKey => self.judge_export(record),
            Op::Unseal => self.custody.judge_unseal(record)?,
            // A lent key may have had no material.
            Op::DestroyKey | Op::RemoveKeyMaterial if record.destruction_revision > 0 => {
                self.destroyed.push(record.clone());
            }
            Op::ConfirmShare => drop(self.confirmers.insert(who.clone())),
            Op::LoginsFailed => {
                let total = record.read::<FailedLogins>()?.total();
                self.failed_logins = self.failed_logins.saturating_add(total);
            }
            Op::ConfirmBackup => self.backups_ms.push(record.time_ms),
            Op::MarkKeyCompromised => self.compromised.add(number, || {
                format!("{who} marked {} as compromised", words::key(record))
            }),
            Op::MarkDataKeyCompromised => self.compromised.add(number, || {
                format!(
                    "{who} marked the data key {} of {key} as compromised",
                    hex::encode(&record.data_key_id)
                )
            }),
            Op::RestoreCluster => self.note_restore(record),
            Op::Fence => self.incidents.add(number, || {
                format!(
                    "another cluster took keyring {} over, and only its log has the later changes",
                    record.keyring
                )
            }),
            _ => {}
        }
        if record.proposal_id != 0 && !matches!(operation, Op::Approve | Op::WithdrawProposal) {
            self.approved += 1;
            if !self.signed.contains(&record.proposal_id) {
                self.unsigned.add(number, || {
                    format!(
                        "{} {key} names proposal {}, and no record shows a signature",
                        record.operation, record.proposal_id
                    )
                });
            }
        }
        Ok(())
    }

    fn judge_export(&mut self, record: &AuditRecord) {
        let (number, key) = (record.sequence, &record.key);
        let recipient = if record.exported_to.is_empty() {
            record.destination_key.clone()
        } else {
            hex::encode(&record.exported_to)
        };
        if !self.keys.all.get(key).is_some_and(|it| it.is_exportable)
            && !self.keys.is_inherited(key)
        {
            self.bad_exports.add(number, || {
                format!("{key} was exported, and no record shows that it is exportable")
            });
        }
        if recipient.is_empty() {
            self.bad_exports.add(number, || {
                format!("{key} was exported, and the record names no wrapping key")
            });
        } else {
            self.recipients.insert(recipient);
        }
    }

    fn note_restore(&mut self, record: &AuditRecord) {
        self.incidents.add(record.sequence, || {
            format!(
                "the cluster was restored, and may have lost records: {}",
                record.detail
            )
        });
    }

    /// The records just before a correction have wrong times. This matters if the wrong or the right times touch the period.
    fn note_correction(&mut self, record: &AuditRecord, by_ms: u64) {
        if record.time_ms < self.scope.until_ms
            && record.time_ms.saturating_add(by_ms) >= self.scope.from_ms
        {
            self.incidents.add(record.sequence, || {
                format!(
                    "{} set recorded time back by {}: records before this one have wrong times",
                    record.principal,
                    words::length(by_ms)
                )
            });
        }
    }

    /// Keeps what later records are judged by.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "`Population::of` has decided on all operations"
    )]
    fn remember(&mut self, record: &AuditRecord, side: Side) -> Result<(), UnreadableRecord> {
        match record.known_operation()? {
            Op::CorrectTime => {
                self.note_correction(record, record.read::<TimeCorrection>()?.set_back_ms);
                self.keys.correct(record.time_ms, &self.scope);
                self.custody.correct(record.time_ms);
            }
            Op::RestoreCluster => {
                let first = record.read::<Restore>()?.backup_records;
                self.keys.restore(first, record.time_ms, &self.scope);
                if side != Side::After {
                    self.custody.restore(first);
                }
                self.restore = (side == Side::Before).then(|| record.clone());
                self.joined.insert(record.node_id, record.sequence);
            }
            Op::JoinCluster => self.joined.extend([(record.node_id, record.sequence)]),
            Op::Approve if record.signature.is_some() => self.signed.extend([record.proposal_id]),
            Op::EraseKeyMaterial => {
                let through = self.erasures.entry(record.node_id).or_default();
                *through = record.destruction_revision.max(*through);
            }
            // The records after it say again what the earlier ones said of keys and shares.
            Op::UpgradeCluster => {
                self.unreadable = Exceptions::default();
                self.upgrade = (side != Side::Before).then_some(record.sequence);
                self.custody.change(record, Op::UpgradeCluster)?;
            }
            operation => {
                self.custody.change(record, operation)?;
                self.keys.change(record, operation, &self.scope)?;
            }
        }
        Ok(())
    }
}
