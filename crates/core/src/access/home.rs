//! Home's rules in a region. They decide on home's callers and home's keyrings, and the region's own rules on all else. So the same name
//! on both sides gives nobody a right on the other side.

use super::Access;
use super::logins::{Logins, Row, save_row};
use crate::entry::Entry;
use crate::ids::Revision;
use crate::names::KeyringName;
use crate::refusal::Refusal;
use crate::rules::{Call, Forbidden, On, Permission, Rule, Target, Why};
use crate::shared::Shared;
use std::collections::{BTreeMap, BTreeSet};

/// Begins the names of home's key sets. No URL has a space.
const OF_HOME: &str = "home ";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Side {
    #[default]
    Alone,
    Region(Box<HomeRules>),
    /// Home's callers count as this cluster's own.
    TakenOver,
    /// These rules are a region's copy of home's rules.
    Home,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct HomeRules {
    rules: Access,
    keyrings: BTreeSet<String>,
    addresses: String,
    pub(super) changed: Revision,
}

/// The keyrings that another cluster changes, although their rules are among this cluster's own. A standby also has `*` here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Elsewhere {
    keyrings: BTreeSet<String>,
    addresses: String,
}

impl Elsewhere {
    pub(crate) fn new<'a>(keyrings: impl Iterator<Item = &'a str>, addresses: String) -> Self {
        Self {
            keyrings: keyrings.map(str::to_owned).collect(),
            addresses,
        }
    }
}

impl HomeRules {
    /// `None` if the region's own rules decide.
    pub(super) fn decide(
        &self,
        call: &Call<'_>,
        act: Permission,
        target: Target<'_>,
    ) -> Option<Result<&Rule, Forbidden>> {
        let is_shared = self.keyrings.contains(target.keyring);
        let is_use = act.on() == On::Use && act != Permission::ExportKey;
        let is_served = is_use || matches!(act, Permission::ReadKey | Permission::UseCompromised);
        if call.is_of_home && ((is_shared && is_served) || act == Permission::Random) {
            return Some(self.rules.decide(call, act, target));
        }
        let is_own = !is_shared || matches!(act, Permission::ReadKey | Permission::ReadAudit);
        (call.is_of_home || !is_own).then(|| Err(self.refuse(call, act)))
    }

    fn refuse(&self, call: &Call<'_>, act: Permission) -> Forbidden {
        let ask_home = |()| Why::AskHome(self.addresses.clone());
        let why = call.standing.check().map_or_else(Why::Ended, ask_home);
        Forbidden { act, why }
    }
}

impl Access {
    /// Home's rules, in a region.
    pub fn of_home(&self) -> Option<&Self> {
        self.home().map(|home| &home.rules)
    }

    /// The rules that decide on this caller.
    pub fn side_of(&self, call: &Call<'_>) -> &Self {
        self.of_home().filter(|_| call.is_of_home).unwrap_or(self)
    }

    /// In a region, the refusal of an act that only home can do.
    pub fn ask_home(&self, act: Permission) -> Option<Forbidden> {
        let elsewhere = self.elsewhere.as_ref().map(|it| &it.addresses);
        let addresses = self.home().map(|it| &it.addresses).or(elsewhere)?;
        let why = Why::AskHome(addresses.clone());
        Some(Forbidden { act, why })
    }

    /// In a region, the rules that follow home's.
    pub(crate) fn followed(&self) -> &Self {
        self.of_home().unwrap_or(self)
    }

    /// Whether this is a standby or a fenced cluster.
    pub(crate) fn leaves_any(&self) -> bool {
        self.elsewhere.is_some()
    }

    /// In a standby or a fenced cluster: refuses the act if another cluster changes this keyring, or `*`.
    pub(crate) fn check_is_here(&self, act: Permission, keyring: &str) -> Result<(), Forbidden> {
        let elsewhere = self.elsewhere.as_ref();
        match elsewhere.filter(|it| it.keyrings.contains(keyring)) {
            Some(it) => Err(Forbidden {
                act,
                why: Why::AskHome(it.addresses.clone()),
            }),
            None => Ok(()),
        }
    }

    pub(crate) fn leave_to(&mut self, elsewhere: Option<Elsewhere>) {
        self.elsewhere = elsewhere.map(Box::new);
    }

    /// Whether another cluster is home for the keyring.
    pub fn is_of_home(&self, keyring: &str) -> bool {
        let elsewhere = self.elsewhere.as_ref().map(|it| &it.keyrings);
        let keyrings = self.home().map(|it| &it.keyrings).or(elsewhere);
        keyrings.is_some_and(|it| it.contains(keyring))
    }

    pub(super) fn home(&self) -> Option<&HomeRules> {
        if let Side::Region(home) = &self.side {
            Some(home)
        } else {
            None
        }
    }

    /// The rules that decide on the uses of a keyring.
    pub(super) fn side_for(&self, keyring: &str) -> &Self {
        let home = self.of_home().filter(|_| self.is_of_home(keyring));
        home.unwrap_or(self)
    }

    /// Whether a certificate of home's authority names anybody here.
    pub(super) fn knows_home(&self) -> bool {
        matches!(self.side, Side::Region(_) | Side::TakenOver)
    }

    /// Both sides can trust one issuer, each with its own keys.
    pub fn key_set_name(&self, issuer: &str) -> String {
        let prefix = if self.side == Side::Home { OF_HOME } else { "" };
        format!("{prefix}{issuer}")
    }

    /// Makes this cluster a region, or brings it up to date. Home's rules stay.
    pub(crate) fn follow<'a>(
        &mut self,
        keyrings: impl Iterator<Item = &'a KeyringName>,
        addresses: &[String],
        changed: Revision,
    ) {
        let mut rules = self.take_home_rules();
        rules.side = Side::Home;
        self.side = Side::Region(Box::new(HomeRules {
            rules,
            keyrings: keyrings.map(KeyringName::to_string).collect(),
            addresses: addresses.join(", "),
            changed,
        }));
    }

    /// Ends the region, and returns home's rules.
    pub(crate) fn stop_following(&mut self, has_taken_over: bool) -> Self {
        let rules = self.take_home_rules();
        if has_taken_over {
            self.side = Side::TakenOver;
        }
        rules
    }

    pub(crate) fn set_home_rule(&mut self, rule: &Rule, is_there: bool) {
        if let Side::Region(home) = &mut self.side {
            home.rules.set(rule, is_there);
            home.rules.settle(rule.scope.keyring(), None);
        }
    }

    fn take_home_rules(&mut self) -> Self {
        match std::mem::take(&mut self.side) {
            Side::Region(home) => home.rules,
            Side::Alone | Side::TakenOver | Side::Home => Self::default(),
        }
    }
}

impl Logins {
    /// The last change of the keys of any issuer.
    pub(crate) fn refreshed(&self) -> Revision {
        let all = self.key_sets.values().map(|it| it.revision);
        all.max().unwrap_or_default()
    }

    /// The issuers of one side, with their keys.
    pub(crate) fn key_sets_of(&self, side: &Access) -> BTreeMap<String, String> {
        let keys = |(url, _): (&str, _)| {
            let set = self.key_set(&side.key_set_name(url))?;
            Some((url.to_owned(), set.text.clone()))
        };
        side.issuers().filter_map(keys).collect()
    }

    pub(crate) fn receive_key_set(
        &mut self,
        shared: &mut Shared,
        home: &Access,
        entry: Entry,
        issuer: &str,
        keys: Option<&str>,
    ) -> Result<(), Refusal> {
        let name = home.key_set_name(issuer);
        if let Some(keys) = keys.filter(|_| home.has_issuer(issuer)) {
            return self.put_key_set(shared, entry, &name, keys);
        }
        self.forget_key_set(shared, &name);
        Ok(())
    }

    pub(crate) fn end_logins_of_home(&mut self, shared: &mut Shared) {
        self.end_logins(shared, |it| it.later.is_of_home);
    }

    /// Where both sides trust an issuer, this cluster's keys stay.
    pub(crate) fn take_over_key_sets(&mut self, shared: &mut Shared, home: &Access) {
        for (url, _) in home.issuers() {
            let name = home.key_set_name(url);
            let theirs = self.key_set(&name).cloned();
            self.forget_key_set(shared, &name);
            if let Some(set) = theirs.filter(|_| self.key_set(url).is_none()) {
                save_row(shared, &Row::KeySet(url.to_owned()), &set);
                self.key_sets.insert(url.to_owned(), set);
            }
        }
    }
}
