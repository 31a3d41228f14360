//! Which approvals a change needs, and which signatures count. Every step asks the rules that are in force at this step.

use super::State;
use crate::access::{LoginStep, panels};
use crate::change::Change;
use crate::entry::Entry;
use crate::ids::Revision;
use crate::keys::LifeStep;
use crate::level::Feature;
use crate::limits::APPROVALS_MAX;
use crate::members::{Member, MemberChange};
use crate::names::PrincipalName;
use crate::proposal::Proposal;
use crate::refusal::ApprovalRefusal;
use crate::rules::{ACTS, Effect, Permission, Rule, Target};
use conclave_record::Signature;
use conclave_types::{Signed, sha256};
use std::collections::BTreeSet;

impl State {
    /// The `require` rules that cover a change.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "no other change has parts, or brings rules"
    )]
    pub(super) fn requirements<'a>(&'a self, change: &'a Change) -> BTreeSet<&'a Rule> {
        match change {
            Change::UpdateKey(update) => update
                .parts()
                .flat_map(|it| self.rules_requiring(&it))
                .collect(),
            // A `require` rule guards itself. For a new rule, this proves that its keys work.
            Change::Rules(rules) => {
                let own = rules.rules().filter(|it| it.requirement().is_some());
                own.chain(self.rules_requiring(change)).collect()
            }
            _ => self.rules_requiring(change),
        }
    }

    /// Those of [`Self::requirements`] that are in force, for a single change.
    fn rules_requiring(&self, change: &Change) -> BTreeSet<&Rule> {
        let it = change.describe();
        let naming = |act| {
            let rules = self
                .targets(&it)
                .into_iter()
                .flat_map(|target| self.access.requiring(act, target));
            rules
                .filter(|rule| rule.acts.named().any(|named| named == act))
                .collect()
        };
        // `state` has never covered data keys. An import that shortens a guarded loan is refused, and does not wait.
        if matches!(change, Change::DataKey(it) if it.step == Some(LifeStep::MarkCompromised)) {
            return naming(Permission::Compromise);
        } else if matches!(change, Change::Import { .. }) {
            return naming(Permission::ImportKey);
        }
        if !ACTS.contains(&it.act) || self.is_harmless(change) {
            return BTreeSet::new();
        }
        let acts = self.targets(&it).into_iter().flat_map(|target| {
            let acts = self.needed_acts(it.act, change);
            acts.map(move |act| (act, target))
        });
        let labels = self
            .guarded_labels(change)
            .into_keys()
            .map(|keyring| (Permission::ManageAccess, Target::keyring(keyring)));
        let mut rules: BTreeSet<_> = acts
            .chain(labels)
            .flat_map(|(act, target)| self.access.requiring(act, target))
            .collect();
        if let Change::Region(step) = change
            && let Some((_, keyring)) = step.shared()
        {
            // Also the rules that guard the export of single keys.
            let guards =
                |it: &&Rule| it.requirement().is_some() && it.acts.contains(Permission::ExportKey);
            rules.extend(self.access.reaching(keyring.as_str()).filter(guards));
            rules.extend(
                self.access
                    .requiring(Permission::ManageMembers, Target::CLUSTER),
            );
        }
        // A `require` rule guards the keys that can meet it.
        if let Change::Rules(change) = change
            && let Some(key) = change
                .rules()
                .find(|it| matches!(it.effect, Effect::Enrol(_)))
        {
            rules.extend(self.access.requirements_on(key.scope.keyring()));
        }
        rules
    }

    /// Whether a change has an act that can need approval, but does nothing that approvers must know.
    fn is_harmless(&self, change: &Change) -> bool {
        // The command prints the join file again.
        let is_member = |it: &MemberChange| {
            matches!(it, MemberChange::Add { .. })
                && self
                    .members
                    .changed(it, Revision(0))
                    .is_ok_and(|next| next == self.members)
        };
        matches!(change, Change::Login(LoginStep::Refresh { issuer, keys }) if self.logins.has_keys(issuer, keys))
            || matches!(change, Change::Members(it) if is_member(it))
            || matches!(change, Change::CreateImportJob(_))
    }

    fn is_named(&self, who: &PrincipalName, rule: &Rule, proposal: &Proposal) -> bool {
        panels(&self.custodians, rule, Some(&proposal.requester))
            .any(|(people, _)| people.contains(&who))
    }

    pub(super) fn is_concerned(&self, who: &PrincipalName, proposal: &Proposal) -> bool {
        proposal.requester == *who
            || self
                .requirements(&proposal.write.change)
                .iter()
                .any(|it| self.is_named(who, it, proposal))
    }

    pub(super) fn is_met(&self, rule: &Rule, proposal: &Proposal) -> bool {
        // A hostile node could show another act on its page. So the pages of one node are not enough.
        self.has_signers(rule, proposal, |pages| {
            pages.len() > 1 || pages.contains(&None)
        })
    }

    /// Whether enough people have signed for some rule, but all on the pages of one node.
    pub fn needs_another_page(&self, proposal: &Proposal) -> bool {
        self.unmet(proposal)
            .any(|it| self.has_signers(it, proposal, |_| true))
    }

    fn has_signers(
        &self,
        rule: &Rule,
        proposal: &Proposal,
        are_enough: impl Fn(BTreeSet<&Option<String>>) -> bool,
    ) -> bool {
        panels(&self.custodians, rule, Some(&proposal.requester)).any(|(people, needed)| {
            let valid = proposal.approvals.iter().filter(|(who, signed)| {
                people.contains(&who) && self.access.is_enrolled(who, signed, rule)
            });
            let (signers, pages): (BTreeSet<_>, _) =
                valid.map(|(who, signed)| (who, &signed.page)).unzip();
            signers.len() >= needed && are_enough(pages)
        })
    }

    /// Finds the member that serves this host, and returns the name under which its page counts.
    fn page_of<'a>(&'a self, host: &'a str, signature: &Signature) -> Option<&'a str> {
        let members = || {
            self.members
                .seats()
                .values()
                .filter(|it| it.has_joined())
                .map(|it| &it.member)
        };
        if members().any(|it| it.api.rsplit_once(':').is_some_and(|(own, _)| own == host)) {
            return Some(host);
        }
        // A member without a host name is at `NAME.DOMAIN`. The domain is the passkey's own, so no member can choose a second one.
        let is_domain = |it: &str| {
            self.has(Feature::Console)
                && signature
                    .authenticator_data
                    .starts_with(&sha256(it.as_bytes()))
        };
        let serves = |it: &&Member| {
            it.host().is_none()
                && host
                    .strip_prefix(&it.name)
                    .and_then(|it| it.strip_prefix('.'))
                    .is_some_and(is_domain)
        };
        members().find(serves).map(Member::page)
    }

    pub(super) fn check_approval(
        &self,
        entry: Entry,
        who: &PrincipalName,
        proposal: &Proposal,
        signature: &Signature,
    ) -> Result<Signed, ApprovalRefusal> {
        self.check_open(proposal)?;
        let mut rules = self.requirements(&proposal.write.change);
        rules.retain(|it| self.is_named(who, it, proposal));
        if rules.is_empty() {
            return Err(ApprovalRefusal::Own);
        }
        let mut signed =
            (entry.verify)(signature, &proposal.statement).ok_or(ApprovalRefusal::Invalid)?;
        rules.retain(|it| self.access.is_enrolled(who, &signed, it));
        if rules.is_empty() {
            return Err(ApprovalRefusal::NotEnrolled(signed.fingerprint));
        }
        let is_touch = *who == proposal.requester;
        if !signed.touched.unwrap_or(!is_touch) {
            return Err(ApprovalRefusal::NotTouched);
        }
        if let Some(page) = &mut signed.page {
            *page = self
                .page_of(page, signature)
                .ok_or(ApprovalRefusal::ForeignPage)?
                .to_owned();
            if is_touch {
                return Err(ApprovalRefusal::TouchOnPage);
            }
        }
        // A person may sign again for another rule, or to get past the page of one node.
        let earlier = || proposal.approvals.iter();
        let has_signed = |rule: &&Rule| {
            earlier().any(|(by, it)| {
                by == who
                    && self.access.is_enrolled(who, it, rule)
                    && (it.page.is_none() || it.page == signed.page)
            })
        };
        let is_shared = earlier().any(|(by, it)| by != who && it.key == signed.key);
        let is_full = earlier().filter(|(by, _)| by == who).count() >= APPROVALS_MAX;
        if self.unmet(proposal).next().is_none()
            || is_shared
            || is_full
            || rules.iter().all(has_signed)
        {
            return Err(ApprovalRefusal::Twice);
        }
        Ok(signed)
    }
}
