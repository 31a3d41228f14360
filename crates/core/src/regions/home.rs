//! What a region knows of its home. Home's keys are in [`crate::Keys`], and home's rules in [`crate::Access`].

use super::credential_keys::CredentialKeys;
use super::messages::{Contact, Position, Request, RequestFields};
use super::votes::Votes;
use crate::codec::Later;
use crate::custody::Signatures;
use crate::ids::{ClusterId, Fingerprint, Revision};
use crate::names::KeyringName;
use conclave_types::Trust;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Home {
    pub cluster: ClusterId,
    /// The entry that began to follow. The keys of the link are derived from it.
    pub since: Revision,
    /// The addresses of home's web ports.
    pub web: Vec<String>,
    /// It can be large, and seldom changes. So it has its own row.
    #[serde(skip)]
    pub contact: Contact,
    /// Home's whole service key, under a key of this cluster.
    pub service_key: Option<Vec<u8>>,
    /// Take the place of `service_key`. They have their own row, too.
    #[serde(skip)]
    pub credential_keys: Option<Arc<CredentialKeys>>,
    pub quota_percent: u8,
    pub keyrings: BTreeMap<KeyringName, Position>,
    pub refused: BTreeSet<KeyringName>,
    /// Counts the changes of the copy.
    pub count: u64,
    pub takeover: Votes,
    /// The keyrings are this cluster's own now. Home's certificates and credentials still count.
    pub has_taken_over: bool,
    pub(crate) listed: Revision,
    pub(crate) above: Revision,
    pub(crate) unbound: u64,
    /// This cluster's revision of the last change of home's rules.
    pub(crate) rules_changed: Revision,
    pub later: Later<HomeFields>,
}

/// The fields that came with the fourth level.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HomeFields {
    pub decisions: Decisions,
    /// The digests of the authorities that people have named, and not home. Home checks them, because each could have posed as home.
    pub vouched_authorities: BTreeSet<[u8; 32]>,
    /// The last entry at which people named a new authority. No earlier lease counts.
    pub trusted: Revision,
    later: Later<()>,
}

/// The votes of a region's custodians. Each is about one home and one copy, so it ends when either changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decisions {
    pub hand_back: Votes,
    /// The votes are for the key of home that has this fingerprint.
    pub receiver: Fingerprint,
    /// Enough custodians have agreed that home gets the material that it lacks.
    pub may_hand_back: bool,
    /// Of the hand-back.
    pub signatures: Signatures,
    pub erasure: Votes,
    pub follow: Votes,
    /// The digest of the decision that `follow` counts.
    pub(crate) to_follow: [u8; 32],
}

impl Decisions {
    /// The votes for another home or authority stay. Otherwise a false home could undo them with each change that it sends.
    pub(crate) fn end_those_on_the_copy(&mut self) {
        *self = Self {
            follow: std::mem::take(&mut self.follow),
            to_follow: self.to_follow,
            ..Self::default()
        };
    }
}

impl Home {
    pub(crate) fn new(cluster: ClusterId, since: Revision) -> Self {
        Self {
            cluster,
            since,
            // Above each count of an earlier home.
            count: since.0,
            ..Self::default()
        }
    }

    /// Whether the keyrings are those of an earlier home. No lease can be for them.
    pub fn keeps_keys_of_another(&self) -> bool {
        self.keyrings.values().any(|it| it.share == Revision(0))
    }

    pub fn trust(&self) -> &Trust {
        &self.contact.trust
    }

    pub(crate) fn trusts_all(&self, other: &Trust) -> bool {
        let known = &self.trust().authorities;
        other.authorities.iter().all(|it| known.contains(it))
    }

    pub(crate) fn has_answered(&self) -> bool {
        !self.contact.api.is_empty()
    }

    pub(crate) fn take_credential_keys(&mut self, keys: &CredentialKeys) {
        (self.service_key, self.credential_keys) = (None, Some(Arc::new(keys.clone())));
    }

    /// The parts of a request that say how far the copy is.
    pub(crate) fn request(&self) -> Request {
        let credential_keys = self.credential_keys.as_ref().map(|it| it.id);
        Request {
            later: Later(RequestFields {
                credential_keys: credential_keys.unwrap_or_default(),
                ..RequestFields::default()
            }),
            listed: self.listed,
            above: self.above,
            contact: self.contact.digest(),
            has_service_key: self.service_key.is_some(),
            keyrings: self.keyrings.clone(),
            refused: self.refused.clone(),
            ..Request::default()
        }
    }
}
