//! The grants of the first release (170e11d), as rules. Only the deprecated calls and the upgrade use them.

use super::Access;
use super::change::RulesChange;
use crate::names::PrincipalName;
use crate::rules::{Effect, PermissionSet, Rule, Scope};

/// In the order of `conclave.v1.Role`, from 1.
pub const ROLES: [&str; 4] = ["admin", "operator", "user", "use-compromised"];

/// The rule `allow PRINCIPAL ROLE on SCOPE`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Grant {
    pub principal: PrincipalName,
    pub scope: Scope,
    /// A place in [`ROLES`].
    pub role: usize,
}

impl Grant {
    /// Nothing for a rule with a condition, on one key, or for everybody.
    pub fn all_in(rule: &Rule) -> impl Iterator<Item = Self> {
        let is_plain =
            rule.effect == Effect::Allow && rule.when.is_empty() && rule.scope == rule.scope.home();
        let principal = rule.principal.as_ref().filter(|_| is_plain);
        (0..ROLES.len()).filter_map(move |role| {
            let grant = Self {
                principal: principal?.clone(),
                scope: rule.scope.clone(),
                role,
            };
            (rule.acts.without(grant.acts()) != rule.acts).then_some(grant)
        })
    }

    pub fn rule(&self) -> Rule {
        Rule {
            principal: Some(self.principal.clone()),
            acts: self.acts(),
            ..Rule::bare(Effect::Allow, self.scope.clone())
        }
    }

    /// Takes the role out of every rule that grants it. `None` if no rule does.
    pub fn revocation(&self, access: &Access) -> Option<RulesChange> {
        let mut change = RulesChange::default();
        let rules = access.neighbours(&self.rule()).iter();
        for rule in rules.filter(|rule| Self::all_in(rule).any(|grant| grant == *self)) {
            let acts = rule.acts.without(self.acts());
            change
                .add
                .extend((acts != PermissionSet::default()).then(|| Rule {
                    acts,
                    ..rule.clone()
                }));
            change.remove.insert(rule.clone());
        }
        (!change.remove.is_empty()).then_some(change)
    }

    fn acts(&self) -> PermissionSet {
        let acts = ROLES
            .get(self.role)
            .and_then(|role| PermissionSet::default().with(role));
        acts.expect("each role is a role or an act of rules")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_revocation_takes_one_role_out_of_each_plain_rule() {
        let rules = |lines: &[&str]| {
            lines
                .iter()
                .map(|it| it.parse::<Rule>().unwrap())
                .collect::<Vec<_>>()
        };
        let plain = rules(&[
            "allow ann user on shop",
            "allow ann user,operator,destroy on shop",
        ]);
        let others = rules(&[
            "allow ann user on shop when label.tier = 1",
            "allow ann user on shop/k",
            "deny ann user on shop",
            "allow ann user on *",
        ]);
        let access: Access = plain.iter().chain(&others).cloned().collect();
        let grant = Grant::all_in(&plain[0]).next().unwrap();
        assert_eq!(grant.rule(), plain[0]);

        let change = grant.revocation(&access).unwrap();
        assert_eq!(change.remove, plain.into_iter().collect());
        assert_eq!(
            Vec::from_iter(change.add),
            rules(&["allow ann operator,destroy on shop"])
        );
        assert_eq!(grant.revocation(&others.into_iter().collect()), None);
    }
}
