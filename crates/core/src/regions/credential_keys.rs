//! What a region gets to verify home's credentials, if home has keys by keyring (docs/internals/format/link.md).

use crate::codec::Later;
use crate::ids::{CredentialId, Revision};
use crate::limits::{RULES_MAX, SHARES_MAX, TEXT_BYTES_MAX};
use crate::names::KeyringName;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Tells one set of keys from another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CredentialKeysId {
    /// The keys are for this list of shares.
    pub listed: Revision,
    /// How often home has replaced its service secret.
    pub number: u32,
    /// False if a node has sent them that still lacked the newest secret.
    pub is_complete: bool,
}

/// Each key is wrapped: on the way for the region, and in the state under a key of the region.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CredentialKeys {
    pub id: CredentialKeysId,
    pub current: Vec<Vec<u8>>,
    /// They prove the credentials in `old`, and no others.
    pub previous: Vec<Vec<u8>>,
    pub old: BTreeSet<CredentialId>,
    pub later: Later<CredentialKeysFields>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CredentialKeysFields {
    /// Those of the keys in `current` after the first, so that a region can pass them on after a takeover.
    pub keyrings: Vec<KeyringName>,
    /// They prove the credentials that the [`super::OtherSite`] has made.
    pub inherited: Vec<Vec<u8>>,
    /// See [`super::Regions::origin_of_keys`].
    pub origin: [u8; 16],
    pub later: Later<()>,
}

impl CredentialKeys {
    pub(crate) fn is_bounded(&self) -> bool {
        let is_bounded = |keys: &Vec<Vec<u8>>| {
            keys.len() <= SHARES_MAX + 1 && keys.iter().all(|it| it.len() <= TEXT_BYTES_MAX)
        };
        let all = [&self.current, &self.previous, &self.later.inherited];
        all.into_iter().all(is_bounded)
            && self.old.len() <= RULES_MAX
            && self.later.keyrings.len() <= SHARES_MAX
    }
}
