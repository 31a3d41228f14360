//! Lent keys: their material comes by an import, and goes on request or at its date (docs/adr/0042).

use super::Keys;
use super::key::{Key, KeyVersion, KeyView};
use super::origin::{Loan, Origin};
use crate::access::Access;
use crate::audit::{Note, Replayed};
use crate::custody::Custodians;
use crate::entry::Entry;
use crate::erasure::Cause;
use crate::ids::{AuditSequence, KeyId, TimeMs, VersionNumber};
use crate::lifecycle::KeyState;
use crate::limits::TICK_WORK_MAX;
use crate::material::{Material, Wrapped};
use crate::names::KeyName;
use crate::refusal::{LoanRefusal, Malformation, Refusal};
use crate::shared::Shared;
use conclave_record::details::Detail;
use conclave_record::{AuditOperation as Op, AuditRecord, Details};

fn has_material(key: &Key) -> bool {
    key.versions.iter().any(|(_, it)| it.wrapped.is_some())
}

impl Loan {
    pub(super) fn of_record(record: &AuditRecord, fingerprint: [u8; 32]) -> Self {
        Self {
            fingerprint,
            until: (record.due_ms > 0).then_some(TimeMs(record.due_ms)),
            ..Self::default()
        }
    }
}

impl Keys {
    /// Refuses a loan for reasons that do not depend on the material. `is_guarded` says whether a removal needs approval.
    pub(crate) fn check_loan(
        &self,
        name: &KeyName,
        loan: &Loan,
        now: TimeMs,
        is_guarded: bool,
    ) -> Result<&Key, Refusal> {
        let key = self.lent_key(name)?;
        if loan.until.is_some_and(|until| until <= now) {
            return Err(Refusal::Malformed(Malformation::LoanEnd));
        }
        // An import waits only for the rules that name `import`.
        if self.shortens_loan(name, loan) && is_guarded {
            return Err(LoanRefusal::Guarded(name.clone()).into());
        }
        Ok(key)
    }

    /// Whether the key would lose its material earlier than without this import.
    pub(crate) fn shortens_loan(&self, name: &KeyName, loan: &Loan) -> bool {
        let key = self.get(name).filter(|it| has_material(it));
        let known = key.and_then(|it| it.info.fields().loan.as_deref());
        let end = |it: &Loan| it.until.unwrap_or(TimeMs(u64::MAX));
        known.is_some_and(|it| end(loan) < end(it))
    }

    /// Gives a lent key its material, or a new date for it. No state changes: a disabled key stays disabled.
    pub(super) fn begin_loan(
        &mut self,
        shared: &mut Shared,
        custodians: &Custodians,
        entry: Entry,
        (name, id): (&KeyName, KeyId),
        (loan, material, is_guarded): (&Loan, &Material, bool),
        note: &mut Note,
    ) -> Result<(), Refusal> {
        let info = &self.check_loan(name, loan, entry.clock, is_guarded)?.info;
        if info.id != id {
            return Err(Refusal::Conflict);
        }
        if !material.fits(info.algorithm.purpose()) {
            return Err(Refusal::Malformed(Malformation::Wrapped));
        }
        let earlier = info.fields().loan.as_ref();
        if earlier.is_some_and(|it| it.fingerprint != loan.fingerprint) {
            return Err(LoanRefusal::OtherMaterial(name.clone()).into());
        }
        custodians.check_kek(&material.wrapped)?;
        shared.capacity.check_memory(&name.keyring())?;
        self.change_loan(shared, entry, name, |known, version| {
            *known = Some(Box::new(loan.clone()));
            version.wrapped = Some(material.wrapped.clone());
            version.public.clone_from(&material.public);
        });
        note.due_ms = loan.until.unwrap_or_default().0;
        if let Detail::Typed(Details::NewMaterial(material)) = &mut note.detail {
            material.fingerprint = loan.fingerprint.into();
        }
        Ok(())
    }

    /// After a restore, the key has the date and the fingerprint of this import. The record does not have the material, but
    /// the restore may have `returned` it for an earlier record.
    pub(super) fn begin_loan_again(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        record: &AuditRecord,
        loan: Loan,
        returned: Option<Wrapped>,
    ) -> Option<Replayed> {
        let key = self.key_in(record)?;
        let (id, name) = (key.info.id, key.info.name.clone());
        let is_whole = has_material(key) || returned.is_some();
        self.change_loan(shared, entry, &name, |known, version| {
            *known = Some(Box::new(loan));
            version.wrapped = version.wrapped.take().or(returned);
        });
        shared.rows.save_history(id, AuditSequence(record.sequence));
        Some(if is_whole {
            Replayed::Done
        } else {
            Replayed::ToRepeat
        })
    }

    pub(super) fn end_loan_again(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        record: &AuditRecord,
    ) -> Option<Replayed> {
        let info = &self.key_in(record)?.info;
        let (id, name) = (info.id, info.name.clone());
        self.end_loan(shared, entry, &name, &mut Note::default())
            .ok()?;
        shared.rows.save_history(id, AuditSequence(record.sequence));
        Some(Replayed::Done)
    }

    pub(crate) fn end_loan(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        name: &KeyName,
        note: &mut Note,
    ) -> Result<KeyView, Refusal> {
        if has_material(self.lent_key(name)?) {
            self.erase(
                shared,
                (entry, Cause::LoanEnd),
                (name, None),
                |key, rows| {
                    for (number, version) in key.versions.iter() {
                        rows.save_version(key.info.id, number, version);
                    }
                },
            );
            note.destruction_revision = entry.revision.0;
        }
        self.view_of(name)
    }

    /// Uses the command's own time, because recorded time may be wrongly ahead.
    pub(super) fn end_due_loans(&mut self, shared: &mut Shared, access: &Access, entry: Entry) {
        let due = self.schedule.loans(entry.clock).take(TICK_WORK_MAX);
        for name in due.cloned().collect::<Vec<_>>() {
            let detail = "the material has expired".to_owned().into();
            let mut note = Note {
                detail,
                ..self.key_note(access, &name, None)
            };
            let ended = self.end_loan(shared, entry, &name, &mut note);
            ended.expect("only lent keys with material wait for this date");
            shared.record_event(entry, Op::RemoveKeyMaterial, note);
        }
    }

    pub(crate) fn lent_key(&self, name: &KeyName) -> Result<&Key, Refusal> {
        let key = self.find(name)?;
        if key.info.fields().origin != Origin::Lent {
            return Err(LoanRefusal::NotLent(name.clone()).into());
        }
        if (key.versions.iter()).any(|(_, it)| it.state == KeyState::Destroyed) {
            return Err(Refusal::Destroyed(name.clone()));
        }
        Ok(key)
    }

    fn change_loan(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        name: &KeyName,
        change: impl FnOnce(&mut Option<Box<Loan>>, &mut KeyVersion),
    ) {
        self.update_version(shared, entry, (name, VersionNumber(1)), |info, version| {
            change(&mut info.fields_mut().loan, version);
        });
    }
}
