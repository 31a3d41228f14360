//! A call, as far as rules can depend on it: who calls, and about what.

use super::authentication::Standing;
use super::permission::{On, Permission};
use super::scope::{EVERY, Scope};
use crate::context::{EncryptionContext, Labels, Pairs};
use crate::ids::TimeMs;
use crate::names::{KeyName, PrincipalName};

/// Who calls, from where and when.
#[derive(Clone, Copy, Debug)]
pub struct Call<'a> {
    pub principal: &'a PrincipalName,
    pub standing: Standing<'a>,
    /// In a region: the caller's proof comes from home.
    pub is_of_home: bool,
    /// An IP address, with or without a port.
    pub source: &'a str,
    pub time: TimeMs,
    pub context: Option<&'a EncryptionContext>,
}

impl<'a> Call<'a> {
    /// A call with a certificate, from nowhere, at the time 0, without a context.
    pub fn of(principal: &'a PrincipalName) -> Self {
        Self {
            principal,
            standing: Standing::Certified,
            is_of_home: false,
            source: "",
            time: TimeMs(0),
            context: None,
        }
    }
}

/// What a call is about. An alias is already resolved.
#[derive(Clone, Copy, Debug)]
pub struct Target<'a> {
    pub(crate) keyring: &'a str,
    pub(crate) key: Option<&'a KeyName>,
    labels: Option<&'a Labels>,
}

impl<'a> Target<'a> {
    pub const CLUSTER: Self = Self::keyring(EVERY);

    pub const fn keyring(keyring: &'a str) -> Self {
        Self {
            keyring,
            key: None,
            labels: None,
        }
    }

    pub fn key(name: &'a KeyName, labels: Option<&'a Labels>) -> Self {
        Self {
            keyring: name.keyring_str(),
            key: Some(name),
            labels,
        }
    }

    /// The keyring or the cluster, if the act is about more than this target.
    #[must_use]
    pub fn widened_for(self, act: Permission) -> Self {
        match act.on() {
            On::Use | On::Key => self,
            On::Keyring => Self::keyring(self.keyring),
            On::Cluster | On::Nothing => Self::CLUSTER,
        }
    }

    /// Ignores case. Otherwise the creator of a key could avoid a `deny` rule by another spelling of the name.
    pub(crate) fn is_key(self, name: &KeyName) -> bool {
        self.key.is_some_and(|it| it.is_like(name))
    }

    pub(crate) fn has_label(self, name: &str, value: &str) -> bool {
        has(self.labels, name, value)
    }

    pub(crate) fn widest(self) -> On {
        match (self.keyring, self.key) {
            (EVERY, _) => On::Cluster,
            (_, None) => On::Keyring,
            (_, Some(_)) => On::Key,
        }
    }
}

/// A key has no labels here. [`crate::Keys::target`] finds them.
impl<'a> From<&'a Scope> for Target<'a> {
    fn from(scope: &'a Scope) -> Self {
        match scope {
            Scope::All | Scope::Keyring(_) => Self::keyring(scope.keyring()),
            Scope::Key(name) => Self::key(name, None),
        }
    }
}

pub(super) fn has(pairs: Option<&Pairs>, name: &str, value: &str) -> bool {
    pairs.and_then(|it| it.get(name)) == Some(value)
}
