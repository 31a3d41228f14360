//! Finds the rules that say who a caller is.

use super::Access;
use crate::ids::{CredentialId, TimeMs};
use crate::level::Level;
use crate::names::PrincipalName;
use crate::rules::{Effect, Identity, Permission, Rule, Scope};

impl Access {
    /// The URL and the audience of each `issuer` rule.
    pub fn issuers(&self) -> impl Iterator<Item = (&str, Option<&str>)> {
        self.above.rules().filter_map(issuer)
    }

    /// Empty if no rule names this issuer.
    pub fn audiences<'a>(&'a self, url: &str) -> impl Iterator<Item = Option<&'a str>> + use<'a> {
        let issuers = self.above.list(url).iter().filter_map(issuer);
        issuers.map(|(_, audience)| audience)
    }

    pub fn has_issuer(&self, url: &str) -> bool {
        self.audiences(url).next().is_some()
    }

    pub fn bindings<'a>(&'a self, url: &'a str) -> impl Iterator<Item = &'a Rule> {
        let is_its = move |it: &&Rule| it.binding().is_some_and(|(issuer, _)| issuer == url);
        self.above.rules().filter(is_its)
    }

    /// The principals who have at least so many rules on `*`, and among them a credential that has ended.
    pub fn with_ended_credentials(
        &self,
        rules_min: usize,
        now: TimeMs,
    ) -> impl Iterator<Item = &str> {
        let has_ended = move |it: &Rule| matches!(it.identity(), Some(Identity::Credential { until, .. }) if *until <= now);
        let lists = self.above.by_subject.iter();
        let full =
            lists.filter(move |(_, rules)| rules.len() >= rules_min && rules.iter().any(has_ended));
        full.map(|(principal, _)| principal.as_str())
    }

    pub fn is_revoked(&self, key: &[u8; 32]) -> bool {
        self.revoked > 0 && !self.above.list(&hex::encode(key)).is_empty()
    }

    /// Whether a rule denies this principal every act, everywhere. Such a principal cannot log in.
    pub fn is_shut_out(&self, principal: &PrincipalName) -> bool {
        // Only the acts of the first level count, so that all versions agree.
        let acts = || Permission::in_rules().filter(|it| it.since() == Level::FIRST);
        let denies_all =
            |it: &Rule| it.effect == Effect::Deny && acts().all(|act| it.acts.contains(act));
        self.above.about(principal).any(denies_all)
    }

    pub fn credential(
        &self,
        principal: &PrincipalName,
        id: CredentialId,
    ) -> Option<(&Scope, TimeMs)> {
        let mut rules = self.issuer_of(id).above.list(principal.as_str()).iter();
        rules.find_map(|it| it.credential(id))
    }

    /// The principal that the rule of this credential names.
    pub fn holder_of(&self, id: CredentialId) -> Option<&PrincipalName> {
        let rules = self.issuer_of(id).credentials.get(&id)?;
        rules.first()?.principal.as_ref()
    }

    /// Whether this is a region, and home has a rule for the credential.
    pub fn is_credential_of_home(&self, id: CredentialId) -> bool {
        self.of_home()
            .is_some_and(|it| it.credentials.contains_key(&id))
    }

    fn issuer_of(&self, id: CredentialId) -> &Self {
        let home = self.of_home().filter(|_| self.is_credential_of_home(id));
        home.unwrap_or(self)
    }

    pub(crate) fn is_ambiguous(&self, id: CredentialId) -> bool {
        self.credentials.get(&id).is_some_and(|it| it.len() > 1)
    }

    pub(super) fn index_credential(&mut self, rule: &Rule, is_there: bool) {
        let Some(Identity::Credential { id, .. }) = rule.identity() else {
            return;
        };
        let rules = self.credentials.entry(*id).or_default();
        if is_there {
            rules.insert(rule.clone());
        } else if rules.remove(rule) && rules.is_empty() {
            self.credentials.remove(id);
        }
    }
}

fn issuer(rule: &Rule) -> Option<(&str, Option<&str>)> {
    if let Identity::Issuer { url, audience } = rule.identity()? {
        Some((url, audience.as_deref()))
    } else {
        None
    }
}
