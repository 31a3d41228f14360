//! Keeps writes as proposals, and carries a write out with its last approval.

use super::State;
use crate::access::{ApprovalStep, ConsoleStep, Export};
use crate::audit::Note;
use crate::change::Change;
use crate::codec::{self, Later};
use crate::command::Write;
use crate::descriptor::About;
use crate::entry::Entry;
use crate::ids::{ProposalId, RequestId, Revision};
use crate::keys::check_label_change;
use crate::limits::{FORGOTTEN_RECORDS_MAX, PROPOSAL_LIFE_MS, STATEMENT_BYTES_MAX};
use crate::names::PrincipalName;
use crate::outcome::{WriteResult, Written};
use crate::proposal::{Proposal, asks_the_same, must_be_repeated, statement, without_material};
use crate::refusal::LoginRefusal;
use crate::refusal::{ApprovalRefusal, LimitedThing, Malformation, Refusal, RegionRefusal};
use crate::regions::RegionStep;
use crate::rules::Authentication;
use crate::rules::{Actor, Call, Ended, Rule, Target};
use crate::uses::{Operation, UseRecord, UsedKey};

impl State {
    /// The proposals that this principal has made, or can approve.
    pub fn proposals_for<'a>(
        &'a self,
        who: &'a PrincipalName,
    ) -> impl Iterator<Item = (ProposalId, &'a Proposal)> {
        self.proposals
            .iter()
            .filter(|(_, it)| self.is_concerned(who, it))
            .map(|(id, it)| (*id, it))
    }

    /// The `require` rules for which a proposal still waits.
    pub fn unmet<'a>(&'a self, proposal: &'a Proposal) -> impl Iterator<Item = &'a Rule> {
        self.requirements(&proposal.write.change)
            .into_iter()
            .filter(|it| !self.is_met(it, proposal))
    }

    /// Refuses a proposal that nobody can approve any more.
    pub fn check_open(&self, proposal: &Proposal) -> Result<(), ApprovalRefusal> {
        if self.time >= proposal.expires_at {
            return Err(ApprovalRefusal::Expired);
        }
        if !self.keys.still_resolve(&proposal.write.later.resolved) || !self.facts_hold(proposal) {
            return Err(ApprovalRefusal::Outdated);
        }
        if self.is_revoked(proposal)
            || proposal.revision != self.revision_for(&proposal.write.change)
        {
            return Err(ApprovalRefusal::Outdated);
        }
        Ok(())
    }

    /// False for an export that needs an approval, and has none.
    pub fn is_use_approved(&self, record: &UseRecord) -> bool {
        if record.operation != Operation::ExportKey {
            return true;
        }
        if let Some(target) = &record.later.target {
            // Orders and reports change no revision of the key, so this is decided again.
            let is_due = |it: &UsedKey| {
                it.version.is_some_and(|number| {
                    self.clouds.is_awaited(&self.keys, &it.name, number, target)
                })
            };
            return record.key.as_ref().is_some_and(is_due);
        }
        Export::of(record).is_some_and(|export| {
            self.is_approved(
                &record.principal,
                &Change::Approval(ApprovalStep::Export(export.into())),
            )
        })
    }

    /// Whether the change needs no approval, or the requester has all approvals for it.
    pub fn is_approved(&self, requester: &PrincipalName, change: &Change) -> bool {
        self.requirements(change).is_empty()
            || self
                .find_proposal(requester, change)
                .is_some_and(|(_, it)| self.unmet(it).next().is_none())
    }

    /// Whether a principal may take this step. No rule allows it: the proposal names who may.
    pub(super) fn is_about_own_proposal(&self, call: &Call<'_>, change: &Change) -> bool {
        let who = call.principal;
        let Change::Approval(step) = change else {
            return false;
        };
        match step {
            ApprovalStep::Export(_) => false,
            ApprovalStep::Approve(id, _) => self
                .proposals
                .get(id)
                .is_some_and(|it| self.is_concerned(who, it)),
            ApprovalStep::Withdraw(id) => self.proposals.get(id).is_some_and(|it| {
                it.requester == *who
                    && self
                        .access
                        .reach(call, Target::keyring(&it.keyring))
                        .is_ok()
            }),
        }
    }

    /// Refuses a write that needs approval, and keeps it as a proposal.
    pub(super) fn hold_back(
        &mut self,
        entry: Entry,
        write: &Write,
        note: &mut Note,
    ) -> Result<(), Refusal> {
        let Actor::Principal(requester, _) = &write.actor else {
            return Ok(());
        };
        let rules = self.requirements(&write.change);
        let Some(rule) = rules.first().map(|it| Box::new((*it).clone())) else {
            return Ok(());
        };
        if let Some((id, earlier)) = self.find_proposal(requester, &write.change) {
            note.proposal = id.0;
            // The approvals may be enough by now, because a rule was removed.
            if let Some(rule) = self.unmet(earlier).next() {
                return Err(ApprovalRefusal::Needed {
                    id,
                    rule: rule.clone().into(),
                }
                .into());
            }
            if !matches!(write.change, Change::Approval(_)) && !must_be_repeated(&write.change) {
                self.proposals.remove(&mut self.shared, id);
            }
            return Ok(());
        }
        // A proposal outlives a token. Then nobody could tell any more whether the token's source was revoked.
        if matches!(&write.actor, Actor::Principal(name, Authentication::Login(id)) if self.logins.token(name, id).is_some())
        {
            return Err(LoginRefusal::NoProposal.into());
        }
        rules.iter().try_for_each(|it| {
            self.access
                .check_enrolled(&self.custodians, it, Some(requester))
        })?;
        self.rehearse(entry, &write.change)?;

        let id = ProposalId(entry.revision.0);
        let mut proposal = Proposal {
            requester: requester.clone(),
            keyring: self
                .targets(&write.change.describe())
                .first()
                .map_or_default(|it| it.keyring.to_owned()),
            // The record of this write has the caller's request id. The record of the change itself gets another one.
            write: Write {
                request: RequestId(codec::digest(&(id, write.request))),
                attempt: 0,
                change: without_material(&write.change),
                ..write.clone()
            },
            statement: String::new(),
            revision: self.revision_for(&write.change),
            expires_at: entry.time.plus(PROPOSAL_LIFE_MS),
            approvals: Vec::new(),

            later: Later::default(),
        };
        proposal.statement = statement(
            self.cluster.unwrap_or_default(),
            self.level(),
            id,
            &proposal,
            &self.facts(&write.change),
        );
        if proposal.statement.len() > STATEMENT_BYTES_MAX {
            return Err(Refusal::limit(
                LimitedThing::StatementBytes,
                STATEMENT_BYTES_MAX,
            ));
        }
        self.make_room_for(&proposal)?;
        (note.proposal, note.statement) = (id.0, proposal.statement.clone());
        self.proposals.put(&mut self.shared, id, proposal);
        Err(ApprovalRefusal::Needed { id, rule }.into())
    }

    pub(super) fn step_approval(
        &mut self,
        entry: Entry,
        who: &PrincipalName,
        step: &ApprovalStep,
        note: &mut Note,
    ) -> Result<(), Refusal> {
        let (ApprovalStep::Approve(id, _) | ApprovalStep::Withdraw(id)) = step else {
            return Ok(());
        };
        let mut proposal = self.proposals.get(id).ok_or(Refusal::Conflict)?.clone();
        note.keyring.clone_from(&proposal.keyring);
        note.proposal = id.0;
        if let ApprovalStep::Approve(_, signature) = step {
            let signed = self.check_approval(entry, who, &proposal, signature)?;
            note.detail = format!("proposal {id}, key {}", signed.fingerprint).into();
            note.signature = Some((**signature).clone());
            proposal.approvals.push((who.clone(), signed));
            self.proposals.put(&mut self.shared, *id, proposal);
        } else {
            self.proposals.remove(&mut self.shared, *id);
        }
        Ok(())
    }

    /// After the last approval, carries out the write with the requester's present rights. If this fails, the proposal ends, too.
    pub(super) fn complete_proposal(&mut self, entry: Entry, id: ProposalId) -> WriteResult {
        let Some(proposal) = self
            .proposals
            .get(&id)
            .filter(|it| self.unmet(it).next().is_none())
            .cloned()
        else {
            return Ok(Written::Done);
        };
        if must_be_repeated(&proposal.write.change) {
            return Ok(Written::Approved);
        }
        self.proposals.remove(&mut self.shared, id);
        self.write_once(entry, &proposal.write, Some(id))?;
        if matches!(proposal.write.change, Change::Approval(_)) {
            // An export stays, so that the requester can fetch the material.
            self.proposals.put(&mut self.shared, id, proposal);
        }
        Ok(Written::Approved)
    }

    /// An approval is for one change. A repetition that has failed does not use it up.
    pub(super) fn spend_approval(&mut self, change: &Change, id: ProposalId) {
        if must_be_repeated(change) && self.proposals.contains_key(&id) {
            self.proposals.remove(&mut self.shared, id);
        }
    }

    /// Otherwise a thief's proposal would come back when somebody removes the revocation.
    pub(super) fn end_proposals_of_the_revoked(&mut self) {
        self.end_proposals_if(Self::is_revoked);
    }

    /// Ends the proposals of which the state as a whole says so.
    fn end_proposals_if(&mut self, ends: impl Fn(&Self, &Proposal) -> bool) {
        let ended = self
            .proposals
            .iter()
            .filter(|(_, proposal)| ends(self, proposal));
        for id in ended.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.proposals.remove(&mut self.shared, id);
        }
    }

    pub(crate) fn is_revoked(&self, proposal: &Proposal) -> bool {
        matches!(&proposal.write.actor, Actor::Principal(name, proof)
            if self.logins.standing(&self.access, name, proof, self.time).check().is_err_and(|it| !matches!(it, Ended::Login | Ended::Session)))
    }

    /// Finds the usual mistakes before anybody is asked to sign.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "other changes are checked when they are carried out"
    )]
    fn rehearse(&mut self, entry: Entry, change: &Change) -> Result<(), Refusal> {
        match change {
            Change::Rules(it) => self.check_rules_change(it).map(drop),
            Change::Transition {
                name,
                version,
                transition,
            } => self.keys.check_step(name, *version, *transition).map(drop),
            Change::ScheduleDestruction {
                name,
                version,
                unused_for_ms,
                ..
            } => self.check_destruction(entry.time, name, *version, *unused_for_ms),
            Change::UpdateKey(update) => self.check_update(update, entry.time).map(drop),
            Change::Console(ConsoleStep::Revoke {
                principal, passkey, ..
            }) => self
                .logins
                .without_passkeys(principal, passkey.as_deref())
                .map(drop),
            Change::Cloud(step) => {
                self.clouds
                    .check_step(&self.shared, &self.access, &self.keys, step)
            }
            Change::Region(step) => {
                if let RegionStep::Remove { name, .. } = &**step
                    && !self.regions.links().contains_key(name)
                {
                    return Err(RegionRefusal::NotFound(name.clone()).into());
                }
                if let RegionStep::Share {
                    name,
                    link,
                    keyring,
                    lease_ms,
                }
                | RegionStep::ShareWithSecondSite {
                    name,
                    link,
                    keyring,
                    lease_ms,
                } = &**step
                {
                    self.regions.check_share(
                        (&self.keys, self.shared.level),
                        (name, *link),
                        (keyring, *lease_ms),
                    )?;
                }
                Ok(())
            }
            Change::Members(it) => Ok(self.members.changed(it, entry.revision).map(drop)?),
            Change::DataKey(it) => self.keys.changed_by(entry, it).map(drop),
            // The node could not use the job, or did not know the level. It tries again.
            Change::Import { material, .. } if material.later.import.is_none() => {
                Err(Refusal::Conflict)
            }
            Change::RemoveMaterial { name } => self.keys.lent_key(name).map(drop),
            Change::SetLabels { set, remove, .. } => check_label_change(set, remove),
            Change::ForgetPersonalData { records } if records.len() > FORGOTTEN_RECORDS_MAX => {
                Err(Refusal::Malformed(Malformation::ForgottenRecords))
            }
            _ => Ok(()),
        }
    }

    /// If there is no room, drops the void proposals first.
    fn make_room_for(&mut self, new: &Proposal) -> Result<(), Refusal> {
        if self.proposals.check_room_for(new).is_err() {
            self.end_proposals_if(|state, it| state.check_open(it).is_err());
        }
        self.proposals.check_room_for(new)
    }

    fn find_proposal(
        &self,
        requester: &PrincipalName,
        change: &Change,
    ) -> Option<(ProposalId, &Proposal)> {
        let is_same =
            |it: &Proposal| it.requester == *requester && asks_the_same(&it.write.change, change);
        let mut all = self.proposals.iter();
        all.find(|(_, it)| is_same(it) && self.check_open(it).is_ok())
            .map(|(id, it)| (*id, it))
    }

    fn revision_for(&self, change: &Change) -> Revision {
        match change.describe().about {
            About::Scope(scope) => self.access.changed(scope.keyring()),
            About::Key(name, _) => self.keys.revision_of(name),
            About::Alias(alias, key) => self
                .keys
                .revision_of(alias)
                .max(self.keys.revision_of(key.unwrap_or(alias))),
            About::DataKey(id) => self.keys.data_key(id).map_or_default(|it| it.revision),
        }
    }
}
