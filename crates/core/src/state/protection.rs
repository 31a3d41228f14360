//! The custodians' part in a protected cluster: they set the period, bring back what has ended, and allow the few changes that no period
//! could take back (docs/adr/0091).

use super::State;
use crate::audit::{Note, Replay, Replayed};
use crate::change::Change;
use crate::command::Write;
use crate::entry::Entry;
use crate::ids::{Revision, TimeMs};
use crate::keys::{ImportTarget, Origin};
use crate::limits::{DESTRUCTION_WAIT_MS, PROTECTED_KEYRINGS_MAX, TIME_CORRECTED_MIN_MS};
use crate::names::{KeyringName, PrincipalName};
use crate::protection::{CustodianRequest, Decision, Guarded, ProtectionStep};
use crate::refusal::{ProtectionRefusal, Refusal};
use crate::regions::{Ballot, Proof, RegionStep};
use crate::rules::Call;
use conclave_record::{AuditOperation as Op, AuditRecord};

impl State {
    /// The requests that are open or were just decided, the oldest first.
    pub fn custodian_requests(
        &self,
        now: TimeMs,
    ) -> impl DoubleEndedIterator<Item = (Revision, &CustodianRequest)> {
        self.protection.requests.current(now)
    }

    pub(super) fn step_protection(
        &mut self,
        entry: Entry,
        who: &PrincipalName,
        step: &ProtectionStep,
        note: &mut Note,
    ) -> Result<(), Refusal> {
        let decision = match step {
            ProtectionStep::Approve { id, proof } => {
                return self.vote(entry, *id, (who, proof), note);
            }
            ProtectionStep::Ask(decision) => decision,
        };
        self.check_decision(decision)?;
        if let Decision::SetPeriod { keyring, period_ms } = decision
            && !self.is_ceremony_over()
        {
            note.detail = format!("before the ceremony: {decision}").into();
            self.set_period(entry, keyring.as_ref(), *period_ms);
            return Ok(());
        }
        self.ask_custodians(entry, who, decision, note).map(drop)
    }

    /// Refuses a guarded change that the custodians have not allowed, and asks them.
    pub(super) fn hold_for_custodians(
        &mut self,
        entry: Entry,
        write: &Write,
        note: &mut Note,
    ) -> Result<(), Refusal> {
        let Some(guarded) = self.lacking_permit(&write.change, entry.clock) else {
            return Ok(());
        };
        // The node could not use the import job, and has no fingerprint. It tries again.
        if matches!(&write.change, Change::Import { material, .. } if material.later.import.is_none())
        {
            return Err(Refusal::Conflict);
        }
        let (what, decision) = (guarded.to_string(), Decision::Permit(guarded));
        let id = self.ask_custodians(
            entry,
            write.actor.principal()?,
            &decision,
            &mut Note::default(),
        )?;
        note.statement = decision.line(id);
        Err(ProtectionRefusal::NeedsCustodians { id, what }.into())
    }

    /// A permit counts once. That of a switchover stays, because the same command goes on with an interrupted one.
    pub(super) fn spend_permit(&mut self, guarded: Option<Guarded>) {
        if let Some(guarded) = guarded.filter(|it| !matches!(it, Guarded::SwitchOver(_))) {
            let permit = Decision::Permit(guarded);
            let is_spent = |_, request: &CustodianRequest| request.decision == permit;
            (self.protection.requests).remove_if(&mut self.shared.rows, is_spent);
        }
    }

    pub(super) fn lacking_permit(&self, change: &Change, now: TimeMs) -> Option<Guarded> {
        let guarded = self.guarded(change, now)?;
        let permits = |(_, request): (_, &CustodianRequest)| {
            request.is_decided
                && matches!(&request.decision, Decision::Permit(allowed) if *allowed == guarded)
        };
        (!self.custodian_requests(now).any(permits)).then_some(guarded)
    }

    /// Custodians need no rule, and no rule can stop them: the administrator whose work they undo may have written it. Asking changes
    /// nothing, and a vote needs the share.
    pub(super) fn is_for_custodian(&self, call: &Call<'_>, change: &Change) -> bool {
        matches!(change, Change::Protection(_))
            && self.is_ceremony_over()
            && self.custodians.is_custodian(call.principal)
            && call.standing.is_by_certificate()
    }

    pub(super) fn set_period_again(&mut self, record: &AuditRecord) -> Replay {
        let keyring = Some(&record.keyring).filter(|name| !name.is_empty());
        let keyring = keyring.map(|name| KeyringName::new(name)).transpose();
        let keyring = keyring.map_err(|_| record.unreadable("keyring"))?;
        let period_ms = record.due_ms.checked_sub(record.time_ms);
        self.shared.periods.set(keyring.as_ref(), period_ms);
        self.adopt_destructions();
        Ok(Replayed::Done)
    }

    pub(super) fn is_ceremony_over(&self) -> bool {
        (self.custody()).is_some_and(|custody| custody.unconfirmed().is_none())
    }

    pub(super) fn guarded(&self, change: &Change, now: TimeMs) -> Option<Guarded> {
        if let Change::Import {
            target: ImportTarget::Version { name, .. },
            material,
            ..
        } = change
        {
            let key = self
                .keys
                .get(name)
                .filter(|_| self.periods().of(&name.keyring()) > 0)?;
            let is_generated = key.versions.iter().any(|(_, version)| !version.imported)
                && key.info.fields().origin != Origin::Lent;
            return is_generated.then(|| Guarded::Import {
                name: name.clone(),
                id: key.info.id,
                fingerprint: material
                    .later
                    .import
                    .map_or_default(|marks| marks.fingerprint),
            });
        }
        if let Change::Region(step) = change
            && let RegionStep::SwitchOver(site) = &**step
        {
            let mut groups = self.endings().groups();
            return groups.next().map(|_| Guarded::SwitchOver(site.clone()));
        }
        let corrects =
            matches!(change, Change::CorrectTime) && now.plus(TIME_CORRECTED_MIN_MS) <= self.time;
        (corrects && self.periods().is_on()).then_some(Guarded::CorrectTime)
    }

    fn check_decision(&self, decision: &Decision) -> Result<(), ProtectionRefusal> {
        match decision {
            Decision::SetPeriod {
                keyring: None,
                period_ms: None,
            } => Err(ProtectionRefusal::Period),
            Decision::SetPeriod {
                period_ms: Some(ms),
                ..
            } if ms > DESTRUCTION_WAIT_MS.end() => Err(ProtectionRefusal::Period),
            Decision::SetPeriod {
                keyring: Some(name),
                period_ms: Some(_),
            } => {
                let own = &self.periods().keyrings_ms;
                let has_room = own.len() < PROTECTED_KEYRINGS_MAX || own.contains_key(name);
                has_room
                    .then_some(())
                    .ok_or(ProtectionRefusal::TooManyKeyrings)
            }
            Decision::Recover(selection) if self.recoverable(selection, None).next().is_none() => {
                Err(ProtectionRefusal::NothingToRecover)
            }
            Decision::SetPeriod { .. } | Decision::Recover(_) | Decision::Permit(_) => Ok(()),
        }
    }

    fn ask_custodians(
        &mut self,
        entry: Entry,
        who: &PrincipalName,
        decision: &Decision,
        note: &mut Note,
    ) -> Result<Revision, Refusal> {
        if !self.requires_signatures() {
            return Err(ProtectionRefusal::NeedsSignatures.into());
        }
        let (rows, by) = (
            &mut self.shared.rows,
            (who, self.custodians.is_custodian(who)),
        );
        let id =
            (self.protection.requests).open(rows, (entry.revision, entry.clock), by, decision)?;
        note.detail = decision.line(id).into();
        Ok(id)
    }

    fn vote(
        &mut self,
        entry: Entry,
        id: Revision,
        vote: (&PrincipalName, &Proof),
        note: &mut Note,
    ) -> Result<(), Refusal> {
        let found = self
            .custodian_requests(entry.clock)
            .find(|(other, _)| *other == id);
        let mut request = found.ok_or(ProtectionRefusal::NoRequest(id))?.1.clone();
        let mut ballot = Ballot::new(entry, self.cluster, &self.custodians, vote, note);
        let line = request.decision.line(id);
        let is_enough = request
            .votes
            .add(&mut ballot, &line, &mut request.signatures)?;
        let before = *request
            .signed_before
            .get_or_insert(self.shared.audit.next());
        if is_enough && !request.is_decided {
            (request.is_decided, request.at) = (true, entry.clock);
            match &request.decision {
                decision @ Decision::SetPeriod { keyring, period_ms } => {
                    self.check_decision(decision)?;
                    self.protection.decided.period =
                        Some((id, decision.clone(), request.signatures.clone()));
                    self.set_period(entry, keyring.as_ref(), *period_ms);
                }
                Decision::Recover(selection) => self.begin_recovery(entry, selection, before),
                Decision::Permit(_) => {}
            }
        }
        self.protection
            .requests
            .put(&mut self.shared.rows, id, request);
        Ok(())
    }

    /// The record is due when an ending of this moment would be final.
    fn set_period(&mut self, entry: Entry, keyring: Option<&KeyringName>, period_ms: Option<u64>) {
        self.shared.periods.set(keyring, period_ms);
        self.protection.save_settings(&mut self.shared);
        self.adopt_destructions();
        let decision = Decision::SetPeriod {
            keyring: keyring.cloned(),
            period_ms,
        };
        let note = Note {
            keyring: keyring.map_or_default(KeyringName::to_string),
            due_ms: period_ms.map_or(0, |ms| entry.time.plus(ms).0),
            ..Note::of(decision.to_string())
        };
        self.shared
            .record_by_node(entry, Op::SetProtectionPeriod, note);
    }
}
