//! What happens to a key's registered data keys when the key is rotated.

use serde::{Deserialize, Serialize};
use std::fmt;

/// When the registered data keys of a key are re-wrapped, and what happens to the old versions. Data keys under a
/// compromised version are always re-wrapped, and first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RewrapPolicy {
    /// Re-wrap only on request, not after each rotation.
    pub by_hand: bool,
    /// Deactivate an old version as soon as it wraps no registered data key.
    pub deactivate_old: bool,
}

impl fmt::Display for RewrapPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.by_hand {
            "re-wrapped when asked for"
        } else {
            "re-wrapped after each rotation"
        })?;
        if self.deactivate_old {
            f.write_str(", versions left behind are deactivated")?;
        }
        Ok(())
    }
}
