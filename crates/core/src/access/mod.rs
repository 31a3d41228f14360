//! Access control: the rules in force, quotas, logins and passkeys. [`Access::decide`] judges uses and reads on the nodes, and writes
//! in `apply` (docs/adr/0030).

mod account;
mod approval;
mod book;
mod change;
mod editing;
pub mod grant;
mod home;
mod identity;
mod login_step;
mod logins;
mod meter;
mod passkeys;
mod powers;
mod quotas;
mod rows;
mod token_step;
mod tokens;
mod verified;
mod vouching;

pub use account::{Account, ConsoleStep, Passkey, PublicPasskey};
pub(crate) use approval::panels;
pub use approval::{ApprovalStep, Export, ExportedTo};
pub use change::RulesChange;
pub(crate) use home::Elsewhere;
pub use login_step::{KeySet, LoginStep};
pub use logins::Logins;
pub(crate) use meter::{Allowance, DAY_MS, Full, MINUTE_MS, window};
pub(crate) use passkeys::LostPasskeys;
pub use powers::Power;
pub(crate) use quotas::{Alerts, Charged, Meters};
pub(crate) use rows::RulesLoader;
pub use token_step::{Token, TokenStep, TokenTerms};
pub use verified::Verified;
#[cfg(test)]
pub(crate) use {
    logins::{Login, Row},
    meter::Meter,
};

use crate::ids::{CredentialId, Revision};
use crate::names::PrincipalName;
use crate::rules::{
    Call, Condition, EVERY, Effect, Forbidden, Permission, Quota, Rule, Scope, Standing, Target,
    Why,
};
use book::{Book, EMPTY};
use home::Side;
use std::collections::{BTreeMap, BTreeSet};

/// All rules. A decision reads four short lists: the rules for the caller and for `*`, on the keyring and on `*`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Access {
    /// The rules on `*`.
    above: Book,
    /// Only keyrings with rules of their own.
    keyrings: BTreeMap<String, Book>,
    /// For each subject, the keyrings that have rules for it. Includes `*`.
    keyrings_of: BTreeMap<String, BTreeSet<String>>,
    count: usize,
    /// The number of revoked certificates. Without any, a use need not look for its own.
    revoked: usize,
    /// The rules of credentials, for callers who send no name.
    credentials: BTreeMap<CredentialId, BTreeSet<Rule>>,
    side: Side,
    elsewhere: Option<Box<Elsewhere>>,
}

impl Access {
    /// Returns a rule that allows the act. A denial always wins.
    pub fn decide(
        &self,
        call: &Call<'_>,
        act: Permission,
        target: Target<'_>,
    ) -> Result<&Rule, Forbidden> {
        if let Some(decided) = self.home().and_then(|it| it.decide(call, act, target)) {
            return decided;
        }
        let refuse = |why| Forbidden { act, why };
        call.standing.check().map_err(|it| refuse(Why::Ended(it)))?;
        if act == Permission::ExportKey {
            self.check_is_here(act, target.keyring)?;
        }
        let (mut allows, mut denies, mut unmet, mut outside) = (None, None, None, None);
        let mut is_closed = false;
        for rule in self
            .own(target.keyring)
            .about(call.principal)
            .chain(self.above.about(call.principal))
        {
            is_closed |= matches!(rule.effect, Effect::Close);
            if !rule.covers(act, target) {
                continue;
            }
            let slot = match rule.effect {
                Effect::Allow if is_closed && rule.scope == Scope::All => &mut outside,
                Effect::Allow if rule.holds(call, act, target) => &mut allows,
                Effect::Allow => &mut unmet,
                Effect::Deny if rule.holds(call, act, target) => &mut denies,
                Effect::Deny
                | Effect::Close
                | Effect::Limit(_)
                | Effect::Require(_)
                | Effect::Enrol(_)
                | Effect::Admit
                | Effect::Identity(_) => continue,
            };
            slot.get_or_insert(rule);
        }
        let why = match (allows, denies, unmet, outside) {
            (Some(rule), None, ..) => {
                return self.reach(call, target).map(|()| rule).map_err(refuse);
            }
            (Some(_), Some(rule), ..) => Why::Denied(rule.clone().into()),
            (None, _, Some(rule), _) => Why::Unmet(rule.clone().into()),
            (None, _, None, Some(rule)) => Why::Closed(rule.clone().into()),
            (None, _, None, None) => Why::NoRule,
        };
        Err(refuse(why))
    }

    /// Like [`Self::decide`], for data with unknown contexts: a rule must allow the act without a context, and none may deny it for
    /// some context.
    pub(crate) fn decide_in_every_context(
        &self,
        call: &Call<'_>,
        act: Permission,
        target: Target<'_>,
    ) -> Result<(), Forbidden> {
        self.decide(
            &Call {
                context: None,
                ..*call
            },
            act,
            target,
        )?;
        let may_hold = |condition: &Condition| {
            matches!(condition, Condition::Context { .. }) || condition.holds(call, act, target)
        };
        let denial = self.about(call.principal, target.keyring).find(|rule| {
            rule.effect == Effect::Deny
                && rule.covers(act, target)
                && rule.when.iter().all(may_hold)
        });
        denial.map_or(Ok(()), |rule| {
            let why = Why::Denied(rule.clone().into());
            Err(Forbidden { act, why })
        })
    }

    /// Refuses a login or a credential that does not reach the target.
    pub(crate) fn reach(&self, call: &Call<'_>, target: Target<'_>) -> Result<(), Why> {
        let mut own = self.own(target.keyring).about(call.principal);
        match call.standing {
            Standing::Certified => Ok(()),
            Standing::Ended(why) => Err(Why::Ended(why)),
            Standing::Credential(scope) if !scope.contains(target) => {
                Err(Why::Scope(scope.clone()))
            }
            Standing::Credential(_) | Standing::LoggedIn => {
                let is_admitted =
                    !self.is_closed(target.keyring) || own.any(|it| it.effect == Effect::Admit);
                is_admitted.then_some(()).ok_or(Why::NotAdmitted)
            }
        }
    }

    /// Decides a call that has no key: one for random bytes, or one with an id that does not exist.
    pub fn decide_anywhere(&self, call: &Call<'_>, act: Permission) -> Result<&Rule, Forbidden> {
        if let Some(home) = self.of_home().filter(|_| call.is_of_home) {
            return home.decide_anywhere(call, act);
        }
        match call.standing {
            Standing::Ended(_) => return self.decide(call, act, Target::CLUSTER),
            Standing::Credential(scope @ Scope::Keyring(_)) if act == Permission::Random => {
                return self.decide(call, act, scope.into());
            }
            Standing::Certified | Standing::LoggedIn | Standing::Credential(_) => {}
        }
        // A caller who may use some keys may learn that an id is unknown.
        let mut rules = self.allowing(call.principal, act);
        if act != Permission::Random {
            return rules.next().ok_or(act.into());
        }
        let (mut found, mut last) = (Err(act.into()), None);
        for keyring in rules.map(|it| it.scope.keyring()) {
            if last.replace(keyring) != Some(keyring) {
                found = self.decide(call, act, Target::keyring(keyring));
            }
            if found.is_ok() {
                break;
            }
        }
        found
    }

    /// The rules that allow the act somewhere, whatever their conditions and the denials are.
    pub fn allowing<'a>(
        &'a self,
        principal: &PrincipalName,
        act: Permission,
    ) -> impl Iterator<Item = &'a Rule> {
        self.of(principal)
            .filter(move |it| it.effect == Effect::Allow && it.acts.contains(act))
    }

    /// The rules for this principal, and then those for everybody.
    pub fn of<'a>(&'a self, principal: &PrincipalName) -> impl Iterator<Item = &'a Rule> {
        [principal.as_str(), EVERY]
            .into_iter()
            .flat_map(move |subject| {
                let keyrings = self.keyrings_of.get(subject).into_iter().flatten();
                keyrings.flat_map(move |it| self.book(it).list(subject))
            })
    }

    /// Whether any rule allows this principal something on the keyring.
    pub fn admits(&self, principal: &PrincipalName, keyring: &str) -> bool {
        let allows = |book: &Book| book.about(principal).any(|it| it.effect == Effect::Allow);
        allows(self.own(keyring)) || (allows(&self.above) && !self.is_closed(keyring))
    }

    /// Sorted by [`Rule::place`].
    pub fn rules(&self) -> impl Iterator<Item = &Rule> {
        self.above
            .rules()
            .chain(self.keyrings.values().flat_map(Book::rules))
    }

    /// The rules on `*`, and then those on the keyring.
    pub fn reaching<'a>(&'a self, keyring: &str) -> impl Iterator<Item = &'a Rule> + use<'a> {
        self.above.rules().chain(self.own(keyring).rules())
    }

    pub fn len(&self) -> usize {
        self.count
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    pub fn contains(&self, rule: &Rule) -> bool {
        self.neighbours(rule).binary_search(rule).is_ok()
    }

    /// The last change of the rules that reach a keyring. The rules of other keyrings do not count, so a tenant who often changes
    /// rules does not disturb other tenants.
    pub fn revision_on(&self, keyring: &str) -> Revision {
        let of_home = self.home().map_or_default(|it| it.changed);
        self.above
            .changed
            .max(self.own(keyring).changed)
            .max(of_home)
    }

    pub fn revision(&self, scope: &Scope) -> Revision {
        self.revision_on(scope.keyring())
    }

    /// The limits that count this call.
    pub fn limits<'a>(
        &'a self,
        call: Call<'_>,
        act: Permission,
        target: Target<'_>,
    ) -> impl Iterator<Item = (&'a Rule, Quota)> {
        self.timed(call.principal, target.keyring)
            .filter_map(move |rule| {
                let Effect::Limit(quota) = rule.effect else {
                    return None;
                };
                (rule.covers(act, target) && rule.suits(act) && rule.holds(&call, act, target))
                    .then_some((rule, quota))
            })
    }

    pub fn has_limits(&self, principal: &PrincipalName, keyring: &str) -> bool {
        self.timed(principal, keyring).any(Rule::is_limit)
    }

    pub(crate) fn has_hours(&self, principal: &PrincipalName, keyring: &str) -> bool {
        self.timed(principal, keyring).any(Rule::has_hours)
    }

    /// The `require` rules that cover an act.
    pub fn requiring<'a>(
        &'a self,
        act: Permission,
        target: Target<'_>,
    ) -> impl Iterator<Item = &'a Rule> {
        let rules = self.about_everybody(target.keyring);
        rules.filter(move |it| it.requirement().is_some() && it.covers(act, target))
    }

    /// The rules that reach a keyring and name no principal.
    pub(crate) fn about_everybody<'a>(
        &'a self,
        keyring: &str,
    ) -> impl Iterator<Item = &'a Rule> + use<'a> {
        self.own(keyring)
            .list(EVERY)
            .iter()
            .chain(self.above.list(EVERY))
    }

    /// The rules that reach a keyring, for this principal and for everybody.
    pub(crate) fn about<'a>(
        &'a self,
        principal: &PrincipalName,
        keyring: &str,
    ) -> impl Iterator<Item = &'a Rule> + use<'a> {
        self.own(keyring)
            .about(principal)
            .chain(self.above.about(principal))
    }

    /// Without the `require` rules from above.
    pub(crate) fn requirements_on<'a>(
        &'a self,
        keyring: &str,
    ) -> impl Iterator<Item = &'a Rule> + use<'a> {
        self.book(keyring)
            .list(EVERY)
            .iter()
            .filter(|it| it.requirement().is_some())
    }

    /// The fingerprints that are enrolled on exactly this keyring. Keys from above do not count: an admin on `*` could add one.
    pub(crate) fn keys_of(
        &self,
        principal: &PrincipalName,
        keyring: &str,
    ) -> impl Iterator<Item = &str> {
        let rules = self.book(keyring).list(principal.as_str()).iter();
        rules.filter_map(|it| {
            if let Effect::Enrol(key) = &it.effect {
                Some(key.as_str())
            } else {
                None
            }
        })
    }

    /// Who can change the rules of this keyring, or those on `*`.
    pub fn admins<'a>(&'a self, keyring: &'a str) -> impl Iterator<Item = &'a PrincipalName> {
        let rules = self
            .reaching(keyring)
            .filter(|it| it.effect == Effect::Allow && it.acts.contains(Permission::ManageAccess));
        // A principal may have many such rules in a row, and is judged only once.
        let mut last = None;
        let named = rules
            .filter_map(|it| it.principal.as_ref())
            .filter(move |it| last.replace(*it) != Some(*it));
        named.filter(|it| {
            self.decide(
                &Call::of(it),
                Permission::ManageAccess,
                Target::keyring(keyring),
            )
            .is_ok()
        })
    }

    /// Returns where a caller needs `access` to change this label of a key: on the keyring if a rule for the keyring names the label,
    /// and on `*` if a denial or a limit on `*` names it.
    pub(crate) fn guards_of<'a>(
        &self,
        keyring: &'a str,
        label: &str,
    ) -> impl Iterator<Item = &'a str> + use<'a> {
        let [allows, others] = self.above.labels.get(label).copied().unwrap_or_default();
        let is_named = allows > 0 || self.own(keyring).labels.contains_key(label);
        is_named
            .then_some(keyring)
            .into_iter()
            .chain((others > 0).then_some(EVERY))
    }

    /// The last change of the keyring's own rules. If it has none, the last change of the rules on `*`.
    pub(crate) fn changed(&self, keyring: &str) -> Revision {
        self.keyrings.get(keyring).unwrap_or(&self.above).changed
    }

    /// The rules with the same subject on the same keyring.
    pub(crate) fn neighbours(&self, rule: &Rule) -> &[Rule] {
        self.book(rule.scope.keyring()).list(rule.subject())
    }

    /// The rules on exactly this keyring and its keys, or on `*`.
    pub(crate) fn rules_on<'a>(
        &'a self,
        keyring: &str,
    ) -> impl Iterator<Item = &'a Rule> + use<'a> {
        self.book(keyring).rules()
    }

    pub fn count_on(&self, keyring: &str) -> usize {
        self.book(keyring).count
    }

    pub(crate) fn keyrings(&self) -> impl Iterator<Item = (&str, Revision)> {
        self.keyrings
            .iter()
            .map(|(name, book)| (name.as_str(), book.changed))
    }

    /// Returns `None` if a keyring has rules but no revision, or a revision but no rules.
    pub(crate) fn restore(
        rules: Vec<Rule>,
        above: Revision,
        mut changed: BTreeMap<String, Revision>,
    ) -> Option<Self> {
        let mut access = Self::from_iter(rules);
        access.above.changed = above;
        for (name, book) in &mut access.keyrings {
            book.changed = changed.remove(name)?;
        }
        changed.is_empty().then_some(access)
    }

    /// Adds or removes a rule. Call [`Self::settle`] after the last one.
    pub(crate) fn set(&mut self, rule: &Rule, is_there: bool) {
        if self.contains(rule) == is_there {
            return;
        }
        self.index_credential(rule, is_there);
        let (keyring, subject, _) = rule.place();
        let book = if keyring == EVERY {
            &mut self.above
        } else {
            self.keyrings.entry(keyring.to_owned()).or_default()
        };
        let list = book.by_subject.entry(subject.to_owned()).or_default();
        match list.binary_search(rule) {
            Ok(at) => drop(list.remove(at)),
            Err(at) => list.insert(at, rule.clone()),
        }
        let keyrings = self.keyrings_of.entry(subject.to_owned()).or_default();
        if list.is_empty() {
            book.by_subject.remove(subject);
            keyrings.remove(keyring);
        } else {
            keyrings.insert(keyring.to_owned());
        }
        if keyrings.is_empty() {
            self.keyrings_of.remove(subject);
        }
        let step = if is_there { 1 } else { -1 };
        book.count_labels(rule, step);
        let timed = (rule.is_limit() || rule.has_hours()).then_some(&mut book.timed);
        let revoked = rule.is_revocation().then_some(&mut self.revoked);
        for count in [&mut self.count, &mut book.count]
            .into_iter()
            .chain(timed)
            .chain(revoked)
        {
            *count = count.saturating_add_signed(step);
        }
    }

    /// Ends a change of a keyring's rules. `revision` is `None` if the change was taken back.
    pub(crate) fn settle(&mut self, keyring: &str, revision: Option<Revision>) {
        if self.own(keyring).count == 0 {
            self.keyrings.remove(keyring);
        }
        // A keyring that loses its last rule must not go back to an older revision, so the revision of `*` changes. A tenant can
        // cause this only once, because the last rule is the tenant's own.
        let book = self.keyrings.get_mut(keyring).unwrap_or(&mut self.above);
        book.changed = revision.unwrap_or(book.changed);
    }

    /// At the end of a restore. The record of a takeover has no revision, and a region takes revision 0 for rules that it already has.
    pub(crate) fn give_missing_revisions(&mut self, now: Revision) {
        let books = self.keyrings.values_mut().chain([&mut self.above]);
        for book in books.filter(|book| book.changed == Revision(0)) {
            book.changed = now;
        }
    }

    fn timed<'a>(
        &'a self,
        principal: &PrincipalName,
        keyring: &str,
    ) -> impl Iterator<Item = &'a Rule> {
        let side = self.side_for(keyring);
        [side.own(keyring), &side.above]
            .into_iter()
            .filter(|it| it.timed > 0)
            .flat_map(|it| it.about(principal))
    }

    pub(crate) fn is_closed(&self, keyring: &str) -> bool {
        self.own(keyring)
            .list(EVERY)
            .first()
            .is_some_and(|it| it.effect == Effect::Close)
    }

    /// Empty for `*`.
    fn own(&self, keyring: &str) -> &Book {
        self.keyrings.get(keyring).unwrap_or(&EMPTY)
    }

    fn book(&self, keyring: &str) -> &Book {
        if keyring == EVERY {
            &self.above
        } else {
            self.own(keyring)
        }
    }
}

impl FromIterator<Rule> for Access {
    fn from_iter<I: IntoIterator<Item = Rule>>(rules: I) -> Self {
        let mut access = Self::default();
        for rule in rules {
            access.set(&rule, true);
        }
        access
    }
}
