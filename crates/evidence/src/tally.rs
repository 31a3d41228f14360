//! [`Tally`]: reads records in the order of the log, and keeps what the queries need.

use crate::custody::Custody;
use crate::keys::Keys;
use crate::population::{Drawing, Population};
use crate::report::Exceptions;
use crate::scope::{Scope, Side};
use crate::words;
use conclave_proto::store::v1::{AuditRecord, Outcome};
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
    operations: BTreeMap<String, u64>,
    pub(crate) keys: Keys,
    pub(crate) algorithms: BTreeMap<String, u64>,
    pub(crate) users: BTreeSet<String>,
    pub(crate) nameless: Exceptions,
    pub(crate) refusals: u64,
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
    pub(crate) confirmers: BTreeSet<String>,
    /// The proposals that somebody has signed.
    signed: BTreeSet<u64>,
    pub(crate) approved: u64,
    pub(crate) unsigned: Exceptions,
    pub(crate) backups_ms: Vec<u64>,
    pub(crate) tampered: Exceptions,
    /// Restores, and corrections of time.
    pub(crate) incidents: Exceptions,
    /// The last record, if it is a restore before the period.
    restore: Option<AuditRecord>,
}

/// Whether a report needs this record even if it lies outside the period.
pub fn is_needed(record: &AuditRecord) -> bool {
    use Population::{Approvals, Backups, Custody, Destructions, Keys, Rotations, States};
    record.outcome() == Outcome::Allowed
        && record.data_key_id.is_empty()
        && (matches!(record.operation.as_str(), "CorrectTime" | "JoinCluster")
            || matches!(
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
            self.judge(record, population);
        }
        if population != Population::Uses && is_needed(record) {
            self.remember(record, side);
        }
    }

    /// How many allowed records of the period have this operation. Not for uses.
    pub(crate) fn done(&self, operation: &str) -> u64 {
        self.operations.get(operation).copied().unwrap_or(0)
    }

    /// Judges a record of the period by the records before it.
    fn judge(&mut self, record: &AuditRecord, population: Population) {
        let (number, who) = (record.sequence, &record.principal);
        if record.outcome() != Outcome::Allowed {
            if population == Population::Refusals {
                self.refusals = self.refusals.saturating_add(record.count.max(1).into());
            }
            if record.reason == "MATERIAL_TAMPERED" {
                self.tampered.add(number, || {
                    format!(
                        "the material of {} did not open: somebody may have changed it",
                        record.key
                    )
                });
            }
            return;
        }
        if matches!(population, Population::Uses | Population::Exports) {
            self.keys.check_use(record);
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
            *self.operations.entry(record.operation.clone()).or_default() += 1;
            self.judge_change(record);
        }
    }

    fn judge_change(&mut self, record: &AuditRecord) {
        let (number, who, key) = (record.sequence, &record.principal, &record.key);
        if let Some(new) = &record.created_key {
            *self.algorithms.entry(new.algorithm.clone()).or_default() += 1;
        }
        match record.operation.as_str() {
            "ExportKey" => self.judge_export(record),
            "Unseal" => self.custody.judge_unseal(record),
            // A lent key may have had no material.
            "DestroyKey" | "RemoveKeyMaterial" if record.destruction_revision > 0 => {
                self.destroyed.push(record.clone());
            }
            "ConfirmShare" => drop(self.confirmers.insert(who.clone())),
            "ConfirmBackup" => self.backups_ms.push(record.time_ms),
            "MarkKeyCompromised" => self.compromised.add(number, || {
                format!("{who} marked {} as compromised", words::key(record))
            }),
            "MarkDataKeyCompromised" => self.compromised.add(number, || {
                format!(
                    "{who} marked the data key {} of {key} as compromised",
                    hex::encode(&record.data_key_id)
                )
            }),
            "RestoreCluster" => self.note_restore(record),
            _ => {}
        }
        if record.proposal_id != 0
            && !matches!(record.operation.as_str(), "Approve" | "WithdrawProposal")
        {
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
    }

    fn judge_export(&mut self, record: &AuditRecord) {
        let (number, key) = (record.sequence, &record.key);
        let recipient = if record.exported_to.is_empty() {
            record.destination_key.clone()
        } else {
            hex::encode(&record.exported_to)
        };
        if !self.keys.all.get(key).is_some_and(|it| it.is_exportable) {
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
    fn note_correction(&mut self, record: &AuditRecord) {
        let by_ms = record
            .detail
            .split(' ')
            .find_map(|it| it.parse::<u64>().ok())
            .unwrap_or(0);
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
    fn remember(&mut self, record: &AuditRecord, side: Side) {
        match record.operation.as_str() {
            "CorrectTime" => {
                self.note_correction(record);
                self.keys.correct(record.time_ms, &self.scope);
                self.custody.correct(record.time_ms);
            }
            "RestoreCluster" => {
                // `from entry 7 with 42 records; …`
                let first = record
                    .detail
                    .split(' ')
                    .nth(4)
                    .and_then(|it| it.parse().ok())
                    .unwrap_or(0);
                self.keys.restore(first, record.time_ms, &self.scope);
                if side != Side::After {
                    self.custody.restore(first);
                }
                self.restore = (side == Side::Before).then(|| record.clone());
                self.joined.insert(record.node_id, record.sequence);
            }
            "JoinCluster" => self.joined.extend([(record.node_id, record.sequence)]),
            "Approve" if record.signature.is_some() => self.signed.extend([record.proposal_id]),
            "EraseKeyMaterial" => {
                let through = self.erasures.entry(record.node_id).or_default();
                *through = record.destruction_revision.max(*through);
            }
            _ => {
                self.custody.change(record);
                self.keys.change(record, &self.scope);
            }
        }
    }
}
