//! The simplest rules: a role for a principal. `chaos/harness/checker/src/rules.rs` is the model of all other rules.

use conclave_core::{PrincipalName, Rule, Scope};

pub(crate) type Role = &'static str;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Grant {
    pub(crate) principal: PrincipalName,
    pub(crate) scope: Scope,
    pub(crate) role: Role,
}

impl Grant {
    pub(crate) fn of(line: &Rule) -> Self {
        let role = ["admin", "operator", "user", "use-compromised"]
            .into_iter()
            .find(|it| *it == line.acts.to_string());
        let (principal, role) = line
            .principal
            .clone()
            .zip(role)
            .expect("no step draws another rule");
        Self {
            principal,
            scope: line.scope.clone(),
            role,
        }
    }

    pub(crate) fn rule(&self) -> Rule {
        format!("allow {} {} on {}", self.principal, self.role, self.scope)
            .parse()
            .expect("a good rule")
    }
}
