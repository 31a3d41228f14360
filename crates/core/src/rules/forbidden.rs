//! Why the rules refuse a call. A caller reads only rules about itself, and reads a denial only if another rule allows the act.

use super::authentication::Ended;
use super::permission::{On, Permission};
use super::rule::Rule;
use super::scope::Scope;
use serde::{Deserialize, Serialize};
use thiserror::Error;

#[derive(Clone, Debug, Error, PartialEq, Eq, Serialize, Deserialize)]
#[error("the caller may not {}: {}", self.words(), self.explain())]
pub struct Forbidden {
    pub act: Permission,
    pub why: Why,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Why {
    NoRule,
    Denied(Box<Rule>),
    /// This rule would allow the act, if its conditions held.
    Unmet(Box<Rule>),
    /// This rule on `*` would allow the act, if the keyring were open.
    Closed(Box<Rule>),
    /// A rule depends on the label. `is_above`: the rule is a denial or a limit on `*`.
    Label {
        name: String,
        is_above: bool,
    },
    Ended(Ended),
    /// The caller's credential is only for this scope.
    Scope(Scope),
    /// The keyring is closed, and the caller has a login or a credential.
    NotAdmitted,
    /// The act is for custodians, and the caller has a login or a credential.
    NotCertified,
    /// This cluster is a region, and its home has these addresses.
    AskHome(String),
}

impl Forbidden {
    pub fn explain(&self) -> String {
        let act = self.act.as_str();
        match &self.why {
            Why::NoRule => match self.act.on() {
                On::Nothing if self.act == Permission::Approve => {
                    "this needs an open proposal that names the caller".to_owned()
                }
                On::Nothing => "this needs a custodian".to_owned(),
                On::Cluster if self.act.is_for_custodians() => {
                    format!("this needs a rule that allows `{act}` on `*`, or a custodian")
                }
                On::Cluster => format!("this needs a rule that allows `{act}` on `*`"),
                On::Use | On::Key | On::Keyring => format!("this needs a rule that allows `{act}`"),
            },
            Why::Denied(rule) => format!("the rule `{rule}` forbids `{act}`"),
            Why::Unmet(rule) => {
                format!("this needs `{act}`, and a condition of the rule `{rule}` does not hold")
            }
            Why::Closed(rule) => {
                format!("this needs `{act}`, and the rule `{rule}` does not reach a closed keyring")
            }
            Why::Label { name, is_above } => {
                let place = if *is_above { "`*`" } else { "the keyring" };
                format!("a rule depends on the label {name:?}, so this needs `{act}` on {place}")
            }
            Why::Ended(why) => why.to_string(),
            Why::Scope(scope) => format!("the credential is only for {scope}"),
            Why::AskHome(addresses) => format!(
                "this cluster is not home, and only home does this: call home at {addresses}, as a caller of home"
            ),
            Why::NotAdmitted => {
                "in a closed keyring, a login or a credential needs an `admit` rule".to_owned()
            }
            Why::NotCertified => {
                "a custodian needs a certificate from your certificate authority, and not a login"
                    .to_owned()
            }
        }
    }

    fn words(&self) -> &'static str {
        if matches!(self.why, Why::Label { .. }) {
            "change this label"
        } else {
            self.act.words()
        }
    }
}

impl From<Permission> for Forbidden {
    fn from(act: Permission) -> Self {
        Self {
            act,
            why: Why::NoRule,
        }
    }
}
