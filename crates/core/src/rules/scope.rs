//! Where a rule holds: everywhere, in a keyring, or for one key.

use crate::names::{KeyName, KeyringName};
use serde::{Deserialize, Serialize};

/// Stands for all principals, or for all keyrings. No name has this character.
pub(crate) const EVERY: &str = "*";

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Scope {
    /// Every keyring, and the cluster itself.
    All,
    Keyring(KeyringName),
    Key(KeyName),
}

impl Scope {
    /// The keyring's name, or `*`.
    pub fn keyring(&self) -> &str {
        match self {
            Self::All => EVERY,
            Self::Keyring(name) => name.as_str(),
            Self::Key(name) => name.keyring_str(),
        }
    }

    /// For a key, its keyring. A caller needs `access` there to change the rules on this scope.
    #[must_use]
    pub fn home(&self) -> Self {
        match self {
            Self::All | Self::Keyring(_) => self.clone(),
            Self::Key(name) => Self::Keyring(name.keyring()),
        }
    }
}
