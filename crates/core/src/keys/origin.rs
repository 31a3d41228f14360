//! Where a key's material comes from, if this changes what the key can do (docs/adr/0042).

use crate::codec::Later;
use crate::ids::TimeMs;
use crate::level::{Feature, Level};
use serde::{Deserialize, Serialize};

/// Fixed at creation. Every origin but the default needs protection SOFTWARE.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Origin {
    /// The cluster makes the material, or imports it for good.
    #[default]
    Own,
    /// The owner keeps the material, and lends it to the cluster. The key begins without material, and has only version 1.
    Lent,
    /// The key also opens the format of Vault's transit engine, and can write it.
    Vault,
    /// The same, for a key from which Vault has derived a key for each context.
    VaultDerived,
    /// A derived key that gives equal ciphertexts for equal plaintexts, in Vault's format.
    VaultConvergent,
}

/// The material that a lent key has, or had last.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loan {
    /// An HMAC of the material under the integrity key. The key never takes other material.
    pub fingerprint: [u8; 32],
    /// When a tick removes the material.
    pub until: Option<TimeMs>,
    pub later: Later<()>,
}

/// The fields that the view of a version has since the second level.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ViewFields {
    /// The version is not destroyed, and waits for its material.
    pub lacks_material: bool,
    pub later: Later<()>,
}

impl Origin {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Own => "own",
            Self::Lent => "lent",
            Self::Vault => "vault",
            Self::VaultDerived => "vault-derived",
            Self::VaultConvergent => "vault-convergent",
        }
    }

    pub fn is_vault(self) -> bool {
        self == Self::Vault || self.is_derived()
    }

    /// Whether Vault's format has a key for each context.
    pub fn is_derived(self) -> bool {
        matches!(self, Self::VaultDerived | Self::VaultConvergent)
    }

    pub(crate) fn since(self) -> Level {
        match self {
            Self::Own => Level::FIRST,
            Self::Lent | Self::Vault | Self::VaultDerived => Feature::VaultKeys.level(),
            Self::VaultConvergent => Feature::ConvergentKeys.level(),
        }
    }
}
