//! Hands each change to its subject, and tells the other subjects what follows from it.

use super::State;
use crate::access::{LoginStep, RulesChange};
use crate::audit::Note;
use crate::change::Change;
use crate::command::Write;
use crate::entry::Entry;
use crate::ids::{Revision, TimeMs, VersionNumber};
use crate::keys::{Key, Loan};
use crate::lifecycle::{KeyState, Transition};
use crate::names::KeyName;
use crate::outcome::{WriteResult, Written};
use crate::refusal::{NameRefusal, Refusal};
use crate::rules::{Actor, Authentication, Effect, Rule, Scope};
use conclave_record::AuditOutcome;
use std::collections::BTreeSet;

impl State {
    /// `change` is the change of the write, or a part of it.
    #[rustfmt::skip]
    #[expect(clippy::too_many_lines, reason = "one arm for each change")]
    pub(super) fn carry_out(&mut self, entry: Entry, write: &Write, change: &Change, note: &mut Note) -> WriteResult {
        let actor = &write.actor;
        Ok(match change {
            Change::CreateKey { spec, id, set, material } => {
                let key = self.keys.create(&mut self.shared, &self.custodians, entry, spec, (*id, *set), material)?;
                (note.version, note.key_id) = (1, id.as_bytes().to_vec());
                key.into()
            }
            Change::RotateKey { name, id, version, material } =>
                self.keys.add_version(&mut self.shared, &self.custodians, entry, (name, *id), (*version, KeyState::Active), material)?.into(),
            Change::PrepareRotation { name, id, version, material } =>
                self.keys.add_version(&mut self.shared, &self.custodians, entry, (name, *id), (*version, KeyState::PreActive), material)?.into(),
            Change::RotateOffSchedule { name, id, version, material } =>
                self.keys.rotate_off_schedule(&mut self.shared, &self.custodians, entry, (name, *id), *version, material)?.into(),
            Change::ReleaseName { name } =>
                self.check_release(name).map_err(Refusal::from).and_then(|()| self.keys.release_name(&mut self.shared, entry, name))?.into(),
            Change::Transition { name, version, transition } =>
                self.keys.move_by_hand(&mut self.shared, entry, (name, *version), *transition, note)?.into(),
            Change::ScheduleDestruction { name, version, after, unused_for_ms } => {
                self.check_destruction(entry.time, name, *version, *unused_for_ms)?;
                let (how, asker) = ((*after, unused_for_ms.is_none()), write.actor.principal().ok());
                self.keys.schedule_destruction(&mut self.shared, entry, (name, *version), how, asker, note)?.into()
            }
            Change::UpdateKey(update) => self.update_key(entry, write, update, note)?,
            Change::SetRotation { name, every } => self.keys.set_rotation(&mut self.shared, entry, name, *every)?.into(),
            Change::SetProperties { name, set } => self.keys.set_properties(&mut self.shared, entry, name, set)?.into(),
            Change::SetLabels { name, set, remove } => self.keys.set_labels(&mut self.shared, entry, name, set, remove, note)?.into(),
            Change::SetAlias { alias, target, expected } => self.keys.set_alias(&mut self.shared, entry, alias, target, expected, note)?.into(),
            Change::DeleteAlias { alias } => self.keys.delete_alias(&mut self.shared, entry, alias)?.into(),
            Change::SetRewrap { name, policy } => self.keys.set_rewrap(&mut self.shared, entry, name, *policy)?.into(),
            Change::RequestRewrap { name } => self.request_rewrap(entry, write, name, note)?.into(),
            Change::RewrapDataKeys { name, id, to, items } => self.keys.rewrap_data_keys(&mut self.shared, name, *id, *to, items, note)?.into(),
            Change::DataKey(change) => self.keys.change_data_key(&mut self.shared, entry, change, note)?.into(),
            Change::DeleteDataKey { id } => self.delete_data_key(entry, *id)?.into(),
            Change::CreateImportJob(new) => self.keys.create_import_job(&mut self.shared, &self.custodians, entry, new).map(|()| Written::ImportJob(new.id))?,
            Change::Import { job, target, material, .. } => {
                let target = (target, self.is_removal_guarded(target.name()));
                self.keys.import(&mut self.shared, &self.custodians, entry, (*job, material), target, note)?.into()
            }
            Change::RemoveMaterial { name } => self.keys.end_loan(&mut self.shared, entry, name, note)?.into(),
            #[cfg(feature = "next-level")]
            Change::SetNote(note) => self.keys.set_note(&mut self.shared, entry, note)?.into(),

            Change::Rules(change) => self.change_rules(entry, change, note)?.into(),
            Change::Approval(step) => self.step_approval(entry, actor.principal()?, step, note)?.into(),
            Change::Login(step) => self.change_logins(entry, actor, step)?.into(),
            Change::Console(step) => {
                if let Some(lost) = self.logins.step_console(&mut self.shared, &self.access, entry, actor, step)? {
                    self.proposals.take_back(&mut self.shared, &lost);
                }
                Written::Done
            }

            Change::InitCustody(custody) => self.custodians.init_custody(&mut self.shared, custody)?.into(),
            Change::Custody(event) => self.custodians.custody_event(&mut self.shared, entry, actor, event)?.into(),
            Change::JoinCustody { recipient } => self.custodians.join_custody(&mut self.shared, actor, recipient)?.into(),
            Change::ConfirmShare { set, proof } => self.custodians.confirm_share(&mut self.shared, entry, actor, *set, proof)?.into(),
            Change::Handover(step) => self.custodians.step_handover(&mut self.shared, &self.members, entry, (actor, step), &mut self.keys, note)?.into(),
            Change::RequireSignatures(new) => self.require_signatures(new)?.into(),
            Change::Backup(step) => self.custodians.step_backup(&mut self.shared, entry, (actor, step)).map(|()| self.keys.count_without_backup(&self.custodians))?.into(),

            Change::Cloud(step) => {
                for note in self.clouds.step(&mut self.shared, &self.access, &self.keys, entry, step)? {
                    self.record_write(entry, (write, 1), note, AuditOutcome::Allowed, "");
                }
                Written::Done
            }
            Change::Region(step) => self.step_region(entry, actor, step, note)?.into(),
            Change::Protection(step) => self.step_protection(entry, actor.principal()?, step, note)?.into(),
            Change::Members(change) => self.members.change(&mut self.shared.rows, entry.revision, change, note)?.into(),
            Change::Observed(report) => self.observations.record(&mut self.shared, &self.members, entry.node, report, note)?.into(),
            Change::CorrectTime => self.correct_time(entry, note)?.into(),
            Change::RaiseLevel { to } => self.raise_level(entry, *to)?.into(),
            Change::Erased { through } => self.shared.erasures.note_erased(&mut self.shared.rows, entry.node, *through)?.into(),
            Change::ForgetPersonalData { records } => self.forget_personal_data(entry, records, note)?.into(),
            Change::Archived(reach) => {
                let members = self.members.seats().iter().map(|(node, seat)| (*node, seat.votes)).collect();
                self.shared.audit.note_archived(&mut self.shared.rows, (entry.node, *reach), &members, note)?.into()
            }
        })
    }

    pub(super) fn check_destruction(
        &self,
        now: TimeMs,
        name: &KeyName,
        version: Option<VersionNumber>,
        unused_for_ms: Option<u64>,
    ) -> Result<(), Refusal> {
        self.keys
            .check_step(name, version, Transition::ScheduleDestruction)?;
        if let Some(unused_for_ms) = unused_for_ms {
            self.clouds.check_no_copies(name, version)?;
            self.keys
                .check_not_needed(name, version, now, unused_for_ms)?;
            self.check_counts_are_whole(name, version)?;
        }
        Ok(())
    }

    /// Rules and clouds know a key by its name. Somebody could cancel the destruction, and then have the key without its guards.
    pub(super) fn check_release(&self, name: &KeyName) -> Result<(), NameRefusal> {
        let guards = |it: &&Rule| {
            it.effect != Effect::Allow && matches!(&it.scope, Scope::Key(key) if key.is_like(name))
        };
        if let Some(rule) = self.access.reaching(name.keyring_str()).find(guards) {
            return Err(NameRefusal::Guarded(Box::new(rule.clone())));
        }
        let target = self.clouds.target_of(name);
        target.map_or(Ok(()), |it| {
            Err(NameRefusal::Copied(name.clone(), it.clone()))
        })
    }

    /// Refuses an import of material that can expire, for reasons that do not depend on the material. Then a node need not put the
    /// material into the log.
    pub fn check_loan(&self, name: &KeyName, loan: &Loan, now: TimeMs) -> Result<&Key, Refusal> {
        self.keys
            .check_loan(name, loan, now, self.is_removal_guarded(name))
    }

    fn is_removal_guarded(&self, name: &KeyName) -> bool {
        !self
            .requirements(&Change::RemoveMaterial { name: name.clone() })
            .is_empty()
    }

    fn change_logins(
        &mut self,
        entry: Entry,
        actor: &Actor,
        step: &LoginStep,
    ) -> Result<(), Refusal> {
        let brings_other_keys = matches!(step, LoginStep::Refresh { issuer, keys: text } if !self.logins.has_keys(issuer, text));
        self.logins
            .step_login(&mut self.shared, &self.access, entry, actor, step)?;
        if let LoginStep::Refresh { issuer, .. } = step
            && brings_other_keys
        {
            // An older proposal would bring back a key that the issuer has withdrawn.
            self.proposals.end_if(&mut self.shared, |_, it| matches!(&it.write.change, Change::Login(LoginStep::Refresh { issuer: of, .. }) if of == issuer));
        }
        Ok(())
    }

    fn change_rules(
        &mut self,
        entry: Entry,
        change: &RulesChange,
        note: &mut Note,
    ) -> Result<(), Refusal> {
        let add = self.check_rules_change(change)?;
        self.commit_rules(entry.revision, &change.remove, &add);
        [note.added_rules, note.removed_rules] =
            [&add, &change.remove].map(|it| it.iter().map(Rule::to_string).collect());
        Ok(())
    }

    /// Returns the rules that would be new.
    pub(super) fn check_rules_change(
        &mut self,
        change: &RulesChange,
    ) -> Result<BTreeSet<Rule>, Refusal> {
        let check_name = |name: &KeyName| self.keys.check_name_in_rule(name);
        (self.access).try_rules(&self.shared, &self.custodians, change, check_name)
    }

    /// Changes the rules of one keyring without any check, and ends what depended on them.
    pub(super) fn commit_rules(
        &mut self,
        revision: Revision,
        remove: &BTreeSet<Rule>,
        add: &BTreeSet<Rule>,
    ) {
        let Some(home) = remove.first().or(add.first()).map(|rule| rule.scope.home()) else {
            return;
        };
        for rule in remove.iter().chain(add) {
            let had_it = self.access.contains(rule);
            (self.shared.base).note_rule(&mut self.shared.rows, rule, had_it);
        }
        for rule in remove.union(add) {
            let had_it = self.access.contains(rule);
            if had_it != add.contains(rule) {
                (self.shared.base.losses).note_rule(&mut self.shared.rows, rule, had_it);
            }
        }
        self.access
            .commit(&mut self.shared, &home, revision, remove, add);
        self.forget_counts(remove);
        self.regions.count_unbound(&mut self.shared, remove);
        // A proposal outlives its login, so nobody knows its binding any more.
        let names = self
            .logins
            .end_logins_of(&mut self.shared, &self.access, remove);
        self.proposals.end_if(&mut self.shared, |_, it| matches!(&it.write.actor, Actor::Principal(name, Authentication::Login(_)) if names.contains(name)));
        if add.iter().any(Rule::is_revocation) {
            for lost in self
                .logins
                .end_passkeys_of_the_revoked(&mut self.shared, &self.access)
            {
                self.proposals.take_back(&mut self.shared, &lost);
            }
        }
        if home == Scope::All {
            self.end_proposals_of_the_revoked();
        }
    }

    /// A region and its home can have the same rule. Its count stays until both have removed the rule.
    pub(super) fn forget_counts(&mut self, removed: &BTreeSet<Rule>) {
        for rule in removed {
            let is_at_home = self
                .access
                .of_home()
                .is_some_and(|home| home.contains(rule));
            if !is_at_home && !self.access.contains(rule) {
                self.meters.forget(&mut self.shared.rows, rule);
            }
        }
    }
}
