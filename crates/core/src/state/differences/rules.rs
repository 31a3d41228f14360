//! The differences in a range of rules.

use super::Comparison;
use super::base::BaseOf;
use crate::access::{Access, RulesChange};
use crate::codec;
use crate::keys::{Key, name_after_merge};
use crate::merge::{Difference, Effect, merge_rule, replaces};
use crate::names::KeyName;
use crate::regions::RuleRange;
use crate::rules::{self, EVERY, Identity, Permission, Rule, Scope};
use std::collections::BTreeSet;

const NOT_GIVEN: &str = "only the returning site has it. Home does not get it";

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
            .chain(own_base.keys())
            .chain(self.state.shared.base.losses.changed_rules());
        let all: BTreeSet<_> = all.filter(is_in_range).collect();
        let holders = |rule: &Rule| self.holders(rule, range);
        let is_gone = |it: &&Rule| holders(it) == (Some(true), false, false);
        let removed_by_both: Vec<_> = all.iter().copied().filter(is_gone).collect();
        let stays = |it: &Rule| !range.contains(it) || holders(it) != (Some(true), true, false);
        let has_administrator = access
            .rules_on(EVERY)
            .any(|it| is_in_charge(it) && stays(it));
        let in_both = issuers_in_both(access.rules_on(scope), range);
        let may_change = !(range.is_of_all && matches!(self.base, BaseOf::Stranger(_)));
        let difference = |rule: &Rule| {
            let (base, here, there) = holders(rule);
            let is_edit = (base, here, there) == (Some(false), true, false)
                && !self.names_new_key(rule)
                && removed_by_both.iter().any(|it| replaces(rule, it));
            let is_same = here == there || issuer(rule).is_some_and(|it| in_both.contains(it));
            if is_same || (base == Some(there) && !is_edit) {
                return None;
            }
            let is_last = is_in_charge(rule) && !has_administrator;
            let is_kept = (here && is_last) || (merge_rule(rule, base, here, there) && !is_edit);
            let merged = if may_change { is_kept } else { here };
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
                (false, false) => NOT_GIVEN,
                (true, true) => "the returning site lacks it. Home keeps it",
            };
            let change = (merged != here).then(|| Effect::Rule(rule.clone().into(), merged));
            let effect = change.unwrap_or(Effect::Listed);
            Some(Difference::of_rule(rule, words, effect))
        };
        let is_new_enrolment = |it: &&Rule| {
            matches!(it.effect, rules::Effect::Enrol(_))
                && holders(it) == (Some(false), false, true)
        };
        let enrolments = all.iter().copied().filter(is_new_enrolment);
        let enrolments = enrolments.filter(|_| self.is_signed).collect();
        let found = all.into_iter().rev().filter_map(difference);
        let found = self.rehearse(found.filter(|it| self.is_news(it)).collect(), enrolments);
        let widened = removed_by_both
            .into_iter()
            .filter_map(|it| self.widened(it));
        let key_sets = range
            .key_sets
            .iter()
            .filter_map(|(url, digest)| self.key_set(url, *digest));
        found.into_iter().chain(widened).chain(key_sets).collect()
    }

    /// The returning site may have dropped a key that home still accepts. Only the issuer can tell which keys count.
    fn key_set(&self, url: &str, digest: [u8; 16]) -> Option<Difference> {
        let ours = self.state.logins.key_set(url)?;
        let words = "the sites have different keys of it, and home cannot tell which count. It keeps its own, so run `conclave access issuer refresh`";
        (digest != codec::digest(&ours.text))
            .then(|| Difference::new(&format!("issuer {url}"), words, None, Effect::Lost))
    }

    /// Whether the base, home and the returning site have the rule. The first is `None` without a base.
    fn holders(&self, rule: &Rule, range: &RuleRange) -> (Option<bool>, bool, bool) {
        let (there, theirs) = range.rules.get(rule).copied().unwrap_or_default();
        let (here, own) = (
            self.state.access.contains(rule),
            self.state.shared.base.rules().get(rule),
        );
        let base = match self.base.for_item(theirs.is_replayed) {
            BaseOf::Home => Some(own.map_or(here, |base| base.had_it)),
            BaseOf::RestoredHome(loss) | BaseOf::UnawareHome(loss) => {
                let had_it = self.state.shared.base.losses.had_rule_after(loss, rule);
                Some(had_it.unwrap_or(here))
            }
            BaseOf::ReturningSite | BaseOf::RestoredSite => Some(theirs.had_it),
            BaseOf::Stranger(_) | BaseOf::Nobody | BaseOf::Outdated => None,
        };
        (base, here, there)
    }

    /// A rule on `*` gives much more than the removed one, so only people can decide whether it must go.
    fn widened(&self, removed: &Rule) -> Option<Difference> {
        if removed.scope == Scope::All {
            return None;
        }
        let wider = (self.state.access.rules_on(EVERY)).find(|it| replaces(it, removed))?;
        let words =
            format!("both sites have removed it, but home's rule `{wider}` still gives this right");
        Some(Difference::of_rule(removed, &words, Effect::Lost))
    }

    /// Tries the changes on a copy of the rules, so that no line promises what home would refuse. The returning site's new `enrolments`
    /// come only if a change fails without them.
    fn rehearse(&self, found: Vec<Difference>, mut enrolments: Vec<&Rule>) -> Vec<Difference> {
        if !found.iter().any(|it| matches!(it.effect, Effect::Rule(..))) {
            return found;
        }
        let state = self.state;
        let make = |access: &mut Access, rule: &Rule, is_added| {
            let change = RulesChange::of_merge(rule, is_added)?;
            let check_name = |name: &KeyName| state.keys.check_name_in_rule(name);
            access.rehearse(&state.shared, &state.custodians, &change, check_name)
        };
        let (mut access, mut checked, mut taken) = (state.access.clone(), Vec::new(), Vec::new());
        for difference in found {
            let Effect::Rule(rule, is_added) = &difference.effect else {
                checked.push(difference);
                continue;
            };
            let Err(refusal) = make(&mut access, rule, *is_added) else {
                checked.push(difference);
                continue;
            };
            let enrolled = (!enrolments.is_empty()).then(|| {
                let mut access = access.clone();
                (enrolments.iter()).try_for_each(|it| make(&mut access, it, true))?;
                make(&mut access, rule, *is_added).map(|()| access)
            });
            if let Some(Ok(enrolled)) = enrolled {
                (access, taken) = (enrolled, std::mem::take(&mut enrolments));
                checked.extend(taken.iter().map(|it| {
                    let words = "only the returning site has it. Home gets it, because a `require` rule needs it";
                    Difference::of_rule(it, words, Effect::Rule(Box::new((*it).clone()), true))
                }));
                checked.push(difference);
            } else {
                checked.push(Difference::of_refused_rule(rule, *is_added, &refusal));
            }
        }
        let left_out = |rule: &&Rule| Difference::of_rule(rule, NOT_GIVEN, Effect::Listed);
        let outdated: Vec<_> = taken.iter().map(left_out).collect();
        checked.retain(|it| !outdated.contains(it));
        checked
    }

    /// The returning site cannot have taken away a right on a key that home has made in the split.
    fn names_new_key(&self, rule: &Rule) -> bool {
        let is_new = |key: &Key| self.since.0 > 0 && key.info.created_at > self.since;
        matches!(&rule.scope, Scope::Key(name) if self.state.keys.get(name).is_some_and(is_new))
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
        let start = "only the returning site has it, and the name is an alias at home";
        let Some(id) = range.keys.get(name) else {
            let words = format!("{start}. Home does not get it");
            return Some(Difference::of_rule(rule, &words, Effect::Listed));
        };
        let known = self.state.keys.by_id(*id);
        let name = known.map_or_else(|| name_after_merge(name, *id), |key| key.info.name.clone());
        let words = format!("{start}. Home gets it for {name}");
        let moved = Rule {
            scope: Scope::Key(name),
            ..rule.clone()
        };
        let is_new = !self.state.access.contains(&moved);
        is_new.then(|| Difference::of_rule(rule, &words, Effect::Rule(moved.into(), true)))
    }
}

/// Whether the rule lets somebody change all rules.
fn is_in_charge(rule: &Rule) -> bool {
    rule.effect == rules::Effect::Allow
        && rule.scope == Scope::All
        && rule.when.is_empty()
        && rule.acts.contains(Permission::ManageAccess)
}

/// A region has an issuer with the audience that home only implies.
fn issuers_in_both<'a>(
    ours: impl Iterator<Item = &'a Rule>,
    range: &RuleRange,
) -> BTreeSet<&'a str> {
    let theirs = range.rules.iter().filter(|(_, (has_it, _))| *has_it);
    let theirs: BTreeSet<_> = theirs.filter_map(|(it, _)| issuer(it)).collect();
    ours.filter_map(issuer)
        .filter(|it| theirs.contains(it))
        .collect()
}

fn issuer(rule: &Rule) -> Option<&str> {
    if let Some(Identity::Issuer { url, .. }) = rule.identity() {
        Some(url)
    } else {
        None
    }
}
