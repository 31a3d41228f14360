//! In a region: keeps the copy of home's rules. A standby has them among its own (docs/adr/0079).

use super::State;
use crate::access::Elsewhere;
use crate::audit::Note;
use crate::entry::Entry;
use crate::level::Feature;
use crate::limits::{RULES_MAX, RULES_PER_CHANGE_MAX};
use crate::names::KeyringName;
use crate::regions::{Home, Regions, Reply, Update, unbound};
use crate::rules::{EVERY, Rule, Scope};
use conclave_record::AuditOperation as Op;
use std::collections::{BTreeMap, BTreeSet};

impl State {
    /// The updates that bring this state to home's. Rules that take rights away come first, so no step allows more than home did.
    pub fn updates_of(&self, reply: Reply) -> Vec<Update> {
        if self.followed().is_err() {
            return Vec::new();
        }
        let ours = self.access.followed();
        let mut changes = Vec::new();
        for (keyring, theirs) in &reply.rules {
            let keyring = keyring.as_ref().map_or(EVERY, KeyringName::as_str);
            let removed = ours.rules_on(keyring).filter(|it| !theirs.contains(it));
            changes.extend(removed.map(|it| (it, false)));
            changes.extend(
                theirs
                    .iter()
                    .filter(|it| !ours.contains(it))
                    .map(|it| (it, true)),
            );
        }
        changes.sort_by_key(|(rule, is_added)| rule.is_permissive() == *is_added);
        let rules = changes.chunks(RULES_PER_CHANGE_MAX).map(|chunk| {
            let those = |is_added| chunk.iter().filter(move |it| it.1 == is_added);
            let [add, remove] = [true, false].map(|it| those(it).map(|it| it.0.clone()).collect());
            Update::Rules { add, remove }
        });
        let seen = unbound(changes.iter().filter(|it| !it.1).map(|it| it.0));
        let expected = self
            .regions
            .home()
            .map(|it| it.unbound.saturating_add(seen));
        let has_missed =
            |it: &Update| matches!(it, Update::Above { unbound, .. } if Some(*unbound) != expected);
        let ended = reply
            .updates
            .iter()
            .any(has_missed)
            .then_some(Update::EndLogins);
        let mut updates: Vec<_> = ended.into_iter().chain(rules).collect();
        if reply.rules.iter().any(|(keyring, _)| keyring.is_none()) {
            let (ours, theirs) = (self.logins.key_sets_of(ours), &reply.key_sets);
            let issuers: BTreeSet<_> = ours.keys().chain(theirs.keys()).collect();
            let different = issuers
                .into_iter()
                .filter(|it| ours.get(*it) != theirs.get(*it));
            updates.extend(different.map(|it| Update::KeySet {
                issuer: it.clone(),
                keys: theirs.get(it).cloned(),
            }));
        }
        // A keyring that home has taken away must not outlast the rules that guarded it. And an old key must be
        // restricted before the rule of a new credential comes. These updates are small, so one entry takes them all.
        let (first, last): (Vec<_>, _) = reply
            .updates
            .into_iter()
            .partition(|it| it.is_of_list() || matches!(it, Update::CredentialKeys(_)));
        first.into_iter().chain(updates).chain(last).collect()
    }

    /// Makes the rules follow the regions, also after loading.
    pub(super) fn follow_with_rules(&mut self) {
        match self.regions.home() {
            Some(home) if !home.has_taken_over && !home.later.shares_rules => {
                self.access
                    .follow(home.keyrings.keys(), &home.contact.api, home.rules_changed);
            }
            home => drop(self.access.stop_following(home.is_some())),
        }
        let standby = self.followed().ok().filter(|it| it.later.shares_rules);
        let standby = standby.map(|home| {
            let keyrings = home.leased().map(KeyringName::as_str).chain([EVERY]);
            Elsewhere::new(keyrings, home.contact.api.join(", "))
        });
        let fenced = self.regions.fence().map(|it| {
            // The sites of a pair have one set of rules on `*`.
            let every = self.regions.home();
            let every = every.filter(|it| it.later.shares_rules && self.has(Feature::Merges));
            let keyrings = it.keyrings.keys().map(KeyringName::as_str);
            Elsewhere::new(keyrings.chain(every.map(|_| EVERY)), it.whereabouts())
        });
        self.access.leave_to(standby.or(fenced));
    }

    pub(super) fn receive_rules(
        &mut self,
        entry: Entry,
        home: &mut Home,
        add: &BTreeSet<Rule>,
        remove: &BTreeSet<Rule>,
    ) {
        if home.later.shares_rules {
            return self.change_rules_as_node(entry, remove, add);
        }
        self.change_home_rules(entry, home, remove, add);
        let [added_rules, removed_rules] =
            [add, remove].map(|it| it.iter().map(Rule::to_string).collect());
        let note = Note {
            added_rules,
            removed_rules,
            ..Note::default()
        };
        self.shared.record_event(entry, Op::ReceiveRules, note);
    }

    pub(super) fn are_home_rules(
        &self,
        home: &Home,
        add: &BTreeSet<Rule>,
        remove: &BTreeSet<Rule>,
    ) -> bool {
        let held = self.access.followed().len();
        add.len().saturating_add(remove.len()) <= RULES_PER_CHANGE_MAX
            && (add.is_empty() || held <= RULES_MAX.saturating_mul(2))
            && (!home.later.shares_rules || remove.iter().all(|it| is_on(home, it)))
            && add
                .iter()
                .all(|it| is_on(home, it) && it.to_string().parse().as_ref() == Ok(it))
    }

    pub(super) fn change_home_rules(
        &mut self,
        entry: Entry,
        home: &mut Home,
        remove: &BTreeSet<Rule>,
        add: &BTreeSet<Rule>,
    ) {
        if home.later.shares_rules {
            for [remove, add] in by_scope(remove, add).values() {
                self.commit_rules(entry.revision, remove, add);
            }
            return;
        }
        home.rules_changed = entry.revision;
        for rule in remove.iter().chain(add) {
            self.access.set_home_rule(rule, add.contains(rule));
            Regions::save_home_rule(&mut self.shared.rows, rule, add.contains(rule));
        }
        self.forget_counts(remove);
        if let Some(rules) = self.access.of_home() {
            self.logins.end_logins_of(&mut self.shared, rules, remove);
        }
    }

    /// Changes this cluster's own rules, with the record that a restore and an auditor know.
    pub(super) fn change_rules_as_node(
        &mut self,
        entry: Entry,
        remove: &BTreeSet<Rule>,
        add: &BTreeSet<Rule>,
    ) {
        for (scope, [remove, add]) in by_scope(remove, add) {
            self.commit_rules(entry.revision, &remove, &add);
            let [added_rules, removed_rules] =
                [&add, &remove].map(|it| it.iter().map(Rule::to_string).collect());
            let note = Note {
                keyring: scope.keyring().to_owned(),
                access_revision: self.access.revision(&scope).0,
                added_rules,
                removed_rules,
                ..Note::of("as the other site of the pair has them".to_owned())
            };
            self.shared.record_by_node(entry, Op::ChangeRules, note);
        }
    }

    /// For a standby that follows another home. The rules on `*` stay its own, too.
    pub(super) fn part_rules(&mut self, entry: Entry, home: &mut Home) {
        let keyrings = home.keyrings.keys();
        let rules = keyrings.flat_map(|it| self.access.rules_on(it.as_str()));
        let mut rules: BTreeSet<_> = rules.cloned().collect();
        self.change_rules_as_node(entry, &rules, &BTreeSet::new());
        rules.extend(self.access.rules_on(EVERY).cloned());
        (self.access).follow(home.keyrings.keys(), &[], entry.revision);
        self.change_home_rules(entry, home, &BTreeSet::new(), &rules);
    }
}

/// The removed and the added rules of each keyring, and of `*`.
fn by_scope(remove: &BTreeSet<Rule>, add: &BTreeSet<Rule>) -> BTreeMap<Scope, [BTreeSet<Rule>; 2]> {
    let mut all = BTreeMap::<_, [BTreeSet<Rule>; 2]>::new();
    for rule in remove.iter().chain(add) {
        let [removed, added] = all.entry(rule.scope.home()).or_default();
        let rules = if add.contains(rule) { added } else { removed };
        rules.insert(rule.clone());
    }
    all
}

/// Whether a rule of home can stand in this region.
pub(super) fn is_on(home: &Home, rule: &Rule) -> bool {
    match rule.scope.home() {
        Scope::Keyring(keyring) => home.keyrings.contains_key(&keyring),
        Scope::All | Scope::Key(_) => true,
    }
}
