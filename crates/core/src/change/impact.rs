//! Which changes a region may miss for a while. The list names the harmless ones, so a new kind of change waits for the regions.

use super::Change;
use crate::access::RulesChange;
use crate::keys::{DataKeyChange, ExpectedAlias, ImportTarget, LifeStep};
use crate::lifecycle::Transition;
use crate::names::KeyName;
use crate::rules::{Effect, Rule};

impl Change {
    /// Whether the change takes no right away: a region without it allows nothing that home refuses.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "a change that is not listed must wait"
    )]
    pub(crate) fn is_harmless(&self) -> bool {
        match self {
            Self::SetRotation { .. } | Self::RequestRewrap { .. } | Self::RewrapDataKeys { .. } => {
                true
            }
            Self::SetRewrap { policy, .. } => !policy.deactivate_old,
            Self::SetAlias { expected, .. } => *expected == ExpectedAlias::Absent,
            Self::Transition { transition, .. } => matches!(
                transition,
                Transition::Activate | Transition::Resume | Transition::Enable
            ),
            Self::UpdateKey(update) => update.parts().all(|it| it.is_harmless()),
            Self::DataKey(change) => only_activates(change),
            Self::Rules(change) => only_gives(change),
            _ => self.key_with_new_material().is_some(),
        }
    }

    /// Whether the caller has read the state, and has left out the steps that were made already. Success then stands for these, too.
    pub(crate) fn completes_earlier_steps(&self) -> bool {
        matches!(self, Self::UpdateKey(_))
            || matches!(self, Self::Rules(change) if change.expected.is_some())
    }

    /// The key that the change makes, or to which it adds a version.
    #[expect(clippy::wildcard_enum_match_arm, reason = "few changes bring material")]
    pub fn key_with_new_material(&self) -> Option<&KeyName> {
        match self {
            Self::CreateKey { spec, .. }
            | Self::Import {
                target: ImportTarget::Key { spec, .. },
                ..
            } => Some(&spec.name),
            Self::RotateKey { name, .. }
            | Self::PrepareRotation { name, .. }
            | Self::RotateOffSchedule { name, .. }
            | Self::Import {
                target: ImportTarget::Version { name, .. },
                ..
            } => Some(name),
            _ => None,
        }
    }
}

/// A date could put off an activation, and KMIP keeps an object's restrictions in its labels.
fn only_activates(change: &DataKeyChange) -> bool {
    change.step == Some(LifeStep::Activate(None))
        && change.set.is_empty()
        && change.remove.is_empty()
}

fn only_gives(change: &RulesChange) -> bool {
    let gives = |it: &Rule| it.is_permissive() || matches!(it.effect, Effect::Enrol(_));
    change.add.iter().all(gives) && !change.remove.iter().any(gives)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_is_harmless_either_to_add_or_to_remove() {
        for (text, gives) in [
            ("allow app decrypt on pay", true),
            ("deny app decrypt on pay", false),
        ] {
            let rule: Rule = text.parse().unwrap();
            assert_eq!(Change::add_rule(rule.clone()).is_harmless(), gives);
            assert_eq!(Change::remove_rule(rule).is_harmless(), !gives);
        }
        assert!(!Change::add_rule(Rule::revoking(&[7; 32])).is_harmless());
    }

    #[test]
    fn no_step_that_stops_a_key_is_harmless() {
        for transition in Transition::ALL {
            let change = Change::Transition {
                name: KeyName::new("pay/cards").unwrap(),
                version: None,
                transition,
            };
            let stops = transition.target().is_some_and(|it| !it.protects());
            assert!(!(stops && change.is_harmless()), "{transition:?}");
        }
    }
}
