//! The names of the keyrings and keys of a run with regions.

pub(crate) const KEYRINGS: [&str; 2] = ["cards", "mail"];
pub(crate) const KEYS: [&str; 5] = [SUSPENDED, ROTATED, DESTROYED, UNSHARED, STEADY];
pub(crate) const PORTAL_RULE: &str = "allow portal user on cards";
pub(crate) const DESTROYED: &str = "cards/destroyed";
/// Nothing changes it before the disaster.
pub(crate) const STEADY: &str = "cards/steady";
pub(crate) const SUSPENDED: &str = "cards/suspended";
pub(crate) const ROTATED: &str = "cards/rotated";
/// It is created after the last backup.
pub(crate) const LATE: &str = "cards/late";
/// Nobody uses it. It is marked as compromised after the last backup.
pub(crate) const LEAKED: &str = "cards/leaked";
/// Its data keys are re-wrapped while the standby is cut off. Nobody ends a version that has data keys at home.
pub(crate) const REWRAPPED: &str = "split/rewrapped";
pub(crate) const UNSHARED: &str = "mail/first";
