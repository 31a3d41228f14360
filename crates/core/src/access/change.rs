//! A change of the rules of one keyring, or of the rules on `*`. All of it happens, or nothing.

use super::Access;
use crate::capacity::check_room;
use crate::codec::{self, Later};
use crate::custody::Custodians;
use crate::descriptor::{About, Descriptor};
use crate::ids::Revision;
use crate::level::{Feature, Level};
use crate::limits::{
    LIMITS_PER_SUBJECT_MAX, RULES_PER_CHANGE_MAX, RULES_PER_KEYRING_MAX, RULES_PER_SUBJECT_MAX,
};
use crate::names::KeyName;
use crate::refusal::{
    ApprovalRefusal, LimitedThing, LoginRefusal, Malformation, Refusal, SharedThing,
};
use crate::rows::Table;
use crate::rules::{Effect, Identity, Permission, Rule, Scope, Target};
use crate::shared::Shared;
use conclave_record::AuditOperation as Op;
use serde::{Deserialize, Serialize};
use std::cell::LazyCell;
use std::collections::BTreeSet;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RulesChange {
    pub add: BTreeSet<Rule>,
    pub remove: BTreeSet<Rule>,
    /// Refuses the change if the rules no longer have this revision.
    pub expected: Option<Revision>,
    pub later: Later<()>,
}

impl RulesChange {
    /// Fails for a rule that no text stands for. Another site may send anything.
    pub(crate) fn of_merge(rule: &Rule, is_added: bool) -> Result<Self, Refusal> {
        if rule.to_string().parse().as_ref() != Ok(rule) {
            return Err(Refusal::Malformed(Malformation::Text));
        }
        let mut change = Self::default();
        if is_added {
            change.add.insert(rule.clone());
        } else {
            change.remove.insert(rule.clone());
        }
        Ok(change)
    }

    /// The keyring, or `*`.
    pub fn home(&self) -> Scope {
        self.rules().next().map_or(Scope::All, |it| it.scope.home())
    }

    /// The audit log keeps rules as text, and a restore reads them there. So each rule must be what its text says.
    pub fn is_well_formed(&self) -> bool {
        let home = self.home();
        (1..=RULES_PER_CHANGE_MAX).contains(&self.rules().count())
            && self.add.is_disjoint(&self.remove)
            && self
                .rules()
                .all(|it| it.scope.home() == home && it.to_string().parse().as_ref() == Ok(it))
    }

    pub(crate) fn describe(&self) -> Descriptor<'_> {
        let verb = if self.add.is_empty() { "remove" } else { "add" };
        let first = self.rules().next().map_or_default(ToString::to_string);
        let detail = match self.rules().skip(1).count() {
            0 => format!("{verb} `{first}`"),
            more => format!("{verb} `{first}`, and change {more} more"),
        };
        let since = self.rules().map(Rule::since).fold(Level::FIRST, Level::max);
        Descriptor::new(
            Op::ChangeRules,
            Permission::ManageAccess,
            About::Scope(self.home()),
        )
        .detail(detail)
        .since(since)
    }

    pub fn rules(&self) -> impl Iterator<Item = &Rule> {
        self.add.iter().chain(&self.remove)
    }
}

impl Access {
    /// Makes a change, checks its result, and takes the change back. Returns the rules that would be new. `check_name`
    /// judges the names of keys in them.
    pub(crate) fn try_rules(
        &mut self,
        shared: &Shared,
        custodians: &Custodians,
        change: &RulesChange,
        check_name: impl Fn(&KeyName) -> Result<(), Refusal>,
    ) -> Result<BTreeSet<Rule>, Refusal> {
        let home = change.home();
        if change.expected.is_some_and(|it| it != self.revision(&home)) {
            return Err(Refusal::RulesChanged);
        }
        if let Some(rule) = change.remove.iter().find(|it| !self.contains(it)) {
            return Err(Refusal::RuleNotFound(rule.clone().into()));
        }
        let add: BTreeSet<_> = change
            .add
            .iter()
            .filter(|it| !self.contains(it))
            .cloned()
            .collect();
        let more = add.len().saturating_sub(change.remove.len());
        // Rules on `*` have their own room, so that tenants cannot keep a denial out.
        if let Scope::Keyring(name) = &home
            && more > 0
        {
            check_room(
                SharedThing::Rules,
                name,
                (self.count_on(name.as_str()), self.len()),
                more,
            )?;
        }

        self.swap_rules(&change.remove, &add);
        let checked = self.check_rules(shared, custodians, &home, &add, &change.remove, check_name);
        self.swap_rules(&add, &change.remove);
        self.settle(home.keyring(), None);
        checked.map(|()| add)
    }

    /// For a copy of the rules: makes the change, if [`Self::try_rules`] accepts it.
    pub(crate) fn rehearse(
        &mut self,
        shared: &Shared,
        custodians: &Custodians,
        change: &RulesChange,
        check_name: impl Fn(&KeyName) -> Result<(), Refusal>,
    ) -> Result<(), Refusal> {
        let add = self.try_rules(shared, custodians, change, check_name)?;
        self.swap_rules(&change.remove, &add);
        Ok(())
    }

    /// Changes the rules of one keyring, without any check.
    pub(crate) fn commit(
        &mut self,
        shared: &mut Shared,
        home: &Scope,
        revision: Revision,
        remove: &BTreeSet<Rule>,
        add: &BTreeSet<Rule>,
    ) {
        self.swap_rules(remove, add);
        self.settle(home.keyring(), Some(revision));
        for rule in remove {
            shared.rows.remove(Table::Rules, codec::encode(rule));
        }
        for rule in add {
            shared
                .rows
                .save(Table::Rules, codec::encode(rule), &Later(()));
        }
        // The revision of the rules on `*` is in the meta row.
        let Scope::Keyring(name) = home else { return };
        match self.count_on(name.as_str()) {
            0 => shared.rows.remove(Table::RulesChanged, name.as_str()),
            _ => shared
                .rows
                .save(Table::RulesChanged, name.as_str(), &(revision, Later(()))),
        }
    }

    fn swap_rules(&mut self, remove: &BTreeSet<Rule>, add: &BTreeSet<Rule>) {
        for rule in remove.iter().chain(add) {
            self.set(rule, add.contains(rule));
        }
    }

    fn check_rules(
        &self,
        shared: &Shared,
        custodians: &Custodians,
        home: &Scope,
        added: &BTreeSet<Rule>,
        removed: &BTreeSet<Rule>,
        check_name: impl Fn(&KeyName) -> Result<(), Refusal>,
    ) -> Result<(), Refusal> {
        for rule in added {
            if let Scope::Key(name) = &rule.scope {
                check_name(name)?;
            }
            custodians.check_overlap(rule)?;
            let neighbours = self.neighbours(rule);
            if let Some((url, _)) = rule.binding().filter(|(url, _)| !self.has_issuer(url)) {
                return Err(LoginRefusal::NoIssuer(url.to_owned()).into());
            }
            // Otherwise the credential would go on working after one of its rules is removed. Since the second level, this
            // also holds between principals, because some callers send only the id.
            if let Some(Identity::Credential { id, .. }) = rule.identity()
                && (neighbours
                    .iter()
                    .filter_map(|it| it.credential(*id))
                    .count()
                    > 1
                    || shared.has(Feature::UnambiguousCredentials) && self.is_ambiguous(*id))
            {
                return Err(LoginRefusal::Twice(rule.clone().into()).into());
            }
            for (count, what, max) in [
                (
                    self.count_on(home.keyring()),
                    LimitedThing::RulesOfKeyring,
                    RULES_PER_KEYRING_MAX,
                ),
                (
                    neighbours.len(),
                    LimitedThing::RulesOfSubject,
                    RULES_PER_SUBJECT_MAX,
                ),
                (
                    neighbours.iter().filter(|it| it.is_limit()).count(),
                    LimitedThing::LimitsOfSubject,
                    LIMITS_PER_SUBJECT_MAX,
                ),
            ] {
                if count > max {
                    return Err(Refusal::limit(what, max));
                }
            }
        }
        self.check_in_charge(custodians, home, added, removed)
    }

    /// Checks that somebody can still change the rules, and that every `require` rule can be met and has no way round it.
    fn check_in_charge(
        &self,
        custodians: &Custodians,
        home: &Scope,
        added: &BTreeSet<Rule>,
        removed: &BTreeSet<Rule>,
    ) -> Result<(), Refusal> {
        let concerns_admins =
            |it: &Rule| it.effect == Effect::Close || it.acts.contains(Permission::ManageAccess);
        if added.iter().chain(removed).any(concerns_admins)
            && self.admins(home.keyring()).next().is_none()
        {
            return Err(Refusal::LastAdmin);
        }
        let changed = || added.iter().chain(removed);
        let concerns_approvals = changed().any(|it| {
            matches!(
                it.effect,
                Effect::Require(_) | Effect::Enrol(_) | Effect::Close
            )
        });
        let keyring = home.keyring();
        // `touch` needs an admin with a key. Only such an admin can enrol other keys, or remove the rule.
        let admin = LazyCell::new(|| {
            self.admins(keyring)
                .find(|it| self.keys_of(it, keyring).next().is_some())
        });
        for rule in self.requirements_on(keyring) {
            if concerns_approvals || (rule.is_touch() && changed().any(concerns_admins)) {
                self.check_enrolled(
                    custodians,
                    rule,
                    if rule.is_touch() { *admin } else { None },
                )?;
            }
        }
        if !concerns_approvals {
            return Ok(());
        }
        // A change on `*` may remove the guard on which open keyrings rely.
        let below = (*home == Scope::All).then(|| self.keyrings().map(|(name, _)| name));
        let open = below
            .into_iter()
            .flatten()
            .chain([keyring])
            .filter(|it| !self.is_closed(it));
        for rule in open.flat_map(|it| self.requirements_on(it)) {
            let mut above = self.requiring(Permission::ManageAccess, Target::CLUSTER);
            if rule.acts.contains(Permission::ManageAccess)
                && !above.any(|it| rule.is_touch() || !it.is_touch())
            {
                return Err(ApprovalRefusal::Open(rule.clone().into()).into());
            }
        }
        Ok(())
    }
}
