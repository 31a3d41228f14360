//! Merges one rule.

use crate::rules::{Effect, Identity, Rule, Scope};

/// Whether home must have the rule. The other arguments say who has it. `base` is `None` if nobody knows.
///
/// Without a base, a permitting rule that the returning site lacks may be home's own. It stays, and the caller lists it.
pub fn merge_rule(rule: &Rule, base: Option<bool>, home: bool, returning: bool) -> bool {
    let permits = rule.is_permissive() || matches!(rule.effect, Effect::Enrol(_));
    let has_revoked = returning != permits && base.map_or(!permits, |had| had == permits);
    if has_revoked { returning } else { home }
}

/// Whether a new rule gives some of the rights of an old one again, as an edit of that rule does.
pub(crate) fn replaces(new: &Rule, old: &Rule) -> bool {
    if let Some(identities) = new.identity().zip(old.identity()) {
        return new.principal == old.principal && is_same_caller(identities);
    }
    let are_apart =
        matches!((&new.scope, &old.scope), (Scope::Key(one), Scope::Key(other)) if one != other);
    [new, old].iter().all(|it| it.effect == Effect::Allow)
        && new.principal == old.principal
        && !are_apart
        && new.acts.each().any(|act| old.acts.contains(act))
}

fn is_same_caller(identities: (&Identity, &Identity)) -> bool {
    match identities {
        (Identity::Credential { id: one, .. }, Identity::Credential { id: other, .. }) => {
            one == other
        }
        (
            Identity::Binding { issuer, claims },
            Identity::Binding {
                issuer: other,
                claims: others,
            },
        ) => issuer == other && claims.get("sub") == others.get("sub"),
        _ => false,
    }
}
