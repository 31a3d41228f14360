//! Who has got the material of a key.

use super::Places;
use crate::codec::Later;
use crate::ids::{KeyId, TimeMs, VersionNumber};
use crate::names::{KeyName, PrincipalName};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Recipient {
    /// By the name of its target.
    Cloud(KeyName),
    Principal(PrincipalName),
    /// Stands for all beyond [`crate::limits::EXPORT_RECIPIENTS_MAX`].
    Others,
}

/// All exports of one key to one recipient.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exported {
    pub lowest: VersionNumber,
    pub highest: VersionNumber,
    pub last_at: TimeMs,
    pub later: Later<()>,
}

impl Places {
    pub fn exports_of(&self, key: KeyId) -> impl Iterator<Item = (&Recipient, &Exported)> {
        self.exports.get(&key).into_iter().flatten()
    }
}
