//! The steps for rules. The cluster changes at most 100 rules of one keyring at once.

use super::{OtherRules, Plan};
use crate::cluster::{SeenRules, hidden_rules};
use crate::error::{Failure, Problem};
use crate::manifest::{Manifest, is_requirement};
use crate::observed::{Observed, Permissions, is_about};
use crate::step::{Change, Stage, Step};
use conclave_core::limits::{
    LIMITS_PER_SUBJECT_MAX, RULES_PER_CHANGE_MAX, RULES_PER_KEYRING_MAX, RULES_PER_SUBJECT_MAX,
};
use conclave_core::rules::{Effect, Identity, Requirement};
use conclave_core::{Permission, PrincipalName, Rule, RulesChange, Scope, Target};
use std::collections::{BTreeMap, BTreeSet};

impl Plan {
    pub(super) fn add_rules<E>(
        &mut self,
        manifest: &Manifest,
        observed: &Observed,
        others: OtherRules,
    ) -> Result<(), Failure<E>> {
        let permissions = observed.permissions();
        let mut wanted = BTreeMap::<_, Vec<_>>::new();
        for rule in manifest.rules.keys() {
            wanted.entry(rule.scope.keyring()).or_default().push(rule);
        }
        let of = |keyring: &str| wanted.get(keyring).into_iter().flatten().copied();
        for (keyring, SeenRules { rules, is_whole }) in &observed.rules {
            let first_line = of(keyring).map(|rule| manifest.rules[rule]).min();
            if !is_whole && (first_line.is_some() || others == OtherRules::Remove) {
                return Err(hidden_rules(first_line, keyring));
            }
            let missing = of(keyring).filter(|rule| !rules.contains(*rule));
            let mut change = RulesChange {
                add: missing.cloned().collect(),
                ..RulesChange::default()
            };
            let own = rules.iter().filter(|rule| rule.scope != Scope::All);
            let unwanted = own.filter(|rule| !manifest.rules.contains_key(*rule));
            match others {
                OtherRules::Keep => self.kept.extend(unwanted.cloned()),
                OtherRules::Remove => change.remove.extend(unwanted.cloned()),
            }
            if change.rules().next().is_none() {
                continue;
            }
            if !permissions.may(Permission::ManageAccess, Target::keyring(keyring)) {
                let line = change.add.iter().map(|rule| manifest.rules[rule]).min();
                return Err(permissions.refusal(line, Permission::ManageAccess, keyring));
            }
            let staying = rules.difference(&change.remove);
            let above = wanted.get("*").into_iter().flatten().copied();
            let outcome = Outcome {
                keyring,
                change: &change,
                rules: staying.chain(&change.add).chain(above).collect(),
                manifest,
                observed,
            };
            outcome.check(&permissions)?;
            self.effects.extend(change.effects(keyring, rules));
            self.steps.extend(steps(manifest, keyring, &change));
        }
        Ok(())
    }
}

/// The rules that reach a keyring after its change.
struct Outcome<'a> {
    keyring: &'a str,
    change: &'a RulesChange,
    rules: BTreeSet<&'a Rule>,
    manifest: &'a Manifest,
    observed: &'a Observed,
}

impl Outcome<'_> {
    fn check<E>(&self, before: &Permissions<'_>) -> Result<(), Failure<E>> {
        self.check_counts()?;
        for rule in &self.change.add {
            self.check_names(rule)?;
            if let Effect::Require(requirement) = &rule.effect {
                self.check_requirement(rule, requirement)?;
            }
        }
        self.check_caller_stays(before)
    }

    fn check_counts(&self) -> Result<(), Problem> {
        let mut of_subjects = BTreeMap::<_, (usize, usize)>::new();
        for rule in self.own() {
            let (all, limits) = of_subjects.entry(rule.subject()).or_default();
            *all += 1;
            *limits += usize::from(matches!(rule.effect, Effect::Limit(_)));
        }
        let total = self.own().count();
        for rule in &self.change.add {
            let (keyring, subject) = (self.keyring, rule.subject());
            let (all, limits) = of_subjects[subject];
            let most = if total > RULES_PER_KEYRING_MAX {
                format!("{RULES_PER_KEYRING_MAX} rules")
            } else if all > RULES_PER_SUBJECT_MAX {
                format!("{RULES_PER_SUBJECT_MAX} rules for {subject}")
            } else if limits > LIMITS_PER_SUBJECT_MAX {
                format!("{LIMITS_PER_SUBJECT_MAX} limits for {subject}")
            } else {
                continue;
            };
            let text = format!("{keyring} would have more than {most}");
            let remedy =
                "write fewer rules: one rule can cover a keyring, or all keys with a label";
            return Err(self.problem(rule, text, remedy));
        }
        Ok(())
    }

    fn check_names(&self, rule: &Rule) -> Result<(), Problem> {
        if let Scope::Key(name) = &rule.scope
            && (self.manifest.aliases.contains_key(name)
                || self.observed.aliases.contains_key(name.as_str()))
        {
            let text = format!("{name} is an alias, and a rule cannot name an alias");
            return Err(self.problem(rule, text, "name the key"));
        }
        if let Some((issuer, _)) = rule.binding() {
            let trusts = |it: &Rule| matches!(it.identity(), Some(Identity::Issuer { url, .. }) if url == issuer);
            if !self.own().any(trusts) {
                let text = format!("no rule has the issuer {issuer}");
                return Err(self.problem(rule, text, "add a rule `issuer URL`"));
            }
        }
        Ok(())
    }

    fn check_requirement(&self, rule: &Rule, requirement: &Requirement) -> Result<(), Problem> {
        let (keyring, caller) = (self.keyring, &self.observed.caller);
        let is_enrolled = |name: &PrincipalName| {
            let mut keys = self
                .own()
                .filter(|it| matches!(it.effect, Effect::Enrol(_)));
            keys.any(|it| it.principal.as_ref() == Some(name))
        };
        let can_be_met = if requirement.approvers.is_empty() {
            is_enrolled(caller)
        } else {
            let approvers = requirement.approvers.iter();
            let signers = approvers.filter(|name| *name != caller && is_enrolled(name));
            signers.count() >= usize::from(requirement.threshold)
        };
        if !can_be_met && !requirement.or_custodians {
            let text =
                format!("too few of the people who must approve this rule have a key on {keyring}");
            let remedy = "add a rule `enrol NAME FINGERPRINT on KEYRING` for each. You do not count as an approver of your own change";
            return Err(self.problem(rule, text, remedy));
        }
        let guards_access =
            |it: &Rule| is_requirement(it) && it.acts.contains(Permission::ManageAccess);
        let shields = |it: &&Rule| {
            it.effect == Effect::Close || (it.scope == Scope::All && guards_access(it))
        };
        if guards_access(rule) && !self.rules.iter().any(shields) {
            let text =
                format!("an admin on * could get round this rule, because {keyring} is open");
            let remedy = "close the keyring, or require approvals for `access` on *, too";
            return Err(self.problem(rule, text, remedy));
        }
        Ok(())
    }

    /// The caller must be able to run the file again, and to correct it.
    fn check_caller_stays<E>(&self, before: &Permissions<'_>) -> Result<(), Failure<E>> {
        let (keyring, caller) = (self.keyring, &self.observed.caller);
        let after = Permissions::new(caller, self.rules.iter().copied());
        let target = Target::keyring(keyring);
        let mut needed = [Permission::ManageAccess, Permission::ReadKey].into_iter();
        let Some(act) = needed.find(|act| before.may(*act, target) && !after.may(*act, target))
        else {
            return Ok(());
        };
        let is_cause = |rule: &&Rule| {
            rule.effect == Effect::Close
                || (rule.effect == Effect::Deny
                    && rule.acts.contains(act)
                    && is_about(rule, caller))
        };
        let cause = self.change.add.iter().find(is_cause);
        Err(Failure::wrong(
            cause.map(|rule| self.manifest.rules[rule]),
            format!(
                "you would lock yourself out: {caller} would lose `{}` on {keyring}",
                act.as_str()
            ),
            "keep a rule that makes you an admin there. If you want to give the keyring away, use `conclave access edit`",
        ))
    }

    /// Without the rules from above.
    fn own(&self) -> impl Iterator<Item = &Rule> {
        let rules = self.rules.iter().copied();
        rules.filter(|rule| rule.scope.keyring() == self.keyring)
    }

    fn problem(&self, rule: &Rule, text: String, remedy: &'static str) -> Problem {
        Problem::new(self.manifest.rules[rule], text, remedy)
    }
}

/// Splits the change of one keyring. Between two steps, no `allow` rule lacks the denials and limits that come with it.
fn steps(manifest: &Manifest, keyring: &str, change: &RulesChange) -> Vec<Step> {
    let is_added = |rule: &Rule| change.add.contains(rule);
    let mut rules: Vec<_> = change.rules().collect();
    rules.sort_by_key(|rule| match (is_added(rule), &rule.effect) {
        (true, Effect::Deny | Effect::Limit(_)) => 0,
        // A keyring needs an admin of its own before it is closed.
        (true, Effect::Close) => 2,
        (true, _) => 1,
        (false, Effect::Allow) => 3,
        (false, _) => 4,
    });
    // A `require` rule relies on these until it is gone.
    let is_support = |rule: &Rule| matches!(rule.effect, Effect::Enrol(_) | Effect::Close);
    let removes_requirement = change.remove.iter().any(is_requirement);
    let (late, early): (Vec<_>, Vec<_>) = rules.into_iter().partition(|rule| {
        is_requirement(rule) || (removes_requirement && !is_added(rule) && is_support(rule))
    });
    let stages: [fn(usize) -> Stage; 2] = if keyring == "*" {
        [Stage::RulesAbove, Stage::RequirementsAbove]
    } else {
        [Stage::Rules, Stage::Requirements]
    };
    let mut steps = Vec::new();
    for (rules, stage) in [early, late].into_iter().zip(stages) {
        for (number, part) in rules.chunks(RULES_PER_CHANGE_MAX).enumerate() {
            let (add, remove) = part.iter().copied().cloned().partition(is_added);
            steps.push(Step {
                line: match part {
                    [only] => manifest.rules.get(*only).copied(),
                    _ => None,
                },
                stage: stage(number),
                change: Change::Rules(RulesChange {
                    add,
                    remove,
                    ..RulesChange::default()
                }),
            });
        }
    }
    steps
}
