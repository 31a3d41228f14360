//! Writes rules as text. A rule has one written form, and reading this form gives the same rule.

use super::rule::{Condition, Effect, Hours, Identity, Quota, Requirement, Rule};
use super::scope::Scope;
use crate::ids::TimeMs;
use crate::names::PrincipalName;
use prost_types::Timestamp;
use std::fmt;
use std::fmt::{Display, Formatter};

pub(super) const DAYS: [&str; 7] = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];

impl Rule {
    /// ` when A and B`, or nothing.
    pub fn conditions(&self) -> String {
        let all: Vec<_> = self.when.iter().map(ToString::to_string).collect();
        if all.is_empty() {
            String::new()
        } else {
            format!(" when {}", all.join(" and "))
        }
    }
}

impl Display for Rule {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (subject, acts, scope) = (self.subject(), self.acts, &self.scope);
        match &self.effect {
            Effect::Enrol(key) => write!(f, "enrol {subject} {key}"),
            Effect::Require(Requirement {
                threshold,
                approvers,
                or_custodians,
            }) => {
                let names: Vec<_> = approvers.iter().map(PrincipalName::as_str).collect();
                let by = if names.is_empty() {
                    "touch".to_owned()
                } else {
                    format!("{threshold} of {}", names.join(","))
                };
                write!(
                    f,
                    "require {by}{} for {acts}",
                    if *or_custodians { " or custodians" } else { "" }
                )
            }
            Effect::Close => return write!(f, "close {scope}"),
            Effect::Identity(it) => return identity(f, subject, it),
            Effect::Admit => write!(f, "admit {subject}"),
            Effect::Allow => write!(f, "allow {subject} {acts}"),
            Effect::Deny => write!(f, "deny {subject} {acts}"),
            Effect::Limit(Quota { second, day }) => {
                let rates = [
                    second.map(|it| format!("{it}/s")),
                    day.map(|it| format!("{it}/day")),
                ];
                write!(
                    f,
                    "limit {subject} {acts} {}",
                    rates.into_iter().flatten().collect::<Vec<_>>().join(", ")
                )
            }
        }?;
        write!(f, " on {scope}{}", self.conditions())
    }
}

fn identity(f: &mut Formatter<'_>, subject: &str, identity: &Identity) -> fmt::Result {
    match identity {
        Identity::Issuer { url, audience } => {
            write!(f, "issuer {url}")?;
            audience
                .iter()
                .try_for_each(|it| write!(f, " for {}", quote(it)))
        }
        Identity::Binding { issuer, claims } => {
            let mut claims: Vec<_> = claims.iter().collect();
            claims.sort_by_key(|(name, _)| *name != "sub");
            let claim =
                |(name, value): (&String, &String)| format!("{} = {}", quote(name), quote(value));
            let claims: Vec<_> = claims.into_iter().map(claim).collect();
            write!(
                f,
                "bind {subject} to {issuer} when {}",
                claims.join(" and ")
            )
        }
        Identity::Credential { id, scope, until } => {
            write!(
                f,
                "credential {subject} {id} for {scope} until {}",
                moment(*until)
            )
        }
        Identity::Revoked(key) => write!(f, "revoke certificate {key}"),
    }
}

/// In whole seconds, as in `2027-03-01T12:00:00Z`.
pub(super) fn moment(time: TimeMs) -> Timestamp {
    Timestamp {
        seconds: (time.0 / 1_000).cast_signed(),
        nanos: 0,
    }
}

impl Display for Scope {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::All | Self::Keyring(_) => f.write_str(self.keyring()),
            Self::Key(name) => name.fmt(f),
        }
    }
}

impl Display for Condition {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Context { name, value } => {
                write!(f, "context.{} = {}", quote(name), quote(value))
            }
            Self::Label { name, value } => write!(f, "label.{} = {}", quote(name), quote(value)),
            Self::Source {
                network,
                prefix_bits,
            } => write!(f, "source in {network}/{prefix_bits}"),
            Self::Hours(Hours {
                days,
                minutes,
                offset_minutes,
            }) => {
                let mut days = [days.0, days.1]
                    .map(|it| *DAYS.get(usize::from(it)).unwrap_or(&"?"))
                    .to_vec();
                days.dedup();
                write!(
                    f,
                    "hours {} {}-{}",
                    days.join("-"),
                    clock(minutes.0),
                    clock(minutes.1)
                )?;
                match offset_minutes {
                    0 => Ok(()),
                    1.. => write!(f, " +{}", clock(offset_minutes.unsigned_abs())),
                    ..0 => write!(f, " -{}", clock(offset_minutes.unsigned_abs())),
                }
            }
        }
    }
}

pub(crate) fn clock(minute: u16) -> String {
    format!("{:02}:{:02}", minute / 60, minute % 60)
}

pub(crate) fn is_plain(text: &str) -> bool {
    !text.is_empty()
        && text
            .chars()
            .all(|it| it.is_ascii_alphanumeric() || "-_./:@+".contains(it))
}

/// A quote inside quotes is doubled.
fn quote(text: &str) -> String {
    if is_plain(text) {
        text.to_owned()
    } else {
        format!("\"{}\"", text.replace('"', "\"\""))
    }
}
