//! What a region gets to verify home's credentials, if home has keys by keyring (docs/internals/format/link.md).

use super::messages::Update;
use super::step::LinkEvent;
use crate::codec::Later;
use crate::ids::{CredentialId, Revision};
use crate::limits::{RULES_MAX, SHARES_MAX, TEXT_BYTES_MAX};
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
    pub later: Later<()>,
}

impl CredentialKeys {
    pub(crate) fn is_bounded(&self) -> bool {
        let is_bounded = |keys: &Vec<Vec<u8>>| {
            keys.len() <= SHARES_MAX + 1 && keys.iter().all(|it| it.len() <= TEXT_BYTES_MAX)
        };
        is_bounded(&self.current) && is_bounded(&self.previous) && self.old.len() <= RULES_MAX
    }
}

impl LinkEvent {
    /// Whether the event has keys by keyring, or names them.
    pub(crate) fn has_credential_keys(&self) -> bool {
        let are_keys = |it: &Update| matches!(it, Update::CredentialKeys(_));
        matches!(self, Self::Receive { updates, .. } if updates.iter().any(are_keys))
            || matches!(self, Self::Renew { request, .. } if request.later != Later::default())
    }
}
