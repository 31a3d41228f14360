//! The differences in a range of rules.

use super::{BaseOf, Comparison};
use crate::keys::name_after_release;
use crate::merge::{Difference, Effect, merge_rule, replaces};
use crate::regions::RuleRange;
use crate::rules::{self, EVERY, Identity, Permission, Rule, Scope};
use std::collections::BTreeSet;

impl Comparison<'_> {
    /// In the reverse order, so that bindings go before their issuer.
    pub(super) fn rules(&self, range: &RuleRange) -> Vec<Difference> {
        let scope = if range.is_of_all {
            EVERY
        } else {
            self.keyring.as_str()
        };
        let is_in_range = |it: &&Rule| it.scope.keyring() == scope && range.contains(it);
        let (access, own_base) = (&self.state.access, self.state.shared.base.rules());
        let all = access
            .rules_on(scope)
            .chain(range.rules.keys())
            .chain(own_base.keys());
        let all: BTreeSet<_> = all.filter(is_in_range).collect();
        let holders = |rule: &Rule| {
            let (there, theirs) = range.rules.get(rule).copied().unwrap_or_default();
            let here = access.contains(rule);
            let base = match self.base.for_item(theirs.is_replayed) {
                BaseOf::Home => Some(own_base.get(rule).map_or(here, |it| it.had_it)),
                BaseOf::ReturningSite | BaseOf::RestoredSite => Some(theirs.had_it),
                BaseOf::Nobody | BaseOf::Outdated => None,
            };
            (base, here, there)
        };
        let removed_by_both = all
            .iter()
            .filter(|it| holders(it) == (Some(true), false, false));
        let removed_by_both: Vec<_> = removed_by_both.copied().collect();
        let stays = |it: &Rule| !range.contains(it) || holders(it) != (Some(true), true, false);
        let has_administrator = access
            .rules_on(EVERY)
            .any(|it| is_in_charge(it) && stays(it));
        // A region has an issuer with the audience that home only implies.
        let theirs = range.rules.iter().filter(|(_, (has_it, _))| *has_it);
        let theirs: BTreeSet<_> = theirs.filter_map(|(it, _)| issuer(it)).collect();
        let in_both: BTreeSet<_> = access.rules_on(scope).filter_map(issuer).collect();
        let in_both: BTreeSet<_> = in_both.intersection(&theirs).collect();
        let difference = |rule: &Rule| {
            let (base, here, there) = holders(rule);
            let is_edit = (base, here, there) == (Some(false), true, false)
                && removed_by_both.iter().any(|it| replaces(rule, it));
            let is_same = here == there || issuer(rule).is_some_and(|it| in_both.contains(&it));
            if is_same || (base == Some(there) && !is_edit) {
                return None;
            }
            let is_last = is_in_charge(rule) && !has_administrator;
            let merged = (here && is_last) || (merge_rule(rule, base, here, there) && !is_edit);
            if merged && !here && self.names_alias(rule) {
                return self.rule_on_alias(rule, range);
            }
            let words = match (here, merged) {
                (true, _) if is_last => {
                    "the returning site lacks it. Home keeps it, because it would have no administrator. Name another, and then remove this one"
                }
                _ if is_edit => {
                    "home has put it in place of a rule that the returning site has removed. Home removes it"
                }
                (false, true) => "only the returning site has it. Home gets it",
                (true, false) => "the returning site has removed it. Home does the same",
                (false, false) => "only the returning site has it. Home does not get it",
                (true, true) => "the returning site lacks it. Home keeps it",
            };
            let change = (merged != here).then(|| Effect::Rule(rule.clone().into(), merged));
            let effect = change.unwrap_or(Effect::Listed);
            Some(Difference::new(
                &format!("rule `{rule}`"),
                words,
                None,
                effect,
            ))
        };
        all.into_iter().rev().filter_map(difference).collect()
    }

    fn names_alias(&self, rule: &Rule) -> bool {
        let keys = &self.state.keys;
        matches!(&rule.scope, Scope::Key(name) if keys.spelling_of(name).is_some_and(|taken| keys.get(taken).is_none()))
    }

    /// No rule can name an alias. So the rule stays with the returning site's key of that name, which comes back under another.
    fn rule_on_alias(&self, rule: &Rule, range: &RuleRange) -> Option<Difference> {
        let Scope::Key(name) = &rule.scope else {
            return None;
        };
        let (subject, start) = (
            format!("rule `{rule}`"),
            "only the returning site has it, and the name is an alias at home",
        );
        let Some(id) = range.keys.get(name) else {
            let words = format!("{start}. Home does not get it");
            return Some(Difference::new(&subject, &words, None, Effect::Listed));
        };
        let known = self.state.keys.by_id(*id);
        let name = known.map_or_else(
            || name_after_release(name, *id),
            |key| key.info.name.clone(),
        );
        let words = format!("{start}. Home gets it for {name}");
        let moved = Rule {
            scope: Scope::Key(name),
            ..rule.clone()
        };
        let is_new = !self.state.access.contains(&moved);
        is_new.then(|| Difference::new(&subject, &words, None, Effect::Rule(moved.into(), true)))
    }
}

/// Whether the rule lets somebody change all rules.
fn is_in_charge(rule: &Rule) -> bool {
    rule.effect == rules::Effect::Allow
        && rule.scope == Scope::All
        && rule.when.is_empty()
        && rule.acts.contains(Permission::ManageAccess)
}

fn issuer(rule: &Rule) -> Option<&str> {
    if let Some(Identity::Issuer { url, .. }) = rule.identity() {
        Some(url)
    } else {
        None
    }
}
