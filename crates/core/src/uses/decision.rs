//! What a node learns when it decides on a use.

use super::{Operation, UsedKey};
use crate::algorithm::Algorithm;
use crate::ids::{Revision, VersionNumber};
use crate::keys::KeyInfo;
use crate::lifecycle::KeyState;
use crate::material::Wrapped;
use crate::names::{KeyName, KeyringName};
use crate::refusal::UseRefusal;
use crate::rules::{Forbidden, Rule};
use thiserror::Error;

/// An allowed use, with the data that it needs.
#[derive(Clone, Copy, Debug)]
pub struct UsePermit<'a> {
    pub info: &'a KeyInfo,
    /// The alias that the caller used.
    pub alias: Option<&'a KeyName>,
    pub number: VersionNumber,
    pub wrapped: &'a Wrapped,
    /// `None` if the key has no public half.
    pub public: Option<&'a [u8]>,
    /// The revision of the access rules that allow the use.
    pub access_revision: Revision,
}

impl UsePermit<'_> {
    pub fn used_key(&self) -> UsedKey {
        UsedKey {
            name: self.info.name.clone(),
            id: Some(self.info.id),
            version: Some(self.number),
            revision: self.info.revision,
            alias: self.alias.cloned(),
            access_revision: self.access_revision,
        }
    }
}

#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum Denial {
    #[error("{why}{}", .keyring.as_ref().map_or_default(|it| format!(" (keyring {it})")))]
    Permission {
        why: Forbidden,
        keyring: Option<KeyringName>,
    },
    #[error("the call exceeds the quota `{rule}`: {advice}")]
    Quota {
        rule: Box<Rule>,
        advice: &'static str,
    },
    #[error("there is no key {0}")]
    KeyNotFound(KeyName),
    #[error("key {name} has no version {version}")]
    VersionNotFound {
        name: KeyName,
        version: VersionNumber,
    },
    #[error("{what} is {state}: in this state it cannot {operation}")]
    State {
        /// The key, or a version of it.
        what: String,
        state: KeyState,
        operation: &'static str,
    },
    #[error(
        "key {name} is for {purpose} ({algorithm}), and {operation} needs a key {what}: see \
         `conclave key get`",
        purpose = .algorithm.purpose(), algorithm = .algorithm.as_str(), operation = .operation.as_str(),
        what = other(*.algorithm, *.operation)
    )]
    Purpose {
        name: KeyName,
        algorithm: Algorithm,
        operation: Operation,
    },
    #[error("key {name} is for {} ({}) and has no public key", .algorithm.purpose(), .algorithm.as_str())]
    NoPublicKey { name: KeyName, algorithm: Algorithm },
    #[error(
        "key {0} is not exportable: this is decided when the key is created, and can never be \
         changed"
    )]
    NotExportable(KeyName),
    #[error("{what} is COMPROMISED, and {why}")]
    Compromised {
        /// The key, or a version of it.
        what: String,
        why: Forbidden,
    },
    #[error(
        "key {0} is a lent key, and has no material at the moment: its owner must import the material, for example with `conclave key import --lent`"
    )]
    NoMaterial(KeyName),
    #[error("target {target} does not wait for version {version} of key {name}")]
    NotDue {
        name: KeyName,
        version: VersionNumber,
        target: KeyName,
    },
    #[error("target {target} does not trust this wrapping key: {why}")]
    Untrusted { target: KeyName, why: &'static str },
}

impl Denial {
    /// The reason for the audit log.
    pub fn refusal(&self) -> UseRefusal {
        match self {
            Self::Permission { why, .. } => why.refusal(),
            Self::Quota { .. } => UseRefusal::QuotaExceeded,
            Self::NotExportable(_) => UseRefusal::KeyNotExportable,
            Self::NotDue { .. } | Self::Untrusted { .. } => UseRefusal::DeliveryRefused,
            Self::KeyNotFound(_) => UseRefusal::KeyNotFound,
            Self::VersionNotFound { .. } => UseRefusal::VersionNotFound,
            Self::State { .. } | Self::NoMaterial(_) => UseRefusal::KeyState,
            Self::Compromised { .. } => UseRefusal::KeyCompromised,
            Self::Purpose { .. } | Self::NoPublicKey { .. } => UseRefusal::KeyPurpose,
        }
    }
}

/// The kind of key that the operation needs instead.
fn other(algorithm: Algorithm, operation: Operation) -> &'static str {
    if operation.purpose() == Some(algorithm.purpose()) {
        "of another algorithm"
    } else {
        "for another purpose"
    }
}
