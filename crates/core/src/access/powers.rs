//! Who can do what with a key or on a keyring, and why. `conclave access` shows this to people; no decision depends on it.

use super::Access;
use crate::rules::{Condition, EVERY, Effect, Permission, Rule, Scope, Target};

/// An act that a rule allows, and that no rule always denies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Power<'a> {
    pub rule: &'a Rule,
    pub act: Permission,
    /// Denials, limits and requirements that match some of these calls.
    pub except: Vec<&'a Rule>,
}

impl Access {
    pub fn powers<'a>(&'a self, target: Target<'_>) -> Vec<Power<'a>> {
        let rules = || {
            self.reaching(target.keyring)
                .filter(|it| can_match(it, target))
        };
        let is_closed = self.is_closed(target.keyring);
        let bars: Vec<_> = rules().filter(|it| it.effect != Effect::Allow).collect();
        let mut powers = Vec::new();
        for rule in rules()
            .filter(|it| it.effect == Effect::Allow && !(is_closed && it.scope == Scope::All))
        {
            let bars: Vec<_> = bars
                .iter()
                .copied()
                .filter(|it| overlap(rule, it))
                .collect();
            // An admin of the keyring can allow everything else, so `access` counts for a key, too.
            let is_there =
                |act: Permission| act.on() <= target.widest() || act == Permission::ManageAccess;
            for act in rule
                .acts
                .each()
                .filter(|it| is_there(*it) && rule.suits(*it))
            {
                let except: Vec<_> = bars
                    .iter()
                    .copied()
                    .filter(|it| it.acts.contains(act) && it.suits(act))
                    .collect();
                if !except.iter().any(|it| cancels(it, rule, target)) {
                    powers.push(Power { rule, act, except });
                }
            }
        }
        powers
    }
}

fn can_match(rule: &Rule, target: Target<'_>) -> bool {
    let lacks = |it: &Condition| matches!(it, Condition::Label { name, value } if !target.has_label(name, value));
    target.key.is_none_or(|key| {
        !matches!(&rule.scope, Scope::Key(other) if !other.is_like(key))
            && !rule.when.iter().any(lacks)
    })
}

fn overlap(a: &Rule, b: &Rule) -> bool {
    (a.subject() == EVERY || [EVERY, a.subject()].contains(&b.subject()))
        && !matches!((&a.scope, &b.scope), (Scope::Key(a), Scope::Key(b)) if !a.is_like(b))
}

fn cancels(bar: &Rule, rule: &Rule, target: Target<'_>) -> bool {
    let is_key = target.key.is_some();
    bar.effect == Effect::Deny
        && [EVERY, rule.subject()].contains(&bar.subject())
        && (is_key
            || !matches!(bar.scope, Scope::Key(_))
            || bar.scope.contains((&rule.scope).into()))
        && bar
            .when
            .iter()
            .filter(|it| !rule.when.contains(it))
            .all(|it| is_key && matches!(it, Condition::Label { .. }))
}
