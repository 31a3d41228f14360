//! What people and the bridge can ask about clouds.

use super::observed::{ObservedKey, is_text};
use super::target::CloudTarget;
use super::wanted::Wanted;
use crate::codec::Later;
use crate::descriptor::{About, Descriptor};
use crate::ids::{Revision, VersionNumber};
use crate::level::Feature;
use crate::limits::{CLOUD_REPORT_KEYS_MAX, CLOUD_VERSIONS_MAX, TEXT_BYTES_MAX};
use crate::names::KeyName;
use crate::rules::{Permission, Scope};
use conclave_record::AuditOperation as Op;
use conclave_record::details::{CloudOrder, TargetChange};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CloudStep {
    /// Also changes whom an existing target trusts.
    AddTarget(KeyName, CloudTarget),
    RemoveTarget {
        target: KeyName,
        /// Also if the target has copies that are not deleted.
        force: bool,
    },
    Order(Order),
    Report(Report),
}

/// A person tells the bridge to bring a copy into a state. Without an order, the bridge only adds new versions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    pub key: KeyName,
    /// `None` for the copy as a whole.
    pub version: Option<VersionNumber>,
    pub wanted: Wanted,
    pub target: KeyName,
    /// The target as the proposer has seen it. Approvers sign this, and not only a name.
    pub place: Option<CloudTarget>,
    /// The requester agrees that the bridge gets versions a second time.
    pub sends_again: bool,
    /// The proposer adds the versions that the cloud has lost, by the bridge's word.
    pub again: BTreeSet<VersionNumber>,
    pub later: Later<()>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub target: KeyName,
    /// The target's revision. A report about an earlier target of this name must not count.
    pub revision: Revision,
    pub copies: Vec<CopyReport>,
    /// Keys that are no copies. The state forgets those that are gone.
    pub others: Vec<ObservedKey>,
    /// Set in the last report of a round: why the round failed, or an empty text.
    pub end: Option<String>,
    pub later: Later<()>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyReport {
    pub key: KeyName,
    pub seen: ObservedKey,
    /// The versions that need no more work.
    pub arrived: BTreeSet<VersionNumber>,
    /// The order that the bridge has carried out, or 0.
    pub done: Revision,
    pub later: Later<()>,
}

impl CloudStep {
    pub(crate) fn describe(&self) -> Descriptor<'_> {
        let of = |operation, act, target: &KeyName| {
            Descriptor::new(
                operation,
                act,
                About::Scope(Scope::Keyring(target.keyring())),
            )
        };
        let it = match self {
            Self::AddTarget(name, it) => of(Op::AddCloudTarget, Permission::ManageAccess, name)
                .detail(TargetChange {
                    target: name.to_string(),
                    description: it.to_string(),
                    forced: false,
                }),
            Self::RemoveTarget { target, force } => {
                of(Op::RemoveCloudTarget, Permission::ManageAccess, target).detail(TargetChange {
                    target: target.to_string(),
                    description: String::new(),
                    forced: *force,
                })
            }
            Self::Order(it) => {
                let operation = if it.wanted == Wanted::Enabled {
                    Op::PushKey
                } else {
                    Op::RetireCopy
                };
                let order = CloudOrder {
                    target: it.target.to_string(),
                    wanted: it.wanted.as_str().to_owned(),
                    versions_again: it.again.iter().map(|number| number.0).collect(),
                };
                Descriptor::new(operation, it.wanted.act(), About::Key(&it.key, it.version))
                    .detail(order)
            }
            Self::Report(it) => {
                let count = it.copies.len().saturating_add(it.others.len());
                of(Op::ReportCloud, Permission::Bridge, &it.target)
                    .detail(format!("{} with {count} keys", it.target))
            }
        };
        it.needs(Feature::Clouds)
    }

    pub fn is_bounded(&self) -> bool {
        match self {
            Self::AddTarget(_, it) => it.check().is_ok(),
            Self::RemoveTarget { .. } => true,
            Self::Order(it) => {
                it.again.len() <= CLOUD_VERSIONS_MAX
                    && it.place.as_ref().is_none_or(|it| it.check().is_ok())
            }
            Self::Report(it) => {
                let mut all = it.copies.iter().map(|it| &it.seen).chain(&it.others);
                it.copies.len().saturating_add(it.others.len()) <= CLOUD_REPORT_KEYS_MAX
                    && all.all(ObservedKey::is_bounded)
                    && it
                        .copies
                        .iter()
                        .all(|it| it.arrived.len() <= CLOUD_VERSIONS_MAX)
                    && it
                        .copies
                        .iter()
                        .map(|it| &it.key)
                        .collect::<BTreeSet<_>>()
                        .len()
                        == it.copies.len()
                    && it
                        .others
                        .iter()
                        .map(|it| &it.id)
                        .collect::<BTreeSet<_>>()
                        .len()
                        == it.others.len()
                    && it.end.as_ref().is_none_or(|it| is_text(it, TEXT_BYTES_MAX))
            }
        }
    }

    /// What approvers sign.
    pub(crate) fn lines(&self) -> Vec<String> {
        match self {
            Self::AddTarget(name, it) => vec![
                format!("add or change target {name}: it is {it}"),
                "after a change, each copy at this target needs a new push".to_owned(),
            ],
            Self::RemoveTarget {
                target,
                force: false,
            } => vec![format!("remove target {target}")],
            Self::RemoveTarget {
                target,
                force: true,
            } => vec![format!(
                "remove target {target}, and forget the copies that are still there"
            )],
            Self::Order(it) => it.lines(),
            Self::Report(_) => Vec::new(),
        }
    }
}

impl Order {
    fn lines(&self) -> Vec<String> {
        let key = &self.key;
        let first = match (self.wanted, self.version) {
            (Wanted::Enabled, None) => format!(
                "push key {key} and all its later versions, and undo what others did to its copy"
            ),
            (Wanted::Disabled, None) => format!("disable the copy of key {key}"),
            (Wanted::Deleted, None) => format!("delete the copy of key {key}"),
            (wanted, Some(version)) => format!(
                "make version {version} of the copy of key {key} {}",
                wanted.as_str()
            ),
        };
        let place = self
            .place
            .iter()
            .map(|it| format!("at target {}, which is {it}", self.target));
        let again = self.again.iter().map(|it| {
            format!("send version {it} again, because the bridge says that the cloud has lost it")
        });
        [first].into_iter().chain(place).chain(again).collect()
    }
}
