//! Refusals about data keys, about names, about preconditions, and about imported material that can expire.

use crate::ids::{DataKeyId, VersionNumber};
use crate::lifecycle::KeyState;
use crate::names::KeyName;
use crate::rules::Rule;
use conclave_record::Reason;
use serde::{Deserialize, Serialize};
use thiserror::Error;

#[derive(Clone, Debug, Error, PartialEq, Eq, Serialize, Deserialize)]
pub enum DataKeyRefusal {
    #[error("data key {0} was registered without a life, so nobody can change it")]
    Lifeless(DataKeyId),
    #[error("somebody has changed data key {0} since you read it, so your change was not made")]
    Changed(DataKeyId),
    #[error("another data key of this key already has the label {0:?}")]
    LabelTaken(String),
    #[error("data key {0} is {1}, and this state does not allow the change")]
    WrongState(DataKeyId, KeyState),
    #[error("data key {0} is ACTIVE: deactivate it before you delete it")]
    Active(DataKeyId),
}

impl DataKeyRefusal {
    pub(crate) fn reason(&self) -> Reason {
        match self {
            Self::Changed(_) => Reason::DataKeyChanged,
            Self::LabelTaken(_) => Reason::LabelTaken,
            Self::Lifeless(_) | Self::WrongState(..) | Self::Active(_) => Reason::KeyState,
        }
    }
}

#[derive(Clone, Debug, Error, PartialEq, Eq, Serialize, Deserialize)]
pub enum LoanRefusal {
    #[error("key {0} is not a lent key: its material goes only when the key is destroyed")]
    NotLent(KeyName),
    #[error("key {0} is a lent key, and has only one version: create another key")]
    Rotation(KeyName),
    #[error(
        "key {0} had other material before: import the same material again, or create another key"
    )]
    OtherMaterial(KeyName),
    #[error(
        "an earlier date would remove the material of key {0} without the approvals that a removal needs"
    )]
    Guarded(KeyName),
}

impl LoanRefusal {
    pub(crate) fn reason(&self) -> Reason {
        match self {
            Self::NotLent(_) | Self::Rotation(_) => Reason::KeyOrigin,
            Self::OtherMaterial(_) => Reason::MaterialMismatch,
            Self::Guarded(_) => Reason::LoanGuarded,
        }
    }
}

/// Why a key keeps its name.
#[derive(Clone, Debug, Error, PartialEq, Eq, Serialize, Deserialize)]
pub enum NameRefusal {
    #[error("key {0} is {1}, and keeps its name until its destruction is scheduled")]
    NotDestroyed(KeyName, KeyState),
    #[error("the rule `{0}` guards the key by its name: remove this rule first")]
    Guarded(Box<Rule>),
    #[error(
        "target {1} knows a copy of key {0} by this name: remove the target first, or choose another name"
    )]
    Copied(KeyName, KeyName),
    #[error(
        "key {0} still wraps {1} objects of KMIP, whose clients find them only under this name: destroy the objects first, or wait until the key is destroyed"
    )]
    WrapsObjects(KeyName, u64),
}

impl NameRefusal {
    pub(crate) fn reason(&self) -> Reason {
        match self {
            Self::NotDestroyed(..) => Reason::KeyState,
            Self::Guarded(_) | Self::Copied(..) => Reason::KeyInUse,
            Self::WrapsObjects(..) => Reason::DataKeysLeft,
        }
    }
}

/// Why a key does not meet the precondition of a request.
#[derive(Clone, Debug, Error, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangedRefusal {
    #[error("another key has the name {0} now, so nothing was changed")]
    Replaced(KeyName),
    #[error("key {0} has changed since you read it, so nothing was changed")]
    Revised(KeyName),
    #[error(
        "the next version of key {name} is {next}, and not {expected}, so nothing was changed. A number is never given twice, also if a restore has lost its version"
    )]
    NextVersion {
        name: KeyName,
        expected: VersionNumber,
        next: VersionNumber,
    },
}
