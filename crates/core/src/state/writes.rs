//! Carries out writes: checks the permission and the conditions, makes the change, and records it in the audit log.

use super::State;
use crate::access::ApprovalStep;
use crate::audit::Note;
use crate::change::Change;
use crate::command::Write;
use crate::context::EncryptionContext;
use crate::custody::{BackupStep, CustodyEvent};
use crate::descriptor::{About, By};
use crate::entry::Entry;
use crate::ids::{ProposalId, RequestId};
use crate::level::Feature;
use crate::limits::{RESOLVED_IDS_MAX, TEXT_BYTES_MAX, TOMBSTONE_BYTES_MAX};
use crate::outcome::{WriteResult, Written};
use crate::refusal::{Malformation, Refusal};
use crate::requests::Remembered;
use crate::rules::{Actor, Call, Why};
use crate::shared::Shared;
use conclave_record::details::Detail;
use conclave_record::{AuditOutcome, AuditRecord};

impl State {
    /// Checks a write before a node does any work for it. If the write was already carried out, returns the earlier
    /// answer. `apply` checks the write again.
    pub fn check_write(
        &self,
        call: &Call<'_>,
        request: RequestId,
        change: &Change,
    ) -> Result<Option<Written>, Refusal> {
        let earlier = self.requests.find(call.principal, request, self.time);
        if let Some(earlier) = earlier.filter(|it| it.fingerprint == change.fingerprint()) {
            match earlier.recall(&self.keys) {
                Ok(answer) => return Ok(Some(answer)),
                // A last approval that failed has ended its proposal. `apply` still knows the reason.
                Err(_) if matches!(change, Change::Approval(_)) => return Ok(None),
                Err(_) => {}
            }
        }
        if self.cluster.is_some() {
            self.authorise_principal(call, change)?;
            self.check_creation(call, change)?;
        }
        Ok(None)
    }

    /// Records writes that a node refused, if `apply` would also refuse the first of them. Otherwise the outcome is a
    /// conflict, and the node checks again.
    pub(super) fn record_refused(&mut self, entry: Entry, first: &Write, count: u32) -> Refusal {
        let Actor::Principal(principal, authentication) = &first.actor else {
            return Refusal::Conflict;
        };
        if !is_bounded(first) {
            return Refusal::Malformed(Malformation::Text);
        }
        let Err(refusal) = self.check_write(
            &self.call(principal, authentication, &first.source),
            first.request,
            &first.change,
        ) else {
            return Refusal::Conflict;
        };
        let mut note = self.note(&first.change);
        if matches!(
            first.change,
            Change::SetLabels { .. }
                | Change::DataKey(_)
                | Change::Rules(_)
                | Change::Login(_)
                | Change::Cloud(_)
                | Change::Backup(
                    BackupStep::TakeTo(_) | BackupStep::Erased(_) | BackupStep::GiveUp(_)
                )
        ) {
            // Anybody can cause this record, and the log keeps it for ever. So labels and rules are left out.
            note.detail = Detail::default();
        }
        let (outcome, reason) = (AuditOutcome::Denied, refusal.reason().as_str());
        self.record_write(entry, (first, count), note, outcome, reason);
        refusal
    }

    pub(crate) fn write(&mut self, entry: Entry, write: &Write) -> WriteResult {
        if self.cluster.is_none() && write.actor != Actor::Node {
            return Err(Refusal::NotFormed);
        }
        if !is_bounded(write) {
            return Err(Refusal::Malformed(Malformation::Text));
        }
        let Actor::Principal(principal, _) = write.actor.clone() else {
            return self.write_once(entry, write, None);
        };
        let fingerprint = write.change.fingerprint();
        if let Some(earlier) = self.requests.find(&principal, write.request, entry.time) {
            let same = earlier.fingerprint == fingerprint;
            return if same {
                earlier.recall(&self.keys)
            } else {
                Err(Refusal::RequestReused)
            };
        }
        let mut answer = self.write_once(entry, write, None);
        // The caller may log in again, and repeat the request.
        if let Err(Refusal::PermissionDenied(it)) = &answer
            && matches!(it.why, Why::Ended(_))
        {
            return answer;
        }
        // So may a caller whose quota has room again.
        if matches!(answer, Err(Refusal::QuotaExceeded { .. })) {
            return answer;
        }
        if let (Ok(_), Change::Approval(ApprovalStep::Approve(id, _))) = (&answer, &write.change) {
            answer = self.complete_proposal(entry, *id);
        }
        if answer != Err(Refusal::Conflict) && write.change.is_remembered() {
            let request = (principal, write.request);
            let mut remembered = Remembered::new(request, self.time, fingerprint, &answer);
            remembered.later.is_of_pair = answer.is_ok() && self.is_of_pair(&write.change);
            self.requests.remember(&mut self.shared, remembered);
        }
        answer
    }

    pub(super) fn write_once(
        &mut self,
        entry: Entry,
        write: &Write,
        approved: Option<ProposalId>,
    ) -> WriteResult {
        let tombstone = &write.later.tombstone;
        let recalled = self.keys.recall(&mut self.shared, tombstone);
        let answer = self.decide_and_record(entry, write, approved);
        if let Some(recalled) = recalled {
            self.keys.evict_again(&mut self.shared, entry, recalled);
        }
        answer
    }

    fn decide_and_record(
        &mut self,
        entry: Entry,
        write: &Write,
        approved: Option<ProposalId>,
    ) -> WriteResult {
        if !self.keys.still_resolve(&write.later.resolved) {
            return Err(Refusal::Conflict);
        }
        let mut note = Note {
            proposal: approved.unwrap_or_default().0,
            ..self.note(&write.change)
        };
        let guarded = self.guarded(&write.change, entry.clock);
        let answer = self
            .authorise(entry, write, approved.is_some())
            .and_then(|()| self.check_level(write.change.since()))
            .and_then(|()| self.check_own_name(&write.change))
            .and_then(|()| self.check_material(entry, write))
            .and_then(|()| {
                if approved.is_some() {
                    Ok(())
                } else {
                    self.hold_back(entry, write, &mut note)
                }
            })
            .and_then(|()| self.hold_for_custodians(entry, write, &mut note))
            .and_then(|()| {
                self.within_quotas(entry, write, |state| {
                    state.carry_out(entry, write, &write.change, &mut note)
                })
            });
        // The record of a time correction already has the new time.
        let entry = Entry {
            time: self.time,
            ..entry
        };
        match &answer {
            Err(Refusal::Conflict) => {}
            Err(refusal) => {
                let denied = matches!(
                    refusal,
                    Refusal::PermissionDenied(_) | Refusal::QuotaExceeded { .. }
                );
                let outcome = if denied {
                    AuditOutcome::Denied
                } else {
                    AuditOutcome::Failed
                };
                self.record_write(entry, (write, 1), note, outcome, refusal.reason().as_str());
            }
            Ok(_) => {
                self.spend_approval(&write.change, ProposalId(note.proposal));
                self.spend_permit(guarded);
                if note.is_in_history {
                    self.clouds
                        .note_change_of(&mut self.shared, entry, &note.key);
                }
                if let Change::Custody(CustodyEvent::ShareRefused { reason, .. }) = &write.change {
                    self.record_write(entry, (write, 1), note, AuditOutcome::Failed, reason);
                } else {
                    self.record_write(entry, (write, 1), note, AuditOutcome::Allowed, "");
                }
            }
        }
        answer
    }

    /// The details of a change for the audit log, as far as they are known before the change.
    pub(crate) fn note(&self, change: &Change) -> Note {
        let it = change.describe();
        let mut note = match it.about {
            About::Key(name, version) => self.keys.key_note(&self.access, name, version),
            About::Alias(alias, target) => self.keys.alias_note(&self.access, alias, target),
            About::DataKey(id) => self.keys.data_key_note(&self.access, id),
            About::Scope(scope) => Note {
                access_revision: self.access.revision(&scope).0,
                keyring: scope.keyring().to_owned(),
                ..Note::default()
            },
        };

        if let Change::Erased { through } = change {
            note.destruction_revision = through.0;
        }
        Note {
            operation: Some(it.operation),
            is_in_history: it.is_in_history,
            detail: it.detail,
            created: it.created.map(|(_, created)| created),
            ..note
        }
    }

    /// Records a write and its outcome. `count` is above 1 if several refused writes share the record.
    pub(super) fn record_write(
        &mut self,
        entry: Entry,
        (write, count): (&Write, u32),
        note: Note,
        outcome: AuditOutcome,
        reason: &str,
    ) {
        let (principal, authentication, credential) = match &write.actor {
            Actor::Principal(name, proof) => (name.to_string(), self.words_for(proof), proof.id()),
            Actor::Node => (String::new(), "node".into(), <&[u8]>::default()),
        };
        let Shared { audit, rows, .. } = &mut self.shared;
        let contexts = [&note.personal, &EncryptionContext::default()];
        let hash = rows.add_personal_data((&audit.tree, entry), &write.source, contexts);
        let cause = AuditRecord {
            request_id: write.request.as_bytes().to_vec(),
            attempt: write.attempt,
            principal,
            authentication: authentication.into_owned(),
            credential_id: credential.to_vec(),
            count,
            outcome: outcome.into(),
            reason: reason.to_owned(),
            personal_data_hash: hash.map_or_default(Vec::from),
            ..AuditRecord::default()
        };
        let record = self.shared.record(entry, note, cause);
        if let (AuditOutcome::Allowed, Change::Erased { through }) = (outcome, &write.change) {
            self.shared.rows.save_erasure(record, entry.node, *through);
        }
    }

    /// From level 4: refuses a change that would bring material where it may not be.
    fn check_material(&self, entry: Entry, write: &Write) -> Result<(), Refusal> {
        if !self.has(Feature::ExportGuards) {
            return Ok(());
        }
        self.check_import(&write.change, (entry.time, entry.clock))?;
        if let Actor::Principal(principal, proof) = &write.actor {
            self.check_first_copy(&self.call(principal, proof, &write.source), &write.change)?;
        }
        self.check_hsm_keks(&write.change)?;
        Ok(self.check_later_copy(&write.change)?)
    }

    /// Refuses a change that names its key by an alias. The alias could have moved since the caller looked at it.
    fn check_own_name(&self, change: &Change) -> Result<(), Refusal> {
        let it = change.describe();
        let name = match it.about {
            // A new key has its own check, and nodes name keys by what they find in the state.
            About::Key(name, _) if it.created.is_none() && it.by != By::Node => name,
            // If the keyrings differ, `set_alias` refuses the change.
            About::Alias(alias, Some(target)) if alias.keyring() == target.keyring() => target,
            About::Key(..) | About::Alias(..) | About::Scope(_) | About::DataKey(_) => {
                return Ok(());
            }
        };
        self.keys.check_not_alias(name)
    }
}

/// Whether all texts of a write are within the limits. Names have their own checks.
fn is_bounded(write: &Write) -> bool {
    let too_long = matches!(&write.change, Change::Custody(event) if !event.is_bounded())
        || matches!(&write.change, Change::Members(change) if !change.is_well_formed())
        || matches!(&write.change, Change::Rules(change) if !change.is_well_formed())
        || matches!(&write.change, Change::Approval(step) if !step.is_bounded())
        || matches!(&write.change, Change::Login(step) if !step.is_bounded())
        || matches!(&write.change, Change::Console(step) if !step.is_bounded())
        || matches!(&write.change, Change::Cloud(step) if !step.is_bounded())
        || matches!(&write.change, Change::Region(step) if !step.is_bounded())
        || matches!(&write.change, Change::Protection(step) if !step.is_bounded())
        || matches!(&write.change, Change::Handover(step) if !step.is_bounded())
        || matches!(&write.change, Change::Backup(step) if !step.is_bounded())
        || matches!(&write.change, Change::Observed(report) if !report.is_bounded());
    !too_long
        && write.later.resolved.len() <= RESOLVED_IDS_MAX
        && write.later.tombstone.len() <= TOMBSTONE_BYTES_MAX
        && write.source.len() <= TEXT_BYTES_MAX
}
