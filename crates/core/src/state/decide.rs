//! Decides whether a use is allowed, on the state that the node has. `apply` later checks whether that state was current.

use super::State;
use crate::access::{Act, Call, Forbidden, Rule, Target};
use crate::algorithm::Algorithm;
use crate::ids::{Revision, VersionNumber};
use crate::key::{Key, KeyInfo, KeyVersion, Wrapped};
use crate::lifecycle::KeyState;
use crate::names::{KeyName, KeyringName};
use crate::uses::{Direction, Operation, UseRefusal, UsedKey};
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
    #[error("{why}{}", .keyring.as_ref().map(|it| format!(" (keyring {it})")).unwrap_or_default())]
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

/// The kind of key that the operation needs instead.
fn other(algorithm: Algorithm, operation: Operation) -> &'static str {
    if operation.purpose() == Some(algorithm.purpose()) {
        "of another algorithm"
    } else {
        "for another purpose"
    }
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

impl State {
    /// Decides a use of the key `name`, which may be an alias. A re-encryption needs two decisions, one for each key. A
    /// caller without the permission does not learn whether the key exists.
    pub fn decide_use(
        &self,
        call: &Call<'_>,
        operation: Operation,
        direction: Direction,
        name: &KeyName,
        version: Option<VersionNumber>,
    ) -> Result<UsePermit<'_>, Denial> {
        let is_destination = operation == Operation::ReEncrypt && direction == Direction::Protect;
        let (key, alias) = self.find_for(
            call,
            if is_destination {
                Act::Encrypt
            } else {
                operation.act()
            },
            name,
        )?;
        let name = &key.info.name;
        let algorithm = key.info.algorithm;
        if !operation.takes(algorithm) {
            return Err(Denial::Purpose {
                name: name.clone(),
                algorithm,
                operation,
            });
        }
        self.permit(call, (key, alias), direction, version)
    }

    /// Decides whether the caller may export a version's material. The key must be exportable, and its state must
    /// allow processing.
    pub fn decide_export(
        &self,
        call: &Call<'_>,
        name: &KeyName,
        version: Option<VersionNumber>,
    ) -> Result<UsePermit<'_>, Denial> {
        let (key, alias) = self.find_for(call, Act::ExportKey, name)?;
        if !key.info.exportable {
            return Err(Denial::NotExportable(key.info.name.clone()));
        }
        self.permit(call, (key, alias), Direction::Process, version)
    }

    pub(super) fn find_for(
        &self,
        call: &Call<'_>,
        act: Act,
        name: &KeyName,
    ) -> Result<(&Key, Option<&KeyName>), Denial> {
        let found = self.named(name);
        let target = found.map_or_else(|| Target::key(name, None), |(key, _)| key.into());
        self.access
            .decide(call, act, target)
            .map_err(|why| Denial::Permission {
                why,
                keyring: Some(name.keyring()),
            })?;
        found.ok_or_else(|| Denial::KeyNotFound(name.clone()))
    }

    /// Permits the use of a version, if the states of the key and of the version allow it. The default is the primary
    /// version.
    pub(super) fn permit<'a>(
        &self,
        call: &Call<'_>,
        (key, alias): (&'a Key, Option<&'a KeyName>),
        direction: Direction,
        version: Option<VersionNumber>,
    ) -> Result<UsePermit<'a>, Denial> {
        let number = version.unwrap_or(key.info.primary);
        let missing = || Denial::VersionNotFound {
            name: key.info.name.clone(),
            version: number,
        };
        let version = key.versions.get(number).ok_or_else(missing)?;
        let may_use_compromised = || {
            self.access
                .decide(call, Act::UseCompromised, key.into())
                .map(drop)
        };
        check_state(key, number, version, direction, may_use_compromised)?;
        let lacking = || Denial::NoMaterial(key.info.name.clone());
        let wrapped = version.wrapped.as_ref().ok_or_else(lacking)?;
        Ok(UsePermit {
            info: &key.info,
            alias,
            number,
            wrapped,
            public: version.public.as_deref(),
            access_revision: self.access.revision_on(key.info.name.keyring_str()),
        })
    }

    /// The key's part of the record of a refused use.
    pub fn refused_key(&self, name: &KeyName, version: Option<VersionNumber>) -> UsedKey {
        let found = self.named(name);
        let info = found.map(|(key, _)| &key.info);
        UsedKey {
            name: info.map_or(name, |info| &info.name).clone(),
            id: info.map(|info| info.id),
            version,
            revision: info.map_or(Revision(0), |info| info.revision),
            alias: found.and_then(|(_, alias)| alias.cloned()),
            access_revision: self.access.revision_on(name.keyring_str()),
        }
    }
}

fn check_state(
    key: &Key,
    number: VersionNumber,
    version: &KeyVersion,
    direction: Direction,
    may_use_compromised: impl Fn() -> Result<(), Forbidden>,
) -> Result<(), Denial> {
    let (allows, operation): (fn(KeyState) -> bool, _) = match direction {
        Direction::Protect => (KeyState::protects, "protect new data"),
        Direction::Process => (KeyState::processes, "process the data that it protected"),
    };
    let name = &key.info.name;
    let check = |state: KeyState, what: &dyn Fn() -> String| {
        if allows(state) {
            Ok(())
        } else if direction == Direction::Process && state == KeyState::Compromised {
            may_use_compromised().map_err(|why| Denial::Compromised { what: what(), why })
        } else {
            Err(Denial::State {
                what: what(),
                state,
                operation,
            })
        }
    };
    check(key.info.state, &|| format!("key {name}"))?;
    check(version.state, &|| format!("version {number} of key {name}"))
}
