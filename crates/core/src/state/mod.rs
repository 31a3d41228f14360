//! The replicated state and the one function that changes it. This module puts the subjects together.
//!
//! [`State::apply`] is deterministic: it reads no clock, randomness or hash order. A bad command gives an outcome, not a
//! panic. `apply` also makes rows of all changes ([`State::take_rows`]). The state machine writes these rows in one batch
//! with the applied log id.

mod adopt;
mod announcements;
mod approvals;
mod authorise;
mod changes;
mod comparing;
mod copies;
mod decide;
mod decisions;
mod differences;
mod endings;
mod eviction;
mod facts;
mod fence;
mod following;
mod forwarding;
mod home_rules;
mod hsm_keks;
mod impact;
mod imports;
mod inheritance;
mod merging;
mod own_clock;
mod pairing;
mod parting;
mod proposals;
mod protection;
mod quotas;
mod read;
mod recovery;
mod regions;
#[cfg(test)]
mod released;
mod replacing;
mod restore;
mod returning;
mod rewraps;
mod rollback;
mod rows;
mod service;
mod shared_entry;
mod sharing;
mod splits;
mod switchover;
#[cfg(test)]
mod tests;
mod update;
mod use_records;
mod uses;
mod version_blocks;
mod writes;

pub use adopt::Adopted;
pub use impact::Impact;
pub use own_clock::Clocks;
pub use quotas::{Demand, Excess};

use crate::access::{Access, Logins, Meters};
use crate::audit::Note;
use crate::clouds::Clouds;
use crate::codec;
use crate::command::{Body, Command};
use crate::custody::Custodians;
use crate::entry::{Entry, Verify, no_signatures};
use crate::ids::{ClusterId, LogIndex, NodeId, Revision, TimeMs};
use crate::keys::{DataKey, Key, Keys};
use crate::level::{Feature, Level};
use crate::limits::{RULES_PER_KEYRING_MAX, TIME_CORRECTED_MIN_MS};
use crate::members::{Members, Membership};
use crate::names::PrincipalName;
use crate::observations::Observations;
use crate::outcome::{Outcome, Written};
use crate::places::{Place, PlaceKind};
use crate::proposal::Proposals;
use crate::protection::Protection;
use crate::refusal::Refusal;
use crate::regions::Regions;
use crate::requests::RequestMemory;
use crate::rows::{RowChange, Rows, Table};
use crate::rules::Rule;
use crate::shared::Shared;
use crate::uses::Batches;
use conclave_record::AuditOperation as Op;
use conclave_record::details::TimeCorrection;
use std::collections::BTreeSet;
use use_records::UseRecords;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    cluster: Option<ClusterId>,
    /// The latest time of all commands. It goes back only if an administrator corrects it.
    time: TimeMs,
    shared: Shared,
    members: Members,
    custodians: Custodians,
    access: Access,
    meters: Meters,
    logins: Logins,
    keys: Keys,
    clouds: Clouds,
    regions: Regions,
    proposals: Proposals,
    requests: RequestMemory,
    batches: Batches,
    observations: Observations,
    protection: Protection,
    /// The data key that the present entry has deleted, until its ending keeps it.
    deleted_data_key: Option<Box<DataKey>>,
}

/// A command, with the work for it that only had to read the state.
pub struct Prepared {
    command: Command,
    records: Option<UseRecords>,
}

impl State {
    /// The first byte of each row.
    pub const FORMAT: u8 = codec::FORMAT;

    /// The row in [`Table::Meta`] that every state of every format has.
    pub const ROW: &[u8] = b"state";

    pub fn new() -> Self {
        Self::default()
    }

    /// Applies one command. `index` is the command's place in the log, and becomes the revision of everything that the
    /// command changes.
    pub fn apply(&mut self, index: LogIndex, command: Command, verify: Verify) -> Outcome {
        let prepared = self.prepare(command);
        self.apply_prepared(index, prepared, verify)
    }

    /// The first half of [`Self::apply`]. The state must not change before the second half.
    pub fn prepare(&self, mut command: Command) -> Prepared {
        let entry = self.entry_of(LogIndex(0), &command, no_signatures);
        let records = if let Body::Uses(batch) = &mut command.body {
            Self::is_sound_batch(batch).then(|| self.build_use_records(entry, batch))
        } else {
            None
        };
        Prepared { command, records }
    }

    fn entry_of(&self, index: LogIndex, command: &Command, verify: Verify) -> Entry {
        Entry {
            revision: Revision(index.0),
            node: command.node,
            time: self.time.max(command.time),
            clock: command.time,
            seed: command.seed,
            verify,
        }
    }

    pub fn apply_prepared(
        &mut self,
        index: LogIndex,
        prepared: Prepared,
        verify: Verify,
    ) -> Outcome {
        let Prepared { command, records } = prepared;
        let entry = self.entry_of(index, &command, verify);
        self.time = entry.time;
        let first_row = self.shared.rows.len();
        let is_harmless = self.takes_nothing_away(&command.body);
        let outcome = match command.body {
            Body::Form { cluster, admins } => self.form(entry, cluster, admins, Level::FIRST),
            Body::FormAt {
                cluster,
                admins,
                level,
            } => self.form(entry, cluster, admins, level),
            Body::Write(write) => {
                let answer = self.write(entry, &write);
                self.outcome_of(&write, answer)
            }
            Body::KeyWrites(writes) => self.write_each(entry, &writes),
            Body::Refused { first, count } => {
                Outcome::Written(Err(self.record_refused(entry, &first, count)))
            }
            Body::Uses(batch) => self.record_uses(entry, batch, records),
            Body::Tick => {
                self.tick(entry);
                Outcome::None
            }
            Body::CustodianCertificate { custodian, chain } => {
                self.custodians
                    .keep_certificate(&mut self.shared, custodian, chain);
                Outcome::None
            }
            Body::BackupJob { id, job } => {
                let may_work = self.has(Feature::BackupJobs)
                    && (job.later.is_none() || self.has(Feature::PlannedRepositories))
                    && self.shared.renew_backup_job(id, *job, entry.time);
                Outcome::Written(may_work.then_some(Written::Done).ok_or(Refusal::Conflict))
            }
            Body::Evict(ids) => {
                self.evict(entry, &ids);
                Outcome::None
            }
            Body::ShortenDestructions { wait_ms } => {
                if self.has(Feature::ShortDestructions) && self.custody().is_none() {
                    self.keys.shorten_wait(&mut self.shared.rows, wait_ms);
                }
                Outcome::None
            }
            Body::Compare => Outcome::Compared(index),
            Body::Link(event) => self.apply_link_event(entry, &event),
        };
        self.note_endings();
        self.tell_regions(entry, (first_row, is_harmless), &outcome);
        self.custodians.complete_handover(&mut self.shared, entry);
        self.retire_service_key(entry);
        self.keys.follow_level(self.shared.level);
        self.save_meta();
        outcome
    }

    /// Applies an entry with which `leader` changes Raft's configuration.
    pub fn apply_membership(&mut self, index: LogIndex, leader: NodeId, now: &Membership) {
        let entry = self.entry_at(Revision(index.0), leader);
        let before = self.members.clone();
        for (operation, node) in self.members.follow(now) {
            self.shared
                .record_event(entry, operation, Note::of(format!("node {node}")));
            if self.members.is_removed(node) {
                self.note_removed(&before, node);
                self.batches.forget(&mut self.shared, node);
                self.custodians
                    .begin_rewrapping(&mut self.shared, &self.members);
            }
        }
        self.shared
            .rows
            .save(Table::Meta, Members::ROW, &self.members);
        self.save_meta();
    }

    /// The rows that have changed since the last call.
    pub fn take_rows(&mut self) -> Rows {
        std::mem::take(&mut self.shared.rows)
    }

    /// Like [`Self::take_rows`], with a change for each record.
    pub fn take_changes(&mut self) -> Vec<RowChange> {
        self.take_rows().into_changes()
    }

    pub fn is_due(&self, now: TimeMs) -> bool {
        self.requests.has_old(now)
            || self.shared.erasures.is_forgetting_due(now)
            || !self.proposals.old(now).is_empty()
            || self.is_protection_due(now)
            || self.keys.has_due_work(&self.shared, &self.custodians, now)
            || (self.keys.idle_versions())
                .any(|it| splits::may_deactivate(&self.shared, &self.regions, it))
    }

    /// Does everything that is due at a date. The leader proposes a tick when something is due.
    fn tick(&mut self, entry: Entry) {
        self.requests.forget_old(&mut self.shared, entry.time);
        if self.tick_protection(entry) {
            let may_deactivate = |shared: &Shared, key: &Key, number| {
                splits::may_deactivate(shared, &self.regions, (key, number))
            };
            let subjects = (&self.custodians, &self.access);
            (self.keys).tick(&mut self.shared, subjects, entry, may_deactivate);
        }
        self.proposals.forget_old(&mut self.shared, entry.time);
    }

    /// Sets recorded time back to the command's own time, after the clocks of most nodes were wrong (docs/adr/0016). Times that no
    /// decision depends on do not change, and still match the audit log.
    fn correct_time(&mut self, entry: Entry, note: &mut Note) -> Result<(), Refusal> {
        let set_back_ms = entry.time.0.saturating_sub(entry.clock.0);
        if set_back_ms < TIME_CORRECTED_MIN_MS {
            return Err(Refusal::TimeIsRight);
        }
        note.detail = TimeCorrection { set_back_ms }.into();
        self.time = entry.clock;
        self.requests.correct_time(&mut self.shared, self.time);
        // Their statements name a time of expiry that is now too far away.
        self.proposals
            .forget_old(&mut self.shared, TimeMs(u64::MAX));
        self.logins.end_all(&mut self.shared, self.time);
        self.end_switchover();
        self.custodians.correct_backup(&mut self.shared, self.time);
        self.keys
            .correct_time(&mut self.shared, &self.custodians, self.time);
        self.correct_endings();
        self.adopt_destructions();
        Ok(())
    }

    /// The disk of a removed node keeps all that the node has not erased.
    fn note_removed(&mut self, before: &Members, node: NodeId) {
        let Some(seat) = before.seats().get(&node).filter(|it| it.has_joined()) else {
            return;
        };
        let (kind, name) = (PlaceKind::RemovedNode(node), seat.member.name.clone());
        let erased = self.shared.erasures.erased_by(node);
        let place = Place::new(kind, name, Revision(0), self.time);
        self.shared.note_former(place.erased_through(erased));
    }

    /// For a change without a command.
    fn entry_at(&self, revision: Revision, node: NodeId) -> Entry {
        Entry {
            revision,
            node,
            time: self.time,
            clock: self.time,
            seed: [0; 32],
            verify: no_signatures,
        }
    }

    /// Only the first `Form` with an admin counts. A cluster without an admin could never get one.
    fn form(
        &mut self,
        entry: Entry,
        cluster: ClusterId,
        admins: Vec<PrincipalName>,
        level: Level,
    ) -> Outcome {
        if self.cluster.is_some() || admins.is_empty() {
            return Outcome::None;
        }
        if level > self.shared.level {
            self.shared.set_level(level);
        }
        self.cluster = Some(cluster);
        let admins = admins
            .into_iter()
            .take(RULES_PER_KEYRING_MAX)
            .map(Rule::first_admin)
            .collect();
        self.commit_rules(entry.revision, &BTreeSet::new(), &admins);
        let note = Note {
            access_revision: entry.revision.0,
            ..Note::of(format!("cluster {cluster}"))
        };
        self.shared.record_event(entry, Op::FormCluster, note);
        Outcome::None
    }
}
