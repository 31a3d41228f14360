//! Refusals about copies of keys in clouds.

use crate::algorithm::Algorithm;
use crate::ids::VersionNumber;
use crate::limits::CLOUD_NAME_BYTES_MAX;
use crate::names::KeyName;
use crate::rules::Permission;
use conclave_record::Reason;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use thiserror::Error;

#[derive(Clone, Debug, Error, PartialEq, Eq, Serialize, Deserialize)]
pub enum CloudRefusal {
    #[error("there is no target {0}")]
    NoTarget(KeyName),
    #[error("target {target} has no copy of key {key}")]
    NoCopy { key: KeyName, target: KeyName },
    #[error("the target is not valid: {0}")]
    Malformed(String),
    #[error("target {0} exists with another place or prefix, and these can never be changed")]
    OtherPlace(KeyName),
    #[error("target {0} has changed since the request was made: make the request again")]
    Changed(KeyName),
    #[error("target {0} is only for the inventory: add it again, and say whom it trusts")]
    InventoryOnly(KeyName),
    #[error("key {key} and target {target} are in different keyrings")]
    OtherKeyring { key: KeyName, target: KeyName },
    #[error("target {target} takes no key of the algorithm {}", .algorithm.as_str())]
    Algorithm {
        target: KeyName,
        algorithm: Algorithm,
    },
    #[error(
        "key {0} is not exportable: this is decided when the key is created, and can never be changed"
    )]
    NotExportable(KeyName),
    #[error("key {0} is not ACTIVE, or its primary version is not: only such a key can be pushed")]
    NotActive(KeyName),
    #[error(
        "the name in the cloud would be {0}, and it may have at most {CLOUD_NAME_BYTES_MAX} characters"
    )]
    LongName(String),
    #[error("the name in the cloud would be {name}, and the copy of key {other} has this name")]
    NameTaken { name: String, other: KeyName },
    #[error("this target needs approvals, and no `require` rule covers `{}` here", .0.as_str())]
    Unguarded(Permission),
    #[error("version {version} cannot be changed alone: {why}")]
    Version { version: VersionNumber, why: String },
    #[error(
        "target {target} still has a copy of key {key}: delete the copy with `conclave cloud retire --delete`, or use `--force` to leave the copy in the cloud"
    )]
    CopyLeft { key: KeyName, target: KeyName },
    #[error("the bridge says that the cloud has lost versions {} of key {key}: check this in the cloud, and then add `--send-again`", numbers(.versions))]
    Lost {
        key: KeyName,
        versions: BTreeSet<VersionNumber>,
    },
}

impl CloudRefusal {
    pub fn reason(&self) -> Reason {
        match self {
            Self::NoTarget(_) => Reason::TargetNotFound,
            Self::NoCopy { .. } => Reason::CopyNotFound,
            Self::Malformed(_) => Reason::Malformed,
            Self::OtherPlace(_) | Self::Changed(_) | Self::InventoryOnly(_) => Reason::TargetState,
            Self::OtherKeyring { .. }
            | Self::Algorithm { .. }
            | Self::LongName(_)
            | Self::NameTaken { .. } => Reason::KeyDoesNotFit,
            Self::NotExportable(_) => Reason::KeyNotExportable,
            Self::NotActive(_) => Reason::KeyState,
            Self::Unguarded(_) => Reason::ApprovalRuleMissing,
            Self::Version { .. } | Self::Lost { .. } => Reason::CopyState,
            Self::CopyLeft { .. } => Reason::CopiesLeft,
        }
    }
}

fn numbers(versions: &BTreeSet<VersionNumber>) -> String {
    versions
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(",")
}
